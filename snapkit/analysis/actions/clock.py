"""Estimates the times of Raft indexes from records that have both an index and a timestamp.

Raft indexes grow with time. So a policy that was changed at index 138 was changed after the last known time below 138
and before the first known time above it.

A pair of index and time is reliable only if one write set both. `INDEX_TIME_PAIRS` lists such fields. Each server takes
the time from its own clock, before it passes the entry to Raft, so times can be off by `TOLERANCE`. A pair can still be
wrong: a clock was set back, or the record comes from another region. So the clock uses the longest sequence of pairs
whose times do not decrease as the indexes increase. `Clock.contradictions` lists the others. bench/dating.md measures
the accuracy.
"""

from __future__ import annotations

import operator
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import chain, groupby
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias
from weakref import WeakKeyDictionary, ref

import msgspec
import numpy as np

from snapkit._internal.display.frames import TIME, typed_frame
from snapkit._internal.raftlog.requests import text_if_bytes
from snapkit._internal.schema.codec import MSGSPEC_ERRORS, Buffer, pick, split_list
from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit._internal.time_units import MILLISECOND, SECOND
from snapkit.analysis.records.packed import MAX_SECONDS, REPLICATED, number, replicates_acls, time_of
from snapkit.errors import RecordError
from snapkit.snapshot.record_keys import part_of_key

if TYPE_CHECKING:
    import pandas as pd
    from numpy.typing import NDArray

    from snapkit.snapshot import Snapshot

    Integers: TypeAlias = NDArray[np.int64]
    Flags: TypeAlias = NDArray[np.bool_]
    Indexes: TypeAlias = Sequence[int] | pd.Series[int] | NDArray[np.uint64]

#: How far the time in a record may be from the moment that its entry was applied, in nanoseconds. It covers the latency
#: of Raft (client updates wait up to 0.2 s to be written in one entry), and clock skew between servers. The time of a
#: snapshot has no tolerance, because nothing in it is later.
TOLERANCE = SECOND

NAT: int = np.iinfo(np.int64).min  # stands for an unknown time, as in pandas' NaT
_MAX_INDEX = 2**62 - 1  # larger indexes are clamped to this, so that twice an index fits into 64 bits
_MAX_TIME = 2**62  # Unix nanoseconds, in the year 2116. Later times are invalid


class Pair(NamedTuple):
    """An index and a time that belong together."""

    Index: int
    Time: int  # Unix nanoseconds
    Table: str  # the table of the record with both; "" for the time of a snapshot
    Key: tuple[Any, ...]
    Field: str
    After: bool = False  # whether the time is between this write and the next one, as that of a snapshot is
    Tolerance: int = TOLERANCE  # how far the time may be off, in nanoseconds


#: The pairs of each snapshot, because one report needs several clocks. An entry lives as long as its snapshot.
_PAIRS: WeakKeyDictionary[Snapshot, Sequence[Pair]] = WeakKeyDictionary()
#: For the last snapshot of a series: the whole series, and its clock. The parts of a report ask for the same one.
_CLOCKS: WeakKeyDictionary[Snapshot, tuple[list[ref[Snapshot]], Clock]] = WeakKeyDictionary()
#: A rollback, reblocking an evaluation and releasing a lock write a new index and keep these times.
_MAY_KEEP_AN_OLD_TIME = ("job_versions.SubmitTime", "evals.ModifyTime", "variables.ModifyTime")


def _log_positions(indexes: Indexes) -> Integers:
    """Return positions in the log: 20 for the write of index 10. 21 is right after it, and before that of index 11."""
    return 2 * np.minimum(np.asarray(indexes, np.uint64), _MAX_INDEX).astype(np.int64)


