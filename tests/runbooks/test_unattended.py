"""An unattended run fails if one of its steps has left a task, and passes if only reminders are left."""

from __future__ import annotations

import shutil
from datetime import timedelta
from pathlib import Path

import pytest

import snapkit
from snapkit.restore import procedure
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.job_watch_result import OperatorStep
from snapkit.restore.messages import CHECKS
from snapkit.runbooks.verdict import StepFailedError
from tests.conftest import path_of
from tests.investigate.fleet.series import HERE, made
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY
from tests.runbooks.running import run_cells

pytestmark = [pytest.mark.runs("always"), pytest.mark.usefixtures("operator")]


@pytest.fixture(autouse=True)
def as_under_papermill(monkeypatch):
    monkeypatch.setattr("snapkit.runbooks.runbook.in_notebook", lambda: True)


def passes(run):
    try:
        run.finish()
    except StepFailedError:
        return False
    return True


@pytest.mark.runs("ci")
def test_a_task_fails_only_a_real_run_that_nobody_attends(monkeypatch):
    real, practice = snapkit.RestoreDrill(backup=THURSDAY), snapkit.RestoreDrill(practice=True)
    real.run_step("Page", lambda: real.ok("Paged.", todo="Write the postmortem."))
    assert passes(real), "neither a reminder nor a removed cell is a task"
    for run in (real, practice):
        run.run_step("Proxies", lambda: False)
    assert (passes(real), passes(practice)) == (False, True)
    monkeypatch.setattr("snapkit.runbooks.runbook.is_attended", lambda: True)
    assert passes(real)


def test_an_outdated_step_is_a_task():
    run = snapkit.RestoreDrill(backup=THURSDAY)
    run.fetch(), run.run_step("Own check", lambda: None), run.fetch()
    assert not passes(run)


def test_lost_token_fails_while_the_leaked_token_works(monkeypatch):
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        assert passes(run_cells("lost-token", address=cluster.address, confirm=CONFIRM, leaked=False))
        with pytest.raises(StepFailedError, match="work is left to you") as failure:
            run_cells("lost-token", address=cluster.address, confirm=CONFIRM, leaked="management")
    assert failure.value.verdict.todo[0].startswith('Run the step "Lock out"')


@pytest.mark.parametrize(
    ("backup", "max_age_hours", "is_passed"), [("all", None, False), ("all", 10**7, True), (THURSDAY, None, True)]
)
def test_an_old_backup_fails_the_drill_only_as_the_newest_of_a_series(backup, max_age_hours, is_passed, monkeypatch):
    monkeypatch.setattr("snapkit.runbooks.restore_drill.DAILY", timedelta(0))
    Path("all").mkdir()
    for file in (THURSDAY, FRIDAY):
        shutil.copy(file, "all")
    run = snapkit.RestoreDrill(backup=backup)
    run.fetch(max_age_hours)
    assert passes(run) == is_passed


@pytest.fixture
def restore(monkeypatch):
    """Restore a small backup over a newer namespace, and repair its jobs."""
    Path("backup.snap").write_bytes(made(HERE))
    with snapkit.serve(made(HERE)) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        snapkit.Client(cluster.address, token=cluster.token).put("/v1/namespace/newer", {"Name": "newer"})

        def restore(accept=(), **options):
            options |= {"backup": "backup.snap", "confirm": HERE[:8], "timeout": 0}
            run = snapkit.RestoreCluster(address=cluster.address, **options)
            run.connect(), run.choose_backup(), run.plan(accept), run.restore(), run.restart_jobs()
            return run

        yield restore


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    ("check", "accept", "is_passed"),
    [
        ("check.job-idle", (), True),
        ("check.job-on-one-node", (), True),
        ("check.consul-not-read", (), True),
        ("check.job-unknown", (), False),
        ("check.job-data", (), False),
        ("check.job-data", "preflight.data-lost", True),
    ],
)
def test_a_restore_fails_for_missing_data_but_not_for_a_reminder(restore, check, accept, is_passed, monkeypatch):
    monkeypatch.setattr(procedure, "job_findings", lambda *_, **__: [CHECKS[check].finding("job db", "Look at db.")])
    monkeypatch.setattr(procedure, "check_disks", lambda _, checked: checked)
    run = restore(accept)
    assert passes(run) == is_passed
    if is_passed:
        assert any("Look at db." in task for task in run.finish().todo)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("has_new_servers", [False, True])
def test_an_ineligible_client_is_a_task_only_on_new_servers(restore, has_new_servers, monkeypatch):
    probes = [Probed("spare", "id", "not probed", reason="it is ineligible", responds=True)]
    monkeypatch.setattr("snapkit.restore.clients.client_probe.probe_clients", lambda *_: probes)
    monkeypatch.setattr("snapkit.restore.planning.plan.are_new_servers", lambda *_: has_new_servers)
    verdict = restore().wait_for_clients()
    assert (verdict.status, bool(verdict.todo)) == ("warning", has_new_servers)


@pytest.mark.runs("ci")
def test_a_new_backup_that_needs_the_keystore_is_a_reminder(restore, monkeypatch):
    report = snapkit.verify(path_of("v1.8.4/tuesday"))
    monkeypatch.setattr("snapkit.runbooks.steps.restore.final_steps._verify_new_backup", lambda *_: report)
    run = restore()
    run.compare_servers(), run.save_backup()
    assert any("keystore directory" in task for task in run.finish().todo)


@pytest.mark.runs("ci")
def test_a_restore_fails_while_saved_data_has_to_be_put_back(restore, monkeypatch):
    step = OperatorStep("Put the saved sticky data of db back.", kind="put data back")
    monkeypatch.setattr(procedure, "next_steps", lambda *_: [step])
    with pytest.raises(StepFailedError) as failure:
        restore().finish()
    assert step.text in failure.value.verdict.todo[0]
