"""System and sysbatch jobs with one task group for each kind of node, in a cluster that lacks one kind."""

from __future__ import annotations

from typing import Any

import pytest

import snapkit
from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import Job
from snapkit.restore.clients.desired_counts import Goals
from tests.support import samples
from tests.support.health_records import DEPLOYMENT, NODE, UNFIT, alloc, failed, job

AMD = NODE | {"Attributes": {"cpu.arch": "amd64"}}
ARM = NODE | {"ID": "n2", "Name": "client2", "CreateIndex": 5, "Attributes": {"cpu.arch": "arm64"}}
NOTE = "group arm fits no node"
SCHEDULE = {"Enabled": True, "Spec": "0 4 * * *"}
REFUSED = UNFIT | {"Status": "complete", "FailedTGAllocs": {"arm": {"ConstraintFiltered": {"missing drivers": 1}}}}


def for_arch(name: str, arch: str, *others: dict[str, str], **fields: Any) -> dict[str, Any]:
    constraints = [{"LTarget": "${attr.cpu.arch}", "Operand": "=", "RTarget": arch}, *others]
    return {"Name": name, "Count": 1, "Constraints": constraints} | fields


def two_groups(arm: dict[str, Any] | None = None, **fields: Any) -> dict[str, Any]:
    groups = [for_arch("app", "amd64"), arm or for_arch("arm", "arm64")]
    return job(**{"Type": "system", "JobModifyIndex": 10, "TaskGroups": groups} | fields)


def archive(**tables: Any) -> Any:
    return samples.archive({"nodes": [AMD], "jobs": [two_groups()], "allocs": [alloc()]} | tables)


def judged(**tables: Any) -> tuple[str, str]:
    row = snapkit.health(archive(**tables)).loc["default", "web"]
    return row.Label, row.Why


def summary(**groups: dict[str, int]) -> list[dict[str, Any]]:
    return [{"Namespace": "default", "JobID": "web", "ModifyIndex": 50, "Summary": groups}]


@pytest.mark.parametrize(
    "past",
    [
        {},
        {"evals": [REFUSED]},
        {"job_summaries": summary(arm={"Lost": 1, "Queued": 1})},
        {"allocs": [alloc(), alloc(1, TaskGroup="arm", NodeID="collected", ClientStatus="lost")]},
    ],
)
def test_a_system_job_that_runs_wherever_it_can_is_healthy(past):
    assert judged(**past) == ("healthy", f"runs on 1 node; {NOTE}")


def test_why_names_the_constraint_because_it_may_be_a_typo():
    text = " ".join(snapkit.why("web", [archive()]).to_text().split())
    assert 'Task group "arm" has no allocation, because no node meets constraint attr.cpu.arch=arm64.' in text


@pytest.mark.parametrize(
    ("arm", "node"),
    [
        (for_arch("arm", "arm64"), {}),
        (for_arch("arm", "arm64"), {"Status": "down"}),
        (for_arch("arm", "arm64"), {"SchedulingEligibility": "ineligible"}),
        (for_arch("arm", "arm64", Tasks=[{"Driver": "docker"}]), {}),
        (for_arch("arm", "arm64", Volumes={"v": {"Type": "host", "Source": "spool"}}), {}),
        (for_arch("arm", "arm64", {"LTarget": "${attr.driver.docker.version}", "Operand": "is_set"}), {}),
        (for_arch("arm", "arm64", {"LTarget": "${attr.consul.version}", "Operand": "semver", "RTarget": ">= 1"}), {}),
    ],
)
@pytest.mark.runs("always")
def test_a_group_that_does_not_run_on_the_node_of_its_kind_needs_attention(arm, node):
    label, why = judged(jobs=[two_groups(arm)], nodes=[AMD, ARM | node])
    assert (label, why.partition(":")[0]) == ("degraded", "1 of 2 running; group arm")


def test_a_job_without_a_group_that_fits_is_down():
    label, why = judged(nodes=[NODE], allocs=[])
    assert (label, why) == ("down", "group app: no node meets constraint attr.cpu.arch=amd64")


def test_a_service_needs_all_its_groups():
    assert judged(jobs=[two_groups(Type="service")])[0] == "degraded"


def test_a_failure_of_the_other_group_takes_the_job_down():
    assert judged(allocs=[failed()]) == ("down", "exit code 3; not rescheduled")


def test_a_spare_group_is_not_blamed_for_a_rollout_in_progress():
    tables = {
        "jobs": [two_groups(Version=1)],
        "nodes": [AMD, AMD | {"ID": "n2"}],
        "allocs": [alloc(), alloc(1, version=1, NodeID="n2")],
        "deployments": [DEPLOYMENT | {"JobVersion": 1, "Status": "running"}],
    }
    assert judged(**tables, evals=[REFUSED])[0] == "deploying"


DONE = {"jobs": [two_groups(Type="sysbatch", Status="dead")], "allocs": [alloc(ClientStatus="complete")]}
COLLECTED = DONE | {"allocs": [], "job_summaries": summary(app={"Complete": 1})}


@pytest.mark.parametrize("tables", [DONE, COLLECTED, COLLECTED | {"nodes": [NODE]}])
def test_a_sysbatch_job_has_finished(tables):
    assert judged(**tables) == ("finished", f"finished successfully; {NOTE}")


def test_a_node_that_joins_later_does_not_reopen_a_sysbatch_job():
    found = judged(**DONE, nodes=[AMD, ARM | {"CreateIndex": 60}])
    assert found == ("finished", "finished successfully; group arm had no node")


def test_a_sysbatch_group_has_failed_even_if_its_node_is_gone():
    assert judged(**DONE | {"allocs": [*DONE["allocs"], failed(1, TaskGroup="arm", NodeID="gone")]})[0] == "degraded"
    assert judged(**DONE, job_summaries=summary(app={"Complete": 1}, arm={"Failed": 1}))[0] == "degraded"


def test_a_periodic_job_would_start_again_if_one_group_fits():
    tables = {"jobs": [two_groups(Type="sysbatch", Periodic=SCHEDULE)], "allocs": []}
    assert judged(**tables) == ("scheduled", f"next run at 04:00 UTC; no runs recorded; {NOTE}")
    assert snapkit.start_obstacles(archive(**tables)).empty
    assert snapkit.start_obstacles(archive(**tables, nodes=[NODE])).Group.tolist() == ["app", "arm"]


def test_a_restore_does_not_wait_for_a_spare_group():
    with snapkit.open(archive()) as snapshot:
        goals = Goals(snapshot)
        (spec,) = read(snapshot, "jobs", Job)
    places = [("app", "n1")]
    for goal in (goals.jobs[spec.key], goals.of_newer_version(spec)):
        assert str(goal.count(places, places, {"n1"})) == "1 of 1"
