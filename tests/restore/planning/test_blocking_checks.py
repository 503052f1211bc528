"""Each check that blocks a restore reaches the plan, and a plan changes with all that it was made for."""

from dataclasses import replace
from unittest import mock

import pytest

import snapkit
from snapkit.emulator.server import Faults
from snapkit.errors import TargetExistsError
from snapkit.restore.planning import object_effects, preflight, preflight_inputs
from snapkit.restore.planning.job_effect_prediction import DATA_LOST, job_effects
from snapkit.restore.planning.preflight_inputs import RegionServer
from snapkit.restore.restore import RestoreError
from tests.restore import node_states
from tests.restore.node_states import DB, alloc, job
from tests.restore.preflight_inputs import inputs_of
from tests.restore.restoring import errors
from tests.restore.small_restores import BACKUP, small_state
from tests.support import samples
from tests.support.failed_requests import fail_requests

pytestmark = pytest.mark.runs("always")

DENIED = (403, "Permission denied")


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    ("backup", "check"),
    [
        (BACKUP[:-20], "archive.truncated"),
        (
            small_state("backup", 10, variables=[{"Namespace": "default", "Path": "p", "KeyID": "k"}]),
            "preflight.key-missing",
        ),
    ],
    ids=["truncated", "no root key"],
)
def test_a_backup_that_would_not_work_is_an_error(small, backup, check):
    assert check in errors(snapkit.preflight(small.client, backup))


@pytest.mark.runs("ci")
def test_an_unpacked_backup_is_an_error(small, tmp_path):
    snapkit.unpack(BACKUP, tmp_path / "unpacked")
    assert errors(snapkit.preflight(small.client, tmp_path / "unpacked")) == ["preflight.not-an-archive"]


@pytest.mark.runs("ci")
def test_an_error_of_verify_blocks_the_restore(small):
    backup = small_state("backup", 10, jobs=[job("web")])
    assert "refs.job-summary" in errors(snapkit.preflight(small.client, backup))


def test_an_unreadable_backup_has_no_plan(small):
    with pytest.raises(RestoreError, match="truncated"):
        snapkit.plan_restore(small.client, BACKUP[:-20])


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    ("servers", "check"),
    [
        ([("2.0.5", "alive"), ("2.0.5", "failed")], "preflight.quorum"),
        ([("2.0.5", "alive"), ("1.4.14", "alive")], "target.unknown-type"),
    ],
    ids=["no quorum", "one is too old"],
)
def test_servers_that_could_not_restore_are_an_error(small, monkeypatch, servers, check):
    members = [RegionServer("server", build, status, "") for build, status in servers]
    monkeypatch.setattr(preflight_inputs, "region_servers", lambda _: ("global", members))
    fail_requests(monkeypatch, "GET /v1/status/peers")
    assert check in errors(snapkit.preflight(small.client, BACKUP))


@pytest.mark.runs("always", cases=4)
@pytest.mark.parametrize(
    ("path", "response", "check"),
    [
        ("status/leader", (500, "No."), "preflight.unreachable"),
        ("status/leader", DENIED, "preflight.token"),
        ("acl/token/self", DENIED, "preflight.token"),
        ("operator/snapshot", DENIED, "preflight.token"),
        ("operator/snapshot", (500, "No."), "preflight.untold"),
    ],
)
def test_a_failed_request_is_an_error(small, monkeypatch, path, response, check):
    fail_requests(monkeypatch, f"GET /v1/{path}", response)
    assert errors(snapkit.preflight(small.client, BACKUP)) == [check]


@pytest.mark.runs("ci")
def test_no_leader_and_no_directory_are_errors(small, tmp_path):
    small.cluster.faults = Faults(no_leader=True)
    report = snapkit.preflight(small.client, BACKUP, folder=tmp_path / "missing")
    assert errors(report) == ["preflight.leader", "preflight.disk"]


def test_a_region_without_known_servers_is_an_error():
    inputs = inputs_of()
    inputs.client.region = "mars"
    preflight_inputs._query_servers(inputs)
    assert "error" in {finding.severity for finding in inputs.findings}


@pytest.mark.runs("ci")
def test_a_client_token_is_an_error(small, monkeypatch):
    monkeypatch.setattr(small.client, "self_token", lambda **_: {"AccessorID": "a", "SecretID": "s", "Type": "client"})
    assert errors(snapkit.preflight(small.client, BACKUP)) == ["preflight.token"]


@pytest.mark.runs("ci")
def test_an_unsaved_disk_is_an_error_of_the_plan(small, monkeypatch):
    with snapkit.open(node_states.state([alloc("new", DB)])) as live, snapkit.open(node_states.BACKUP) as backup:
        jobs = job_effects(live, backup, ())
    monkeypatch.setattr(preflight, "job_effects", lambda *_, **__: jobs)
    fail_requests(monkeypatch, "GET /v1/(client|allocation)/.*")
    planned = snapkit.plan_restore(small.client, BACKUP)
    assert [disk.save for disk in planned.jobs[0].disks] == ["unknown"]
    assert [finding.check for finding in planned.errors()] == [DATA_LOST]


@pytest.mark.parametrize(("cluster", "server", "are_new"), [("1", "a", False), ("2", "a", True), ("1", "b", True)])
def test_new_servers_are_told_by_the_cluster_s_id_or_by_their_own(cluster, server, are_new):
    def state(cluster, server):
        return mock.Mock(meta=mock.Mock(cluster_id=cluster, servers=[{"ID": server}], index=1, term=2))

    assert preflight.are_new_servers(state(cluster, server), state("1", "a")) is are_new


def test_the_id_of_a_plan_changes_with_a_second_write_of_the_same_field(small):
    def plan_id(index):
        live = samples.archive({"jobs": [job("web", Meta={"release": str(index)}, JobModifyIndex=index)]})
        with snapkit.open(live) as now, snapkit.open(samples.archive({})) as backup:
            return replace(small.plan, effects=tuple(object_effects.effects(now, backup))).id

    assert plan_id(5) != plan_id(6)


def test_the_id_of_a_plan_changes_with_the_whole_id_of_its_cluster(small):
    assert small.planned_for(cluster_id=f"{small.plan.confirmation}-other").id != small.plan.id


def test_a_plan_replaces_no_file(small):
    with pytest.raises(TargetExistsError):
        small.plan.save(small.backup)
    assert small.backup.read_bytes() == BACKUP


def test_a_plan_masks_the_secrets_in_changed_fields():
    def state(password):
        url = f"https://ci:{password}@example.com"
        web = job("web", Meta={"url": url}, kind=url)
        return snapkit.open(node_states.state([alloc("a", web)]))

    with state("hunter2") as live, state("hunter3") as backup:
        (effect,) = object_effects.effects(live, backup)
        shown = effect.values + repr(job_effects(live, backup, ()))
    assert "hunter" not in shown
