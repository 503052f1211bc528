"""Finds the journal of a restore that is not finished, for an operator who begins another one."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import listed
from snapkit._internal.files import path_is_file
from snapkit.client.client import Client
from snapkit.client.typed_reads import list_allocations
from snapkit.errors import SnapshotError
from snapkit.restore.journal import CHANGED_NOTHING, State, newest_restore, read, state_of
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.planning.journal_files import journal_files
from snapkit.restore.planning.plan import Plan, RestoreError
from snapkit.restore.planning.preflight_inputs import live_server_ids
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk, read_record

MAX_LISTED = 10  # replicas in a message
_UNFINISHED = ("uploading", "uploaded", "rolling back")


class EarlierRestore(NamedTuple):
    """A restore that may have replaced the state of its cluster."""

    journal: Path
    plan: Plan
    state: State
    uploaded: datetime  # the time of its last upload, which can be that of its rollback
    disks: list[SavedDisk]  # those that have yet to be handed over after that upload
    saved: Sequence[SavedDisk]  # all that were saved for that upload


def find_interrupted(client: Client, journal: Path) -> EarlierRestore | None:
    """Return the cluster's latest restore if it is unfinished. This reads `journal` and the journals beside it."""
    restores = list(_earlier_restores(_beside(journal)))
    if not any(restore.state in _UNFINISHED for restore in restores):
        return None
    latest = _latest_of_cluster(client, restores)
    return latest if latest is not None and latest.state in _UNFINISHED else None


def latest_restore(client: Client, journal: Path) -> EarlierRestore | None:
    """Return the cluster's latest restore. This reads `journal`, and the journals beside it or in this directory."""
    restores = list(_earlier_restores(_beside(journal)))
    if journal.parent.resolve() != Path.cwd():
        restores += _earlier_restores(_beside(Path(journal.name)))
    return _latest_of_cluster(client, restores) if restores else None


def require_no_held_jobs(client: Client, journal: Path) -> None:
    """Raise an error if replicas still wait for the disks that were saved for the cluster's latest restore.

    Nomad lists them as running, so another plan would not know of their data.
    """
    restores = list(_earlier_restores({journal, *journal_files(journal.parent)}))
    if not any(restore.disks for restore in restores):
        return
    latest = _latest_of_cluster(client, restores)
    if latest is None:
        return
    running = {stub.ID for stub in list_allocations(client) if not stub.is_terminal}
    if held := [disk.name for disk in latest.disks if disk.target in running]:
        names = listed(held, MAX_LISTED)
        message = f"The last restore has not finished handing the saved sticky data to {names}. Nothing was sent."
        resume = shell_line(["snapkit", "restore", "--resume", str(latest.journal)])
        advice = f"`{resume}` lists the steps that finish it. With `--restart-job JOB`, a job goes without its data."
        raise RestoreError(message, "", advice)


def restores_with_disks(client: Client, journal: Path) -> list[EarlierRestore]:
    """Return the cluster's restores for which disks were saved, the latest first. `journal` is the new one."""
    restores = [restore for restore in _earlier_restores(journal_files(journal.parent)) if restore.saved]
    return _of_cluster(client, restores) if restores else []


def _latest_of_cluster(client: Client, restores: list[EarlierRestore]) -> EarlierRestore | None:
    return next(iter(_of_cluster(client, restores)), None)


def _of_cluster(client: Client, restores: list[EarlierRestore]) -> list[EarlierRestore]:
    servers = live_server_ids(client)
    own = [restore for restore in restores if _is_for(restore.plan, servers, client.address)]
    return sorted(own, key=lambda restore: restore.uploaded, reverse=True)


def was_prompted(journal: Path) -> bool:
    """Whether a person confirmed a journal's restore, or its later rollback, at the prompt."""
    for entry in reversed(newest_restore(read(journal))):
        if entry.step in (JournalStep.BEGIN, JournalStep.ROLLBACK):
            return entry.details.get("prompted", False)
    return False


def _beside(journal: Path) -> set[Path]:
    return {journal, *journal.parent.glob("*.jsonl")}


def _earlier_restores(files: Iterable[Path]) -> Iterator[EarlierRestore]:
    for path in files:
        with suppress(SnapshotError, OSError):  # not a journal
            entries = newest_restore(read(path)) if path_is_file(path) else ()
            uploads = [entry for entry in entries if entry.step in (JournalStep.UPLOAD, JournalStep.ROLLBACK_UPLOAD)]
            state = state_of(entries)
            if uploads and state not in CHANGED_NOTHING:
                plan = Plan.from_json(entries[0].details.get("plan"))
                record = read_record(entries, is_rollback=state in ("rolling back", "rolled back")) or DiskRecord()
                uploaded = datetime.fromisoformat(uploads[-1].time)
                yield EarlierRestore(path, plan, state, uploaded, record.pending, record.disks)


def _is_for(plan: Plan, servers: frozenset[str], address: str) -> bool:
    """Whether a plan is for these servers. A token that the restore has removed can't read their IDs."""
    planned_servers = plan.live.get("server_ids")
    if servers and planned_servers:
        return not servers.isdisjoint(planned_servers)
    return plan.live.get("address") == address