class Clock:
    """Estimates when Raft indexes were written, from known pairs of index and time.

    Example: index 10 was written at 12:00:00, 20 at 12:05:00, 30 at 11:00:00 and 40 at 12:15:00. The clock uses all but
    the pair of index 30, which contradicts the others. The window of index 15 is 11:59:59 to 12:05:01.

    Attributes:
        pairs: All known pairs, in order of their indexes and times.
        is_used: For each pair, whether the clock uses it, because it agrees with the others.
    """

    def __init__(self, pairs: Sequence[Pair]) -> None:
        position = _log_positions([pair.Index for pair in pairs]) + np.array([pair.After for pair in pairs], bool)
        time = np.array([pair.Time for pair in pairs], np.int64)
        order = np.lexsort((time, position))
        self.pairs = [pairs[offset] for offset in order.tolist()]
        position, time = position[order], time[order]
        # For each index, only the last pair counts. Its time is the latest, so it is the closest to the write: servers
        # take the time before they apply the entry. Of these pairs, the clock uses those whose times increase. Example:
        #     index             10   10   20   30   40
        #     time              90  100  200   60  300
        #     last_of_index           1    2    3    4    (offsets in the other arrays)
        #     used                    1    2         4
        last_of_index = np.flatnonzero(np.diff(position, append=-1))
        used = last_of_index[longest_run(time[last_of_index])]
        self.is_used = np.isin(np.arange(len(time)), used)
        # The times of the used pairs serve `last_known()`, and give the deviation of each pair.
        self._used_times = _Times(position[used], time[used], end=np.iinfo(np.int64).max)
        self._off_by = self._time_deviation(position, time)
        # `windows()` also needs the tolerance of each pair, and the periods of clock skew.
        tolerance = np.array([self.pairs[offset].Tolerance for offset in used.tolist()], np.int64)
        self._earliest, self._latest = _possible_times(position[used], time[used], tolerance)
        self._skew = _ClockSkew(position[last_of_index], time[last_of_index], self._off_by[last_of_index])

    @classmethod
    def of(cls, *snapshots: Snapshot) -> Clock:
        """Create a clock from all index and time pairs in snapshots of one cluster."""
        series = [ref(snapshot) for snapshot in snapshots]
        if snapshots and snapshots[-1] in _CLOCKS:
            cached_series, clock = _CLOCKS[snapshots[-1]]
            if cached_series == series:
                return clock
        pairs: dict[Pair, Pair] = {}  # Most pairs are in many snapshots, which then share one tuple.
        for snapshot in snapshots:
            found = _PAIRS.get(snapshot) or (*_bounding_pairs(snapshot), *read_pairs(snapshot, INDEX_TIME_PAIRS))
            _PAIRS[snapshot] = [pairs.setdefault(pair, pair) for pair in found]
        clock = cls(list(pairs))
        if snapshots:
            _CLOCKS[snapshots[-1]] = series, clock
        return clock

    @property
    def contradictions(self) -> pd.DataFrame:
        """The pairs that contradict the others by more than the tolerance, and by how much: Off.

        If there are many with similar indexes, or in several tables, a server's clock was set back, or a server whose
        clock is ahead was the leader for a while. If there is only one, and it is too early, its record kept an old
        time or was replicated from another region.
        """
        pairs = zip(self.pairs, self._off_by.tolist(), strict=True)
        rows = dict.fromkeys((*pair[:5], off) for pair, off in pairs if abs(off) > TOLERANCE)
        dtypes = {"Index": "UInt64", "Time": TIME, "Table": "str", "Key": "object", "Field": "str"}
        return typed_frame(dtypes | {"Off": "timedelta64[ns]"}, sorted(rows, key=operator.itemgetter(0, 1)))

    @property
    def note(self) -> str:
        """A warning if pairs contradict each other, and Nomad's own writes don't explain it. Otherwise empty."""
        wrong = self.contradictions
        may_be_old = (wrong["Table"] + "." + wrong["Field"]).isin(_MAY_KEEP_AN_OLD_TIME)
        if (may_be_old & (wrong["Off"].dt.total_seconds() < 0)).all():
            return ""
        first, last, max_offset = wrong["Index"].min(), wrong["Index"].max(), wrong["Off"].abs().max().total_seconds()
        return (
            f"{len(wrong):,} of {len(self.pairs):,} pairs of index and time contradict the rest (indexes {first} to "
            f"{last}, by up to {max_offset:,.1f} s): a server's clock was set back, or these records kept an old time"
        )

    def limits(self, since: Indexes, until: Indexes | None = None) -> list[tuple[int | None, int | None]]:
        """Return the same as `windows()` in Python's types, with None for an unknown time."""
        columns = ([None if time == NAT else time for time in side.tolist()] for side in self.windows(since, until))
        return list(zip(*columns, strict=True))

    def windows(self, since: Indexes, until: Indexes | None = None) -> tuple[Integers, Integers]:
        """Return the earliest and the latest possible time of each write, in Unix nanoseconds; `NAT` if unknown.

        Each write happened after an index in `since`, and at the latest at that in `until`. If both are the same, or
        there is no `until`, it is the index of the write.
        """
        low, high = _log_positions(since), _log_positions(since if until is None else until)
        low = np.where(low == high, low, low + 1)  # right after the write of an index in `since`
        return self._skew.widen(low, high, self._earliest.up_to(low), self._latest.since(high))

    def last_known(self, indexes: Indexes, *, after: bool | Flags = False) -> Integers:
        """Return the last known time up to each index, or with `after` up to the next one."""
        return self._used_times.up_to(_log_positions(indexes) + after)

    def agrees(self, indexes: Indexes, moments: Integers) -> Flags:
        """Return for each index whether it can have been written at the given time (Unix nanoseconds)."""
        agree: Flags = np.abs(self._time_deviation(_log_positions(indexes), moments)) <= TOLERANCE
        return agree

    def _time_deviation(self, position: Integers, time: Integers) -> Integers:
        """Return how much each time is later (or, if negative, earlier) than the used pairs allow."""
        return time - np.clip(time, self._used_times.up_to(position), self._used_times.since(position))


