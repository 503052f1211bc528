"""A run that a person attends never writes with a parameter that has changed since, without saying so."""

from __future__ import annotations

import pytest

import snapkit
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.restoring import CONFIRM, THURSDAY
from tests.runbooks.running import Notebook

DB = "variables/default/db"


@pytest.fixture
def client(operator, monkeypatch):
    """A cluster in which the variable `db` has changed since `old.snap`."""
    with snapkit.serve(THURSDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        client = snapkit.Client(cluster.address, token=cluster.token)
        client.put("/v1/var/db", {"Items": {"value": "old"}})
        client.save("old.snap")
        client.put("/v1/var/db", {"Items": {"value": "new"}})
        yield client


@pytest.fixture
def prompts(monkeypatch):
    asked = []
    monkeypatch.setattr("snapkit.runbooks.engine.read_parameters.is_attended", lambda: True)
    for module in ("runbook", "steps.lost_token.lock_out_step"):
        monkeypatch.setattr(f"snapkit.runbooks.{module}.ask", lambda text: asked.append(" ".join(text.split())) or "")
    return asked


def notebook(name, client, **parameters):
    return Notebook(name, address=client.address, backup="old.snap", confirm=CONFIRM, work="w", timeout=0, **parameters)


def planned_recovery(client):
    book = notebook("recover-objects", client, objects=[DB], overwrite=True)
    book.run_until("run.recover")
    return book


def value(client):
    return client.get("/v1/var/db").value["Items"]["value"]


@pytest.mark.parametrize(
    ("change", "names"),
    [
        ("address = 'http://127.0.0.1:1'", "`address`"),
        ("practice = True; confirm = ''", "`confirm` and `practice`"),
        ("overwrite = False", "`overwrite`"),
        ("objects[0] = 'jobs/shop/web'", "`objects`"),
    ],
)
def test_a_skipped_cell_leads_to_a_prompt_although_confirm_is_set(change, names, client, prompts):
    book = planned_recovery(client)
    book.run(change)
    with pytest.raises(StepFailedError, match="You have not confirmed"):
        book.run("run.recover()")
    [prompt] = prompts
    assert f"does NOT use your change of {names}." in prompt
    assert value(client) == "new"


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("cell", ["address = 'http://127.0.0.1:1'; run.connect()", "run.list_missing(objects)"])
def test_nothing_is_written_from_an_outdated_plan(cell, client, prompts):
    book = planned_recovery(client)
    book.run(cell)
    with pytest.raises(StepFailedError, match='"Plan" is outdated'):
        book.run("run.recover()")
    assert (prompts, value(client)) == ([], "new")


@pytest.mark.parametrize("change", ["objects = ['jobs/shop/web']", "backup = 'other.snap'", "overwrite = False"])
def test_the_summary_is_not_ok_for_other_parameters(change, client, prompts):
    book = planned_recovery(client)
    book.run("run.recover(); run.check(); run.wait_for_jobs()")
    run = book.variables["run"]
    assert run.finish().label == "OK"
    book.run(change)
    summary = run.finish()
    assert (summary.label, "those of other parameters" in summary.text) == ("WARNING", True)
    assert f"your change of `{change.split()[0]}`" in summary.todo[0]


def test_a_later_step_does_not_hide_that_an_earlier_one_had_another_baseline(client, prompts):
    book = notebook("lost-token", client, leaked=False)
    book.run_until("run.check_lock_out")
    book.run("baseline = 'old.snap'; run.check_lock_out(baseline); run.bring_back(baseline); run.check()")
    assert "your change of `baseline`" in book.variables["run"].finish().todo[0]


@pytest.mark.parametrize(
    "change", [f"objects = [{DB!r}]", "backup = Path(backup)", "objects = objects * 2; run.plan(sorted(objects), True)"]
)
def test_a_change_that_the_run_has_read_needs_no_prompt(change, client, prompts):
    planned_recovery(client).run(f"{change}; run.recover()")
    assert (prompts, value(client)) == ([], "old")


def test_an_unattended_run_may_reuse_the_name_of_a_parameter(client):
    planned_recovery(client).run("backup = 'something else'; run.recover()")
    assert value(client) == "old"


def test_a_step_that_writes_without_a_confirmation_asks_for_one(client, prompts):
    book = notebook("restore-cluster", client)
    book.run_until("run.wait_for_clients")
    book.run("practice = True")
    with pytest.raises(StepFailedError, match="You have not confirmed"):
        book.run("run.wait_for_clients()")
    assert "does NOT use your change of `practice`" in prompts[0]


def test_the_prompt_of_a_lock_out_names_the_change(client, prompts):
    book = notebook("lost-token", client, leaked="management")
    book.run_until("run.lock_out")
    book.run("leaked = False; run.lock_out()")
    assert "does NOT use your change of `leaked`" in prompts[-1]
