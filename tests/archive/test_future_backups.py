"""A backup that a fast clock has dated is not the newest, and a slow clock on this machine changes nothing."""

import json
from datetime import UTC, datetime, timedelta

import pytest

import snapkit
from snapkit.emulator.served_states import Days
from snapkit.runbooks.engine.backup_listing import backups_to_try
from tests.cli import run
from tests.investigate.fleet.series import HERE, made, written

pytestmark = pytest.mark.runs("always")

#: The backups in their true order: the days from now in which each is dated, its index, and its servers.
SERIES = {
    "the oldest is in the future": [(400, 100, "a"), (-2, 200, "a"), (-1, 300, "a")],
    "one in between is in the future": [(-3, 100, "a"), (400, 200, "a"), (-1, 300, "ab")],
    "two are in the future": [(400, 100, "a"), (401, 200, "a"), (-1, 300, "a")],
    "the newest is in the future": [(-3, 100, "a"), (-2, 200, "a"), (400, 300, "a")],
    "a slow clock": [(-1, 100, "a"), (2, 200, "a"), (3, 300, "a")],
    "a slow clock, and new servers": [(-2, 100, "a"), (-1, 300, "a"), (3, 200, "b")],
    "a slow clock, and an earlier reset": [(-30, 900, "a"), (-1, 100, "a"), (3, 200, "a")],
    "a very slow clock, and a reset": [(30, 900, "a"), (40, 100, "a"), (41, 200, "a")],
}


def write_series(folder, name):
    """Write the backups under names that sort the other way, and return these in their true order."""
    now = datetime.now(UTC)
    return [
        str(written(folder, f"{9 - number}.snap", made(HERE, now + timedelta(days=days), index, servers)))
        for number, (days, index, servers) in enumerate(SERIES[name])
    ]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("name", SERIES)
def test_the_newest_backup_is_the_last_that_was_taken(name, tmp_path):
    files = write_series(tmp_path, name)
    newest_index = SERIES[name][-1][1]
    assert json.loads(run("inspect", tmp_path, "--json").out)["Meta"]["Index"] == newest_index
    with snapkit.Backups(tmp_path, newest=1) as backups:
        assert backups[-1].meta.source == files[-1]
    assert [backup.name for backup in backups_to_try(str(tmp_path), None)] == files[::-1]  # for the runbooks
    assert Days(files, None, serve=None).chosen.source == files[-1]


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", list(SERIES)[:5])
def test_a_series_is_in_its_true_order(name, tmp_path):
    files = write_series(tmp_path, name)
    with snapkit.Backups(tmp_path) as backups:
        assert [snapshot.meta.source for snapshot in backups] == files
    assert f"from {files[0]} to {files[-1]}" in run("diff", tmp_path, "--json").err
    assert snapkit.handout(tmp_path).reports[-1].source == files[-1]
