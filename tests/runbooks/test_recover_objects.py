"""The runbook recover-objects. A served snapshot at an `address` stands for a real cluster."""

from __future__ import annotations

import ast
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.runbooks.suggestion import objects_line
from snapkit.runbooks.verdict import Code, StepFailedError
from tests.conftest import path_of
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY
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
        with pytest.raises(StepFailedError, match=r"thursday\.snap"):
            run_cells("recover-objects", address=client.address, backup=tmp_path, objects=objects)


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
    monkeypatch.setattr("snapkit.runbooks.step_runner.is_attended", lambda: is_attended)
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
