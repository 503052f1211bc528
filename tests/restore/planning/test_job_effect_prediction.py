"""The plan predicts what a restore does on the nodes, and the loss of sticky data has to be accepted."""

from pathlib import Path
from unittest import mock

import pytest

import snapkit
from snapkit._internal.model.allocations import Alloc
from snapkit.restore.journal import read, state_of
from snapkit.restore.planning import object_effects, preflight
from snapkit.restore.planning.job_effect_prediction import DATA_LOST, job_effects, removed_disks
from snapkit.restore.planning.plan import prompt_of
from snapkit.restore.restore import ConfirmationError, PreflightError
from tests.conftest import ROOT
from tests.restore.node_states import BACKUP, DB, WRITTEN, alloc, deploying, effects, job, of_check, recorded, state
from tests.restore.restoring import CONFIRM, THURSDAY, client_of
from tests.support import samples


def heirs(live, backup):
    """Return the restored allocation that gets each disk."""
    with snapkit.open(live) as now, snapkit.open(backup) as then:
        return {disk.allocation: disk.to_allocation for job in job_effects(now, then, ()) for disk in job.disks}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("allocs", "holder"),
    [
        ([alloc("old", DB)], None),
        ([alloc("old", DB, runs=False)], None),
        ([alloc("old", DB, runs=False), alloc("new", DB, runs=False)], "new"),
        ([alloc("mid", DB, runs=False, NextAllocation="new"), alloc("new", DB)], "new"),
        ([alloc("new", DB, node="gone", runs=False)], None),
        ([alloc("new", job("db"))], None),
    ],
    ids=["untouched", "stopped", "released and stopped", "released twice", "its node is gone", "not sticky"],
)
def test_each_newer_allocation_that_holds_sticky_data_is_named(allocs, holder):
    found = of_check(effects(state(allocs), BACKUP), DATA_LOST)
    assert list(found) == (["db, group g"] if holder else [])
    if holder:
        (finding,) = found.values()
        assert finding.severity == "error"
        assert heirs(state(allocs), BACKUP) == {holder: "old"}


@pytest.mark.runs("always")
def test_neither_a_canary_nor_a_pending_allocation_has_the_data():
    assert heirs(state([alloc("canary", DB, CreateIndex=9), alloc("new", DB)]), BACKUP) == {"canary": "", "new": "old"}
    waiting = alloc("next", DB, ClientStatus="pending", CreateIndex=9)
    assert heirs(state([waiting, alloc("new", DB, runs=False)]), BACKUP) == {"next": "", "new": "old"}


@pytest.mark.runs("always")
def test_a_running_allocation_that_has_ended_in_the_restored_state_loses_its_disk():
    assert heirs(BACKUP, state([alloc("old", DB, runs=False), alloc("new", DB)])) == {"old": "new"}


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("is_listed", "migrate", "previous", "is_late"),
    [(False, False, "", True), (True, True, "first", True), (True, True, "", False), (True, False, "first", False)],
    ids=["forgotten", "has migrated", "never moved", "only sticky"],
)
def test_a_disk_is_unpacked_after_the_upload_if_the_client_may_empty_the_directory(
    is_listed, migrate, previous, is_late
):
    db = job("db", sticky=True, migrate=migrate)
    backup = state([alloc("old", db, PreviousAllocation=previous)])
    newer = [alloc("mid", db, runs=False), alloc("new", db, node="two")]
    live = state([alloc("old", db, runs=False), *newer] if is_listed else newer)
    with snapkit.open(live) as replaced, snapkit.open(backup) as restored:
        assert removed_disks(replaced, restored) == [(("default", "db"), "new", "old", "one", is_late)]


@pytest.mark.runs("always")
def test_the_disk_of_a_system_job_is_not_handed_to_another_node():
    logs = job("logs", sticky=True, kind="system")
    live = state([alloc("old", logs, runs=False), alloc("new", logs, node="two")])
    assert heirs(live, state([alloc("old", logs)])) == {"new": ""}


@pytest.mark.runs("always")
@pytest.mark.parametrize(("disk", "count"), [({"sticky": True}, 2), ({"migrate": True}, 1)], ids=["sticky", "migrate"])
def test_data_follows_an_allocation_to_another_node_only_with_migrate(disk, count):
    db = job("db", **disk)
    live = state([alloc("mid", db, runs=False, NextAllocation="new"), alloc("new", db, node="two")])
    (finding,) = of_check(effects(live, BACKUP), DATA_LOST).values()
    assert f"data of {count} allocation" in finding.message


