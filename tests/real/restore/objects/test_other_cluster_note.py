"""A recovery tells another real cluster from its own, from a rebuilt one and from an empty standby."""

import json
import shutil
from contextlib import ExitStack, contextmanager
from functools import partial
from unittest import mock

import pytest

import snapkit
from snapkit import Client
from snapkit.jupyter.recover_button import StoredObject, recovery_form
from tests.cli import run
from tests.support.agents import bootstrap, installed, servers, wait_for_key

DB = "variables/default/db"
WARNING = "ANOTHER CLUSTER"


def test_an_empty_standby_takes_a_recovery_in_parts(tmp_path, monkeypatch):
    (tmp_path / "standby").mkdir()
    with servers(tmp_path / "standby", 1, acls=False) as (standby,):
        wait_for_key(standby.address, "")
        with cluster(tmp_path / "prod", "1.11.3") as (prod, _, _):
            prod.put("/v1/var/other", {"Items": {"value": "prod"}})
            prod.save(tmp_path / "prod.snap")
        monkeypatch.setenv("NOMAD_ADDR", standby.address)
        recover = partial(run, "recover", tmp_path / "prod.snap", "--confirm", standby.address)
        assert [recover(name).status for name in (DB, "variables/default/other")] == [0, 0]
        put(Client(standby.address), "standby")
        assert WARNING in recover(DB, "--overwrite").err


@contextmanager
def cluster(folder, release):
    """Start a cluster whose variable has the name of its folder."""
    folder.mkdir()
    with servers(folder, 1, nomad=installed(release)) as (server,):
        token = bootstrap(server.address)
        wait_for_key(server.address, token)
        client = Client(server.address, token=token)
        put(client, folder.name)
        yield client, {"NOMAD_ADDR": server.address, "NOMAD_TOKEN": token}, server.data


def put(client, value):
    client.put("/v1/var/db", {"Items": {"value": value}})


@pytest.mark.parametrize("release", ["1.11.3", pytest.param("1.9.7", marks=pytest.mark.runs("release"))])
def test_each_front_end_tells_another_cluster_from_its_own_and_a_rebuilt_one(release, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:
        with cluster(tmp_path / "lost", release) as (lost, _, data):
            lost.save("lost.snap")
            shutil.copytree(data, "lost-disk")
        prod, environment, _ = stack.enter_context(cluster(tmp_path / "prod", release))
        prod.save("prod.snap")
        with cluster(tmp_path / "staging", release) as (staging, _, data):
            staging.save("staging.snap")
            shutil.copytree(data, "staging-disk")
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        for number in range(20):
            put(prod, f"later {number}")

        sources = ("prod.snap", "lost.snap", "--from-log=lost-disk", "staging.snap", "--from-log=staging-disk")
        for source in sources:
            with mock.patch("snapkit.cli.commands.recover.prompt", return_value="no") as prompt:
                ran = run("recover", source, DB, "--overwrite", is_terminal=True)
            is_other = "staging" in source
            assert (WARNING in ran.err, WARNING in prompt.call_args.args[0]) == (is_other, is_other), source
            assert ("revert" in ran.out, "after the snapshot" in ran.out) == (not is_other, not is_other), source
            assert ("other servers" in ran.out) == (source == "lost.snap")
        assert WARNING in run("recover", "staging.snap", "--changed", "variables", "--to", "files").err

        for name in ("prod", "staging"):
            with snapkit.open(f"{name}.snap") as backup:
                form = recovery_form(StoredObject(backup, "variables", ("default", "db")), prod, "0123abcd", print)
            preview, controls = form.children
            shown = preview.value, controls.children[0].description
            assert [WARNING in text for text in shown] == [name == "staging"] * 2

        with mock.patch.object(Client, "snapshot", side_effect=AssertionError("a download")):
            with pytest.raises(snapkit.SnapshotError, match=WARNING):
                snapkit.recover(prod, "staging.snap", DB, overwrite=True)
            with pytest.warns(UserWarning, match=WARNING):
                recovery = snapkit.recover(prod, "staging.snap", DB, overwrite=True, accept=["preflight.other-cluster"])
        assert (WARNING in recovery.warning, recovery._repr_html_().count(WARNING)) == (True, 1)
        assert prod.get("/v1/var/db").value["Items"] == {"value": "staging"}

        refresh = "recover", "staging.snap", "--changed", "variables", "--confirm", prod.address
        put(prod, "prod")
        assert (run(*refresh).status, prod.get("/v1/var/db").value["Items"]) == (2, {"value": "prod"})
        refresh += ("--accept", "preflight.other-cluster")
        ran = run(*refresh)
        assert (ran.status, WARNING in ran.out, ran.err) == (0, True, "")
        put(prod, "prod")
        assert WARNING in json.loads(run(*refresh, "--json").out)["Notes"][-1]

        put(prod, "prod")
        runbook = snapkit.RecoverObjects(address=prod.address, backup="staging.snap", work="work")
        runbook.connect(), runbook.choose_backup(), runbook.list_missing(DB), runbook.plan(DB, overwrite=True)
        with pytest.raises(snapkit.SnapshotError, match=f"{WARNING}.*not confirmed"):
            runbook.recover()
        runbook = snapkit.RestoreCluster(address=prod.address, backup="staging.snap", work="work")
        runbook.connect(), runbook.choose_backup(), runbook.plan()
        with pytest.raises(snapkit.SnapshotError, match=f"{WARNING}.*not confirmed"):
            runbook.restore()
    assert "DIFFERENT CLUSTERS" in run("who", "prod.snap", "--against", "staging.snap").err
