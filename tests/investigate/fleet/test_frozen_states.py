"""A backup is as old as its state.

`recorded/` has backups of Nomad 2.0.5, with their times moved to one night each. In `frozen/` and `two-writers/`, one
of three servers was cut off on 4 November. In `wiped/`, the only server lost its Raft data before the last night.
"""

import re
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import snapkit
from snapkit import Catalog
from snapkit._internal.frozen_states import Save, outdated_paths
from snapkit.investigate.fleet.nightly_check import check_backups
from snapkit.restore.newest_backup_of_cluster import why_uncertain
from snapkit.runbooks.engine.backup_listing import backups_to_try
from tests.cli import run
from tests.investigate.fleet.series import HERE, START, THERE, made, written

RECORDED = Path(__file__).parent / "recorded"
DAY, LIMIT = timedelta(days=1), timedelta(hours=26)
CUT_OFF = datetime(2026, 11, 4, 2, tzinfo=UTC)


def checked(folder, day, **options):
    return check_backups(folder, max_age=LIMIT, now=datetime(2026, 11, day, 6, tzinfo=UTC), **options)


def gauge(result):
    found = re.search(rb"^snapkit_fleet_newest_good_timestamp_seconds\S* (\S+)", result.to_prometheus(), re.MULTILINE)
    return found and float(found[1])


def kinds(result):
    return [(problem.kind, problem.lasting) for problem in result.problems]


def test_a_frozen_state_is_too_old():
    result = checked(RECORDED / "frozen", 9)
    assert (result.status, kinds(result)) == (1, [("too-old", True)])
    assert "index 23 since 2026-11-04" in result.problems[0].message
    assert result.clusters[0].age == result.now - CUT_OFF
    assert gauge(result) == CUT_OFF.timestamp()
    assert backups_to_try(str(RECORDED / "frozen"), None)[0].state_time == CUT_OFF


def test_every_choice_prefers_the_newer_state_to_the_later_file():
    folder, name = RECORDED / "two-writers/prod", "oak-1-20261109.snap"
    result = checked(folder, 9)
    assert (result.clusters[0].newest_good.name, kinds(result)) == (name, [("frozen", False)])
    with snapkit.Backups(folder, newest=1) as backups:
        assert (backups[-1].meta.index, len(backups[-1].jobs)) == (50, 8)
    listed = backups_to_try(str(folder), None)
    assert listed[0].name.endswith(name)
    assert not why_uncertain(listed[0], listed, None)
    assert name in run("show", folder).out


@pytest.mark.parametrize("delay", [timedelta(seconds=20), timedelta(hours=2)])
def test_the_first_save_of_a_cut_off_server_is_not_the_newest(delay, tmp_path):
    for night, indexes in enumerate([(10, 11), (20, 21), (30, 25)]):
        written(tmp_path, f"s1-2026110{night}.snap", made(HERE, START + night * DAY, indexes[0]))
        written(tmp_path, f"s2-2026110{night}.snap", made(HERE, START + night * DAY + delay, indexes[1]))
        result = checked(tmp_path, night + 1, keep={"daily": 2}, prune=True)
    assert (result.clusters[0].newest_good.index, kinds(result)) == (30, [("frozen", False)])
    with snapkit.Backups(tmp_path, newest=1) as backups:
        assert backups[-1].meta.index == 30
    assert (tmp_path / "s2-20261101.snap").exists(), "the stale save has displaced a real backup"


#: The hour, index and term of the saves after those at the hours 0, 1, 24, 25 and 48, with 10, 11, 20, 21 and 30.
RESETS = {
    "empty": [(49, 5, 4)],
    "an older backup was restored": [(49, 15, 4)],
    "a new log has a lower term": [(49, 25, 2)],
    "a recovery has a higher term": [(49, 25, 5)],
    "saved by hand": [(48.5, 25, 4)],
    "the next night": [(72, 25, 4)],
    "the index rises from there": [(49, 25, 4), (72, 28, 4)],
}


@pytest.mark.parametrize("case", ["cut off", *RESETS])
def test_a_save_after_a_reset_is_not_left_out(case):
    rows = [(0, 10, 4), (1, 11, 4), (24, 20, 4), (25, 21, 4), (48, 30, 4), *RESETS.get(case, [(49, 25, 4)])]
    saves = [Save(str(hour), frozenset("abc"), int(hour * 3_600_000), index, term) for hour, index, term in rows]
    assert outdated_paths(saves) == (set() if case in RESETS else {"49"})


def test_the_newer_state_is_the_default_of_files_that_are_served():
    with snapkit.serve(sorted((RECORDED / "two-writers/prod").glob("*0[49].snap"))) as cluster:
        assert cluster.days.chosen.index == 50


def test_a_wiped_server_is_reported_as_the_same_server():
    result = checked(RECORDED / "wiped", 6)
    [problem] = [problem for problem in result.problems if problem.kind == "wrong-folder"]
    assert result.status == 1
    assert re.search("same server .* 0 jobs in nomad-20261106.snap, after 4 jobs", problem.message)
    assert re.search(r"nomad-20261105\.snap'? --plan", problem.advice)
    [naming] = re.findall(r"--name (\S+)`", problem.advice)
    assert checked(Catalog(RECORDED / "wiped", names=[naming]), 6).status == 0


