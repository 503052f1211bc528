"""A release that snapkit does not know stops no restore, and a job whose state is unknown is no success."""

import json
from dataclasses import replace

import pytest

import snapkit
from snapkit.restore.clients import liveness
from snapkit.restore.outcome.next_steps import next_steps
from snapkit.restore.sticky_disks.arrival import Arrival
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk
from tests.cli import run
from tests.conftest import ROOT
from tests.restore.recovery import FOLLOWS
from tests.restore.restoring import CONFIRM, FRIDAY, found
from tests.support.series_2_1 import of_2_1

TOTAL_LOSS = ROOT / "tests/stored/0.10.0/stored"
RESUME = ("restore", "--resume", "j", "--timeout", "0", "--json")


@pytest.fixture
def serve(tmp_path, monkeypatch):
    clusters = []

    def start(state, version):
        clusters.append(cluster := snapkit.serve(state, version=version))
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        return snapkit.Client(cluster.address, token=cluster.token)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(liveness, "PAUSE", 0)
    yield start
    for cluster in clusters:
        cluster.close()


def restore(confirm, *options, backup=FRIDAY):
    return run("restore", backup, "--confirm", confirm, "--journal", "j", "--timeout", "0", "--json", *options)


@pytest.mark.parametrize(("release", "warnings"), [("2.1.1", 0), ("2.1.99", 1), ("2.4.0", 1), ("10.0.0-beta.1", 1)])
def test_a_plan_says_once_that_a_release_is_unknown(serve, release, warnings):
    plan = snapkit.plan_restore(serve(FRIDAY, release), FRIDAY)
    assert (plan.errors(), len(found(plan.report, "target.unknown-release"))) == ([], warnings)


def test_a_restore_into_a_newer_release_finishes(serve):
    serve(FRIDAY, "2.4.0")
    assert restore(CONFIRM).status == 0


def test_on_an_untested_release_the_restore_goes_on_without_the_raise(serve):
    client = serve(TOTAL_LOSS / "new-server.snap", "2.4.0")
    backup = TOTAL_LOSS / "night.snap"
    confirm = snapkit.plan_restore(client, backup).confirmation
    ran = restore(confirm, "--raise-index", "--accept", "preflight.data-lost", backup=backup)
    outcome = json.loads(ran.out)
    assert (outcome["StateOk"], bool(client.jobs())) == (True, True), ran
    assert "The Raft index was not raised. Raising the index is tested up to" in outcome["Message"]
    assert "--raise-index" not in json.dumps(outcome["NextSteps"])


def test_unknown_jobs_keep_a_restore_open_until_the_operator_accepts_them(serve, monkeypatch):
    def inconclusive(_, allocations, __):
        return {each.ID: liveness.Observation("silent") for each in allocations}

    serve(FRIDAY, "2.4.0")
    monkeypatch.setattr(liveness._NomadClient, "observe", inconclusive)
    ran = restore(CONFIRM)
    assert (ran.status, "--accept check.job-unknown" in ran.out) == (1, True), ran
    again = run(*RESUME)
    assert (again.status, len(json.loads(again.out)["NextSteps"])) == (1, 1)
    assert run(*RESUME, "--accept", "check.job-unknown").status == 0


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("progress", "waived", "has_step"), [("unknown", (), True), ("unknown", ("old",), False), ("arrived", (), False)]
)
def test_a_saved_disk_that_is_not_seen_in_use_leaves_a_step(recovery, progress, waived, has_step):
    (alloc,) = recovery.cluster.add_job("db", ["n0"], sticky=True)
    recovery.upload()
    assert recovery.check(FOLLOWS) == []
    disk = SavedDisk(namespace="default", name="db.g[0]", node="n0", source="old", to_node="n0", target=alloc)
    recovery.session.record_disks(DiskRecord(disks=(disk,), waived=frozenset(waived)))
    checked = replace(recovery.checked, arrivals=[Arrival(disk, ("default", "db"), progress, "n0")])
    assert [step.job for step in next_steps(recovery.session, checked)] == [("default", "db")] * has_step


@pytest.mark.runs("always")
def test_jobs_in_a_batch_queue_are_no_pending_evaluations(serve):
    with snapkit.open(of_2_1(5)) as backup:
        confirm = backup.cluster_id[:8]
    serve(of_2_1(5), "2.1.1")
    ran = restore(confirm, backup=of_2_1(5))
    assert (json.loads(ran.out)["StateOk"], "Pending evaluations" in ran.out) == (True, False), ran
