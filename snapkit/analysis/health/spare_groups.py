"""Finds the task groups of a system or sysbatch job that are meant for a kind of node which the cluster does not have.

One group for each architecture or operating system is a usual way to write such a job. No allocation of a spare group
is due, so it is no fault. But a typo in a constraint looks the same, so the job's reason names the group.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from snapkit._internal.model.jobs import Job, JobGroup
from snapkit.analysis.health.faults import Fault, Kind

if TYPE_CHECKING:
    from snapkit.analysis.health.cluster_state import ClusterState


def find_spare_groups(cluster: ClusterState, job: Job) -> dict[str, Fault]:
    """Return a note for each spare task group, by name. If no group has work, none is spare: the job runs nowhere."""
    groups = [group for group in job.TaskGroups or () if group.Count > 0]
    if len(groups) < 2 or cluster.snapshot._lacks_records:
        return {}
    allocs = cluster.allocs_of.get(job.key, ())
    placed = {alloc.TaskGroup for alloc in allocs if alloc.is_live or (job.is_batch and alloc.version == job.version)}
    idle = [group for group in groups if group.Name not in placed and not _has_work(cluster, job, group)]
    if len(idle) == len(groups):
        return {}
    return {group.Name: _spare_note(cluster, job, group) for group in idle}


def _has_work(cluster: ClusterState, job: Job, group: JobGroup) -> bool:
    """Whether a task group without allocations should have some, or has results that Nomad has collected."""
    collected = cluster.collected(job, group)
    if job.is_batch and (collected.Complete or collected.Failed or collected.Lost):
        return True
    nodes = cluster.placement.intended_nodes(job, group)
    if job.has_completed:  # Nomad does not start it again for a node that joins.
        nodes &= cluster.placement.index.joined_by(job.JobModifyIndex)
    return bool(nodes)


def _spare_note(cluster: ClusterState, job: Job, group: JobGroup) -> Fault:
    if why := cluster.placement.why_no_intended_node(job, group):
        summary = f"group {group.Name} fits no node"
    else:
        summary, why = f"group {group.Name} had no node", "its nodes joined after the job was submitted"
    detail = f'Task group "{group.Name}" has no allocation, because {why}.'
    return Fault(Kind.OTHER, cluster.masked(summary), cluster.masked(detail), job=job.ID, group=group.Name)
