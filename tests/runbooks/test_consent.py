"""`confirm` agrees to a cluster, and to no warning. A person at the prompt agrees to what it shows."""

from __future__ import annotations

from pathlib import Path

import pytest

import snapkit
from snapkit.runbooks.verdict import StepFailedError
from tests.investigate.fleet.series import HERE, made
from tests.restore import node_states
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY, client_of
from tests.runbooks.lock_out.responder import answer_with, before_lock_out, obey, saved_secret

pytestmark = pytest.mark.runs("always")
LOCK_OUT = "preflight.lock-out"
WARNINGS = {"preflight.other-cluster": "ANOTHER CLUSTER", "archive.copy": "NOT A BACKUP", LOCK_OUT: "UNDOES A LOCK-OUT"}


@pytest.fixture
def cluster(operator, monkeypatch):
    monkeypatch.setattr("snapkit.restore.planning.deliberate_errors.is_served_snapshot", lambda _: False)
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield cluster


@pytest.fixture
def prompts(monkeypatch):
    asked = []
    monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda text: asked.append(" ".join(text.split())) or CONFIRM)
    return asked


def lock_out(cluster, monkeypatch):
    """Lock out from the work directory of the restores. Return the new token."""
    with monkeypatch.context() as patch:
        answer_with(patch, obey)
        before_lock_out(cluster.address, cluster.token, "work").lock_out()
    monkeypatch.setenv("NOMAD_TOKEN", saved_secret("work"))
    return saved_secret("work")


def backup_with(check, cluster, monkeypatch):
    if check == LOCK_OUT:
        lock_out(cluster, monkeypatch)
        return THURSDAY
    if check == "archive.copy":
        snapkit.redact_snapshot(THURSDAY, "backup.snap")
    else:
        Path("backup.snap").write_bytes(made(HERE))
    return "backup.snap"


def connected(runbook, cluster, **parameters):
    run = runbook.from_parameters({"address": cluster.address, "work": "work", "timeout": 0} | parameters)
    run.connect()
    if runbook is snapkit.RestoreCluster:
        run.choose_backup()
    return run


def is_uploaded(upload):
    """Whether a step gets past the refusals. A redacted copy then fails its check."""
    try:
        upload()
    except StepFailedError as error:
        return "check.variable" in repr(error.verdict)
    return True


@pytest.mark.runs("ci")
@pytest.mark.parametrize("check", WARNINGS)
def test_with_confirm_the_plan_refuses_until_its_error_is_accepted(check, cluster, monkeypatch):
    run = connected(snapkit.RestoreCluster, cluster, backup=backup_with(check, cluster, monkeypatch), confirm=CONFIRM)
    last_upload = cluster.server.restored
    with pytest.raises(StepFailedError, match=f"add `{check}` to the parameter `accept`"):
        run.plan()
    with pytest.raises(StepFailedError, match="has not passed"):
        run.restore()
    assert cluster.server.restored == last_upload
    run.plan(check)
    assert is_uploaded(run.restore)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("check", WARNINGS)
def test_a_person_who_has_the_warning_in_the_prompt_goes_on(check, cluster, prompts, monkeypatch):
    run = connected(snapkit.RestoreCluster, cluster, backup=backup_with(check, cluster, monkeypatch))
    verdict = run.plan()
    assert (verdict.status, "Blocked" in verdict.text) == ("warning", False)
    assert is_uploaded(run.restore)
    assert WARNINGS[check] in prompts[-1]


def test_a_prompt_does_not_cover_a_lock_out_after_the_plan(cluster, prompts, monkeypatch):
    run = connected(snapkit.RestoreCluster, cluster, backup=THURSDAY)
    run.plan()
    run.client = client_of(cluster, lock_out(cluster, monkeypatch))
    last_upload = cluster.server.restored
    with pytest.raises(StepFailedError, match=LOCK_OUT):
        run.restore(allow_changes=True)
    assert (cluster.server.restored, WARNINGS[LOCK_OUT] in prompts[-1]) == (last_upload, False)


