"""The runbook recover-objects. A served snapshot at an `address` stands for a real cluster."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.runbooks.verdict import StepFailedError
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
    assert "Stop False → True" in repr(run.list_missing("*/shop/*"))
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
