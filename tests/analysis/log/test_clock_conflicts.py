"""The warning about a Raft log whose times contradict the snapshots."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog.entries import read_entries, write_entries
from snapkit._internal.schema.codec import UNIX_EPOCH
from tests.cli import run
from tests.conftest import DATA
from tests.support.forge import go_time

CASE = DATA / "who-did-it"
MONDAY = CASE / "monday.snap"  # The log goes on after it.
DAY = 86_400


def shifted_log(folder: Path, seconds: int, *, after: int = 0, terms: int = 0) -> Path:
    """Write the log with other times for the entries after an index."""
    entries = []
    for entry in read_entries(CASE / "server").entries:
        time = entry.appended
        if entry.time and entry.index > after:
            time = go_time(UNIX_EPOCH + entry.time // 10**9 + seconds)
        entries.append(replace(entry, appended=time, term=entry.term + terms))
    write_entries(folder / "raft.db", entries)
    return folder / "raft.db"


@pytest.mark.parametrize(("seconds", "count"), [(49 * DAY, 1), (-49 * DAY, 1), (0, 0), (600, 0), (-600, 0)])
def test_a_log_with_another_clock_gets_one_warning(tmp_path: Path, seconds: int, count: int) -> None:
    path = shifted_log(tmp_path, seconds)
    with snapkit.open_log(path, *CASE.glob("*.snap")) as log:
        assert len(log.notes) == count
    assert run("why", MONDAY, "--log", path).err.count("The Raft log dates") == count


def test_a_log_may_go_on_long_after_the_last_snapshot(tmp_path: Path) -> None:
    with snapkit.open(MONDAY) as monday:
        path = shifted_log(tmp_path, 49 * DAY, after=monday.meta.index or 0)
        assert snapkit.open_log(path, monday).notes == ()


def test_the_same_index_of_another_term_proves_nothing(tmp_path: Path) -> None:
    with snapkit.open_log(shifted_log(tmp_path, 49 * DAY, terms=1), MONDAY) as log:
        assert log.notes == ()
