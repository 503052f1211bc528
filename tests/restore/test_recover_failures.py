"""`recover` writes only what a person has confirmed, and takes no failed request for an answer."""

import pytest

import snapkit
from snapkit.restore.recover import RecoverError, prepare_recovery, write_recovery
from snapkit.runbooks.verdict import StepFailedError
from tests.cli import run
from tests.restore.restoring import CONFIRM, THURSDAY, client_of
from tests.support.failed_requests import BUSY, FAILURES, LEADER_LOST, UNKNOWN, fail_requests

JOB = "jobs/payments/payments"
VARIABLE = "variables/payments/psp/credentials"
PATH = "/v1/var/psp/credentials"
THEIRS = {"key": "written during the prompt"}


@pytest.fixture
def client(friday, tmp_path, monkeypatch):
    monkeypatch.setenv("NOMAD_ADDR", friday.address)
    monkeypatch.setenv("NOMAD_TOKEN", friday.token)
    monkeypatch.setenv("HOME", str(tmp_path))
    return client_of(friday)


def put_variable(client, items=THEIRS):
    client.put(PATH, {"Items": items}, namespace="payments")


def items_of(client):
    return client.get(PATH, namespace="payments").value["Items"]


def has_job(client):
    return client.find("/v1/job/payments", namespace="payments") is not None


def confirm_at_prompt(client, monkeypatch, meanwhile=lambda: None):
    def answer(_):
        meanwhile()
        return client.address

    monkeypatch.setattr("snapkit.cli.commands.recover.prompt", answer)
    return run("recover", THURSDAY, JOB, VARIABLE, "--overwrite", is_terminal=True)


@pytest.mark.parametrize("previewed", ["same", "create", "update"])
def test_an_object_that_changes_during_the_prompt_is_not_overwritten(client, monkeypatch, previewed):
    if previewed == "same":
        snapkit.recover(client, THURSDAY, [VARIABLE])
    elif previewed == "update":
        put_variable(client, {"key": "shown"})
    ran = confirm_at_prompt(client, monkeypatch, lambda: put_variable(client))
    assert (ran.status, items_of(client), has_job(client)) == (2, THEIRS, True)
    assert "has changed since the preview" in ran.err


@pytest.mark.runs("always")
def test_an_object_that_the_preview_has_skipped_is_not_written(client, monkeypatch):
    fail_requests(monkeypatch, "PUT /v1/job/payments/plan", UNKNOWN)
    ran = confirm_at_prompt(client, monkeypatch)
    assert (ran.status, has_job(client)) == (2, False)
    assert items_of(client)


def planned_runbook(client, objects):
    book = snapkit.RecoverObjects(address=client.address, backup=THURSDAY, confirm=CONFIRM, timeout=0)
    book.connect()
    book.choose_backup()
    book.list_missing(objects)
    book.plan(objects, overwrite=True)
    return book


def test_the_runbook_keeps_an_object_that_changes_during_its_prompt(client, monkeypatch):
    book = planned_runbook(client, VARIABLE)
    monkeypatch.setattr(book, "require_confirmation", lambda _: put_variable(client))
    with pytest.raises(StepFailedError, match="has changed since the preview"):
        book.recover()
    assert items_of(client) == THEIRS


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("response", [LEADER_LOST, (500, "rpc error: EOF"), UNKNOWN])
def test_a_write_that_was_applied_despite_an_error_is_read_back(client, monkeypatch, response):
    failed = fail_requests(monkeypatch, f"PUT {PATH}", response, is_applied=True)
    assert list(snapkit.recover(client, THURSDAY, [VARIABLE, JOB]).steps["Result"]) == ["written", "written"]
    assert len(failed) == 1


@pytest.mark.parametrize(
    ("response", "results"),
    [
        (LEADER_LOST, ["unclear", "not tried"]),
        ((500, "<html>Internal error</html>"), ["unclear", "not tried"]),
        ((500, "rpc error: connection reset"), ["unclear", "not tried"]),
        (BUSY, ["failed", "not tried"]),
        ((500, "failed to parse: unexpected EOF"), ["failed", "written"]),
    ],
)
def test_only_a_rejection_lets_the_recovery_go_on(client, monkeypatch, response, results):
    fail_requests(monkeypatch, f"PUT {PATH}", response)
    with pytest.raises(RecoverError) as caught:
        snapkit.recover(client, THURSDAY, [VARIABLE, JOB])
    assert list(caught.value.recovery.steps["Result"]) == results


@pytest.mark.parametrize("path", ["/v1/acl/tokens", "/v1/agent/members"])
@pytest.mark.parametrize("response", [*FAILURES, (403, "Permission denied")])
def test_a_check_that_failed_gets_a_note_unless_the_token_may_never_run_it(client, monkeypatch, path, response):
    fail_requests(monkeypatch, f"GET {path}", response)
    (note,) = snapkit.recover(client, THURSDAY, [VARIABLE], dry_run=True).steps["Note"]
    assert ("could not be checked" in note) == (response in FAILURES)


def test_a_write_is_unclear_if_its_read_back_fails_too(client, monkeypatch):
    with snapkit.open(THURSDAY) as backup:
        recovery = prepare_recovery(client, backup, [VARIABLE, JOB], dry_run=False, overwrite=False)
        fail_requests(monkeypatch, f"(PUT|GET) {PATH}", UNKNOWN)
        with pytest.raises(RecoverError):
            write_recovery(client, backup, recovery)
    assert list(recovery.steps["Result"]) == ["unclear", "not tried"]


@pytest.mark.parametrize("step", ["recover", "check"])
def test_the_runbook_does_not_count_an_unreadable_object_as_recovered(client, monkeypatch, step):
    book = planned_runbook(client, [VARIABLE, JOB])
    if step == "check":
        book.recover()
    fail_requests(monkeypatch, f"GET {PATH}", UNKNOWN)
    with pytest.raises(StepFailedError, match=VARIABLE):
        getattr(book, step)()


def test_the_runbook_warns_if_it_could_not_look_for_a_lock_out(client, monkeypatch):
    book = planned_runbook(client, VARIABLE)
    assert book.verdicts["Plan"].status == "ok"
    fail_requests(monkeypatch, "GET /v1/acl/tokens")
    assert book.plan(VARIABLE).status == "warning"
    assert book.recover().status == "warning"
    assert any(VARIABLE in task and "before a lock-out" in task for task in book.finish().todo)


def test_the_check_of_the_runbook_warns_until_it_has_seen_the_variables_of_a_job(client, monkeypatch):
    book = planned_runbook(client, JOB)
    book.recover()
    put_variable(client)
    monkeypatch.setattr(
        "snapkit.restore.objects.job_notes._required_variables", lambda _: [("payments", "psp/credentials")]
    )
    fail_requests(monkeypatch, "GET /v1/var.*", times=1)
    verdict = book.check()
    assert verdict.status == "warning"
    assert any(f"whether the cluster has {VARIABLE}" in task for task in verdict.todo)
    assert book.check().status == "ok"