class _Times:
    """Non-decreasing times at some positions in the log. Before them, the time is `NAT`, and after them `end`."""

    def __init__(self, positions: Integers, times: Integers, end: int = NAT) -> None:
        self._positions = positions
        self._times: Integers = np.concatenate(([NAT], times, [end]))

    def up_to(self, positions: Integers) -> Integers:
        """Return for each position the last time at or before it; `NAT` if there is none."""
        return self._times[np.searchsorted(self._positions, positions, "right")]

    def since(self, positions: Integers) -> Integers:
        """Return for each position the first time at or after it."""
        return self._times[np.searchsorted(self._positions, positions, "left") + 1]


def _possible_times(positions: Integers, times: Integers, tolerance: Integers) -> tuple[_Times, _Times]:
    """Return the earliest and the latest possible times of the writes at some positions. Neither decreases."""
    earliest = np.maximum.accumulate(times - tolerance)  # no write is earlier than those before it
    latest = np.minimum.accumulate((times + tolerance)[::-1])[::-1]  # and none is later than those after it
    return _Times(positions, earliest), _Times(positions, latest)


class _ClockSkew:
    """Widens windows where the clock of a server was wrong for a while.

    Example: the pairs of the indexes 30 and 40 are wrong.
        index     10     20     30     40     50
        time   12:00  12:02  11:05  11:10  12:15
    Index 35 is between two wrong pairs whose times increase, like those of a clock that was set back. It is unknown
    which clock was correct, so the window of 12:02 to 12:15 becomes 11:05 to 12:15. Index 25 has a wrong pair on one
    side only. This may be a single record that kept an old time, so the window stays the same. At index 30, the same
    wrong pair is on both sides.
    """

    def __init__(self, positions: Integers, times: Integers, off_by: Integers) -> None:
        is_correct, is_wrong = off_by == 0, np.abs(off_by) > TOLERANCE
        known = is_correct | is_wrong  # a pair that is off by less than the tolerance is inconclusive
        self._wrong_times = _Times(positions[known], np.where(is_wrong, times, NAT)[known])  # `NAT` for correct pairs

    def widen(self, low: Integers, high: Integers, earliest: Integers, latest: Integers) -> tuple[Integers, Integers]:
        """Return the windows of writes from `low` to `high`, widened from `earliest` to `latest`."""
        before, after = self._wrong_times.up_to(low), self._wrong_times.since(high)
        was_wrong = (before != NAT) & (after != NAT) & (before <= after)
        earliest = np.where(was_wrong & (earliest != NAT), np.minimum(earliest, before - TOLERANCE), earliest)
        latest = np.where(was_wrong & (latest != NAT), np.maximum(latest, after + TOLERANCE), latest)
        return earliest, latest


