"""A node is a suspect only if it matters to what failed, and no next step stops allocations that work."""

from __future__ import annotations

import pytest

from tests.investigate.why.cluster import EXIT, Cluster, blocked
from tests.investigate.why.node_events import CLOSE, DRAIN, LOSS, leave, requires

PURGE_OLD = "nomad operator api -X PUT /v1/node/old/purge </dev/null"


def on(cluster, name, event):
    """Let an event happen to a node."""
    cluster.nodes.sort(key=lambda node: node["ID"] != name)
    leave(cluster, event)


def end(cluster, node, **status):
    """End the allocations of a node. Without a status, Nomad has collected them too."""
    ended = [alloc | status for alloc in cluster.allocs if alloc["NodeID"] == node and status]
    cluster.allocs = [alloc for alloc in cluster.allocs if alloc["NodeID"] != node] + ended


def die(cluster, node, *, is_collected=False):
    on(cluster, node, LOSS)
    end(cluster, node, **{} if is_collected else {"ClientStatus": "lost", "DesiredStatus": "stop"})
    summary = {"Namespace": "default", "JobID": "web", "Summary": {"web": {"Lost": 1}}}
    cluster.tables["job_summaries"] = [summary | cluster.write()]


def system_job(*others):
    """Return a cluster whose system job works on the node `old`, and on some others."""
    cluster = Cluster(meta={"agent": "yes"}, constraints=requires("meta.agent", "yes"))
    cluster.archives = []
    cluster.versions[0]["Type"] = cluster.allocs[0]["Job"]["Type"] = "system"
    for name in others:
        cluster.add_node(name, {}, {"agent": "yes"})
        cluster.allocs.append(cluster.allocs[0] | {"ID": name, "NodeID": name} | cluster.write())
    cluster.save()
    return cluster


def take_away(cluster, how):
    """End the job on the node `other`, as an operator does on purpose."""
    if how == "relabelled":
        cluster.nodes[1] |= {"Meta": {"agent": "no"}, "ModifyIndex": cluster.write()["ModifyIndex"]}
    elif how == "removed":
        del cluster.nodes[1]
    else:
        on(cluster, "other", DRAIN if how == "drained" else CLOSE)
    end(cluster, "other")


def places(answer):
    return [change.place for change in answer.changes]


each_way = pytest.mark.parametrize("how", ["drained", "closed", "relabelled", "removed"])


@each_way
@pytest.mark.parametrize("is_collected", [False, True])
@pytest.mark.parametrize("is_same_day", [False, True])
def test_no_other_node_explains_what_a_system_job_lacks_on_a_dead_one(how, is_collected, is_same_day):
    cluster = system_job("other", "third")
    take_away(cluster, how)
    if not is_same_day:
        cluster.save()
    die(cluster, "old", is_collected=is_collected)
    answer = cluster.why()
    assert (places(answer), answer.command) == (["nodes/old"], PURGE_OLD)
    assert "gone for good" in answer.advice


@each_way
@pytest.mark.parametrize("is_collected", [False, True])
def test_the_last_node_of_a_system_job_is_the_cause_and_is_not_purged(how, is_collected):
    cluster = system_job("other")
    take_away(cluster, how)
    cluster.save()
    die(cluster, "old", is_collected=is_collected)
    answer = cluster.why()
    assert (places(answer), answer.command) == (["nodes/old"], "nomad node status -verbose old")


def test_a_node_that_joins_does_not_replace_a_dead_one_for_a_system_job():
    cluster = system_job("other")
    die(cluster, "old")
    cluster.add_node("new", {})
    assert cluster.why().cause.reason == "the servers lost contact with node old"


@pytest.mark.parametrize(("pool", "is_alarm"), [("gpu", False), (None, True)])
def test_after_the_purge_only_an_unfit_node_of_the_same_pool_needs_attention(pool, is_alarm):
    cluster = system_job("other")
    del cluster.nodes[0], cluster.allocs[0]
    cluster.add_node("new", {})
    cluster.nodes[-1] |= {"NodePool": pool} if pool else {}
    assert cluster.why().needs_attention is is_alarm


