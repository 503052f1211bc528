"""Nomad must refuse a job with masks, in each form in which snapkit gives one."""

from __future__ import annotations

from pathlib import Path

import pytest
import requests

import snapkit
from snapkit._internal.schema.types import fields
from snapkit.snapshot.masked_jobs import REFUSED_FIELD
from tests.snapshot.masked_job_forms import CASES, job, outputs
from tests.support import samples

pytestmark = pytest.mark.runs("always")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    jobs = [job("secret", Env={"KEY": "made-up"}), job("plain")]
    allocs = [{"ID": each["ID"], "Job": each} for each in jobs]
    path = tmp_path / "jobs.snap"
    path.write_bytes(samples.archive({"jobs": jobs, "job_versions": jobs, "allocs": allocs}))
    return path


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("name", "reveal", "is_refused"), CASES)
def test_only_a_job_with_masks_has_the_refused_field(name: str, reveal: bool, is_refused: bool, file: Path) -> None:
    assert REFUSED_FIELD not in fields("Job")
    for form, value in outputs(file, name, reveal).items():
        assert (REFUSED_FIELD in value.get("Job", value)) == is_refused, form


@pytest.mark.runs("ci")
def test_a_served_snapshot_refuses_it_too(file: Path) -> None:
    with snapkit.serve(file) as server:
        body = {"Job": outputs(file, "secret", False)["get"]}
        answer = requests.put(
            f"{server.address}/v1/jobs", json=body, headers={"X-Nomad-Token": server.token}, timeout=30
        )
    assert (answer.status_code, REFUSED_FIELD in answer.text) == (400, True)
