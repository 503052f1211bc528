"""Finds the allocations that their node has not begun to start.

A client reports no task event while it waits for an earlier allocation to stop, or for its own garbage collection.
Source: client/allocwatcher in Nomad.
"""

from __future__ import annotations

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.jobs import JobGroup
from snapkit._internal.time_units import HOUR
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.reason_text import clock_time
from snapkit.analysis.health.task_failures import SLOW

MIGRATION = HOUR  # the time that the copy of an ephemeral disk may take


def is_unstarted(cluster: ClusterState, alloc: Alloc) -> bool:
    """Whether an allocation is pending, and no task event says what it waits for."""
    if alloc.ClientStatus != "pending":
        return False
    tasks = alloc.tasks.values()
    steps = {event.Type for task in tasks for event in task.Events or ()} - {"Alloc Unhealthy"}
    if steps == {"Received"}:
        return bool(awaited_allocs(cluster, alloc))
    return not steps and not any(task.Paused for task in tasks)


def awaited_allocs(cluster: ClusterState, alloc: Alloc) -> list[Alloc]:
    """Return the allocations whose end a client awaits before it starts one: those that it replaces or preempts."""
    earlier = (cluster.allocs_by_id.get(id) for id in alloc.displaced)
    return [each for each in earlier if each is not None and each.is_stopping]


def overdue_start(cluster: ClusterState, alloc: Alloc) -> Fault | None:
    """Return the fault of an unstarted allocation. None while its job explains the wait. No client's clock counts."""
    if not alloc.CreateTime or cluster.now <= _expected_start(cluster, alloc) + SLOW:
        return None
    since = clock_time(alloc.CreateTime, cluster.now)
    subject = _describe_alloc(cluster, alloc)
    awaited = awaited_allocs(cluster, alloc)
    if not awaited:
        detail = f"Nomad placed {subject} at {since}, and the node has reported no task event."
        return Fault(Kind.NOT_STARTED, f"{subject} has not started since {since}", detail, has_full_detail=True)
    other = _describe_alloc(cluster, awaited[0])
    detail = f"Since {since}, {subject} has waited for the end of {other}, which Nomad has asked to stop."
    summary = f"{other} does not stop; its replacement has waited since {since}"
    return Fault(Kind.NOT_STARTED, summary, detail, has_full_detail=True)


def _expected_start(cluster: ClusterState, alloc: Alloc) -> int:
    """Return when the planned waits of an allocation end, in Unix nanoseconds."""
    ends = [alloc.CreateTime]
    for id in alloc.displaced:
        earlier = cluster.allocs_by_id.get(id)
        if earlier is not None and earlier.is_client_terminal:
            ends.append(earlier.ModifyTime)
        else:  # If Nomad has collected it, the settings of the replacement are the best estimate.
            ends.append(alloc.CreateTime + _stop_time((earlier or alloc).group))
    migrates = alloc.PreviousAllocation and alloc.group.disk.Migrate
    return max(ends) + (MIGRATION if migrates else 0)


def _stop_time(group: JobGroup) -> int:
    """Return the nanoseconds that a task group may take to stop. Leaders, main tasks and sidecars stop in turn."""
    return (group.ShutdownDelay or 0) + sum(task.ShutdownDelay + task.KillTimeout for task in group.tasks)


def _describe_alloc(cluster: ClusterState, alloc: Alloc) -> str:
    node = cluster.nodes.get(alloc.NodeID)
    return f"allocation {alloc.ID[:8]}" + (f" on {node.Name}" if node is not None else "")
