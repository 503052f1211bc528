"""Dating writes by their Raft index: compared with known times, in real archives and in a generated week."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from itertools import combinations
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st

import snapkit
from bench.dating import ENOUGH, UNTRUSTED, Share, hidden, make_week, name_of, real_archives, share
from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit.analysis.actions.clock import INDEX_TIME_PAIRS, NAT, TOLERANCE, Clock, longest_run, read_pairs, times
from snapkit.errors import RecordError
from tests.conftest import DATA, path_of
from tests.support.samples import archive

REAL = [str(path.relative_to(DATA).with_suffix("")) for path in real_archives()]
WEEK = [name for name in REAL if name.startswith("v2.0.5/")]
SECOND = 1_000_000_000
NOON = 1_795_435_200 * SECOND  # 2026-11-23T12:00Z
OFF = pd.Timedelta(TOLERANCE)


def at(seconds: float) -> pd.Timestamp:
    return pd.Timestamp(NOON + int(seconds * SECOND), tz="UTC")


def clock_of(*pairs: tuple[int, float]) -> Clock:
    """Return a clock from evaluations with these pairs: index, seconds after noon."""
    records = [
        {"ID": f"e{number}", "CreateIndex": index, "CreateTime": NOON + int(seconds * SECOND)}
        for number, (index, seconds) in enumerate(pairs)
    ]
    with snapkit.open(archive({"evals": records})) as snapshot:
        # Without ID, the archive has no creation time of its own.
        return Clock(list(read_pairs(snapshot, INDEX_TIME_PAIRS[:1])))


def window(clock: Clock, index: int, until: int | None = None) -> tuple[pd.Timestamp, pd.Timestamp]:
    """Return the earliest and latest time of one write."""
    earliest, latest = map(times, clock.windows([index], None if until is None else [until]))
    return earliest[0], latest[0]


# -- accuracy


@cache
def shares(*names: str) -> dict[str, Share]:
    snapshots = [snapkit.open(path_of(name)) for name in names]
    try:
        clock = Clock.of(*snapshots)
        return {
            name_of(s): one for s in (*INDEX_TIME_PAIRS, *UNTRUSTED) if (one := hidden(clock, snapshots, s)) is not None
        }
    finally:
        for snapshot in snapshots:
            snapshot.close()


@pytest.mark.parametrize("names", [(name,) for name in REAL] + [tuple(WEEK)], ids="+".join)
def test_known_times_are_in_the_windows_that_other_tables_give(names: Sequence[str]) -> None:
    found = shares(*names)
    trusted = {name_of(stamp) for stamp in INDEX_TIME_PAIRS} & found.keys()
    assert len(trusted) >= 5
    assert {name: found[name].share for name in trusted if found[name].share < ENOUGH} == {}


def test_every_trusted_table_is_tested_with_a_real_archive() -> None:
    assert {name_of(stamp) for stamp in INDEX_TIME_PAIRS} <= set().union(*(shares(name) for name in REAL))


@pytest.mark.parametrize("name", ["allocs.ModifyTime", "deployments.ModifyTime", "host_volumes.ModifyTime"])
def test_untrusted_tables_would_fail_this_test(name: str) -> None:
    assert min(found[name].share for found in map(shares, REAL) if name in found) < ENOUGH


def test_the_configured_fields_exist_in_the_schema() -> None:
    for stamp in (*INDEX_TIME_PAIRS, *UNTRUSTED):
        struct = {"scaling_events": "ScalingEvent"}.get(stamp.table) or BY_TABLE[stamp.table].struct
        assert {stamp.index, stamp.time, *(stamp.unless or ())[:1]} <= fields(struct).keys()
        assert stamp.why
    assert not {name_of(s) for s in INDEX_TIME_PAIRS} & {name_of(s) for s in UNTRUSTED}


@pytest.mark.parametrize("seed", [0, 1])
def test_a_generated_week_is_dated_correctly(tmp_path: Path, seed: int) -> None:
    target = tmp_path / "week.snap"
    truth = make_week(target, seed)
    with snapkit.open(target) as snapshot:
        clock = Clock.of(snapshot)
        for table in "acl_policies", "nodes":
            indexes = snapshot[table]["ModifyIndex"].tolist()
            assert share(clock, indexes, [truth[index] for index in indexes]).share >= ENOUGH
        for stamp in INDEX_TIME_PAIRS:
            one = hidden(clock, [snapshot], stamp, truth)
            assert one is None or one.share >= ENOUGH, name_of(stamp)
        # The notes mention the clock that was set back, the old times, and the tokens of another region.
        assert {"evals", "acl_tokens"} <= set(clock.contradictions["Table"])
        assert clock.note.startswith(f"{len(clock.contradictions)} of {len(clock.pairs):,} pairs")


# -- time windows


def test_a_write_between_two_known_times_is_dated_between_them() -> None:
    clock = clock_of((10, 0), (20, 60), (30, 120))
    assert window(clock, 25) == (at(60) - OFF, at(120) + OFF)
    assert window(clock, 20) == (at(60) - OFF, at(60) + OFF)
    earliest, latest = window(clock, 5)
    assert pd.isna(earliest)
    assert latest == at(0) + OFF
    earliest, latest = window(clock, 31)
    assert earliest == at(120) - OFF
    assert pd.isna(latest)


def test_a_range_of_indexes_has_a_window() -> None:
    clock = clock_of((10, 0), (20, 60), (30, 120))
    assert window(clock, 10, 20) == (at(0) - OFF, at(60) + OFF)
    earliest, latest = window(clock, 15, 31)
    assert earliest == at(0) - OFF
    assert pd.isna(latest)


def test_the_creation_time_of_an_archive_limits_the_windows() -> None:
    with snapkit.open(path_of("v2.0.5/tuesday")) as tuesday, snapkit.open(path_of("v2.0.5/wednesday")) as wednesday:
        assert (tuesday.meta.index, wednesday.meta.index) == (136, 148)
        assert tuesday.meta.created is not None
        assert wednesday.meta.created is not None
        one, both = Clock.of(tuesday), Clock.of(wednesday, tuesday)
        assert window(one, 136)[1] <= tuesday.meta.created
        assert window(one, 137)[0] == tuesday.meta.created  # It is exact, so no tolerance is subtracted.
        assert pd.isna(window(one, 137)[1])
        # With both archives, the change to anonymous at index 138 is between them.
        earliest, latest = window(both, 138)
        assert tuesday.meta.created <= earliest < latest <= wednesday.meta.created
        assert latest - earliest < pd.Timedelta(seconds=2)
        assert window(Clock.of(wednesday), 138)[0] < earliest


def test_the_start_of_the_cluster_limits_windows_from_index_2_on() -> None:
    with snapkit.open(path_of("v2.0.5/monday")) as snapshot:
        clock = Clock.of(snapshot)
        made = snapshot.cluster_metadata["CreateTime"][0]
        assert pd.isna(window(clock, 1)[0])
        assert window(clock, 2)[0] == made - OFF


def test_a_clock_without_snapshots_gives_no_windows() -> None:
    clock = Clock.of()
    assert clock.limits([1, 2]) == [(None, None)] * 2
    assert clock.note == ""
    assert clock.contradictions.empty
    assert clock.agrees([7], np.array([NOON])).tolist() == [True]
    assert clock.last_known([7]).tolist() == [NAT]


@given(st.data())
def test_generated_times_are_always_in_their_windows(data: st.DataObject) -> None:
    gaps = data.draw(st.lists(st.integers(0, 10 * SECOND), min_size=1, max_size=30))
    truth = dict(enumerate((NOON + np.cumsum(gaps)).tolist(), start=2))
    stamped = data.draw(st.sets(st.sampled_from(sorted(truth))))
    late = data.draw(st.lists(st.integers(0, SECOND // 2), min_size=len(stamped), max_size=len(stamped)))
    clock = clock_of(*((i, (truth[i] - late - NOON) / SECOND) for i, late in zip(stamped, late, strict=True)))
    assert share(clock, list(truth), list(truth.values())).share == 1
    assert clock.contradictions.empty


# -- contradictions


def test_a_contradictory_time_is_reported_and_ignored() -> None:
    clock = clock_of((10, 0), (20, 60), (25, -3_600), (30, 120), (40, 180))
    row = clock.contradictions.iloc[0].to_dict()
    assert len(clock.contradictions) == 1
    assert (row["Index"], row["Time"], row["Table"], row["Key"], row["Field"]) == (
        25,
        at(-3_600),
        "evals",
        ("e2",),
        "CreateTime",
    )
    assert row["Off"] == pd.Timedelta(seconds=-3_660)
    assert window(clock, 26) == (at(60) - OFF, at(120) + OFF)
    assert "1 of 5 pairs of index and time contradict the rest (indexes 25 to 25, by up to 3,660.0 s)" in clock.note
    assert clock.is_used.tolist() == [True, True, False, True, True]


def test_small_differences_are_no_contradiction() -> None:
    assert clock_of((10, 0), (20, 60), (25, 59.5), (30, 120)).contradictions.empty


def test_the_latest_time_of_one_entry_counts() -> None:
    """A drain writes many allocations at one index. Some of them may keep an older time."""
    clock = clock_of((10, 0), (20, 50), (30, 10), (30, 20), (30, 30), (30, 100), (40, 120))
    assert window(clock, 30) == (at(100) - OFF, at(100) + OFF)
    assert window(clock, 25) == (at(50) - OFF, at(100) + OFF)
    assert clock.contradictions["Off"].tolist() == [pd.Timedelta(seconds=-s) for s in (90, 80, 70)]


def test_the_later_of_two_contradictory_times_counts() -> None:
    assert clock_of((10, 100), (11, 50), (12, 120)).contradictions["Index"].tolist() == [11]


def test_a_clock_that_ran_ahead_is_reported_and_widens_the_windows() -> None:
    ahead = [(index, 3_600 + index) for index in range(40, 50)]
    clock = clock_of(
        *((index, float(index)) for index in range(10, 40)), *ahead, *((i, float(i)) for i in range(50, 90))
    )
    assert clock.contradictions["Index"].tolist() == list(range(40, 50))
    assert (clock.contradictions["Off"] > pd.Timedelta(hours=0.9)).all()
    earliest, latest = window(clock, 45)
    assert earliest == at(39) - OFF
    assert latest == at(3_645) + OFF


def test_a_clock_that_was_set_back_is_reported() -> None:
    back = [(index, index - 3_600) for index in range(40, 50)]
    clock = clock_of(*((i, float(i)) for i in range(10, 40)), *back, *((i, float(i)) for i in range(50, 90)))
    assert (clock.contradictions["Off"] < -pd.Timedelta(hours=0.9)).all()
    assert window(clock, 45) == (at(45 - 3_600) - OFF, at(50) + OFF)


def test_agrees_compares_times_with_their_windows() -> None:
    clock = clock_of((10, 0), (20, 60))
    moments = np.array([NOON + seconds * SECOND for seconds in (30, -5, 70)])
    assert clock.agrees([15, 15, 15], moments).tolist() == [True, False, False]


@given(st.lists(st.integers(0, 20), max_size=9))
def test_longest_run_returns_the_longest_increasing_run(times: list[int]) -> None:
    run = longest_run(np.array(times, np.int64)).tolist()
    assert run == sorted(set(run))
    values = [times[place] for place in run]
    assert values == sorted(values)
    longest = max(
        (size for size in range(len(times) + 1) for some in combinations(times, size) if list(some) == sorted(some)),
        default=0,
    )
    assert len(run) == longest


# -- unsuitable records


def test_records_changed_by_a_later_write_are_left_out() -> None:
    with snapkit.open(path_of("v1.4.14/tuesday")) as snapshot:
        stopped = snapshot.job_versions.query("Stop")
        used = read_pairs(snapshot, [s for s in INDEX_TIME_PAIRS if s.table == "job_versions"])
        assert len(stopped) == 1
        assert len(list(used)) == len(snapshot.job_versions) - 1
    pending = {
        "ID": "e",
        "Status": "pending",
        "CreateIndex": 5,
        "CreateTime": NOON,
        "ModifyIndex": 9,
        "ModifyTime": NOON,
    }
    with snapkit.open(archive({"evals": [pending, pending | {"ID": "f", "Status": "complete"}]})) as snapshot:
        assert [pair.Key for pair in read_pairs(snapshot, INDEX_TIME_PAIRS[1:2])] == [("f",)]


@pytest.mark.parametrize(
    "odd", [{"CreateIndex": 0}, {"CreateTime": 0}, {"CreateTime": -5}, {"CreateTime": 2**63 - 1}, {"CreateIndex": None}]
)
def test_missing_and_impossible_times_are_left_out(odd: dict[str, Any]) -> None:
    record = {"ID": "e", "CreateIndex": 5, "CreateTime": NOON} | odd
    with snapkit.open(archive({"evals": [record]})) as snapshot:
        assert list(read_pairs(snapshot, INDEX_TIME_PAIRS[:1])) == []


def test_the_largest_possible_index_works() -> None:
    clock = clock_of((2**64 - 1, 60), (5, 0))
    assert window(clock, 2**61) == (at(0) - OFF, at(60) + OFF)


def test_scaling_events_with_times_in_seconds_are_left_out() -> None:
    events = {"web": [{"Time": NOON // SECOND, "CreateIndex": 5}, {"Time": NOON, "CreateIndex": 6}]}
    record = {"Namespace": "n", "JobID": "j", "ScalingEvents": events}
    with snapkit.open(archive({"scaling_events": [record]})) as snapshot:
        found = list(read_pairs(snapshot, [s for s in INDEX_TIME_PAIRS if s.table == "scaling_events"]))
    assert [(pair.Index, pair.Key) for pair in found] == [(6, ("n", "j"))]


@pytest.mark.parametrize("odd", [[1], {"web": 5}, {"web": [7]}, {"web": [{"Time": "noon", "CreateIndex": 3}]}])
def test_invalid_scaling_events_are_an_error(odd: Any) -> None:
    record = {"Namespace": "n", "JobID": "j", "ScalingEvents": odd}
    with (
        snapkit.open(archive({"scaling_events": [record]})) as snapshot,
        pytest.raises(RecordError, match="ScalingEvents records"),
    ):
        Clock.of(snapshot)