def test_a_misspelled_check_is_refused(cluster):
    with pytest.raises(StepFailedError, match=f"Did you mean {LOCK_OUT}"):
        connected(snapkit.RestoreCluster, cluster, backup=THURSDAY).plan("preflight.lockout")
    with pytest.raises(snapkit.SnapshotError, match=f"Did you mean {LOCK_OUT}"):
        snapkit.UndoRestore(address=cluster.address, accept="preflight.lockout")


# -- undo-restore


@pytest.fixture
def restored(cluster):
    run = connected(snapkit.RestoreCluster, cluster, backup=THURSDAY, confirm=CONFIRM)
    run.plan(), run.restore()
    return cluster


def planned_undo(cluster, **parameters):
    run = connected(snapkit.UndoRestore, cluster, **parameters)
    run.plan()
    return run


@pytest.mark.runs("ci")
def test_with_confirm_a_rollback_undoes_no_lock_out_until_that_is_accepted(restored, monkeypatch):
    lock_out(restored, monkeypatch)
    last_upload = restored.server.restored
    with pytest.raises(StepFailedError, match=f"add `{LOCK_OUT}` to the parameter `accept`"):
        planned_undo(restored, confirm=CONFIRM).roll_back()
    assert restored.server.restored == last_upload
    verdict = planned_undo(restored, confirm=CONFIRM, accept=LOCK_OUT).roll_back()
    assert (verdict.status, "Lock out again" in " ".join(verdict.todo)) == ("warning", True)


@pytest.mark.runs("ci")
def test_the_prompt_of_a_rollback_covers_only_a_lock_out_that_it_shows(restored, prompts, monkeypatch):
    run = planned_undo(restored)
    run.client = client_of(restored, lock_out(restored, monkeypatch))
    last_upload = restored.server.restored
    with pytest.raises(StepFailedError, match=LOCK_OUT):
        run.roll_back()
    assert (restored.server.restored, WARNINGS[LOCK_OUT] in prompts[-1]) == (last_upload, False)
    assert planned_undo(restored).roll_back().text.startswith("Rolled back")
    assert WARNINGS[LOCK_OUT] in prompts[-1]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("confirm", [HERE[:8], ""])
def test_only_the_parameter_gives_up_sticky_disks(confirm, operator, monkeypatch):
    """The job has another disk than in the backup, and gets a third one after the restore."""

    def state(allocation):
        tables = {"cluster_metadata": [{"ClusterID": HERE}], "indexes": [{"Key": "jobs", "Value": 1}]}
        tables |= {"scheduler_config": [node_states.WRITTEN], "namespaces": [{"Name": "default"}]}
        tables["node_pools"] = [{"Name": "all"}, {"Name": "default"}]
        tables |= {"job_summaries": [{"Namespace": "default", "JobID": "db"}], "job_versions": [node_states.DB]}
        return node_states.state([node_states.alloc(allocation, node_states.DB)], **tables)

    def upload(runbook, step, accept=()):
        run = connected(runbook, cluster, backup="backup.snap", confirm=confirm, accept=accept)
        run.plan(accept) if runbook is snapkit.RestoreCluster else run.plan()
        return getattr(run, step)()

    monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda _: HERE[:8])
    Path("backup.snap").write_bytes(state("old"))
    with snapkit.serve(state("new")) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        for runbook, step in ((snapkit.RestoreCluster, "restore"), (snapkit.UndoRestore, "roll_back")):
            last_upload = cluster.server.restored
            with pytest.raises(StepFailedError, match=r"add `preflight\.data-lost` to the parameter `accept`"):
                upload(runbook, step)
            assert cluster.server.restored == last_upload
            assert upload(runbook, step, "preflight.data-lost").todo == ()
            client_of(cluster).restore(state("newest"))
