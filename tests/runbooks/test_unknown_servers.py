"""A backup that may be a clone's gets a warning, which the prompt repeats. It stops nothing."""

from __future__ import annotations

import json
import shutil
from unittest.mock import Mock

import pytest

import snapkit
from snapkit.restore.newest_backup_of_cluster import doubt_about_servers, newest_first
from tests import cli
from tests._internal.raftlog.disks import unpacked
from tests.restore.accidents import RELEASES, live, night

WARNING = "drill-old.snap is from other servers than"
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
    backups = newest_first(str(tmp_path), None)
    assert bool(doubt_about_servers(backups[0], backups, lambda: frozenset(live_servers))) == warns


def test_a_later_backup_is_questioned_while_its_index_is_lower(tmp_path):
    pool = unpacked("shared-folder", tmp_path)
    backups = newest_first(str(pool / "*1[789]*.snap"), None)
    assert "m19.snap" in doubt_about_servers(backups[0], backups, frozenset)


def test_recover_warns_again_at_the_prompt(folder, monkeypatch):
    with live(RELEASES / "3.snap") as client:
        assert WARNING in json.loads(cli.run("recover", folder, VARIABLE, "--dry-run", "--json").out)["Notes"][0]
        assert WARNING not in cli.run("recover", folder / "drill-old.snap", VARIABLE, "--dry-run").err
        monkeypatch.setattr("snapkit.cli.commands.recover.sys", Mock())
        monkeypatch.setattr("snapkit.cli.commands.recover.prompt", lambda _: client.address)
        ran = cli.run("recover", folder, VARIABLE)
    assert (ran.status, ran.err.count(WARNING)) == (0, 2)


@pytest.mark.parametrize("runbook", ["RecoverObjects", "RestoreCluster"])
def test_a_runbook_warns_again_at_the_prompt_and_goes_on(folder, runbook, monkeypatch):
    with live(RELEASES / "3.snap") as client:
        run = getattr(snapkit, runbook)(address=client.address, backup=folder, timeout=0)
        run.connect()
        ask = Mock(return_value=run.cluster_id)
        monkeypatch.setattr("snapkit.runbooks.runbook.ask", ask)
        verdict = run.choose_backup()
        assert (verdict.status, WARNING in verdict.text) == ("warning", True)
        if runbook == "RecoverObjects":
            run.list_missing(VARIABLE)
            run.plan(VARIABLE)
            run.recover()
        else:
            run.plan()
            run.restore()
    assert WARNING in " ".join(ask.call_args.args[0].split())
