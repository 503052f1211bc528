"""Nomad must refuse a job with masks, in each form in which snapkit gives one."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import requests

import snapkit
from snapkit._internal.schema.types import fields
from snapkit.snapshot.masked_jobs import REFUSED_FIELD
from tests.cli import output_of
from tests.support import agents, samples

pytestmark = pytest.mark.runs("always")


def job(name: str, **task: Any) -> dict[str, Any]:
    main = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "true"}, **task}
    groups = [{"Name": "main", "Count": 0, "Tasks": [main]}]
    return {"Namespace": "default", "ID": name, "Version": 0, "Datacenters": ["dc1"], "TaskGroups": groups}


@pytest.fixture
def file(tmp_path: Path) -> Path:
    jobs = [job("secret", Env={"KEY": "made-up"}), job("plain")]
    allocs = [{"ID": each["ID"], "Job": each} for each in jobs]
    path = tmp_path / "jobs.snap"
    path.write_bytes(samples.archive({"jobs": jobs, "job_versions": jobs, "allocs": allocs}))
    return path


def outputs(file: Path, name: str, reveal: bool) -> dict[str, Any]:
    """Return a job in each form that `nomad job run -json` takes: alone, or as the field Job."""
    flags = ["--json", *["--reveal"] * reveal]
    position = ["secret", "plain"].index(name)
    lines = file.with_suffix(".jsonl")
    with snapkit.open(file) as snap:
        snapkit.export(snap, lines, tables=["allocs"], reveal=reveal, overwrite=True)
        return {
            "show jobs": json.loads(output_of("show", file, "jobs", name, *flags)),
            "show job_versions": json.loads(output_of("show", file, "job_versions", f"default/{name}/0", *flags)),
            "show allocs": json.loads(output_of("show", file, "allocs", name, *flags)),
            "get": snap.get("jobs", "default", name, reveal=reveal),
            "metadata": snap.get("jobs", "default", name, reveal=reveal, metadata=True),
            "at": snap.at("jobs", position, reveal=reveal),
            "objects": list(snap.objects("jobs", reveal=reveal))[position],
            "export": json.loads(lines.read_text().splitlines()[position]),
        }


CASES = [("secret", False, True), ("secret", True, False), ("plain", False, False)]


@pytest.mark.parametrize(("name", "reveal", "is_refused"), CASES)
def test_only_a_job_with_masks_has_the_refused_field(name: str, reveal: bool, is_refused: bool, file: Path) -> None:
    assert REFUSED_FIELD not in fields("Job")
    for form, value in outputs(file, name, reveal).items():
        assert (REFUSED_FIELD in value.get("Job", value)) == is_refused, form


def test_a_served_snapshot_refuses_it_too(file: Path) -> None:
    with snapkit.serve(file) as server:
        body = {"Job": outputs(file, "secret", False)["get"]}
        answer = requests.put(
            f"{server.address}/v1/jobs", json=body, headers={"X-Nomad-Token": server.token}, timeout=30
        )
    assert (answer.status_code, REFUSED_FIELD in answer.text) == (400, True)


@pytest.mark.nomad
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
