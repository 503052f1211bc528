"""Finds the jobs that have gone down since a lock-out, and those that a restart would take down. It only reads."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import Job, JobKey
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.analysis.health.desired_allocations import live_slot
from snapkit.analysis.starting.working_jobs import jobs_at_risk
from snapkit.snapshot import Snapshot


class DownJob(NamedTuple):
    """A job that ran at the lock-out, and is down now, or of which one task group is."""

    name: str
    reason: str

    @property
    def id(self) -> str:
        """The name under which a person accepts that it is down."""
        return f"jobs/{self.name}@down"


def jobs_that_ran(evidence: Sequence[Snapshot]) -> dict[JobKey, set[str]]:
    """Return the service and system jobs that worked in any of these states, each with the task groups that did."""
    ran: dict[JobKey, set[str]] = {}
    for state in evidence:
        cluster = ClusterHealth(state).cluster
        for job in _long_running(state):
            for alloc in cluster.allocs_of.get(job.key, ()):
                if alloc.is_live and alloc.ClientStatus == "running" and live_slot(cluster, alloc).works:
                    ran.setdefault(job.key, set()).add(alloc.TaskGroup)
    return ran


def down_jobs(ran: Mapping[JobKey, set[str]], live: ClusterHealth) -> list[DownJob]:
    """Return the jobs of which a task group ran and should run, but doesn't. Tasks that wait to start don't run."""
    down = []
    for job in _long_running(live.snapshot):
        wanted = {group.Name for group in job.TaskGroups or () if group.Count > 0} & ran.get(job.key, set())
        allocs = [alloc for alloc in live.cluster.allocs_of.get(job.key, ()) if alloc.is_live]
        running = [alloc for alloc in allocs if alloc.ClientStatus == "running"]
        slots = [(alloc.TaskGroup, live_slot(live.cluster, alloc)) for alloc in running]
        serving = {group for group, slot in slots if slot.may_serve or slot.state == "starting"}
        if wanted - serving:
            down.append(DownJob("/".join(job.key), live.health_of([job])[job.key].why))
    return sorted(down)


def restart_obstacles(live: ClusterHealth) -> dict[JobKey, str]:
    """Return why each job that works now would not start again."""
    usable = [node for node in live.cluster.nodes.values() if node.is_ready]
    obstacles = {}
    if len(usable) < len(live.cluster.nodes):
        for job in jobs_at_risk(live, nodes=usable):
            obstacles[job.key] = f"{job.reason} (only nodes that are ready and eligible count)"
    return obstacles | {job.key: job.reason for job in jobs_at_risk(live)}


def _long_running(state: Snapshot) -> list[Job]:
    """Return the jobs that are meant to run all the time. Nobody has stopped them, or scaled them to 0."""
    jobs = []
    for job in read(state, "jobs", Job):
        has_count = any(group.Count > 0 for group in job.TaskGroups or ())
        if has_count and not (job.Stop or job.is_batch or job.is_parent):
            jobs.append(job)
    return jobs
