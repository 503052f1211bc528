"""The runbook recover-objects. A served snapshot at an `address` stands for a real cluster."""

from __future__ import annotations

import ast
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.restore.clients import liveness
from snapkit.runbooks.steps.suggested_objects import objects_line
from snapkit.runbooks.verdict import Code, StepFailedError
from tests.conftest import path_of
from tests.restore.accidents import ACCIDENTS, RELEASES, live
from tests.restore.restoring import CONFIRM, FRIDAY, ON_CALL, THURSDAY
from tests.runbooks.running import run_cells


@pytest.fixture
def client(operator: None, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield Client(cluster.address, token=cluster.token)


def chosen(client: Client, backup: object) -> snapkit.RecoverObjects:
    run = snapkit.RecoverObjects(address=client.address, backup=backup, confirm=CONFIRM, timeout=0)
    run.connect()
    run.choose_backup()
    return run


def test_a_stopped_job_fails_the_last_step_until_it_is_overwritten(client: Client) -> None:
    client.delete("/v1/job/web", namespace="shop")
    run = chosen(client, FRIDAY)
    assert "stopped: false → true" in repr(run.list_missing("*/shop/*"))
    assert "overwrite = True" in repr(run.plan("*/shop/*"))
    run.recover()
    assert run.check().status == "warning"
    with pytest.raises(StepFailedError, match=r"shop/web.*overwrite = True"):
        run.wait_for_jobs()


@pytest.mark.parametrize("objects", ["", "jobs/payments/payments", "*/payments/*"])
def test_the_newest_backup_with_the_objects_is_named(client: Client, objects: str, tmp_path: Path) -> None:
    for backup in (path_of("v2.0.5/monday"), THURSDAY, FRIDAY):
        shutil.copy(backup, tmp_path)
    verdict = chosen(client, tmp_path).list_missing(objects)
    assert (verdict.status, "thursday.snap" in repr(verdict)) == ("warning", True)
    if objects.startswith("jobs"):
        parameters = {"backup": tmp_path, "objects": objects, "confirm": CONFIRM, "timeout": 0}
        with pytest.raises(StepFailedError, match="Wait for the jobs"):  # A served snapshot runs no task.
            run_cells("recover-objects", address=client.address, **parameters)
        assert client.find("/v1/job/payments", namespace="payments")


def test_objects_come_from_a_backup_that_the_release_could_not_restore(
    operator: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    with snapkit.serve(path_of("v1.8.4/monday")) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        run = snapkit.RecoverObjects(address=cluster.address, backup=THURSDAY)
        run.connect()
        run.release = "1.7.7"
        assert not snapkit.verify(THURSDAY, target=run.release).ok
        assert run.choose_backup().status == "ok"


def pasted(line):
    return ast.literal_eval(line.removeprefix("objects = "))


@pytest.mark.parametrize(("is_attended", "label"), [(True, "ACTION NEEDED"), (False, "FAILED")])
def test_without_objects_the_plan_stops_with_a_line_that_recovers_them(client, is_attended, label, monkeypatch):
    monkeypatch.setattr("snapkit.runbooks.engine.step_runner.is_attended", lambda: is_attended)
    client.delete("/v1/job/web", namespace="shop", purge="true")
    run = chosen(client, FRIDAY)
    run.list_missing()
    for call in (run.plan, run.finish):
        with pytest.raises(StepFailedError) as stop:
            call()
        assert (stop.value.verdict.status, stop.value.verdict.label) == ("failed", label)
    (line,) = (detail.text for detail in stop.value.verdict.details if isinstance(detail, Code))
    assert pasted(line) == ["jobs/shop/web"]
    run.plan(pasted(line))
    run.recover()
    assert client.find("/v1/job/web", namespace="shop")


def test_there_is_no_line_if_nothing_was_deleted(client):
    run = chosen(client, FRIDAY)
    run.list_missing()
    with pytest.raises(StepFailedError, match="older file") as stop:
        run.plan()
    assert "objects = " not in repr(stop.value.verdict)


@pytest.mark.runs("always")
def test_the_line_has_patterns_for_whole_namespaces_and_no_tokens():
    odd = 'a"\\\n\N{GRINNING FACE}'
    deleted = [("namespaces", "shop"), ("jobs", "shop", "web"), ("acl_policies", "shop"), ("jobs", "x", odd)]
    deleted += [("variables", "many", str(number)) for number in range(11)]
    assert pasted(objects_line(deleted)) == ["*/many/*", "*/shop/*", "acl_policies/shop", f"jobs/x/{odd}"]
    assert objects_line([("acl_tokens", "1234")]) == ""


def test_the_plan_shows_a_note_of_several_jobs_once(client):
    client.delete("/v1/job/web", namespace="shop", purge="true")
    run = chosen(client, THURSDAY)
    run.list_missing()
    verdict = run.plan(["jobs/shop/web", "jobs/payments/payments"])
    for shown in (repr(verdict), run.recovery._repr_html_()):
        assert shown.count("without later changes") == 1
        assert shown.count("the server warns") == 1
        assert "version 1 of the job" in shown
        assert shown.count("no task will run") == 1
    assert run.recovery.steps["Note"].str.contains("without later changes").all()


def summary_of(client, objects, overwrite=False, backup=FRIDAY):
    with client.snapshot() as live:
        confirm = live.meta.cluster_id[:8]
    run = snapkit.RecoverObjects(address=client.address, backup=backup, confirm=confirm, timeout=0)
    run.connect(), run.choose_backup()
    run.list_missing()
    run.plan(objects, overwrite)
    run.recover(), run.check(), run.wait_for_jobs()
    return run.finish()


def test_the_operator_can_confirm_a_job_whose_client_does_not_respond(client, monkeypatch):
    def wait_for_jobs(accept):
        run = snapkit.RecoverObjects(address=client.address, backup=FRIDAY, confirm=CONFIRM, work="work", timeout=0)
        run.connect(), run.choose_backup(), run.list_missing()
        run.plan("jobs/default/node-exporter", accept=accept), run.recover(), run.check()
        return run.wait_for_jobs()

    def silent(_, allocations, __):
        return {each.ID: liveness.Observation("silent") for each in allocations}

    monkeypatch.setattr(liveness._NomadClient, "observe", silent)
    with pytest.raises(StepFailedError, match=r"Look for the processes of default/node-exporter.*An earlier accept"):
        wait_for_jobs("check.job-unknown")
    for accept in ("check.job-unknown", ()):
        assert "The operator, not snapkit, has seen" in wait_for_jobs(accept).outcome


def test_the_summary_stays_open_while_tokens_lack_a_recovered_role(client):
    token = "/".join(ON_CALL)
    role = client.get("/v1/acl/role/name/on-call").value
    client.delete(f"/v1/acl/role/{role['ID']}")
    for _ in range(2):  # The second run writes nothing.
        summary = summary_of(client, ["acl_roles/on-call"])
        assert (summary.status, [token in task for task in summary.todo]) == ("warning", [True])


def test_a_new_secret_keeps_the_summary_open_and_a_deleted_token_is_not_suggested(client):
    role = client.get("/v1/acl/role/name/on-call").value
    client.delete(f"/v1/acl/token/{ON_CALL[1]}")
    client.delete(f"/v1/acl/role/{role['ID']}")
    assert summary_of(client, ["acl_roles/on-call"]).todo == ()
    summary = summary_of(client, ["/".join(ON_CALL)])
    assert (summary.status, len(summary.todo)) == ("warning", 1)


def test_a_second_run_of_the_step_keeps_its_writes_and_their_tasks(client):
    token = "/".join(ON_CALL)
    client.delete(f"/v1/acl/token/{ON_CALL[1]}")
    client.delete("/v1/job/web", namespace="shop", purge="true")
    run = chosen(client, FRIDAY)
    run.list_missing(), run.plan([token, "jobs/shop/web"])
    first, second = run.recover(), run.recover()
    assert (second.outcome, second.status, second.todo) == (first.outcome, "warning", first.todo)
    run.check()
    summary = run.finish().text
    assert (f"UTC: {token}, jobs/shop/web." in summary, "already had" in summary) == (True, False)


def test_a_practice_run_writes_something_or_stops():
    assert "acl_policies/" in run_cells("recover-objects", objects=["acl_policies/*"]).verdicts["Recover"].outcome
    with pytest.raises(StepFailedError, match="nothing to practice"):
        run_cells("recover-objects", objects=["namespaces/*"])


def test_a_missing_variable_of_a_recovered_job_is_an_open_task(client):
    run = chosen(client, path_of("outage/friday"))
    run.list_missing()
    run.plan(["jobs/default/checkout"])
    run.recover()
    checked = run.check()
    policy, variable = checked.todo
    assert checked.status == "warning"
    assert ("acl_policies/checkout-db" in policy, "variables/default/shared/db" in variable) == (True, True)


def checked(client, backup, objects):
    """Run the steps that need no client, and return the open tasks of the summary and its text."""
    with client.snapshot() as state:
        confirm = state.meta.cluster_id[:8]
    run = snapkit.RecoverObjects(address=client.address, backup=backup, confirm=confirm, timeout=0)
    run.connect(), run.choose_backup()
    run.list_missing(objects)
    run.plan(objects, overwrite=True)
    run.recover(), run.check()
    tasks = [task for verdict in run.verdicts.values() if verdict.status == "warning" for task in verdict.todo]
    summary = run.finish()
    assert set(tasks) <= set(summary.todo)
    return " ".join(task for task in tasks if "deploy them again" not in task), summary.text


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize(
    ("objects", "words", "file"),
    [
        (["*/shop/*", "acl_policies/shop-web"], "1.snap also has jobs/shop/api", "2.snap"),
        (["*/blog/*"], "2.snap also has jobs/blog/site", "2.snap"),
        (["variables/pay/nomad/jobs/till"], "1.snap has another version", "1.snap"),
        (["acl_roles/devs"], "1.snap has another version", "3.snap"),
    ],
)
def test_what_an_older_backup_has_is_a_task_until_a_file_is_named(operator, tmp_path, objects, words, file):
    folder = shutil.copytree(ACCIDENTS, tmp_path / "backups")
    if "*/shop/*" in objects:
        (folder / "3.snap").unlink()
    with live(ACCIDENTS / "3.snap") as client:
        assert words in checked(client, folder, objects)[0]
        assert checked(client, folder / file, objects)[0] == ""


def test_a_plain_recovery_and_its_repetition_leave_no_task_despite_another_version(operator):
    with live(ACCIDENTS / "3.snap") as client:
        client.delete("/v1/var/nomad/jobs/till", namespace="pay")
        for _ in range(2):
            assert checked(client, ACCIDENTS, ["variables/pay/nomad/jobs/till"])[0] == ""


def test_an_unreadable_older_backup_is_a_task_only_if_nothing_is_written(operator, tmp_path):
    folder = shutil.copytree(ACCIDENTS, tmp_path / "backups")
    (folder / "1.snap").write_bytes((ACCIDENTS / "1.snap").read_bytes()[:7000])
    with live(ACCIDENTS / "3.snap") as client:
        assert "1.snap could not be searched" in checked(client, folder, ["variables/pay/tls"])[0]
        client.delete("/v1/var/tls", namespace="pay")
        tasks, text = checked(client, folder, ["variables/pay/tls"])
    assert (tasks, "1.snap could not be searched" in text) == ("", True)


@pytest.mark.parametrize(
    ("folder", "job", "words"), [(ACCIDENTS, "ops/zero", "count 0"), (RELEASES, "store/basket", "failed its")]
)
def test_a_job_that_did_not_work_in_the_backup_stays_a_task(operator, folder, job, words):
    with live(folder / "3.snap") as client:
        for _ in range(2):
            assert words in checked(client, folder / "2.snap", [f"jobs/{job}"])[0]