def test_a_disconnected_node_is_not_purged():
    cluster = system_job("other")
    die(cluster, "old")
    cluster.nodes[0]["Status"] = "disconnected"
    assert cluster.why().command == "nomad node status -verbose old"


def test_all_dead_nodes_are_purged():
    cluster = system_job("other", "third")
    die(cluster, "old")
    die(cluster, "other")
    assert cluster.why().command.startswith("for id in old other; do nomad operator api ")


def test_a_drain_explains_a_system_job_that_runs_nowhere():
    cluster = system_job()
    on(cluster, "old", DRAIN)
    end(cluster, "old")
    answer = cluster.why()
    assert (places(answer), answer.command) == (["nodes/old"], "nomad node drain -disable old")


@each_way
def test_no_other_node_explains_or_triggers_the_crash_of_a_system_job(how):
    cluster = system_job("other")
    take_away(cluster, how)
    cluster.nodes.sort(key=lambda node: node["ID"] == "old")
    cluster.run(EXIT)
    assert places(cluster.why()) == []


def two_groups(job_type):
    """Return a cluster with the group `web` on the node `old`, and the group `edge` on the node `rim`."""
    cluster = Cluster(meta={"role": "web"}, constraints=requires("meta.role", "web"))
    cluster.archives = []
    cluster.add_node("rim", {}, {"role": "edge"})
    job = cluster.versions[0]
    edge = job["TaskGroups"][0] | {"Name": "edge", "Constraints": requires("meta.role", "edge")}
    job |= {"Type": job_type, "TaskGroups": [*job["TaskGroups"], edge]}
    cluster.allocs[0]["Job"] = dict(job)
    names = {"ID": "edge", "NodeID": "rim", "TaskGroup": "edge", "Name": "web.edge[0]"}
    cluster.allocs.append(cluster.allocs[0] | names | cluster.write())
    cluster.save()
    return cluster


def move_web(cluster):
    cluster.add_node("spare", {}, {"role": "web"})
    cluster.save()
    on(cluster, "old", DRAIN)
    cluster.allocs[0] = cluster.allocs[0] | {"ID": "moved", "NodeID": "spare"} | cluster.write()


@pytest.mark.parametrize("job_type", ["service", "system"])
def test_the_node_of_a_healthy_group_does_not_explain_a_collected_failure(job_type):
    cluster = two_groups(job_type)
    move_web(cluster)
    end(cluster, "rim")
    summary = {"Namespace": "default", "JobID": "web", "Summary": {"edge": {"Failed": 1}}}
    cluster.tables["job_summaries"] = [summary | cluster.write()]
    answer = cluster.why()
    assert (answer.works, places(answer)) == (False, [])


def test_the_node_of_a_healthy_group_does_not_explain_a_lost_allocation():
    cluster = two_groups("service")
    move_web(cluster)
    on(cluster, "rim", LOSS)
    web = cluster.allocs[:1]
    blocked(cluster, "${meta.role} = edge")
    [evaluation] = cluster.tables["evals"]
    evaluation["FailedTGAllocs"]["edge"] = evaluation["FailedTGAllocs"].pop("web")
    cluster.allocs = web
    assert places(cluster.why()) == ["nodes/rim"]


def test_no_revert_removes_a_group_that_works():
    cluster = Cluster()
    cluster.release(User="nobody")
    job = cluster.versions[-1]
    job["TaskGroups"].append(job["TaskGroups"][0] | {"Name": "edge"})
    edge = cluster.allocs[0] | {"ID": "edge", "TaskGroup": "edge", "Name": "web.edge[0]", "Job": job} | cluster.write()
    cluster.run(EXIT)
    cluster.allocs.append(edge)
    answer = cluster.why()
    assert answer.advice.startswith("A revert to version 0 would stop allocations of group edge that work.")
    assert answer.command == "nomad job history -p -namespace=default web"
