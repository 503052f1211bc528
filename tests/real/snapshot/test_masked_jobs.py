"""Nomad refuses a job with masks, in each form in which snapkit gives one."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
import requests

from snapkit.snapshot.masked_jobs import REFUSED_FIELD
from tests.snapshot.masked_job_forms import CASES, job, outputs
from tests.support import agents, samples


@pytest.fixture
def file(tmp_path: Path) -> Path:
    jobs = [job("secret", Env={"KEY": "made-up"}), job("plain")]
    allocs = [{"ID": each["ID"], "Job": each} for each in jobs]
    path = tmp_path / "jobs.snap"
    path.write_bytes(samples.archive({"jobs": jobs, "job_versions": jobs, "allocs": allocs}))
    return path


def test_nomad_refuses_only_a_job_with_masks(each_release: str, file: Path, tmp_path: Path) -> None:
    with agents.servers(tmp_path, 1, acls=False) as (server,):
        command = [agents.binary(), "job", "run", f"-address={server.address}", "-detach", "-json", "-"]
        for name, reveal, is_refused in CASES:
            for form, value in outputs(file, name, reveal).items():
                ran = subprocess.run(command, input=json.dumps(value), capture_output=True, text=True, check=False)
                body = {"Job": value.get("Job", value)}
                answer = requests.put(f"{server.address}/v1/jobs", json=body, timeout=30)
                assert (REFUSED_FIELD in ran.stderr, REFUSED_FIELD in answer.text) == (is_refused, is_refused), form
                assert answer.ok != is_refused, (form, answer.text)
                assert form == "export" or (ran.returncode != 0) == is_refused, (form, ran.stderr)
            if is_refused:
                assert requests.get(f"{server.address}/v1/jobs", timeout=30).json() == []
