"""The stops that a plan asks for leave it valid."""

from dataclasses import replace

import pytest

import snapkit
from snapkit.restore.planning.job_effect_types import JobEffect, StickyDisk
from snapkit.restore.restore import PlanChangedError
from snapkit.restore.upload.planned_stops import stopped_as_planned
from tests.restore.plans import plan_with
from tests.restore.restoring import found
from tests.support import samples

WEB = JobEffect("shop", "web", "service", "running", "running", disks=(StickyDisk("g", "a", "n"),))


@pytest.mark.essential
def test_a_stop_changes_the_plan_unless_the_disks_of_its_job_were_to_be_saved(runs):
    runs.client.delete("/v1/job/web", namespace="shop")
    with pytest.raises(PlanChangedError, match="jobs shop/web"):
        runs.apply(plan=replace(runs.plan, jobs=()))
    assert runs.apply(plan=replace(runs.plan, jobs=(WEB,))).status == "restored"


def test_such_a_stop_is_no_lost_write(runs):
    runs.client.delete("/v1/job/web", namespace="shop")
    outcome = runs.apply(plan=replace(runs.plan, jobs=(WEB,)), allow_changes=True)
    assert found(outcome.report, "check.lost-write") == []


@pytest.mark.essential
@pytest.mark.parametrize(
    ("stops", "is_planned"),
    [({9: False, 11: True, 12: True}, True), ({9: False, 11: False, 12: True}, False), ({12: True}, False)],
    ids=["stopped twice", "released and stopped", "no history"],
)
def test_a_stop_hides_no_other_write(runs, stops, is_planned):
    versions = [
        {"Namespace": "shop", "ID": "web", "Version": index, "JobModifyIndex": index, "Stop": stop}
        for index, stop in stops.items()
    ]
    policies = [{"ID": job, "Target": {"Namespace": "shop", "Job": job}} for job in ("web", "other")]
    with snapkit.open(samples.archive({"job_versions": versions, "scaling_policies": policies})) as live:
        objects = stopped_as_planned(replace(runs.plan, live={"index": 10}, jobs=(WEB,)), live)
    assert objects == ({("jobs", WEB.key), ("scaling_policies", ("web",))} if is_planned else set())


@pytest.mark.essential
def test_the_stop_of_a_job_without_disks_was_not_planned():
    versions = [
        {"Namespace": "shop", "ID": "api", "Version": index, "JobModifyIndex": index, "Stop": index == 11}
        for index in (1, 11)
    ]
    api = JobEffect("shop", "api", "service", "running", "running")
    with snapkit.open(samples.archive({"job_versions": versions})) as live:
        assert stopped_as_planned(plan_with([WEB, api]), live) == set()
