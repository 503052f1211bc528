"""A setting that goes from unset to zero is a change if Nomad treats the two differently, as for `uid = 0`."""

import pytest

import snapkit
from snapkit.restore.planning.object_effects import effects
from tests.cli import run
from tests.conftest import path_of
from tests.support import samples

BEFORE, AFTER = path_of("edits/before"), path_of("edits/after")
MAILER = ("default", "mailer")
UID = 'TaskGroups["smtp"].Tasks["postfix"].Templates["secrets/sasl_passwd"].Uid'
TEMPLATE = "TaskGroups[].Tasks[].Templates[]"
CONNECT = "TaskGroups[].Services[].Connect"
INGRESS_SERVICE = f"{CONNECT}.Gateway.Ingress.Listeners[].Services[]"

#: The table, the path and the zero value. Each comment says what Nomad does without the setting.
CHANGES = [
    ("jobs", f"{TEMPLATE}.Uid", 0),  # It does not change the owner of the file.
    ("jobs", f"{TEMPLATE}.Gid", 0),
    ("jobs", f"{TEMPLATE}.Wait.Min", 0),  # It uses the client's setting.
    ("jobs", f"{TEMPLATE}.Wait.Max", 0),
    ("jobs", "TaskGroups[].MaxClientDisconnect", 0),  # The allocations of a disconnected client are lost at once.
    ("jobs", "TaskGroups[].StopAfterClientDisconnect", 0),  # A disconnected client keeps its tasks running.
    ("jobs", "TaskGroups[].Disconnect.StopOnClientAfter", 0),
    ("jobs", "TaskGroups[].Disconnect.Replace", False),  # It replaces the allocations.
    ("jobs", f"{CONNECT}.SidecarTask.KillTimeout", 0),  # It uses 5 seconds.
    ("jobs", f"{CONNECT}.SidecarTask.ShutdownDelay", 0),
    ("jobs", f"{CONNECT}.Gateway.Proxy.ConnectTimeout", 0),
    ("jobs", f"{CONNECT}.Gateway.Mesh", {}),  # The gateway is no mesh gateway. This block has no fields.
    ("jobs", f"{INGRESS_SERVICE}.MaxConnections", 0),  # It sends no limit to Consul.
    ("jobs", f"{INGRESS_SERVICE}.MaxPendingRequests", 0),
    ("jobs", f"{INGRESS_SERVICE}.MaxConcurrentRequests", 0),
    ("node_pools", "SchedulerConfiguration.MemoryOversubscriptionEnabled", False),  # It uses the cluster's setting.
    ("allocs", "DeploymentStatus.Healthy", False),  # The health is not known yet.
]
NO_CHANGES = [
    ("jobs", "TaskGroups[].Tasks[].Vault.DisableFile", False),  # not a pointer: an upgrade adds it
    ("jobs", f"{TEMPLATE}.ErrMissingKey", False),
    ("jobs", "TaskGroups[].Tasks[].User", ""),
    ("jobs", "TaskGroups[].Constraints", []),  # a list of pointers
    ("jobs", "TaskGroups[].Volumes", {}),  # a map of pointers
    ("jobs", "TaskGroups[].ShutdownDelay", 0),  # pointers for which nil means zero
    ("jobs", "TaskGroups[].MaxRunDuration", 0),
    ("allocs", "DesiredTransition.Migrate", False),
]


def snapshot_with(table, path, value):
    """Return an archive with one record, which has only its key and this value. `[]` is a list with one item."""
    for step in reversed(path.split(".")):
        name = step.removesuffix("[]")
        value = {name: value if name == step else [value]}
    return samples.archive({table: [{"Namespace": "default", "ID": "web", "Name": "web", **value}]})


@pytest.mark.parametrize(("table", "path", "zero"), CHANGES)
def test_zero_differs_from_unset(table, path, zero, open_):
    unset, is_set = (open_(snapshot_with(table, path, value)) for value in (None, zero))
    expected_path = path.replace("[]", "[0]")
    for sides, values in (((unset, is_set), [None, zero]), ((is_set, unset), [zero, None])):
        changed = snapkit.compare(*sides).fields[["Path", "Before", "After"]]
        assert changed.to_numpy().tolist() == [[expected_path, *values]]


@pytest.mark.parametrize(("table", "path", "zero"), NO_CHANGES)
def test_zero_is_the_same_as_unset(table, path, zero, open_):
    unset, is_set = (open_(snapshot_with(table, path, value)) for value in (None, zero))
    for sides in ((unset, is_set), (is_set, unset)):
        changes = snapkit.compare(*sides)
        assert (len(changes.objects), len(changes.noise)) == (0, 1)


@pytest.mark.parametrize(("path", "status"), [(f"{TEMPLATE}.Uid", 1), ("TaskGroups[].ShutdownDelay", 0)])
def test_the_exit_status_of_diff_counts_only_a_zero_that_matters(path, status, tmp_path):
    unset, is_set = tmp_path / "unset.snap", tmp_path / "set.snap"
    unset.write_bytes(snapshot_with("jobs", path, None))
    is_set.write_bytes(snapshot_with("jobs", path, 0))
    assert run("diff", unset, is_set).status == status
    assert run("diff", is_set, unset).status == status


def test_diff_shows_a_real_edit_to_uid_0():
    text = run("diff", BEFORE, AFTER).out
    assert 'Uid of template "secrets/sasl_passwd" added: 0' in text
    assert "no net effect" not in text


@pytest.mark.parametrize(("live", "backup", "verb"), [(BEFORE, AFTER, "added"), (AFTER, BEFORE, "removed")])
def test_the_plan_of_a_restore_shows_uid_0(live, backup, verb, open_):
    [effect] = [each for each in effects(open_(live), open_(backup)) if each.key == MAILER]
    assert UID in effect.what
    assert f'Uid of template "secrets/sasl_passwd" {verb}' in effect.text


@pytest.mark.parametrize(("live", "backup", "verb"), [(BEFORE, AFTER, "added"), (AFTER, BEFORE, "removed")])
def test_the_preview_of_recover_shows_uid_0(live, backup, verb, monkeypatch):
    with snapkit.serve(live) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        ran = run("recover", "--dry-run", backup, "jobs", *MAILER)
    assert ran.status == 1
    assert f'Uid of template "secrets/sasl_passwd" {verb}' in ran.out


@pytest.mark.parametrize(("values", "sign"), [((None, 0), "+"), ((0, None), "-")])
def test_history_shows_uid_0(values, sign, tmp_path):
    files = []
    for version, uid in enumerate(values):
        task = {"Name": "app", "Templates": [{"DestPath": "local/app.conf", "Uid": uid}]}
        index = 10 + version
        stamps = {"Version": version, "CreateIndex": 10, "ModifyIndex": index, "JobModifyIndex": index}
        job = {"Namespace": "default", "ID": "web", "TaskGroups": [{"Name": "web", "Tasks": [task]}], **stamps}
        files.append(tmp_path / f"{version}.snap")
        files[-1].write_bytes(samples.archive({"jobs": [job], "job_versions": [job]}))
    assert f'{sign} Uid of template "local/app.conf": 0' in run("history", "jobs/default/web", *files).out