def test_a_service_on_a_node_that_is_gone_is_named():
    replaced = {"ID": "replaced", "Name": "replaced", "Status": "ready"} | WRITTEN
    backup = state([alloc("old", job("web"), node="replaced")], nodes=[replaced])
    findings = effects(state([alloc("new", job("web"))]), backup)
    assert "replaced" in of_check(findings, "preflight.allocs-ghost")["web"].message


def test_new_servers_warn_of_all_sticky_groups_and_static_ports():
    backup = state([alloc("old", DB), alloc("in", job("ingress", port=80, kind="system")), alloc("w", job("web"))])
    findings = effects(samples.archive({}), backup, are_new_servers=True)
    assert {place: each.severity for place, each in of_check(findings, DATA_LOST).items()} == {"db, group g": "warning"}
    assert list(of_check(findings, "preflight.needs-agent-restart")) == ["ingress"]
    (advice,) = [finding.advice for finding in findings if finding.check == DATA_LOST]
    assert advice == f"Save this data before the restore: {ROOT}/docs/sticky-data.md#save-the-sticky-data"


def test_only_a_dead_allocation_that_its_client_remembers_needs_a_restart_for_its_static_port():
    kept, released, forgotten = (job(name, port=80) for name in ("kept", "released", "forgotten"))
    stopping = alloc("s", job("stopping"), DesiredStatus="stop")
    backup = state([alloc("k", kept), alloc("r", released, node="two"), alloc("f", forgotten), stopping])
    ended = [alloc("r", released, node="two", runs=False), stopping | {"ClientStatus": "complete"}]
    findings = effects(state([alloc("k", kept), *ended]), backup)
    restarts = of_check(findings, "preflight.needs-agent-restart")
    assert set(restarts) == {"released", "stopping"}
    assert "agent of two" in restarts["released"].message
    assert set(of_check(findings, "preflight.allocs-ghost")) == {"released", "forgotten", "stopping"}


@pytest.mark.parametrize(
    ("status", "group", "command"),
    [
        ("running", {"AutoRevert": True}, "job revert"),
        ("running", {"AutoRevert": True, "DesiredCanaries": 1}, "deployment fail"),
        ("running", {"DesiredCanaries": 1}, "job revert"),
        ("paused", {}, "job revert"),
        ("failed", {}, "job revert"),
        ("successful", {}, None),
    ],
)
def test_a_deployment_that_has_not_succeeded_is_named_with_its_way_out(status, group, command):
    found = deploying(status, group, [job("web", Stable=True)])
    assert bool(found) == bool(command)
    if command:
        assert f"`nomad {command} " in found["web"].advice
        assert ("revert the job to version 0" in found["web"].message) == ("AutoRevert" in group)


def test_without_a_version_that_has_worked_there_is_no_revert():
    finding = deploying("running", {"AutoRevert": True}, [job("web")])["web"]
    assert finding.advice.endswith("`nomad job history -namespace=default -p web`")
    assert "revert" not in finding.message


def test_the_way_out_avoids_a_stop_that_nomad_would_revert_to():
    earlier = [job("web", Stable=True), job("web", Version=1, Stable=True, Stop=True)]
    finding = deploying("running", {"AutoRevert": True, "DesiredCanaries": 1}, earlier)["web"]
    assert finding.advice.endswith("`nomad job revert -namespace=default -detach web 0`")
    assert "revert the job to version 1" in finding.message


@pytest.mark.parametrize("field", ["Promoted", "AutoPromote", "AutoRevert"])
def test_only_canaries_that_nomad_does_not_promote_wait_for_the_operator(field):
    finding = deploying("running", {"DesiredCanaries": 1, field: True}, [job("web", Stable=True)])["web"]
    assert ("waiting for the promotion" in finding.message) == (field == "AutoRevert")


def test_the_jobs_whose_dead_allocations_claim_csi_volumes_are_named():
    findings = recorded("csi")
    claims = of_check(findings, "preflight.csi-claim")
    assert set(claims) == {"orders-db", "legacy-db"}
    assert "will claim the CSI volume orders." in claims["orders-db"].message
    assert set(of_check(findings, "preflight.needs-agent-restart")) == {"orders-db", "legacy-db"}


