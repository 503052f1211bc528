"""Finds the allocations that a drain stopped, and the jobs for which a drain waits in vain.

The drainer moves `max_parallel` allocations of a service, and waits until their replacements are healthy.
Source: handleTaskGroup in nomad/drainer/watch_jobs.go in Nomad.
"""

from __future__ import annotations

from typing import Literal

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import decoded, nanoseconds
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.nodes import DrainMetadata, DrainStrategy, Node
from snapkit._internal.time_units import SECOND
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.reason_text import clock_time, reason

#: The DesiredDescription of an allocation after a drain, but also after `nomad alloc stop`.
_MIGRATED = ("alloc is being migrated", "alloc not needed as node is tainted")


def stopped_by(cluster: ClusterState, alloc: Alloc) -> Literal["drain", "user"] | None:
    """Return what stopped an interrupted allocation. None if the snapshot does not show it."""
    if alloc.DesiredDescription not in _MIGRATED:
        return "user"
    evals = cluster.distinct_evals(alloc.job_key)
    triggers = {each.TriggeredBy for each in evals if each.CreateIndex > alloc.CreateIndex}
    by_user, by_drain = "alloc-stop" in triggers, "node-drain" in triggers
    if by_user and not by_drain:
        return "user"
    node = cluster.nodes.get(alloc.NodeID)
    was_drained = by_drain if node is None else _was_drained_since(node, alloc.CreateTime)
    if was_drained:
        return "drain"
    return "user" if by_user else None


def was_moved_by_drain(cluster: ClusterState, alloc: Alloc) -> bool:
    return stopped_by(cluster, alloc) == "drain"


def _was_drained_since(node: Node, time: int) -> bool:
    drain = decoded(node.LastDrain, DrainMetadata)
    if node.is_draining:
        return True
    return drain is not None and nanoseconds(drain.UpdatedAt) + SECOND > time  # Nomad stores whole seconds


def describe_drain(cluster: ClusterState, node: Node) -> str:
    """Return when the drain of a node ends, and what it waits for."""
    strategy = decoded(node.DrainStrategy, DrainStrategy) or DrainStrategy()
    deadline = nanoseconds(strategy.ForceDeadline)
    jobs = listed([key_text(job) for job in blocking_jobs(cluster, node)], 2)
    if deadline > 0:
        text = f"the drain has a deadline at {clock_time(deadline, cluster.now)}"
        return f"{text}; a replacement of {jobs} fits on no node" if jobs else text
    if jobs:
        return f"the drain has no deadline, and can't finish: a replacement of {jobs} fits on no node"
    return reason("the drain has no deadline", _describe_remainder(cluster, node))


def _describe_remainder(cluster: ClusterState, node: Node) -> str:
    """Name the jobs that are left on a draining node. Nomad stops system jobs last, so it waits for the others."""
    left = cluster.resources.holders(node)
    awaited = [alloc for alloc in left if alloc.job.Type != "system"]
    names = listed([key_text(job) for job in sorted({alloc.job_key for alloc in awaited or left})], 3)
    if awaited:
        return f"it waits for {names}"
    return f"only system jobs are left: {names}" if left else "no allocation is left"


def blocking_jobs(cluster: ClusterState, node: Node) -> list[JobKey]:
    """Return the services that stay on a draining node, because an earlier replacement has no node."""
    if not node.is_draining:
        return []
    stuck = [alloc for alloc in cluster.resources.holders(node) if alloc.is_live and _is_stuck(cluster, alloc)]
    return sorted({alloc.job_key for alloc in stuck})


def _is_stuck(cluster: ClusterState, alloc: Alloc) -> bool:
    key = alloc.job_key
    if not cluster.is_blocked(key, alloc.TaskGroup):
        return False
    job = alloc.job
    group = job.group(alloc.TaskGroup)
    if job.Type != "service" or group is None:
        return False
    return cluster.live_counts[key, group.Name] <= group.Count - group.migrate.MaxParallel
