"""Finds out which entries of a Raft log an audit log has read before.

An index is not enough, because new servers use the same indexes for other writes. But an entry has the same time on
all servers of a cluster, to the nanosecond. So an audit log stores a position for each history that it has read, with
the times of a few entries. It needs no correct clock to recognize these entries.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from snapkit._internal.raftlog.entries import Entries, Entry

MAX_POSITIONS = 8  # of the histories that were continued last. Each run stores them again
COMMITTED = 100  # so many entries before the end of a log, a new leader has replaced none
ID_LENGTH = 8  # characters of a server's ID
UNBOUNDED = 1 << 64


class Position(msgspec.Struct, frozen=True):
    """How far one history was read."""

    last: int  # the index of the last entry
    samples: tuple[tuple[int, int], ...]  # the index and the time of some entries, in order. Nomad 1.2 stores no times
    term: int = UNBOUNDED  # no entry has a higher one
    time: int = UNBOUNDED  # no entry has a later one, in Unix nanoseconds
    servers: tuple[str, ...] = ()  # the beginning of the ID of each server that the history is known to have had


class Start(NamedTuple):
    """Where the new entries of a log begin."""

    after: int  # the index up to which the log was read before. It can be beyond the end of the log
    position: Position | None  # None if the log is from a history that was not read before


def find_start(log: Entries, servers: frozenset[str], positions: Sequence[Position]) -> Start:
    """Return where the new entries of a log begin. `servers` are the IDs of those that wrote it."""
    times = {entry.index: time for entry in log.entries if (time := entry.time)}

    def last_shared(position: Position) -> int:
        return max((index for index, time in position.samples if times.get(index) == time), default=0)

    closest = max(positions, key=last_shared)
    if shared := last_shared(closest):
        return Start(_end_of_agreement(log, closest, shared), closest)
    possible = [position for position in positions if not _contradicts(log, times, servers, position)]
    if not possible:
        return Start(0, None)
    furthest = max(possible, key=lambda position: position.last)
    return Start(furthest.last, furthest)


def _end_of_agreement(log: Entries, position: Position, shared: int) -> int:
    """Return the index up to which a log has the entries of a position, given an index at which it does.

    A new leader replaces the entries that were not committed, and so does a server whose disk was rolled back.
    """
    samples, agreed = dict(position.samples), shared
    for entry in log.entries:
        if shared < entry.index <= position.last:
            if entry.term > position.term or (entry.time or 0) > position.time or entry.index in samples:
                return agreed
            agreed = entry.index
    return agreed if _is_restored_at(log, position.last) else position.last


def _contradicts(log: Entries, times: dict[int, int], servers: frozenset[str], position: Position) -> bool:
    """Whether a log that shares no sample with a position is from another history. Otherwise it lags, or is ahead."""
    if servers and position.servers and not _shortened(servers) & set(position.servers):
        return True
    if _is_restored_at(log, position.last):
        return True
    indexes = list(times)
    if indexes and indexes[0] <= position.last and times[indexes[0]] > position.time:
        return True
    for index, time in position.samples:
        at = bisect_left(indexes, index)
        if index in times or (at > 0 and times[indexes[at - 1]] > time):
            return True
        if at < len(indexes) and times[indexes[at]] < time:
            return True
    return False


def _is_restored_at(log: Entries, index: int) -> bool:
    """Whether a restore has skipped an index, so that the history of a log has no such entry."""
    return any(first <= index <= last for first, last in set(log.restores) - set(log.missing))


def positions_after(
    log: Entries, servers: frozenset[str], start: Start, positions: Sequence[Position]
) -> list[Position]:
    """Return the positions after a log was read to its end, its own one first."""
    timed = [entry for entry in log.entries if entry.time]
    samples = {_sample(entry) for entry in (*timed[:1], *timed[-COMMITTED:][:1], *timed[-1:])}
    known = _shortened(servers)
    earlier = start.position
    # Without proof that the log continues a position, another log may still do so.
    if earlier is not None and start.after == earlier.last and _has_last_sample(timed, earlier):
        positions = [position for position in positions if position is not earlier]
        samples.update(earlier.samples[:1])
        known.update(earlier.servers)
    last = log.entries[-1]
    latest = max((entry.time or 0 for entry in timed), default=UNBOUNDED)
    position = Position(last.index, tuple(sorted(samples)), last.term, latest, tuple(sorted(known)))
    others = [msgspec.structs.replace(each, samples=_thinned(each.samples)) for each in positions]
    return [position, *others][:MAX_POSITIONS]


def _has_last_sample(entries: Sequence[Entry], position: Position) -> bool:
    """Whether the last sample of a position is among some entries. Also true if neither has times."""
    if not position.samples:
        return not entries
    return position.samples[-1] in map(_sample, entries)


def _thinned(samples: tuple[tuple[int, int], ...]) -> tuple[tuple[int, int], ...]:
    """Return the first and the last few samples. A position from format 1 has one for each write."""
    return samples[:1] + samples[1:][-3:]


def _sample(entry: Entry) -> tuple[int, int]:
    return entry.index, entry.time or 0


def _shortened(servers: frozenset[str]) -> set[str]:
    return {id_[:ID_LENGTH] for id_ in servers}
