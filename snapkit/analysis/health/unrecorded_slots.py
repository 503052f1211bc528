"""Adds the desired allocations that no allocation or evaluation shows, because Nomad collected or never wrote them.

By default, Nomad collects the ended allocations of system and sysbatch jobs after an hour, and does not replace them.
The nodes still show where a system job should run, and a job's summary still counts how its allocations ended.
The summary counts a stopped allocation as complete. Only a drain leaves a trace, and `nomad alloc stop` does not.
Source: gcEval in nomad/core_sched.go, and scheduler/reconciler/reconcile_node.go, in Nomad.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice

from snapkit._internal.display.text import counted
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.jobs import Job, JobGroup
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.constraints import constraints_of
from snapkit.analysis.health.desired_allocations import NOT_PLACED, Slot, collected_failure, slots, why_not_scheduled
from snapkit.analysis.health.faults import MAX_FAULTS, Fault, Kind
from snapkit.analysis.health.node_index import NodeSet
from snapkit.analysis.health.reason_text import reason
from snapkit.analysis.health.task_failures import SLOW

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
    cluster: ClusterState, job: Job, group: JobGroup, found: Sequence[Slot], unserved: NodeSet
) -> list[Slot]:
    """Return the slots for the nodes that are still down, and whose lost allocations Nomad has collected."""
    down = unserved and unserved & cluster.down_nodes
    if not down or not _nodes_of(found):  # A job that runs nowhere has its reason already.
        return []
    down &= _may_have_run(cluster, job)
    count = min(down.bit_count(), cluster.collected(job, group).Lost)
    if not count:
        return []
    lost = sorted(cluster.placement.index.nodes(down), key=cluster.down_since, reverse=True)[:count]
    faults = [Fault(Kind.NODE_LOST, cluster.describe_outage(node), group=group.Name) for node in lost[:MAX_FAULTS]]
    *others, last = (Slot("failed", fault.summary, faults=(fault,)) for fault in faults)
    return [*others, last._replace(copies=count - len(others), lost_nodes=lost)]


def _skipped_node_slots(
    cluster: ClusterState, job: Job, group: JobGroup, found: Sequence[Slot], unserved: NodeSet
) -> list[Slot]:
    """Return the slot for the ready nodes that should run a system job. `unserved`: the feasible nodes without one."""
    nodes = _skipped_nodes(cluster, job, group, unserved)
    count = nodes.bit_count() - sum(slot.alloc is None for slot in found)  # these have a reason already
    if count <= 0:
        return []
    due = cluster.due_evals(job.key)
    if due and not cluster.is_paused and cluster.longest_wait(due) <= SLOW:
        return []
    names = [node.Name for node in islice(cluster.placement.index.nodes(nodes), 4)]
    more = nodes.bit_count() - len(names)
    summary = f"no allocation on {names[0] if len(names) == 1 else counted(nodes.bit_count(), 'node')}"
    where = ", ".join(names) + (f" and {more:,} more" if more else "")
    detail = f'Task group "{group.Name}" has no allocation on {where}, although it may run there.'
    if cluster.is_paused or due:
        fault = Fault(Kind.UNPLACED, reason(summary, why_not_scheduled(cluster, job)), detail)
    elif cluster.collected(job, group).Failed and nodes & _may_have_run(cluster, job):
        detail += " An allocation of the group failed, and Nomad has garbage-collected it."
        fault = Fault(Kind.COLLECTED, summary, detail, has_full_detail=True)
    else:
        fault = Fault(Kind.UNPLACED, summary, detail, has_full_detail=True, lacks_evaluation=True)
    state = "failed" if fault.kind == Kind.COLLECTED else "waiting"
    return [Slot(state, fault.summary, faults=(fault._replace(group=group.Name),), copies=count)]


def _skipped_nodes(cluster: ClusterState, job: Job, group: JobGroup, unserved: NodeSet) -> NodeSet:
    """Return the nodes on which an evaluation would try to place a system job."""
    nodes = unserved and unserved & cluster.settled_nodes
    if not nodes or not _is_feasibility_known(job, group):
        return 0
    index = cluster.placement.index
    for constraint in constraints_of(job, group):
        if constraint.operand == "distinct_property":  # Every limit allows one allocation for each value.
            allocs = cluster.allocs_of.get(job.key, ())
            users = index.with_ids(alloc.NodeID for alloc in allocs if alloc.DesiredStatus == "run")
            by_value = index.by_value(constraint.left)
            unused = [each & nodes for value, each in by_value.items() if value is not None and not each & users]
            nodes = index.with_ids(index.first(each).ID for each in unused if each)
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


def _may_have_run(cluster: ClusterState, job: Job) -> NodeSet:
    """Return the nodes that joined before an allocation of a job last changed its status."""
    return cluster.placement.index.joined_by(cluster.summary_of(job).ModifyIndex)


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
        nodes = cluster.placement.feasible_nodes(job, group, without=_nodes_of(found)) & _may_have_run(cluster, job)
        gaps = (nodes & cluster.placement.index.ready if recorded else nodes).bit_count()
    gaps = max(gaps - len(unplaced), 0 if recorded or unplaced else 1)
    # The summary adds up all versions and all attempts, so a success may have followed a failure, or preceded it.
    why = ""
    if gaps and completed and failed and (job.Version > 0 or completed + failed > gaps):
        why = f"{counted(completed, 'allocation')} finished and {failed:,} failed, in an unknown order"
    elif completed and not failed and _was_drained_meanwhile(cluster, job, group, recorded):
        why = "a drain may have stopped allocations before they finished"
    if why:
        fault = Fault(Kind.COLLECTED, reason(why, "they were garbage-collected"), group=group.Name)
        return [*recorded, *unplaced, Slot("unknown", fault.summary, faults=(fault,))]
    fault = collected_failure(group)
    failures = Slot("failed", fault.summary, faults=(fault,), copies=min(failed, gaps))
    successes = Slot("finished", copies=min(completed, gaps - failures.copies))
    return [*recorded, *unplaced, *(slot for slot in (failures, successes) if slot.copies)]


def _was_drained_meanwhile(cluster: ClusterState, job: Job, group: JobGroup, recorded: Sequence[Slot]) -> bool:
    """Whether the drain of a node ended while a sysbatch job ran. It ends that early if it stops the job there."""
    start, end = job.JobModifyIndex, cluster.summary_of(job).ModifyIndex
    drained = {node_id for index, node_id in cluster.drain_ends if start < index < end} - _nodes_of(recorded)
    placement = cluster.placement
    return job.is_system and bool(drained and placement.index.with_ids(drained) & placement.intended_nodes(job, group))
