"""Finds the jobs that have gone down since a lock-out, and those that a restart would take down. It only reads."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.periodic_jobs import is_parent
from snapkit.analysis.health.records import Job, read
from snapkit.analysis.starting.working_jobs import jobs_at_risk
from snapkit.snapshot import Snapshot


class DownJob(NamedTuple):
    """A job that ran at the lock-out, and is down now."""

    name: str
    reason: str

    @property
    def id(self) -> str:
        """The name under which a person accepts that it is down."""
        return f"jobs/{self.name}@down"


def jobs_that_ran(evidence: Sequence[Snapshot]) -> set[JobKey]:
    """Return the service and system jobs that had a working allocation in any of these states."""
    keys: set[JobKey] = set()
    for state in evidence:
        cluster = ClusterHealth(state)
        keys.update(job.key for job in _long_running(state) if cluster.has_running_allocation(job))
    return keys


def down_jobs(ran: set[JobKey], live: ClusterHealth) -> list[DownJob]:
    """Return those of some jobs that should run, but don't. A job whose tasks still wait to start is among them."""
    down = []
    for job in _long_running(live.snapshot):
        if job.key not in ran or live.has_running_allocation(job):
            continue
        health = live.health_of([job])[job.key]
        allocs = live.evidence.allocs_of.get(job.key, ())
        if health.is_down or not any(alloc.is_live and alloc.ClientStatus == "running" for alloc in allocs):
            down.append(DownJob("/".join(job.key), health.why))
    return sorted(down)


def restart_obstacles(live: ClusterHealth) -> dict[JobKey, str]:
    """Return why each job that works now would not start again."""
    usable = [node for node in live.evidence.nodes.values() if node.Status == "ready" and node.is_eligible]
    obstacles = {}
    if len(usable) < len(live.evidence.nodes):
        for job in jobs_at_risk(live, nodes=usable):
            obstacles[job.key] = f"{job.reason} (only nodes that are ready and eligible count)"
    return obstacles | {job.key: job.reason for job in jobs_at_risk(live)}


def _long_running(state: Snapshot) -> list[Job]:
    """Return the jobs that are meant to run all the time. Nobody has stopped them, or scaled them to 0."""
    jobs = []
    for job in read(state, "jobs", Job):
        has_count = any(group.Count > 0 for group in job.TaskGroups or ())
        if has_count and not (job.Stop or job.is_batch or is_parent(job)):
            jobs.append(job)
    return jobs
