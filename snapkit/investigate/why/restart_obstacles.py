"""Finds what a job would lack if it were started again."""

from __future__ import annotations

import msgspec

from snapkit._internal.model.jobs import Job
from snapkit.analysis.access.task_reads import variables_read
from snapkit.analysis.starting.obstacles import StartCheck
from snapkit.investigate.why.capacity import Capacity
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.scheduler_checks import Obstacles


def start_obstacle(outage: Outage, job: Job) -> str:
    """Return the reason why a version would certainly not start, or ""."""
    check = StartCheck(outage.cluster)
    for group in job.TaskGroups or ():
        if group.Count > 0 and (obstacles := check.obstacles(job, group, group.Count)):
            return obstacles[0].reason
    return ""


def missing_node(outage: Outage, job: Job) -> str:
    """Return a sentence if a task group of a version fits on no node, else "". Starting it could preempt other jobs."""
    nodes = [node for node in outage.cluster.nodes.values() if node.is_ready]
    # As for any new version, its own allocations that are still stopping don't count.
    restarted = msgspec.structs.replace(job, Version=-1)
    capacity = Capacity(outage, restarted)
    for group in job.TaskGroups or ():
        if group.Count == 0 or group.Name in outage.cluster.spare_groups(job):
            continue
        obstacles = Obstacles(outage, restarted, group, capacity)
        if not any(next(obstacles.of(restarted, node), None) is None for node in nodes):
            return f'Job {outage.name} would not start, because no node meets the needs of task group "{group.Name}".'
    return ""


def missing_variable(outage: Outage, job: Job) -> str:
    """Return a sentence if a version needs a variable that does not exist, else ""."""
    existing = outage.cluster.snapshot.records("variables")
    for reading in variables_read(job):
        if reading.kind == "required" and reading.key not in existing:
            absence = "not among the intact records" if outage.cluster.snapshot._lacks_records else "missing"
            return f"Job {outage.name} needs variable {reading.path}, which is {absence}."
    return ""
