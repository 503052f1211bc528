"""Adds the desired allocations that no allocation or evaluation shows, because Nomad collected or never wrote them.

By default, Nomad collects the ended allocations of system and sysbatch jobs after an hour, and does not replace them.
The nodes still show where a system job should run, and a job's summary still counts how its allocations ended.
The summary counts an allocation that a user stopped as complete, so that stop is no longer visible.
Source: gcEval in nomad/core_sched.go, and scheduler/reconciler/reconcile_node.go, in Nomad.
"""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.display.text import counted, listed
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.jobs import Job, JobGroup
from snapkit._internal.model.nodes import Node
from snapkit._internal.time_units import SECOND
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.constraints import constraints_of, resolve
from snapkit.analysis.health.desired_allocations import (
    NOT_PLACED,
    Slot,
    collected_failure,
    is_retired,
    slots,
    why_not_scheduled,
)
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.reason_text import name_or_count, reason
from snapkit.analysis.health.task_failures import SLOW

JUST_CHANGED = 2 * SECOND  # the time after a change to a node or a job in which Nomad writes its evaluations
NO_RESULT = "ended, with no result on record"


def all_slots(cluster: ClusterState, job: Job, group: JobGroup, allocs: Sequence[Alloc]) -> list[Slot]:
    """Return `slots()`, corrected by what the nodes and the job's summary show."""
    found = slots(cluster, job, group, allocs)
    if cluster.snapshot._lacks_records or group.Name in cluster.spare_groups(job):
        return found
    if job.is_batch:
        found = _with_collected_results(cluster, job, group, found)
    elif job.is_system:
        nodes = cluster.placement.feasible_nodes(job, group, without=_nodes_of(found))
        found += _skipped_node_slots(cluster, job, group, found, nodes)
        found += _lost_node_slots(cluster, job, group, found, nodes)
    return [slot if slot.group else slot._replace(group=group.Name) for slot in found]


# -- system jobs


def _lost_node_slots(
    cluster: ClusterState, job: Job, group: JobGroup, found: Sequence[Slot], unserved: Sequence[Node]
) -> list[Slot]:
    """Return a slot for each node that is still down, and whose lost allocation Nomad has collected."""
    down = [node for node in unserved if node.is_terminal and not is_retired(node)]
    if not down or not _nodes_of(found):  # A job that runs nowhere has its reason already.
        return []
    down = [node for node in down if _may_have_run(cluster, job, node)]
    down.sort(key=lambda node: node.since, reverse=True)
    faults = [Fault(Kind.NODE_LOST, cluster.describe_outage(node), group=group.Name) for node in down]
    return [Slot("failed", fault.summary, faults=(fault,)) for fault in faults[: cluster.collected(job, group).Lost]]


def _skipped_node_slots(
    cluster: ClusterState, job: Job, group: JobGroup, found: Sequence[Slot], unserved: Sequence[Node]
) -> list[Slot]:
    """Return a slot for each ready node that should run a system job. `unserved`: the feasible nodes without one."""
    nodes = _skipped_nodes(cluster, job, group, unserved)
    count = len(nodes) - sum(slot.alloc is None for slot in found)  # these have a reason already
    if count <= 0:
        return []
    due = cluster.due_evals(job.key)
    if due and not cluster.is_paused and cluster.longest_wait(due) <= SLOW:
        return []
    names = [node.Name for node in nodes]
    summary = f"no allocation on {name_or_count(names, 'node')}"
    detail = f'Task group "{group.Name}" has no allocation on {listed(names, 4)}, although it may run there.'
    if cluster.is_paused or due:
        fault = Fault(Kind.UNPLACED, reason(summary, why_not_scheduled(cluster, job)), detail)
    elif cluster.collected(job, group).Failed and any(_may_have_run(cluster, job, node) for node in nodes):
        detail += " An allocation of the group failed, and Nomad has garbage-collected it."
        fault = Fault(Kind.COLLECTED, summary, detail, has_full_detail=True)
    else:
        fault = Fault(Kind.UNPLACED, summary, detail, has_full_detail=True, lacks_evaluation=True)
    state = "failed" if fault.kind == Kind.COLLECTED else "waiting"
    return [Slot(state, fault.summary, faults=(fault._replace(group=group.Name),))] * count


