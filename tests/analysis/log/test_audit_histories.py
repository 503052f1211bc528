"""An audit log gets each write once, from whichever servers it is continued, and records what it can't get.

The logs are those of `tests/investigate/test_after_a_restore.py`. The lost server has the entries 1 to 227. The new one
has 1 to 8, a restore, and 94 to 197.
"""

from __future__ import annotations

import json
import os
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from snapkit._internal.hash_chain import GENESIS, canonical, copy_of_newest, digest
from snapkit._internal.raftlog.entries import Entries, Entry, read_entries
from snapkit.analysis.log import Log
from snapkit.analysis.log.audit import append, read
from snapkit.errors import SnapshotError
from tests._internal.raftlog.disks import damaged_disk, unpacked
from tests.cli import output_of, run

pytestmark = pytest.mark.filterwarnings("ignore:This Raft log is from other servers")
SKEWS = [0, -100, -86_400, 3_600]  # seconds. With -100, the times of both servers overlap


@pytest.fixture(scope="module")
def weeks(tmp_path_factory) -> Path:
    return unpacked("restore-in-the-middle", tmp_path_factory.mktemp("weeks"))


@pytest.fixture(scope="module")
def old(weeks) -> Entries:
    return read_entries(weeks / "new/lost-server")


@pytest.fixture(scope="module")
def new(weeks) -> Entries:
    return read_entries(weeks / "new/final")


@pytest.fixture
def path(tmp_path) -> Path:
    return tmp_path / "audit.jsonl"


def shifted(entry: Entry, seconds: int) -> Entry:
    if not entry.time or entry.appended is None:
        return entry
    # The last 34 bits of a msgpack timestamp are the seconds.
    return replace(entry, appended=(int.from_bytes(entry.appended) + seconds).to_bytes(8))


def part(log: Entries, first: int = 1, last: int = 999, skew: int = 0) -> Log:
    entries = tuple(shifted(entry, skew) for entry in log.entries if first <= entry.index <= last)
    return Log(Entries(log.source, entries), [])


def writes(*frames: pd.DataFrame) -> list[tuple[int, pd.Timestamp]]:
    return sorted(each for frame in frames for each in frame["Time"].items())


def assert_has(path: Path, *logs: Log, missing: tuple[tuple[int, int], ...] = ()) -> None:
    rows, gaps = read(path)
    assert all(len(log.writes) for log in logs)
    assert (writes(rows), gaps) == (writes(*(log.writes for log in logs)), list(missing))


def as_format_1(path: Path, without: range = range(0)) -> None:
    """Rewrite an audit log as 0.18.0 wrote it. `without`: the numbers of lines that it would have skipped."""
    lines, previous = [], GENESIS
    for line in map(json.loads, path.read_bytes().splitlines()):
        if line["number"] not in without:
            if line.pop("positions", None):
                line["missing"] = None
            lines.append(
                canonical(line | {"schema": "snapkit.audit/1", "number": len(lines) + 1, "previous": previous})
            )
            previous = digest(lines[-1])
    path.write_bytes(b"".join(lines))
    copy_of_newest(path).write_bytes(lines[-1])


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("is_format_1", [False, True])
@pytest.mark.parametrize("skew", SKEWS)
@pytest.mark.parametrize("covered", [92, 197, 227])  # so the new index is higher, equal and lower
def test_each_write_of_new_servers_is_added_once(old, new, path, covered, skew, is_format_1):
    append(part(old, last=covered), path)
    if is_format_1:
        as_format_1(path)
    for last in (150, 197, 197):
        assert append(part(new, last=last, skew=skew), path).missing is None
    assert_has(path, part(old, last=covered), part(new, skew=skew))


@pytest.mark.parametrize("skew", SKEWS)
def test_old_and_new_servers_can_take_turns_while_the_file_is_rotated(old, new, path, skew):
    rotated = b""
    for log in (part(old, last=100), part(new, 1, 120, skew), part(old, 60, 160), part(new, 110, skew=skew), part(old)):
        append(log, path)
        rotated += path.read_bytes()
        path.write_bytes(b"")
    assert append(part(new, skew=skew), path).writes == append(part(old), path).writes == 0
    path.write_bytes(rotated)
    assert_has(path, part(old), part(new, skew=skew))


