"""A real server accepts the jobs of a redacted copy."""

import requests

import snapkit
from snapkit.investigate.redact.leaks import leaks
from snapkit.investigate.redact.redactor import redact_snapshot
from tests.conftest import ROOT
from tests.support.agents import servers, until

JOBS = sorted((ROOT / "tests/investigate/redact/jobs").glob("*.hcl"))
PROFILES = ("share", "training", "strict")


def problems(address, job):
    """Return why a server refuses a job. Empty if it is valid."""
    answer = requests.post(f"{address}/v1/validate/job", json={"Job": job}, timeout=30)
    return answer.json()["Error"] if answer.ok else answer.text


def restored_jobs(address, path):
    """Restore a snapshot, and return its jobs as the server has them."""
    requests.put(f"{address}/v1/operator/snapshot", data=path.read_bytes(), timeout=60).raise_for_status()
    with snapkit.open(path) as snap:
        urls = [f"{address}/v1/job/{job}?namespace={namespace}" for namespace, job in snap.jobs.index]
    until(lambda: requests.get(urls[0], timeout=30).ok)
    return [requests.get(url, timeout=30).json() for url in urls]


def test_a_real_server_accepts_every_redacted_job(tmp_path):
    with servers(tmp_path, 1, acls=False) as (server,):
        for file in JOBS:
            parsed = requests.post(f"{server.address}/v1/jobs/parse", json={"JobHCL": file.read_text()}, timeout=30)
            assert parsed.ok, parsed.text
            answer = requests.post(f"{server.address}/v1/jobs", json={"Job": parsed.json()}, timeout=30)
            assert answer.ok, answer.text
        original = requests.get(f"{server.address}/v1/operator/snapshot", timeout=60).content
        for profile in PROFILES:
            copy = tmp_path / f"{profile}.snap"
            redact_snapshot(original, copy, profile=profile, key="valid")
            jobs = restored_jobs(server.address, copy)
            assert [problems(server.address, job) for job in jobs] == [""] * len(JOBS), profile
            assert leaks(copy, original).empty
