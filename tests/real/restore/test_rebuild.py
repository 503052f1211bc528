"""`snapkit rebuild` gives the states that the same clusters saved at that time."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.schema.codec import unpack
from snapkit.restore.rehearse import rehearse
from tests._internal.raftlog.disks import DAMAGES, damaged_disk, states, unpacked
from tests._internal.raftlog.servers import data_directory, snapshot_path
from tests.cli import run
from tests.conftest import DATA
from tests.restore.rebuilt_days import KEPT, RECORDED, rebuild_day
from tests.support.agents import installed, recorded_release

#: Fields that a server fills from its clock or settings while it applies an entry.
FROM_THE_CLOCK = {("periodic_launches", "Launch"), ("node_pools", "Hash")}

CASES = [
    *((server, day, None) for server in ("v2.0.5", "v2.0.5-wal") for day in ("monday", "tuesday", "wednesday")),
    *((server, day, None) for server in ("v2.0.5", "v2.0.5-wal") for day in ("thursday", "friday")),
    *(("v2.0.5-wal-short", day, "monday") for day in ("tuesday", "wednesday", "thursday", "friday")),
]


def differences(one: Path, other: Path, but: str = "") -> Iterator[tuple[str, str]]:
    """Yield the table and field of each difference between the records of two snapshots."""
    with snapkit.open(one) as a, snapkit.open(other) as b:
        assert (a.meta.index, a.meta.term) == (b.meta.index, b.meta.term)
        for table in sorted({*a.tables.index, *b.tables.index} - {but}):
            ours, theirs = ({key: unpack(value) for key, value in s.records(table).items()} for s in (a, b))
            assert ours.keys() == theirs.keys(), table
            for key, record in ours.items():
                fields = record.keys() | theirs[key].keys()
                yield from ((table, f.decode()) for f in fields if record.get(f) != theirs[key].get(f))


@pytest.mark.parametrize(("server", "day", "base"), CASES)
def test_rebuild_gives_the_saved_state_of_each_day(server: str, day: str, base: str | None, tmp_path: Path) -> None:
    recorded_release(exactly=True)
    rebuild_day(server, day, base, tmp_path / "rebuilt.snap")
    assert set(differences(tmp_path / "rebuilt.snap", snapshot_path(server, day))) <= FROM_THE_CLOCK
    if os.environ.get("SNAPKIT_VERDICTS") == "record" and (server, day, base) in KEPT:
        RECORDED.mkdir(exist_ok=True)
        shutil.copy(tmp_path / "rebuilt.snap", RECORDED / f"{server}-{day}.snap")


def test_a_real_server_restores_a_rebuilt_snapshot(tmp_path: Path) -> None:
    recorded_release(exactly=True)
    snapkit.rebuild(data_directory("v2.0.5-wal"), tmp_path / "rebuilt.snap", until="2026-12-17 07:30:12")
    assert rehearse(tmp_path / "rebuilt.snap") == []


@pytest.mark.parametrize("release", ["1.4.9", "1.7.7"])
def test_a_replay_of_the_whole_log_gives_the_state_that_the_server_saved(
    release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOMAD_BIN", installed(release))
    saved = shutil.move(states(unpacked(release, tmp_path / "disk"))[-1], tmp_path / "saved")
    DAMAGES["states-gone"](tmp_path / "disk")
    with snapkit.open(saved) as state:
        snapkit.rebuild(tmp_path / "disk", tmp_path / "rebuilt.snap", index=state.meta.index)
        assert len(state.records("jobs")) == 10
    assert set(differences(tmp_path / "rebuilt.snap", saved, but="time_table")) <= FROM_THE_CLOCK


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize(
    ("damage", "index", "lost", "jobs", "password"),
    [
        ("freelist", 187, (), 44, "three"),
        ("both-metas", 187, (), 44, "three"),
        ("newest-leaf", 184, ((185, 187),), 44, "two"),
        ("middle-leaf", 180, ((181, 182),), 43, "two"),
    ],
)
def test_a_damaged_log_is_replayed_up_to_the_first_lost_entry(
    damage: str, index: int, lost: tuple, jobs: int, password: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOMAD_BIN", installed("1.11.3"))
    result = snapkit.rebuild(damaged_disk("1.11.3", damage, tmp_path / "disk"), tmp_path / "rebuilt.snap")
    assert (result.index, result.lost) == (index, lost)
    with snapkit.open(result.path) as state:
        assert len(state.records("jobs")) == jobs
        assert state.unlock().loc[("default", "app/db"), "Items"] == {"password": password}
    assert rehearse(result.path) == []


def test_a_log_that_spans_an_upgrade_is_replayed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOMAD_BIN", installed("1.7.7"))
    result = snapkit.rebuild(unpacked("1.4.9-then-1.6.3", tmp_path / "disk"), tmp_path / "rebuilt.snap")
    with snapkit.open(result.path) as state:
        assert (len(state.records("jobs")), ("gpu",) in state.records("node_pools")) == (4, True)


def test_a_result_that_another_release_may_change_says_so(tmp_path: Path) -> None:
    recorded_release(exactly=True)
    server = DATA / "who-did-it" / "server"
    ran = run("rebuild", server, tmp_path / "x.snap", "--index", 40)
    assert "Nomad 2.0.5 rebuilt this state. If the servers ran another release, it may be wrong." in ran.err
    assert run("rebuild", server, tmp_path / "y.snap", "--index", 40, "--release", "2.0.5").err == ""
