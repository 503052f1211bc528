"""Finds out whether the times in a Raft log contradict those of the snapshots that it is used with."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import timedelta

from snapkit._internal.display.text import duration_text
from snapkit._internal.raftlog.entries import Entry
from snapkit._internal.time_units import HOUR, SECOND
from snapkit.snapshot import Snapshot

TOLERANCE = HOUR  # for the clocks of different servers, and for a follower that lags


def clock_conflict(entries: Mapping[int, Entry], snapshots: Iterable[Snapshot]) -> str:
    """Return a warning about the first snapshot that was not taken between its last entry and the next one, or ""."""
    for snapshot in snapshots:
        meta = snapshot.meta
        last = entries.get(meta.index or 0)
        # After a restore or a new start of the cluster, an index can belong to another history.
        if meta.taken is None or last is None or last.term != meta.term or last.recovered:
            continue
        taken = int(meta.taken.timestamp()) * SECOND
        following = entries.get(last.index + 1)
        if last.time and last.time > taken + TOLERANCE:
            fact = (
                f"entry {last.index:,} {_format_duration(last.time - taken)} after {meta.source}, "
                "which already has that write"
            )
        elif following and following.time and not following.recovered and following.time < taken - TOLERANCE:
            span = _format_duration(taken - following.time)
            fact = f"entry {following.index:,} {span} before {meta.source}, which does not have that write yet"
        else:
            continue
        return f"The Raft log dates {fact}. Times and causes may be wrong, so compare the answer without the log."
    return ""


def _format_duration(nanoseconds: int) -> str:
    return duration_text(timedelta(seconds=nanoseconds // SECOND))
