"""Checks of objects that belong together: here, what ended allocations leave behind."""

from __future__ import annotations

from typing import Any

import pytest

from snapkit.checks import verify
from tests.support import samples

pytestmark = pytest.mark.runs("always")


def findings(check: str, tables: dict[str, Any]) -> list[str]:
    return [each.message for each in verify(samples.archive(tables)).finding_list if each.check == check]


ALLOCS = [
    {"ID": "a1", "Namespace": "default", "JobID": "db", "ClientStatus": "running"},
    {"ID": "a2", "Namespace": "default", "JobID": "db", "ClientStatus": "complete"},
]


def test_claims_of_allocations_that_no_longer_run_are_found() -> None:
    used = {"Namespace": "default", "ID": "used", "WriteAllocs": {"a1": None}, "ReadAllocs": {}}
    held = {"Namespace": "default", "ID": "held", "WriteAllocs": {"a2": None}, "ReadAllocs": {"gone": None}}
    found = findings("refs.volume-claim", {"allocs": ALLOCS, "csi_volumes": [used, held]})
    assert found == ["2 allocations that no longer run claim it"]


def test_services_of_ended_allocations_are_found() -> None:
    services = [{"Namespace": "default", "ID": id, "AllocID": id} for id in ("a1", "a2")]
    assert findings("refs.service-ended", {"allocs": ALLOCS, "services": services}) == ["Its allocation a2 is terminal"]


def test_only_a_job_that_a_leader_launches_needs_its_namespace() -> None:
    periodic = {"Namespace": "gone", "ID": "cron", "Periodic": {"Enabled": True}}
    jobs = [periodic, periodic | {"ID": "stopped", "Stop": True, "Status": "dead"}, {"Namespace": "gone", "ID": "web"}]
    tables = {"jobs": jobs, "namespaces": [{"Name": "default"}]}
    assert findings("refs.job-namespace", tables) == ["The namespace gone is missing"]
    assert findings("refs.running-job-namespace", tables) == ["The namespace gone is missing"]


def test_nomad_launches_the_dispatched_runs_of_a_job_but_not_the_job() -> None:
    job = {"Namespace": "default", "ID": "db", "Periodic": {"Enabled": True}, "ParameterizedJob": {}}
    run = job | {"ID": "db/dispatch-1", "ParentID": "db", "Dispatched": True}
    assert findings("refs.periodic-launch", {"jobs": [job]}) == []
    assert findings("refs.periodic-launch", {"jobs": [job, run]}) == ["The last launch of the job is missing"]


def test_negative_counts_in_summaries_are_found() -> None:
    summary = {"Namespace": "default", "JobID": "mail", "Children": {"Pending": 1, "Running": -900, "Dead": 0}}
    found = findings("refs.summary-count", {"job_summaries": [summary]})
    assert found == ["its Running count is -900"]


def test_nobody_says_that_nomad_removes_what_still_runs() -> None:
    found = [
        each for each in verify(samples.archive({"allocs": ALLOCS})).finding_list if each.check == "refs.alloc-job"
    ]
    assert [each.message for each in found] == [
        "The job default/db is missing, and the allocation still runs",
        "The job default/db is missing",
    ]
    assert found[0].advice == ""
