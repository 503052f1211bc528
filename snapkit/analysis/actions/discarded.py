"""Finds the backups whose state a restore onto new servers discarded.

New servers continue at the index of the restored backup, so they use the indexes of all later backups again. No order
of indexes fits both histories. A restore on the same servers is different: their index keeps rising.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from snapkit._internal.display.text import joined, listed
from snapkit._internal.raftlog.continuity import is_jump
from snapkit.analysis.actions.periods import Period, SeriesScope
from snapkit.analysis.actions.selection import ALL
from snapkit.analysis.records.packed import index_of, was_restored
from snapkit.snapshot import Snapshot
from snapkit.snapshot.cluster_identity import server_ids
from snapkit.snapshot.series_arguments import warn

MAX_NAMED = 20  # files in a note


def discarded(snapshots: Iterable[Snapshot]) -> list[Snapshot]:
    """Return the last backups of lost servers, the oldest first, if new servers went on from an earlier state.

    If the last of them was restored after all, return the backups between the two restores instead.
    """
    times = {snapshot: snapshot.meta.taken for snapshot in snapshots if snapshot.meta.taken is not None}
    kept: list[Snapshot] = []
    before_loss: list[Snapshot] = []
    for snapshot in sorted(times, key=times.__getitem__):
        if before_loss and not _went_back(before_loss[-1], snapshot) and _went_back(kept[-1], snapshot):
            kept, before_loss = before_loss, []
        elif kept and _may_reuse_indexes(kept[-1], snapshot) and _went_back(kept[-1], snapshot):
            before_loss = list(kept)
            while kept and _went_back(kept[-1], snapshot):
                kept.pop()
        kept.append(snapshot)
    return sorted(times.keys() - kept, key=times.__getitem__)


def without_discarded(snapshots: Sequence[Snapshot], on_note: Callable[[str], object] = warn) -> list[Snapshot]:
    """Return the other snapshots in the given order, and note those that are left out."""
    lost = discarded(snapshots)
    if lost:
        on_note(describe_discarded(lost))
    return [snapshot for snapshot in snapshots if snapshot not in lost]


def describe_discarded(lost: Sequence[Snapshot]) -> str:
    """Name the snapshots that are left out, and say how to investigate them."""
    sources = [snapshot.meta.source for snapshot in lost]
    names = joined(sources) if len(sources) <= MAX_NAMED else listed(sources, MAX_NAMED)
    verb, files = ("is", "this file") if len(lost) == 1 else ("are", "these files")
    return (
        f"{names} {verb} left out, because an earlier state was restored onto new servers. "
        f"To investigate the changes that the restore discarded, pass {files} with the earlier backups only."
    )


def _may_reuse_indexes(last: Snapshot, following: Snapshot) -> bool:
    """Whether the next backup of a cluster is from new or emptied servers, and nobody has raised their index."""
    old, new = server_ids(last.meta.servers), server_ids(following.meta.servers)
    since, until = last.meta.index or 0, following.meta.index or 0
    if not old or not new or last.meta.cluster_id != following.meta.cluster_id or is_jump(since, until):
        return False
    if old.isdisjoint(new):
        return True
    # A server keeps its ID if only its Raft directory is deleted. Then its index or its term falls.
    if until < since:
        return _went_back(following, last)  # or else it is a stale read of the same history
    return (following.meta.term or 0) < (last.meta.term or 0)


def _went_back(earlier: Snapshot, later: Snapshot) -> bool:
    """Whether a later snapshot does not continue the history of an earlier one."""
    since = earlier.meta.index or 0
    if since > (later.meta.index or 0):  # The index of an idle cluster rises too, without a write to any table.
        return True
    if later.salvage is not None:  # Its lost records would look reverted.
        return False
    last_writes = later.records("indexes")
    for table, last_write in earlier.records("indexes").items():
        if was_restored(index_of(last_write, "Value"), index_of(last_writes.get(table), "Value"), since):
            return True
    # If every table has been written again since the restore, only the records show it.
    period = Period(earlier, later, earlier.records, later.records, SeriesScope([earlier, later], ALL))
    return bool(period.restored)
