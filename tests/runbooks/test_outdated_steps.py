"""A summary never rests on a verdict that an earlier step has outdated, and never denies a write."""

from __future__ import annotations

import pytest

import snapkit
from snapkit.restore import rehearse
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY, client_of
from tests.runbooks.running import run_cells

pytestmark = pytest.mark.usefixtures("operator")
FIRST, SECOND = "variables/default/first", "variables/default/second"


@pytest.fixture
def cluster(monkeypatch):
    """A cluster that has lost two variables since `old.snap`."""
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        client = client_of(cluster)
        for path in ("first", "second"):
            client.put(f"/v1/var/{path}", {"Items": {"a": "b"}})
        client.save("old.snap")
        for path in ("first", "second"):
            client.delete(f"/v1/var/{path}")
        yield cluster


@pytest.fixture
def recovered(cluster):
    return run_cells("recover-objects", address=cluster.address, backup="old.snap", objects=FIRST, confirm=CONFIRM)


def test_a_new_plan_outdates_the_later_steps_but_not_their_writes(recovered):
    recovered.plan(SECOND)
    summary = recovered.finish()
    assert (summary.label, list(recovered.verdicts)[-1]) == ("WARNING", "Plan")
    assert summary.todo == ('Repeat the steps whose results are outdated: "Recover", "Check", "Wait for the jobs".',)
    assert f"Earlier in this run: Created {FIRST}." in summary.text

    recovered.recover(), recovered.check(), recovered.wait_for_jobs()
    summary = recovered.finish()
    assert (summary.label, FIRST in summary.text, SECOND in summary.text) == ("OK", True, True)


def test_a_failed_attempt_keeps_the_writes_of_the_one_before(recovered):
    recovered.plan(SECOND)
    recovered._confirm = "01234567"
    with pytest.raises(StepFailedError):
        recovered.recover()
    with pytest.raises(StepFailedError, match=f"Created {FIRST}"):
        recovered.finish()


def test_a_second_run_of_a_cell_keeps_its_write_in_the_summary(cluster):
    client_of(cluster).put("/v1/acl/token", {"Name": "leaked", "Type": "client", "Policies": ["none"]})
    run = run_cells("lost-token", address=cluster.address, leaked="leaked", confirm=CONFIRM)
    assert "has already been deleted" in run.revoke_token().text
    run.check()
    assert run.finish().text.count("Deleted the token") == 1


@pytest.mark.parametrize(
    ("name", "method", "title"),
    [
        ("restore-cluster", "wait_for_clients", "Wait for the clients"),
        ("undo-restore", "plan", "Plan"),
        ("lost-token", "list_secrets", "List what to rotate"),
        ("lost-quorum", "save_state", "Save the state"),
        ("server-will-not-start", "check_directory", "Check the directory"),
        ("restore-drill", "fetch", "Fetch the backup"),
    ],
)
def test_each_runbook_keeps_only_the_verdicts_up_to_a_repeated_step(name, method, title):
    run = run_cells(name)
    titles = list(run.verdicts)
    getattr(run, method)()
    assert list(run.verdicts) == titles[: titles.index(title) + 1]
    assert "must be repeated" in run.finish().text


def test_a_teams_step_is_outdated_too_and_outdates_only_the_teams_steps(cluster):
    run = snapkit.RecoverObjects(address=cluster.address, backup=THURSDAY)
    run.run_step("Page", lambda: None), run.connect(), run.run_step("Smoke test", lambda: None)
    run.connect()
    assert (list(run.verdicts), '"Smoke test"' in run.finish().todo[0]) == (["Page", "Connect"], True)
    run.run_step("Smoke test", lambda: None), run.run_step("Page", lambda: None)
    assert list(run.verdicts) == ["Page", "Connect"]


@pytest.mark.runs("always")
def test_a_failure_outlasts_the_repetition_of_an_earlier_step():
    run = snapkit.Runbook(practice=True)
    run.run_step("First", lambda: None)
    with pytest.raises(StepFailedError):
        run.run_step("Second", lambda: run.fail("It is half done."))
    run.run_step("First", lambda: None)
    with pytest.raises(StepFailedError, match='"Second" failed'):
        run.finish()


@pytest.mark.runs("always")
def test_no_summary_denies_the_write_of_a_teams_step(cluster):
    first, later = (snapkit.Runbook(address=cluster.address, work="work") for _ in range(2))
    first.connect()
    assert first.finish().text.endswith("snapkit has changed nothing.")
    first.run_step("Recover", lambda: snapkit.recover(first.client, "old.snap", FIRST, dry_run=False).summary)
    assert client_of(cluster).find("/v1/var/first") is not None
    assert "changed nothing" not in first.finish().text
    later.connect()
    assert later.finish().text.endswith("snapkit has changed nothing in this run.")


@pytest.mark.runs("always")
@pytest.mark.parametrize(("check", "label"), [("rehearse.missing", "WARNING"), ("rehearse.key-external", "OK")])
def test_a_rehearsal_with_an_error_does_not_pass_a_teams_step(check, label, monkeypatch):
    result = rehearse.Rehearsal((rehearse.CHECKS[check].finding("here", "Something"),), "1.11.3")
    monkeypatch.setattr(rehearse, "run_rehearsal", lambda *_, **__: result)
    run = snapkit.Runbook(practice=True)
    run.run_step("Drill", lambda: snapkit.rehearse(THURSDAY))
    assert run.finish().label == f"{label} (practice)"
