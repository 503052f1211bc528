"""A release that snapkit does not know stops no restore, and a job whose state is unknown is no success."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

import snapkit
from snapkit.restore.clients import liveness
from snapkit.restore.journal import not_seen_running, read
from snapkit.restore.outcome.next_steps import next_steps
from snapkit.restore.sticky_disks.arrival import Arrival
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk
from snapkit.runbooks.verdict import StepFailedError
from tests.cli import run
from tests.conftest import ROOT
from tests.jupyter.wizard_screen import controls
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


ACCEPT = ("--accept", "check.job-unknown")
SEEN = "The operator, not snapkit, has seen the processes of default/node-exporter, "


@pytest.fixture
def silent(serve, monkeypatch):
    """A cluster whose clients don't respond."""

    def inconclusive(_, allocations, __):
        return {each.ID: liveness.Observation("silent") for each in allocations}

    monkeypatch.setattr(liveness._NomadClient, "observe", inconclusive)
    return serve(FRIDAY, "2.4.0")


def test_unknown_jobs_keep_a_restore_open_until_the_operator_accepts_them(silent):
    ran = restore(CONFIRM)
    assert (ran.status, "--accept check.job-unknown" in ran.out) == (1, True), ran
    again = run(*RESUME)
    assert (again.status, len(json.loads(again.out)["NextSteps"])) == (1, 1)
    for options in (ACCEPT, (), ACCEPT):
        ran = run(*RESUME, *options)
        assert (ran.status, SEEN in ran.out) == (0, True), ran
    assert SEEN in " ".join(run(*RESUME[:-1]).out.split())
    assert [line.step for line in read("j")].count("processes-seen") == 1
    assert not_seen_running(Path("j")), "The next restore must not take them for running."


@pytest.mark.runs("always")
def test_an_acceptance_covers_only_the_allocations_of_the_previous_outcome(silent):
    ran = restore(CONFIRM, *ACCEPT)
    assert (ran.status, "An earlier acceptance" in ran.out) == (1, True), ran
    assert run(*RESUME).status == 1
    assert run(*RESUME, *ACCEPT).status == 0
    silent.put(f"/v1/allocation/{running(silent, 'web')}/stop", {}, namespace="shop")
    for options in (ACCEPT, ()):
        outcome = json.loads(run(*RESUME, *options).out)
        assert ["shop/web on the nodes" in step["Text"] for step in outcome["NextSteps"]] == [True]
    assert run(*RESUME, *ACCEPT).status == 0


@pytest.mark.runs("always")
def test_an_acceptance_in_the_call_of_a_rollback_covers_nothing(silent):
    silent.put("/v1/namespace/newer", {"Name": "newer"})
    restore(CONFIRM)
    ran = run("restore", "--rollback", "j", "--confirm", CONFIRM, "--timeout", "0", *ACCEPT)
    assert (ran.status, "An earlier acceptance" in " ".join(ran.out.split())) == (1, True), ran


def running(client, job):
    stubs = client.get("/v1/allocations", namespace="*").value
    return next(each["ID"] for each in stubs if (each["JobID"], each["ClientStatus"]) == (job, "running"))


def test_a_click_in_the_wizard_holds_for_a_new_kernel_and_for_the_shell(silent):
    pytest.importorskip("ipywidgets")
    restore(CONFIRM)
    wizard = snapkit.RestoreWizard(silent, FRIDAY, "j", timeout=0)
    assert f"click “{wizard.seen_button.description}”" in wizard.outcome_view.value
    assert (wizard.outcome.ok, "seen_button" in controls(wizard)) == (False, True)
    wizard.seen_button.click()
    wizard.go_on_button.click()
    for each in (wizard, snapkit.RestoreWizard(silent, FRIDAY, "j", timeout=0)):
        assert (each.outcome.ok, "seen_button" in controls(each), SEEN in each.message.value) == (True, False, True)
    assert run(*RESUME).status == 0


def test_the_runbooks_take_an_acceptance_only_in_a_later_run(silent):
    def restore_cluster(accept):
        runbook = snapkit.RestoreCluster(backup=FRIDAY, **parameters)
        runbook.connect(), runbook.choose_backup(), runbook.plan(accept), runbook.restore()
        return runbook.restart_jobs()

    def undo_restore(accept):
        runbook = snapkit.UndoRestore(accept=accept, **parameters)
        runbook.connect(), runbook.plan(), runbook.roll_back()
        return runbook.restart_jobs()

    parameters = {"address": silent.address, "confirm": CONFIRM, "work": "work", "timeout": 0}
    for runbook in (restore_cluster, undo_restore):
        silent.put("/v1/namespace/newer", {"Name": "newer"})
        with pytest.raises(StepFailedError, match="not confirmed as running: default/node-exporter"):
            runbook("check.job-unknown")
        for accept in ("check.job-unknown", ()):
            verdict = runbook(accept)
            assert (SEEN in verdict.outcome, verdict.todo) == (True, ())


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