def test_new_servers_name_each_job_with_a_csi_volume():
    claims = of_check(recorded("total-loss", are_new_servers=True), "preflight.csi-claim")
    assert "on node-2 will claim the CSI volume orders." in claims["orders-db"].message
    assert "#a-job-stays-down" in claims["orders-db"].advice


def test_an_allocation_on_a_disconnected_client_may_keep_running():
    stops = [finding for finding in recorded("disconnected") if finding.check == "preflight.allocs-stop"]
    messages = [finding.message for finding in stops if finding.place == "job default/single"]
    assert messages == ["1 allocation may keep running on node-3."]


@pytest.fixture
def all_sticky(monkeypatch):
    """Friday has allocations of shop/web that Thursday lacks."""
    monkeypatch.setattr(Alloc, "has_sticky_disk", property(lambda alloc: alloc.JobID == "web"))


@pytest.mark.runs("always")
@pytest.mark.usefixtures("all_sticky")
def test_a_restore_and_its_rollback_each_need_the_acceptance(friday, tmp_path):
    client = client_of(friday)
    options = {"journal": tmp_path / "j", "confirm": CONFIRM, "timeout": 0}
    plan = snapkit.plan_restore(client, THURSDAY)
    with pytest.raises(PreflightError, match=DATA_LOST):
        snapkit.apply_restore(client, plan, THURSDAY, **options)
    assert list(tmp_path.iterdir()) == [tmp_path / "j.disks.txt"]
    snapkit.apply_restore(client, plan, THURSDAY, accept=[DATA_LOST], restart_lost=True, **options)

    with pytest.raises(ConfirmationError, match=r"sticky disks of shop/web, .*/j-rollback\.disks\.txt") as caught:
        snapkit.rollback_restore(client, tmp_path / "j", timeout=0)
    confirmation, screen, file = prompt_of(caught.value)
    assert confirmation == CONFIRM
    assert screen.table.rows[0][:2] == ("!", "shop/web")
    assert "A sticky disk that the restore deleted comes back only if you had saved it." in screen.lines()
    assert f"backup={tmp_path}/j-before.snap " in file.read_text()
    with pytest.raises(PreflightError, match=DATA_LOST):
        snapkit.rollback_restore(client, **options)
    assert state_of(read(tmp_path / "j")) == "restored"
    outcome = snapkit.resume_restore(client, rollback=True, accept=[DATA_LOST], **options)
    assert (outcome.status, outcome.state_ok) == ("rolled back", True)
    assert "check.data-lost" in set(outcome.to_frame()["Check"])


@pytest.mark.usefixtures("all_sticky")
def test_a_resume_that_has_sent_nothing_needs_the_acceptance_too(runs, monkeypatch):
    with monkeypatch.context() as killed, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        killed.setattr("snapkit.restore.procedure.replace_state", mock.Mock(side_effect=KeyboardInterrupt))
        runs.apply()
    with pytest.raises(PreflightError, match=DATA_LOST):
        runs.resume()
    assert "upload begun" not in runs.steps
    outcome = runs.resume(accept=[DATA_LOST])
    assert outcome.status == "restored"
    assert "check.data-lost" not in set(outcome.to_frame()["Check"])


@pytest.mark.usefixtures("all_sticky")
@pytest.mark.parametrize("confirm", [CONFIRM, ""], ids=["parameter", "prompt"])
def test_only_the_parameter_accept_gives_up_a_disk_in_the_runbook(friday, tmp_path, monkeypatch, confirm):
    monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda _: CONFIRM)
    monkeypatch.setenv("NOMAD_TOKEN", friday.token)
    options = {"address": friday.address, "work": tmp_path, "confirm": confirm, "timeout": 0}
    run = snapkit.RestoreCluster(backup=THURSDAY, **options)
    run.connect(), run.choose_backup()
    with pytest.raises(snapkit.SnapshotError, match=DATA_LOST):
        run.plan(), run.restore()
    assert list(tmp_path.glob("restore*.jsonl")) == []
    run.plan([DATA_LOST]), run.restore()
    assert run.outcome.status == "restored"

    # The tasks have run.
    monkeypatch.setattr("snapkit.restore.sticky_disks.undo_disks.with_saves", lambda _, jobs: jobs)
    undo = snapkit.UndoRestore(**options)
    undo.connect()
    with pytest.raises(snapkit.SnapshotError, match=f"add `{DATA_LOST}` to the parameter `accept`"):
        undo.plan(), undo.roll_back()
    assert state_of(read(run.journal)) == "restored"
    undo = snapkit.UndoRestore(accept=[DATA_LOST], **options)
    undo.connect(), undo.plan(), undo.roll_back()
    assert state_of(read(run.journal)) == "rolled back"


