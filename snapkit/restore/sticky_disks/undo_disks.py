"""Decides which disk each replica gets in a rollback, given the disks that were saved for its restore.

| since the restore, the replica                       | it gets                           |
| ---------------------------------------------------- | --------------------------------- |
| has not run, or has no disk left                     | the disk that was saved back then |
| has run without that disk, and nobody accepted this  | the same                          |
| has run with that disk, or was restarted by name     | its current disk, if it is saved  |

A canary's disk that the restore gave to no allocation gets none in the rollback either: Nomad starts a canary empty.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence

from msgspec.structs import replace

from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.client.client import Client
from snapkit.client.typed_reads import list_allocation_details, list_nodes
from snapkit.restore.clients.liveness import observe, signal_tasks
from snapkit.restore.journal import JournalEntry, newest_restore
from snapkit.restore.planning.job_effect_types import JobEffect, StickyDisk
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk, read_record
from snapkit.restore.sticky_disks.markers import has_saved_data, with_saves
from snapkit.snapshot import Snapshot


def inherited_record(entries: Sequence[JournalEntry], before: Snapshot) -> DiskRecord:
    """Return the restore's disks whose allocations run in the state from before it."""
    record = read_record(entries, is_rollback=False)
    # After an earlier rollback, they have run again, so their copies are stale.
    was_rolled_back = any(entry.details.get("status") == "rolled back" for entry in newest_restore(entries))
    if record is None or was_rolled_back:
        return DiskRecord()
    running = {alloc.ID for alloc in ClusterState(before).allocs if alloc.is_live}
    return record._replace(disks=tuple(disk for disk in record.disks if disk.source in running))


def returning_disks(inherited: DiskRecord, before: Snapshot) -> list[SavedDisk]:
    """Return the inherited disks that can go back into the allocations from which they were saved."""
    allocs = ClusterState(before).allocs_by_id
    return [disk for disk in inherited.disks if disk.target or not allocs[disk.source].is_canary]


def undo_effects(
    client: Client, jobs: Sequence[JobEffect], inherited: DiskRecord, before: Snapshot
) -> tuple[JobEffect, ...]:
    """Return the effects of a rollback, with the disks that it hands over, and whether each is saved."""
    targets = set() if inherited.is_finished else {disk.target for disk in inherited.disks}
    idle = _without_processes(client, targets)
    allocs = ClusterState(before).allocs_by_id
    by_job = defaultdict(list)
    for saved in returning_disks(inherited, before):
        by_job[saved.namespace, allocs[saved.source].JobID].append(saved)
    pending = set(inherited.pending)

    updated = []
    for job in with_saves(client, jobs):
        disks = [disk for disk in job.disks if disk.allocation not in idle and disk.save != "gone"]
        for saved in by_job[job.key]:
            current = next((disk for disk in disks if disk.to_allocation == saved.source), None)
            if current is not None:
                lacks_data = saved in pending and has_saved_data(client, current.allocation, saved) is False
                if not lacks_data:
                    continue
                disks[disks.index(current)] = replace(current, to_allocation="", to_node="")
            disks.append(_own_disk(saved, allocs[saved.source].TaskGroup))
        if by_job[job.key]:
            updated.append(replace(job, disks=tuple(disks), may_lack_disk=False))
        else:
            updated.append(job)
    return tuple(updated)


def _own_disk(saved: SavedDisk, group: str) -> StickyDisk:
    return StickyDisk(group, saved.source, saved.node, saved.source, is_late=True, name=saved.name, save="saved")


def _without_processes(client: Client, allocations: Collection[str]) -> set[str]:
    """Return those that Nomad lists as running, although their clients show that they don't run."""
    if not allocations:
        return set()
    listed = [stub for stub in list_allocation_details(client) if stub.ID in allocations]
    stubs = [stub for stub in listed if not stub.is_incomplete and stub.ClientStatus != "pending"]
    ready = {node.ID: node for node in list_nodes(client) if node.Status == "ready"}
    observations = observe(client, stubs, ready, without_checks=allocations)
    observations |= signal_tasks(client, [stub for stub in stubs if observations[stub.ID].liveness == "unknown"], ready)
    ended = [stub for stub in stubs if observations[stub.ID].liveness in ("ended", "forgotten")]
    # A task that has only just exited has its own data. Its client has reported that exit by now.
    indexes = {stub.ID: stub.ModifyIndex for stub in list_allocation_details(client)}
    return {stub.ID for stub in ended if indexes.get(stub.ID) == stub.ModifyIndex}
