"""Job diffs equal those of a real 2.0.5 server.

Twelve jobs were registered there in two versions each (`jobs.snap`). `diffs.json` has the server's diffs.
"""

from __future__ import annotations

import copy
import json
from typing import Any

import pytest

import snapkit
from snapkit.emulator.job_diff import diff_jobs
from tests.conftest import ARCHIVES, ORACLES, path_of

DIFFS = json.loads((ORACLES / "jobdiffs" / "diffs.json").read_text())


@pytest.fixture(scope="module")
def jobs() -> dict[str, list[dict[str, Any]]]:
    """Return the versions of each job, the newest first."""
    with snapkit.open(ORACLES / "jobdiffs" / "jobs.snap") as snap:
        versions = [job for job in snap.objects("job_versions", reveal=True) if job["ID"] in DIFFS]
    versions.sort(key=lambda job: -job["Version"])
    return {name: [job for job in versions if job["ID"] == name] for name in DIFFS}


def in_no_order(value: Any) -> Any:
    """Sort all lists. Go walks its maps in a random order, and can't sort objects with the same name."""
    if isinstance(value, dict):
        return {name: in_no_order(item) for name, item in value.items()}
    if isinstance(value, list):
        return sorted((in_no_order(item) for item in value), key=lambda item: json.dumps(item, sort_keys=True))
    return value


@pytest.mark.parametrize("job", DIFFS)
def test_a_diff_equals_that_of_a_real_server(job: str, jobs: dict[str, list[dict[str, Any]]]) -> None:
    new, old = jobs[job]
    (theirs,) = DIFFS[job]
    ours = diff_jobs(old, new)
    assert in_no_order(ours) == in_no_order(theirs)
    if job not in ("identities", "removed"):  # These have two volumes or constraints that Go can't sort.
        assert ours == theirs


@pytest.mark.parametrize("job", DIFFS)
def test_a_job_has_no_difference_from_itself(job: str, jobs: dict[str, list[dict[str, Any]]]) -> None:
    diff = diff_jobs(jobs[job][0], jobs[job][0])
    assert (diff["Type"], diff["Fields"], diff["Objects"]) == ("None", None, None)
    assert {group["Type"] for group in diff["TaskGroups"]} == {"None"}


def test_a_hidden_change_leaves_no_object_without_changes(jobs: dict[str, list[dict[str, Any]]]) -> None:
    """Nomad omits `Stagger`, and an `Update` in which nothing else has changed."""
    job = next(job for versions in jobs.values() for job in versions if job["TaskGroups"][0]["Update"])
    changed = copy.deepcopy(job)
    changed["TaskGroups"][0]["Update"]["Stagger"] += 1
    assert diff_jobs(job, changed)["TaskGroups"][0]["Objects"] is None


def test_the_diff_of_an_old_job_has_the_fields_of_today() -> None:
    """Nomad 0.12 had no `Disabled` in its `logs` block."""
    with snapkit.open(path_of("v0.12.12/monday")) as snap:
        job = next(job for job in snap.objects("job_versions", reveal=True))
    changed = copy.deepcopy(job)
    changed["TaskGroups"][0]["Tasks"][0]["LogConfig"]["MaxFiles"] += 1
    (logs,) = diff_jobs(job, changed)["TaskGroups"][0]["Tasks"][0]["Objects"]
    assert [field["Name"] for field in logs["Fields"]] == ["Disabled", "MaxFileSizeMB", "MaxFiles"]


@pytest.mark.parametrize("archive", ARCHIVES)
def test_all_real_jobs_can_be_compared(archive: str) -> None:
    with snapkit.open(path_of(archive)) as snap:
        every = list(snap.objects("job_versions", reveal=True))
    for old, new in zip(every, every[1:] + every[:1], strict=True):
        assert diff_jobs(old, new)["Type"] in ("None", "Edited")


def test_unchanged_datacenters_of_a_region_do_not_appear() -> None:
    def job(count: int) -> dict[str, Any]:
        region = {"Name": "west", "Count": count, "Datacenters": ["dc1"], "Meta": None}
        return {"ID": "web", "Multiregion": {"Strategy": None, "Regions": [region]}}

    (multiregion,) = diff_jobs(job(1), job(2))["Objects"]
    (region,) = multiregion["Objects"]
    assert region["Objects"] is None
