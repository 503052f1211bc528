"""A backup that may be a clone's is not chosen from a directory."""

from __future__ import annotations

import shutil

import pytest

import snapkit
from snapkit.restore.newest_backup_of_cluster import doubt_about_servers
from snapkit.runbooks.engine.backup_listing import backups_to_try
from snapkit.runbooks.verdict import StepFailedError
from tests import cli
from tests._internal.raftlog.disks import unpacked
from tests.restore.accidents import RELEASES, live, night

DOUBT = "drill-old.snap is from other servers than"
VARIABLE = "variables/default/app/db"


@pytest.fixture
def folder(operator, tmp_path):
    pool = unpacked("shared-folder", tmp_path / "pool")
    (tmp_path / "backups").mkdir()
    for name in ("p4", "p5", "drill-old"):
        shutil.copy(pool / f"{name}.snap", tmp_path / "backups")
    return tmp_path / "backups"


@pytest.mark.parametrize(
    ("servers", "live_servers", "warns"),
    [("aab", "c", True), ("aab", "b", False), ("abb", "c", False), ("aa", "c", False)],
)
def test_the_first_backup_of_unknown_servers_is_questioned(tmp_path, servers, live_servers, warns):
    for number, server in enumerate(servers):
        night(tmp_path, number, {"web": 50}, server)
    backups = backups_to_try(str(tmp_path), None)
    assert bool(doubt_about_servers(backups[0], backups, lambda: frozenset(live_servers))) == warns


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("hours", "meta", "asks"),
    [
        (1, {}, True),
        (24, {}, False),  # The old servers have missed a night.
        (1, {"ConfigurationIndex": 101, "Term": 3}, False),  # They were replaced one at a time.
        (1, {"ConfigurationIndex": 101, "Term": 2}, True),  # A clone has got another server.
        (1, {"ConfigurationIndex": 1, "Term": 3}, True),  # A clone has been restarted.
    ],
)
def test_the_second_backup_of_other_servers_is_questioned_while_the_first_may_run(tmp_path, hours, meta, asks):
    night(tmp_path, 0, {"web": 50}, "a", Term=2)
    for number in (1, 2):
        night(tmp_path, number, {"web": 50}, "b", hours=hours, **meta)
    ran = cli.run("recover", tmp_path, "jobs/shop/web", "--to", tmp_path / "files")
    assert (ran.status, "or from a clone" in ran.err) == (2 if asks else 0, asks), ran


def test_a_later_backup_is_questioned_while_its_index_is_lower(tmp_path):
    pool = unpacked("shared-folder", tmp_path)
    backups = backups_to_try(str(pool / "*1[789]*.snap"), None)
    assert "m19.snap" in doubt_about_servers(backups[0], backups, frozenset)


def test_recover_asks_for_a_file(folder):
    with live(RELEASES / "3.snap"):
        ran = cli.run("recover", folder, VARIABLE, "--dry-run")
        assert (ran.status, DOUBT in ran.err) == (2, True)
        assert DOUBT not in cli.run("recover", folder / "drill-old.snap", VARIABLE, "--dry-run").err


@pytest.mark.parametrize("runbook", [snapkit.RecoverObjects, snapkit.RestoreCluster])
def test_a_runbook_stops_until_the_file_is_named(folder, runbook):
    with live(RELEASES / "3.snap") as client:
        run = runbook(address=client.address, backup=folder)
        run.connect()
        with pytest.raises(StepFailedError, match=f"{DOUBT}.*Set `backup` to the file"):
            run.choose_backup()
        with pytest.raises(StepFailedError, match="has not passed"):
            run.plan()

        named = runbook(address=client.address, backup=folder / "drill-old.snap")
        named.connect()
        assert named.choose_backup().status == "ok"
