"""Whoever recovers from another cluster's backup is told, and whoever has rebuilt a cluster is not alarmed."""

from types import SimpleNamespace
from unittest import mock

import pytest

import snapkit
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError
from snapkit.restore.objects.other_cluster_note import OTHER_SERVERS, UNKNOWN, origin_of
from snapkit.restore.objects.recovery_result import Origin
from tests.cli import run
from tests.conftest import path_of

WARNING = "ANOTHER CLUSTER"
FAILS = "fails"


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


@pytest.mark.runs("always", cases=3)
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
