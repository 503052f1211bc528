"""Whoever recovers from another cluster's backup is told, and whoever has rebuilt a cluster is not alarmed."""

import json
import shutil
from contextlib import ExitStack, contextmanager
from functools import partial
from types import SimpleNamespace
from unittest import mock

import pytest

import snapkit
from snapkit import Client
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError
from snapkit.jupyter.recover_button import StoredObject, recovery_form
from snapkit.restore.objects.other_cluster_note import OTHER_SERVERS, UNKNOWN, origin_of
from snapkit.restore.objects.recovery_result import Origin
from tests.cli import run
from tests.conftest import path_of
from tests.support.agents import bootstrap, installed, servers, wait_for_key

DB = "variables/default/db"
WARNING = "ANOTHER CLUSTER"
FAILS = "fails"


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("server", "keys", "expected"),
    [
        ("own", {"other": -1}, ""),
        ("other", {"other": -1}, "warning"),
        ("other", {"other": -1, "rotated": 1}, "warning"),
        ("other", {"other": 1}, "note"),  # rebuilt
        ("other", {"own": -1, "rotated": 1}, "note"),  # restored onto new servers, or a clone
        ("other", None, "note"),  # The token can't read the keys.
        (None, None, ""),  # It can't read the servers either.
        ("other", FAILS, "unknown"),
        (FAILS, FAILS, "unknown"),
    ],
)
def test_only_a_cluster_that_ran_beside_the_backup_is_another_one(server, keys, expected):
    """`keys` has the time of each live root key, in seconds after the backup."""
    with snapkit.open(path_of("v2.0.5/friday")) as backup:
        own = {"own": backup.meta.servers[0]["ID"]}, {"own": backup.keyring().index[0]}

        def get(path, **_):
            if (answer := server if "raft" in path else keys) is None:
                raise PermissionDeniedError("Permission denied")
            if answer is FAILS:
                raise ClusterError("The server does not respond.")
            if "raft" in path:
                return SimpleNamespace(value={"Servers": [{"ID": own[0].get(server, server)}]})
            times = {own[1].get(key, key): backup.meta.created.value + after * 10**9 for key, after in keys.items()}
            return SimpleNamespace(value=[{"KeyID": key, "CreateTime": time} for key, time in times.items()])

        with (
            mock.patch("snapkit.restore.objects.other_cluster_note.is_served_snapshot", return_value=False),
            mock.patch("snapkit.restore.objects.other_cluster_note._is_standby", return_value=False),
        ):
            origin = origin_of(SimpleNamespace(get=get, address="http://live"), backup)
    notes = {"note": OTHER_SERVERS, "unknown": UNKNOWN}
    assert (WARNING in origin.warning, origin.note) == (expected == "warning", notes.get(expected, ""))
    assert bool(origin.warning) == (expected == "warning")


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("job", "variable", "seconds", "replaces", "is_refused"),
    [
        ("", "", 0, True, False),
        ("saved", "saved", 1, False, False),  # The recovery is continued.
        ("saved", "saved", 1, True, True),
        ("saved", "", -1, False, True),
        ("", "saved", -1, False, True),
        ("its own", "", 1, False, True),
        ("", "its own", 1, False, True),
    ],
)
def test_a_standby_that_is_older_than_the_backup_takes_it(job, variable, seconds, replaces, is_refused):
    """Its job and its variable were written `seconds` after the backup."""
    with snapkit.open(path_of("v2.0.5/friday")) as backup:
        time = backup.meta.created.value + seconds * 10**9

        def stubs(table, name, name_field, time_field):
            namespace, saved = next(iter(backup.records(table)))
            stub = {"Namespace": namespace, name_field: saved if name == "saved" else name, time_field: time}
            return [stub] if name else []

        responses = {
            "/v1/operator/raft/configuration": {"Servers": [{"ID": "standby"}]},
            "/v1/operator/keyring/keys": [{"KeyID": "older", "CreateTime": 1}],
            "/v1/jobs": stubs("jobs", job, "ID", "SubmitTime"),
            "/v1/vars": stubs("variables", variable, "Path", "CreateTime"),
        }
        client = SimpleNamespace(get=lambda path, **_: SimpleNamespace(value=responses[path]), address="http://live")
        with mock.patch("snapkit.restore.objects.other_cluster_note.is_served_snapshot", return_value=False):
            origin = origin_of(client, backup, replaces)
    assert (WARNING in origin.warning, origin.note) == (is_refused, "" if is_refused else OTHER_SERVERS)


@pytest.mark.nomad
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


@pytest.mark.runs("always")
def test_the_warning_reaches_the_prompt_and_nothing_is_called_a_revert(monkeypatch):
    monkeypatch.setattr("snapkit.restore.recover.origin_of", lambda *_: Origin(f"It is from {WARNING}."))
    arguments = "recover", path_of("v2.0.5/monday"), "jobs/shop/web", "--overwrite"
    with snapkit.serve(path_of("v2.0.5/friday")) as served:
        monkeypatch.setenv("NOMAD_ADDR", served.address)
        monkeypatch.setenv("NOMAD_TOKEN", served.token)
        with mock.patch("snapkit.cli.commands.recover.prompt", return_value="no") as prompt:
            ran = run(*arguments, is_terminal=True)
    assert (WARNING in ran.err, WARNING in prompt.call_args.args[0], "will be replaced" in ran.out) == (True,) * 3
    assert ("revert" in ran.out, "after the snapshot" in ran.out) == (False, False)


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


@pytest.mark.nomad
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
