"""A new version of a periodic or parameterized job says nothing about a cause until it has run."""

from __future__ import annotations

import pytest

from tests.investigate.why.cluster import EXIT, Cluster, at
from tests.investigate.why.node_events import requires

PERIODIC = {"Periodic": {"Enabled": True, "SpecType": "cron", "Spec": "@yearly"}}
PARAMETERIZED = {"ParameterizedJob": {"Payload": "optional"}}
BAD_VERSION = "version 1 of job web was registered"


class Parent(Cluster):
    """The job `web` launches runs. One has succeeded."""

    def __init__(self, kind):
        self.kind = kind | {"Type": "batch"}
        super().__init__(User="app")

    def release(self, **changes):
        super().release(**changes)
        self.versions[-1] |= self.kind

    def run(self, failure=None):
        earlier = self.allocs
        indexes = self.write() | {"JobModifyIndex": self.index, "SubmitTime": at(self.index)}
        run = self.versions[-1] | dict.fromkeys(self.kind.keys() - {"Type"}) | indexes
        is_dispatched = "ParameterizedJob" in self.kind
        name = f"web/dispatch-{self.index}-0a1b2c3d" if is_dispatched else f"web/periodic-{self.index}"
        run |= {"ID": name, "ParentID": "web", "Version": 0, "Status": "dead", "Dispatched": is_dispatched}
        self.others.append(run)
        super().run(failure or [{"Type": "Started"}, {"Type": "Terminated", "ExitCode": 0}])
        [alloc] = self.allocs
        alloc |= {"JobID": name, "Job": run, "ClientStatus": "failed" if failure else "complete"}
        alloc["TaskStates"]["app"]["Failed"] = bool(failure)
        self.allocs = [*earlier, alloc]


@pytest.fixture(params=[PERIODIC, PARAMETERIZED], ids=["periodic", "parameterized"])
def broken(request):
    cluster = Parent(request.param)
    cluster.release(User="nobody")
    cluster.run(EXIT)
    cluster.save()
    return cluster


@pytest.mark.parametrize("user", ["app", "another"])
def test_a_repair_keeps_the_cause_and_is_not_reverted(broken, user):
    broken.release(User=user)
    answer = broken.why()
    assert answer.cause.headline == BAD_VERSION
    assert answer.headline.startswith(("Job default/web has failed, ", "Job default/web has a failed run, "))
    assert answer.advice.startswith("Version 2 of job web has changed that again")
    assert answer.command == "nomad job status -namespace=default web"


def test_the_cause_outlasts_successful_runs(broken):
    broken.release(User="app")
    broken.save()
    broken.run()
    answer = broken.why()
    assert not answer.needs_attention
    assert [outage.cause.headline for outage in answer.earlier_outages] == [BAD_VERSION]


def test_a_change_is_cleared_if_the_job_fails_without_it(broken):
    broken.release(User="app")
    broken.run(EXIT)
    answer = broken.why()
    assert answer.cause is None
    assert "Unlikely to be the cause: version 1, which a later version undid." in answer.notes


@pytest.mark.parametrize("runs_in_part", [False, True])
def test_a_pinned_run_is_stopped_only_if_nothing_of_it_runs(runs_in_part):
    cluster = Parent(PERIODIC)
    cluster.release()
    groups = cluster.versions[-1]["TaskGroups"]
    groups.append(groups[0] | {"Name": "pinned", "Constraints": requires("node.unique.id", "gone")})
    cluster.run()
    cluster.others[-1]["Status"] = "running"
    if runs_in_part:
        running = {"app": {"State": "running", "Events": [{"Type": "Started", "Time": at(cluster.index)}]}}
        cluster.allocs[-1] |= {"ClientStatus": "running", "TaskStates": running}
    cluster.index += 10
    answer = cluster.why()
    assert "would wait forever" in answer.advice
    assert ("nomad job stop" in answer.command) is not runs_in_part