def test_an_empty_backup_is_not_offered_once_the_wiped_server_was_restored(tmp_path):
    for night, cluster in enumerate([HERE, HERE, THERE, HERE]):
        written(tmp_path, f"2026110{night}.snap", made(cluster, START + night * DAY, 100 + night))
    [problem] = [problem for problem in checked(tmp_path, 4).problems if problem.kind == "wrong-folder"]
    assert "snapkit restore" not in problem.advice


def test_an_index_that_is_reached_again_after_a_reset_is_not_frozen(tmp_path):
    for night, index in enumerate([20, 30, 10, 20]):
        written(tmp_path, f"2026110{night}.snap", made(HERE, START + night * DAY, index))
    result = checked(tmp_path, 4)
    assert (kinds(result), result.clusters[0].age) == ([("index", False)], timedelta(hours=6))


def test_saves_within_minutes_and_copies_of_a_file_are_not_frozen(tmp_path):
    first = written(tmp_path, "a-20261101.snap", made(HERE, START))
    written(tmp_path, "b-20261101.snap", made(HERE, START + timedelta(minutes=9)))
    shutil.copy(first, tmp_path / "c-20261101.snap")
    result = checked(tmp_path, 1)
    assert (result.status, result.clusters[0].age) == (0, timedelta(hours=5, minutes=51))


@pytest.mark.parametrize("keep", [{"last": 1}, {"daily": 2}])
def test_pruning_never_makes_a_frozen_state_look_fresh(keep, tmp_path):
    for night, index in enumerate([10, 20, 30, 30, 30, 30, 30, 40, 50]):
        written(tmp_path, f"2026110{night}.snap", made(HERE, START + night * DAY, index))
        result = checked(tmp_path, night + 1, keep=keep, prune=True)
        is_frozen = 2 < night < 7
        assert kinds(result) == [("too-old", True)] * is_frozen
        assert gauge(result) == (START + (2 if is_frozen else night) * DAY).timestamp()
        if is_frozen and "daily" in keep:
            assert (tmp_path / "20261101.snap").exists(), "a repeat has displaced a real backup"


@pytest.mark.runs("always")
def test_the_repeats_of_a_frozen_state_fill_no_rule(tmp_path):
    for night, index in enumerate([10, 20, 30, 30, 30]):
        written(tmp_path, f"2026110{night}.snap", made(HERE, START + night * DAY, index))
    checked(tmp_path, 5, keep={"last": 3}, prune=True)
    assert (tmp_path / "20261100.snap").exists()


def test_the_first_and_the_last_save_of_a_past_freeze_stay(tmp_path):
    for night, index in enumerate([10, 30, 30, 30, 40]):
        written(tmp_path, f"2026110{night}.snap", made(HERE, START + night * DAY, index))
    checked(tmp_path, 5, keep={"last": 1}, prune=True)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["20261101.snap", "20261103.snap", "20261104.snap"]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("stuck_at", [20, 25], ids=["a saved index", "between two saves"])
def test_pruning_keeps_the_real_backups_beside_frozen_ones(stuck_at, tmp_path):
    for night in range(6):
        time, index = START + night * DAY, 10 * (night + 1)
        written(tmp_path, f"s1-2026110{night}.snap", made(HERE, time, index))
        written(tmp_path, f"s2-2026110{night}.snap", made(HERE, time + timedelta(seconds=20), min(index, stuck_at)))
        result = checked(tmp_path, night + 1, keep={"daily": 2}, prune=True)
    assert (result.clusters[0].newest_good.index, kinds(result)) == (60, [("frozen", False)])
    assert {"s1-20261104.snap", "s1-20261105.snap"} <= {path.name for path in tmp_path.iterdir()}


@pytest.mark.parametrize("name", ["latest.snap", "2026110{}.snap"])
def test_a_store_remembers_the_age_of_a_state_whose_first_file_is_gone(name, tmp_path):
    statuses = []
    for night in range(3):
        shutil.rmtree(tmp_path / "prod", ignore_errors=True)
        written(tmp_path / "prod", name.format(night), made(HERE, START + night * DAY))
        result = checked(Catalog(tmp_path / "prod", store=tmp_path / "store"), night + 1, only_new=True)
        result.remember()
        statuses.append(result.status)
    assert (statuses, gauge(result)) == ([0, 1, 1], START.timestamp())


def test_a_deleted_file_is_not_the_good_backup(tmp_path):
    older = written(tmp_path / "prod", "1.snap", made(HERE, START, 10))
    newer = written(tmp_path / "prod", "2.snap", made(HERE, START + timedelta(hours=1), 20))
    assert checked(Catalog(tmp_path / "prod", store=tmp_path / "store"), 1).status == 0
    older.unlink()
    newer.write_bytes(b"")
    for _ in range(2):
        result = checked(Catalog(tmp_path / "prod", store=tmp_path / "store"), 1, only_new=True)
        result.remember()
        assert (result.status, result.clusters[0].newest_good, gauge(result)) == (1, None, None)