@pytest.mark.parametrize("is_format_1", [False, True])
def test_what_new_servers_have_truncated_is_missing(old, new, path, is_format_1):
    append(part(old), path)
    if is_format_1:
        as_format_1(path)
    assert append(part(new, first=140), path).missing == (1, 139)
    assert_has(path, part(old), part(new, first=140), missing=((1, 139),))


@pytest.mark.runs("always")
def test_a_truncated_log_that_begins_at_the_next_index_is_told_apart_by_its_servers(old, new, path):
    append(part(old, last=139), path)
    truncated = part(new, first=140)
    truncated._servers = part(new)._servers  # as the snapshots in its data directory name them
    assert append(truncated, path).missing == (1, 139)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("is_format_1", [False, True])
@pytest.mark.parametrize(("first", "last"), [(1, 226), (1, 40), (30, 60), (150, 200)])
def test_a_server_that_lags_adds_nothing(old, path, first, last, is_format_1):
    append(part(old), path)
    if is_format_1:
        as_format_1(path)
    before = path.read_bytes()
    with pytest.raises(SnapshotError, match="already covers 227"):
        append(part(old, first, last), path)
    assert path.read_bytes() == before


def test_a_restore_on_the_same_servers_leaves_nothing_missing(weeks, path):
    log = read_entries(weeks / "old/final")
    for last in (200, 237, 260, 320):
        assert append(part(log, last=last), path).missing is None
    assert_has(path, part(log))


@pytest.mark.runs("always")
def test_entries_that_a_new_leader_has_replaced_are_read_again(old, path):
    append(part(old, last=200), path)
    tail = tuple(replace(shifted(entry, 1), term=4) for entry in old.entries[120:])
    log = Log(replace(old, entries=old.entries[:120] + tail), [])
    append(log, path)
    assert append(log, path).writes == 0
    assert_has(path, part(old, last=200), Log(replace(old, entries=tail), []))


@pytest.mark.runs("always")
def test_the_writes_that_format_1_skipped_are_added(old, new, path):
    append(part(old, last=140), path)
    first = len(path.read_bytes().splitlines()) + 1
    append(part(new), path)
    as_format_1(path, without=range(first, first + len(part(new, last=140).writes)))
    assert append(part(new), path).writes == len(part(new, last=140).writes)
    assert append(part(new), path).writes == 0
    assert_has(path, part(old, last=140), part(new))


@pytest.mark.parametrize("is_new", [False, True])
def test_a_file_of_format_1_goes_on_right_after_a_rotation(old, new, path, is_new):
    append(part(old, last=150), path)
    as_format_1(path)
    time = old.entries[149].time + 1
    os.utime(copy_of_newest(path), ns=(time, time))
    path.write_bytes(b"")
    append(part(new if is_new else old), path)
    assert_has(path, part(new) if is_new else part(old, first=151))


def test_entries_that_damage_has_destroyed_are_missing(tmp_path, path):
    disk = damaged_disk("1.7.7", "middle-leaf", tmp_path / "disk")
    assert run("log", disk, "--append", path).status == 1
    assert read(path)[1] == read_entries(disk).gaps != []


def test_the_command_reads_an_index_that_occurs_twice(weeks, path, tmp_path):
    output_of("log", weeks / "new/lost-server", "--append", path)
    ran = run("log", weeks / "new/final", weeks / "new/backups/night-4.snap", "--append", path)
    assert (ran.status, "now has both histories" in ran.err, "snapshots are not used" in ran.err) == (0, True, True)
    rows = read(path)[0]
    assert rows.index.has_duplicates
    listed = json.loads(output_of("log", path, "--since", "2026-01-01", "--json", "--limit", "0"))
    assert [row["Index"] for row in listed] == list(rows.index)
    assert f"{len(rows)} writes" in output_of("log", path, "--limit", "0")
    output_of("log", path, "-o", tmp_path / "writes.csv")
    assert len(pd.read_csv(tmp_path / "writes.csv")) == len(rows)
