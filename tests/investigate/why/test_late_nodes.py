"""A node that leaves while a job is already waiting did not cause the outage, but it is named."""

from __future__ import annotations

from pathlib import Path

import pytest

import snapkit
from tests.investigate.why.cluster import MOUNTS, Cluster, at, blocked
from tests.investigate.why.node_events import CLOSE, DRAIN, LOSS, leave, requires

NOON = Path(__file__).parents[2] / "analysis" / "health" / "tuesday-noon.snap"
each_evacuation = pytest.mark.parametrize("event", [DRAIN, LOSS], ids=["drain", "loss"])


def wait(cluster):
    """Record that the job lacks a port from now on."""
    blocked(cluster, "")
    metric = {"DimensionExhausted": {"network: reserved port collision http=80": 1}}
    now = at(cluster.index)
    cluster.tables["evals"][0] |= {"CreateTime": now, "ModifyTime": now, "FailedTGAllocs": {"web": metric}}


def roles(answer):
    return list(zip((change.role for change in answer.changes), answer.to_frame().Table, strict=True))


@pytest.mark.parametrize("job", ["ops/labels-oslo", "data/backfill"])
def test_later_changes_of_real_nodes_are_further_obstacles(job):
    assert set(roles(snapkit.why(job, NOON))) == {("likely cause", "jobs"), ("further obstacle", "nodes")}


@each_evacuation
def test_an_evacuation_before_the_wait_is_the_cause(event):
    cluster = Cluster()
    leave(cluster, event)
    wait(cluster)
    assert roles(cluster.why()) == [("cause", "nodes")]


@each_evacuation
def test_a_later_evacuation_is_no_cause_even_without_another_suspect(event):
    cluster = Cluster()
    wait(cluster)
    leave(cluster, event)
    answer = cluster.why()
    assert roles(answer) == [("further obstacle", "nodes")]
    assert answer.cause is None


@each_evacuation
@pytest.mark.parametrize("saves_between", [False, True])
def test_a_release_is_still_reverted_after_a_later_evacuation(event, saves_between):
    cluster = Cluster()
    cluster.add_node("spare", MOUNTS)
    cluster.nodes[-1]["CreateIndex"] = 1  # or else it would count as the replacement of `old`
    cluster.save()
    cluster.release(group={"Constraints": requires("meta.rack", "none")})
    wait(cluster)
    if saves_between:
        cluster.save()
    leave(cluster, event)
    answer = cluster.why()
    assert roles(answer) == [("cause", "jobs"), ("trigger", "nodes")]
    assert answer.command == "nomad job revert -namespace=default web 0"


@each_evacuation
def test_a_later_evacuation_does_not_hide_a_release_that_the_checks_cannot_judge(event):
    cluster = Cluster()
    cluster.release(Resources={"MemoryMB": 512})
    wait(cluster)
    leave(cluster, event)
    assert roles(cluster.why()) == [("likely cause", "jobs"), ("further obstacle", "nodes")]


@each_evacuation
def test_a_node_that_was_made_ineligible_stays_the_cause_after_its_evacuation(event):
    cluster = Cluster()
    leave(cluster, CLOSE)
    wait(cluster)
    leave(cluster, event)
    cause = cluster.why().cause
    assert (cause.role, cause.headline) == ("cause", "node old was made ineligible")


def test_the_later_removal_of_a_pinned_node_is_no_cause():
    cluster = Cluster(constraints=requires("node.unique.name", "old"))
    wait(cluster)
    cluster.save()
    cluster.nodes = []
    assert roles(cluster.why()) == [("further obstacle", "nodes")]


def test_an_evaluation_that_was_blocked_while_the_job_worked_does_not_clear_a_drain():
    cluster = Cluster()
    leave(cluster, DRAIN)
    wait(cluster)
    cluster.tables["evals"][0]["CreateTime"] = at(1)
    assert roles(cluster.why()) == [("cause", "nodes")]


@pytest.mark.parametrize(("rack", "is_named"), [("a", False), ("b", True)])
def test_health_names_the_drain_of_the_only_node_that_meets_the_constraints(rack, is_named):
    cluster = Cluster(meta={"rack": "a"}, constraints=requires("meta.rack", "a"))
    cluster.add_node("spare", MOUNTS, {"rack": rack})
    wait(cluster)
    leave(cluster, DRAIN)
    cluster.save()
    [reason] = snapkit.health(cluster.archives[-1]).Why
    assert "port 80" in reason
    assert ("node old is draining" in reason) == is_named