@pytest.mark.usefixtures("all_sticky")
@pytest.mark.parametrize("front_end", ["runbook", "wizard"])
def test_an_interrupted_upload_can_be_repeated_with_the_acceptance(friday, tmp_path, monkeypatch, front_end):
    client = client_of(friday)
    journal = tmp_path / "restore.jsonl"
    with monkeypatch.context() as killed:
        # They were saved then.
        killed.setattr("snapkit.restore.upload.before.confirm_plan.check_restore", lambda *_: [])
        killed.setattr(snapkit.Client, "restore", mock.Mock(side_effect=KeyboardInterrupt))
        with pytest.raises(KeyboardInterrupt):
            snapkit.apply_restore(
                client, snapkit.plan_restore(client, THURSDAY), THURSDAY, journal=journal, confirm=CONFIRM
            )
    if front_end == "wizard":
        wizard = snapkit.RestoreWizard(client, THURSDAY, journal, timeout=0)
        wizard.go_on_button.click()
        assert (state_of(read(journal)), wizard.delete_disks.layout.display) == ("uploading", None)
        wizard.delete_disks.value = True
        wizard.go_on_button.click()
    else:
        monkeypatch.setenv("NOMAD_TOKEN", friday.token)
        run = snapkit.RestoreCluster(address=friday.address, backup=THURSDAY, work=tmp_path, confirm=CONFIRM, timeout=0)
        run.connect(), run.choose_backup(), run.plan()
        with pytest.raises(snapkit.SnapshotError, match=DATA_LOST):
            run.restore()
        run.plan([DATA_LOST]), run.restore()
    assert state_of(read(journal)) == "restored"


def test_a_restore_changes_only_the_record_of_a_volume():
    folder = Path(__file__).parents[1] / "snapshots" / "csi"
    with snapkit.open(folder / "before.snap") as live, snapkit.open(folder / "backup.snap") as backup:
        findings = list(preflight._effect_findings(object_effects.effects(live, backup)))
    messages = {finding.place: finding.message for finding in findings}
    assert messages["table csi_volumes, default/billing (billing)"].startswith("A deleted volume")
    assert messages["table csi_volumes, default/legacy (legacy)"].startswith("A restored volume")
    assert messages["table jobs, default/billing-db"].endswith("will be deleted.")


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    "successor", [alloc("new", DB, ClientStatus="pending"), alloc("new", job("db"))], ids=["pending", "not sticky"]
)
def test_a_successor_that_has_not_taken_the_data_leaves_it_at_risk(successor):
    assert heirs(state([alloc("mid", DB, runs=False, NextAllocation="new"), successor]), BACKUP)["mid"] == "old"


@pytest.mark.runs("always")
def test_on_new_servers_each_sticky_disk_of_the_backup_may_be_at_risk():
    assert list(of_check(effects(samples.archive({}), BACKUP, are_new_servers=True), DATA_LOST)) == ["db, group g"]


@pytest.mark.runs("always")
def test_a_disk_on_a_node_that_is_cut_off_is_at_risk():
    assert heirs(state([alloc("new", DB, node="gone", ClientStatus="unknown")]), BACKUP) == {"new": "old"}


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("restored", "still_runs"),
    [
        (alloc("old", DB, Name="db.g[1]"), False),
        (alloc("old", DB, runs=False), False),
        (alloc("old", job("db")), False),
        (alloc("old", DB), True),
    ],
    ids=["another replica", "ended", "not sticky", "in use"],
)
def test_a_disk_is_handed_only_to_its_own_dead_replica(restored, still_runs):
    assert heirs(state([alloc("new", DB), *[restored] * still_runs]), state([restored])) == {"new": ""}
