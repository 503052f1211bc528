"""Reads the marker files of the script through Nomad's API. It only lists directories.

| file                                   | written by | shows that                                     |
| -------------------------------------- | ---------- | ---------------------------------------------- |
| snapkit-saved                          | save       | the client can delete only a link to this disk |
| alloc/data/.snapkit_SOURCE_TARGET      | put-back   | this directory is a copy of the saved one      |
| alloc/data/.snapkit_SOURCE_TARGET.TASK | put-back   | TASK/local has to have the marker too          |
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence

from msgspec.structs import replace

from snapkit.client.allocation_files import list_files
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.typed_reads import incomplete_response, list_allocations
from snapkit.restore.node_requests import for_each_node, is_forgotten, is_missing, with_short_timeout
from snapkit.restore.planning.job_effect_types import JobEffect, SaveState
from snapkit.restore.sticky_disks.disk_list import SavedDisk

SAVED = "snapkit-saved"


def with_saves(client: Client, jobs: Sequence[JobEffect]) -> tuple[JobEffect, ...]:
    """Ask the clients whether the disks of these jobs are saved."""
    by_node = defaultdict(list)
    for job in jobs:
        for disk in job.disks:
            by_node[disk.node].append(disk.allocation)
    if not by_node:
        return tuple(jobs)
    pending = {stub.ID for stub in list_allocations(client) if stub.ClientStatus == "pending"}

    def ask(node: str) -> dict[str, SaveState]:
        return _save_states(client, by_node[node], pending)

    states: dict[str, SaveState] = {}
    for of_node in for_each_node("Looking for saved disks", ask, by_node).values():
        states |= of_node
    updated = []
    for job in jobs:
        disks = [replace(disk, save=states.get(disk.allocation, "unknown")) for disk in job.disks]
        updated.append(replace(job, disks=tuple(disks)))
    return tuple(updated)


def _save_states(client: Client, allocations: Sequence[str], pending: Collection[str]) -> dict[str, SaveState]:
    """Return the states that can be read of the disks on one node."""
    states: dict[str, SaveState] = {}
    for allocation in allocations:
        try:
            states[allocation] = _save_state(client, allocation, is_pending=allocation in pending)
        except ServerError:
            continue
        except ClusterError:  # Each further request would wait as long.
            break
    return states


def _save_state(client: Client, allocation: str, *, is_pending: bool) -> SaveState:
    names = set(_list_directory(client, allocation, "/", can_be_empty=False))
    has_started = bool(names - {"alloc", SAVED})  # Each task gets a directory.
    if not has_started or "data" not in _list_directory(client, allocation, "alloc", can_be_empty=False):
        return "unsaved" if is_pending else "gone"  # A pending one may take the data of its predecessor at any moment.
    return "saved" if SAVED in names else "unsaved"


def has_saved_data(client: Client, allocation: str, disk: SavedDisk) -> bool | None:
    """Return whether an allocation has a saved disk, or None if its client does not show that."""
    marker = f".snapkit_{disk.source}_{disk.target}"
    try:
        tasks = _list_directory(client, allocation, "/")
        in_data = _list_directory(client, allocation, "alloc/data")
        copied_tasks = [task for task in tasks if f"{marker}.{task}" in in_data]
        return marker in in_data and all(
            marker in _list_directory(client, allocation, f"{task}/local") for task in copied_tasks
        )
    except ClusterError:
        return None


def has_disk(client: Client, allocation: str) -> bool | None:
    """Whether an allocation still has its directory `alloc/data`. None if that can't be read."""
    try:
        return "data" in _list_directory(client, allocation, "alloc", can_be_empty=False)
    except ClusterError:
        return None


def uses_saved_directory(client: Client, allocation: str) -> bool | None:
    """Whether the directory of an allocation is still a link to its `ID.keep`. None if that can't be read."""
    try:
        return SAVED in _list_directory(client, allocation, "/")
    except ClusterError:
        return None


def _list_directory(client: Client, allocation: str, directory: str, *, can_be_empty: bool = True) -> list[str]:
    """Return the names in a directory. It has none if it does not exist."""
    try:
        names = list_files(with_short_timeout(client), allocation, directory)
    except ServerError as error:
        if is_missing(error) or is_forgotten(error):
            return []
        raise
    if not names and not can_be_empty:  # Such a response is no proof that the data is gone.
        raise incomplete_response(client, f"the files of allocation {allocation[:8]}", "the directories of Nomad")
    return names