def longest_run(times: Integers) -> Integers:
    """Return the positions of the longest non-decreasing subsequence of times.

    If several are equally long, prefer late times. Wrong times are usually too early, because a record kept an old one.
    Example: of the times 10, 30, 20 and 40, the run is 10, 30, 40, so the positions are 0, 1 and 3.
    """
    # This is patience sorting (https://en.wikipedia.org/wiki/Longest_increasing_subsequence) from the end, which
    # prefers late times. Negating the times makes the sequence increase in this direction.
    last: list[int] = []  # for each length of a run, the smallest value that can end it
    position_of_last: list[int] = []
    previous: dict[int, int] = {}  # the position before each one in its run; missing for the first
    for position, time in reversed(list(enumerate(times.tolist()))):
        value = -time
        length = bisect_right(last, value)
        if length:
            previous[position] = position_of_last[length - 1]
        last[length : length + 1] = [value]
        position_of_last[length : length + 1] = [position]
    run = position_of_last[-1:]
    while run and run[-1] in previous:
        run.append(previous[run[-1]])
    return np.array(run, np.int64)


# -- pairs of index and time


@dataclass(frozen=True, slots=True)
class IndexTimePair:
    """Two fields of a record, an index and a time, that one write sets together."""

    table: str
    index: str
    time: str
    why: str  # the code of Nomad that sets the time
    unless: tuple[str, str | bool] | None = None  # a field and its value in records whose pair can't be trusted


#: The pairs that one write sets together. The server that creates the entry takes the time. bench/dating.py has pairs
#: that seem reliable but are not.
INDEX_TIME_PAIRS: tuple[IndexTimePair, ...] = (
    IndexTimePair("evals", "CreateIndex", "CreateTime", "job, node and alloc endpoints, drainer, worker.go"),
    # A plan changes only the index of an evaluation (state_store.go, updateEvalModifyIndex).
    IndexTimePair("evals", "ModifyIndex", "ModifyTime", "Evaluation.UpdateModifyTime", ("Status", "pending")),
    IndexTimePair("allocs", "CreateIndex", "CreateTime", "plan_apply.go, updateAllocTimestamps"),
    # Before about 1.5, a stopped job keeps its time (fsm.go, handleJobDeregister).
    IndexTimePair("job_versions", "JobModifyIndex", "SubmitTime", "job_endpoint.go, periodic.go", ("Stop", True)),
    IndexTimePair("deployments", "CreateIndex", "CreateTime", "structs.NewDeployment, from about 1.9"),
    IndexTimePair("scaling_events", "CreateIndex", "Time", "job_endpoint.go, Scale"),
    IndexTimePair("acl_tokens", "CreateIndex", "CreateTime", "ACLToken.Canonicalize; updates keep it"),
    IndexTimePair("acl_auth_methods", "CreateIndex", "CreateTime", "ACLAuthMethod.Canonicalize in acl_endpoint.go"),
    IndexTimePair("acl_auth_methods", "ModifyIndex", "ModifyTime", "ACLAuthMethod.Canonicalize in acl_endpoint.go"),
    IndexTimePair("acl_binding_rules", "CreateIndex", "CreateTime", "ACLBindingRule.Canonicalize in acl_endpoint.go"),
    IndexTimePair("acl_binding_rules", "ModifyIndex", "ModifyTime", "ACLBindingRule.Canonicalize in acl_endpoint.go"),
    IndexTimePair("variables", "CreateIndex", "CreateTime", "variables_endpoint.go, Apply"),
    IndexTimePair("variables", "ModifyIndex", "ModifyTime", "variables_endpoint.go, Apply"),
    IndexTimePair("time_table", "Index", "Time", "timetable.go, Witness: when the entry is applied (up to 1.9.1)"),
)


def read_pairs(snapshot: Snapshot, kinds: Iterable[IndexTimePair]) -> Iterator[Pair]:
    """Yield the pairs of some kinds in a snapshot. The kinds of one table must be adjacent."""
    replicated = REPLICATED if replicates_acls(snapshot) else ()  # they keep their original times
    for table, in_table in groupby(kinds, key=lambda kind: kind.table):
        if table == "scaling_events":
            yield from chain.from_iterable(_scaling_pairs(snapshot, kind) for kind in in_table)
        elif table not in replicated:
            yield from _pairs_in_table(snapshot, table, list(in_table))