def _skipped_nodes(cluster: ClusterState, job: Job, group: JobGroup, unserved: Sequence[Node]) -> list[Node]:
    """Return the nodes on which an evaluation would try to place a system job."""
    nodes = [node for node in unserved if node.is_ready and node.StatusUpdatedAt * SECOND < cluster.now - JUST_CHANGED]
    if not nodes or not _is_feasibility_known(job, group):
        return []
    for constraint in constraints_of(job, group):
        if constraint.operand == "distinct_property":  # Every limit allows one allocation for each value.
            users = {alloc.NodeID for alloc in cluster.allocs_of.get(job.key, ()) if alloc.DesiredStatus == "run"}
            used = {resolve(constraint.left, cluster.nodes[id]) for id in users & cluster.nodes.keys()}
            by_value = {resolve(constraint.left, node): node for node in nodes}
            nodes = [node for value, node in by_value.items() if value is not None and value not in used]
    return nodes


def _is_feasibility_known(job: Job, group: JobGroup) -> bool:
    """Whether the scheduler has no reason to skip a node that `Placement.feasible_nodes()` returns."""
    if any(volume.Type != "host" or volume.AccessMode == "single-node-single-writer" for volume in group.volumes):
        return False  # Topologies and the claims of other jobs decide.
    if any(device.Constraints for task in group.tasks for device in task.resources.Devices or ()):
        return False
    return all(constraint.is_supported for constraint in constraints_of(job, group))


def _nodes_of(found: Sequence[Slot]) -> set[str]:
    return {slot.alloc.NodeID for slot in found if slot.alloc is not None}


def _may_have_run(cluster: ClusterState, job: Job, node: Node) -> bool:
    """Whether a node joined before an allocation of a job last changed its status."""
    return node.CreateIndex <= cluster.summary_of(job).ModifyIndex


# -- batch and sysbatch jobs


def _with_collected_results(cluster: ClusterState, job: Job, group: JobGroup, found: list[Slot]) -> list[Slot]:
    """Return the slots of a batch or sysbatch job, with the results of the allocations that Nomad has collected."""
    recorded = [slot for slot in found if slot.alloc is not None]
    if not job.is_system and (len(recorded) == len(found) or not job.has_completed):
        return found
    collected = cluster.collected(job, group)
    completed, failed = collected.Complete, collected.Failed + collected.Lost
    has_version_run = cluster.summary_of(job).ModifyIndex > job.JobModifyIndex
    if not has_version_run or cluster.has_pending_eval(job.key):
        return found
    if job.is_system and job.has_completed and not (completed or failed):
        # `nomad system reconcile summaries` forgets the collected allocations, and counts them as queued.
        detail = "The job has ended, and Nomad has no record of whether its allocations succeeded."
        fault = Fault(Kind.COLLECTED, NO_RESULT, detail, group=group.Name, has_full_detail=True)
        return [Slot("unknown", NO_RESULT, faults=(fault,)) if slot.why == NOT_PLACED else slot for slot in found]
    if not (completed or failed):
        return found
    unplaced = [slot for slot in found if slot.alloc is None][: cluster.summary_of(job).group(group.Name).Queued]
    gaps = len(found) - len(recorded)
    if job.is_system:
        nodes = cluster.placement.feasible_nodes(job, group, without=_nodes_of(found))
        gaps = sum(_may_have_run(cluster, job, node) and (node.is_ready or not recorded) for node in nodes)
    gaps = max(gaps - len(unplaced), 0 if recorded or unplaced else 1)
    # The summary adds up all versions and all attempts, so a success may have followed a failure, or preceded it.
    if gaps and completed and failed and (job.Version > 0 or completed + failed > gaps):
        why = f"{counted(completed, 'allocation')} finished and {failed:,} failed, in an unknown order"
        fault = Fault(Kind.COLLECTED, reason(why, "they were garbage-collected"), group=group.Name)
        return [*recorded, *unplaced, Slot("unknown", fault.summary, faults=(fault,))]
    fault = collected_failure(group)
    results = [Slot("failed", fault.summary, faults=(fault,))] * min(failed, gaps)
    results += [Slot("finished")] * min(completed, gaps - len(results))
    return [*recorded, *unplaced, *results]