def _pairs_in_table(snapshot: Snapshot, table: str, kinds: Sequence[IndexTimePair]) -> Iterator[Pair]:
    in_pairs = [name for kind in kinds for name in (kind.index, kind.time)]
    requested = dict.fromkeys((*in_pairs, *(kind.unless[0] for kind in kinds if kind.unless)))
    numbers = [name.encode() for name in in_pairs if fields(BY_TABLE[table].struct)[name].type.kind != "time"]
    records: Iterable[tuple[tuple[Any, ...], Any]] = snapshot.records(table).items()
    if table == "time_table":  # its entries are in one record
        records = (((), entry) for _, record in records for entry in split_list(record))
    decode = _fast_decoder(tuple(requested)) if len(numbers) == len(in_pairs) else None
    for key, record in records:
        if decode is not None:
            try:
                decoded = decode(record)
            except MSGSPEC_ERRORS:
                pass  # The code below reports what is wrong.
            else:
                yield from _decoded_pairs(decoded, key, kinds)
                continue
        values = pick(record, requested)
        for name in numbers:
            if (value := values.get(name)) is not None and not isinstance(value, int):
                location = f"{BY_TABLE[table].name} records, field {name.decode()}"
                raise RecordError(f"The value is not a number: {value!r:.60}", location)
        for kind in kinds:
            if kind.unless and text_if_bytes(values.get(kind.unless[0].encode())) == kind.unless[1]:
                continue
            index, time = number(values, kind.index), time_of(values, kind.time) or 0
            if index and 0 < time < _MAX_TIME:
                yield Pair(index, time, table, key, kind.time)


@cache
def _fast_decoder(names: tuple[str, ...]) -> Callable[[Buffer], Any]:
    """Return a function that decodes some fields of a record, if its indexes and times are integers."""
    typed = [(name, int if name.endswith(("Index", "Time")) else str | bool | None, 0) for name in names]
    return msgspec.msgpack.Decoder(msgspec.defstruct("Times", typed, gc=False)).decode


def _decoded_pairs(record: Any, key: tuple[Any, ...], kinds: Sequence[IndexTimePair]) -> list[Pair]:
    pairs = []
    for kind in kinds:
        if kind.unless and getattr(record, kind.unless[0]) == kind.unless[1]:
            continue
        index = getattr(record, kind.index)
        time = getattr(record, kind.time)
        if index > 0 and MAX_SECONDS < time < _MAX_TIME:
            pairs.append(Pair(index, time, kind.table, key, kind.time))
    return pairs


def _scaling_pairs(snapshot: Snapshot, kind: IndexTimePair) -> Iterator[Pair]:
    """Yield the pairs in the lists of events that a record has for each task group."""
    for record in snapshot._text_objects("scaling_events", dict.fromkeys(("Namespace", "JobID", "ScalingEvents"))):
        key = part_of_key(record.get("Namespace")), part_of_key(record.get("JobID"))
        try:
            events = [event for group in (record.get("ScalingEvents") or {}).values() for event in group or ()]
            pairs = [[operator.index(event.get(name) or 0) for name in (kind.index, kind.time)] for event in events]
        except (AttributeError, TypeError) as error:
            location = "ScalingEvents records, field ScalingEvents"
            raise RecordError("The value has no lists of events by task group.", location) from error
        for index, time in pairs:
            if index > 0 and MAX_SECONDS < time < _MAX_TIME:  # before 1.4: seconds, which are not exact
                yield Pair(index, time, kind.table, key, kind.time)


def _bounding_pairs(snapshot: Snapshot) -> Iterator[Pair]:
    """Yield the pairs that bound a snapshot's records: the creation of the cluster and the time of the snapshot."""
    for record in snapshot.records("cluster_metadata").values():
        created = time_of(pick(record, {"CreateTime": None}), "CreateTime") or 0
        if 0 < created < _MAX_TIME:
            # The leader writes this record among the first entries, so its time is after index 1. Records with index 1
            # come from no entry: each server starts with them.
            yield Pair(1, created, "cluster_metadata", (), "CreateTime", After=True)
    if snapshot.meta.index is not None and snapshot.meta.taken is not None:
        taken = round(snapshot.meta.taken.timestamp() * 1000) * MILLISECOND
        yield Pair(snapshot.meta.index, taken, "", (), "created", After=True, Tolerance=0)


# -- arrays


def nanoseconds(column: pd.Series[Any]) -> Integers:
    """Return times as Unix nanoseconds, with `NAT` for NaT."""
    return column.to_numpy("datetime64[ns]").astype(np.int64)


def times(moments: Integers) -> pd.DatetimeIndex:
    """Return Unix nanoseconds as times in UTC, with NaT for `NAT`."""
    import pandas as pd

    return pd.DatetimeIndex(moments.astype("datetime64[ns]")).tz_localize("UTC")
