"""Computes how many allocations each job should have. `analysis/health` decides this for the jobs of a snapshot."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, TypeAlias

from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.model.statuses import LONG_RUNNING_TYPES
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.desired_allocations import slots
from snapkit.restore.planning.deployments import unfinished_deployments
from snapkit.snapshot import Snapshot

Place: TypeAlias = tuple[str, str]  # a task group and a node. The node is empty if it may be any


class JobCount(NamedTuple):
    """How many allocations of a service or system job are running."""

    running: int
    desired: int
    in_snapshot: int  # how many of the desired ones ran in the snapshot

    def __str__(self) -> str:
        return f"{self.running:,} of {self.desired:,}"

    @property
    def is_recovered(self) -> bool:
        """Whether it has its desired count, or at least as many allocations as in the snapshot."""
        return self.running >= min(self.desired, self.in_snapshot)


@dataclass(frozen=True, slots=True)
class JobGoal:
    """The desired allocations of one version of a service or system job."""

    index: int  # the JobModifyIndex of that version
    is_system: bool
    places: tuple[Place, ...]  # one for each desired allocation
    ran: int  # how many ran in the snapshot
    unproven: int = 0  # how many of these their deployment had not found healthy
    failed_version: int | None = None  # this version, if its deployment has failed and each replacement would run it
    version_without_checks: int | None = None  # this version, if it is known to have none of Nomad's checks

    def count(self, existing: Iterable[Place], running: Sequence[Place], ready_nodes: Collection[str]) -> JobCount:
        """Count the running allocations. `existing` has all that should run, whether they do or not."""
        if not self.is_system:
            desired = Counter(group for group, _ in self.places)
            useful = Counter(group for group, _ in running) & desired
            return JobCount(useful.total(), desired.total(), self.ran)
        # No record has the feasible nodes of a system job. A node that is down does not count.
        on_nodes = {place for place in self.places if place[1] in ready_nodes}
        unplaced = sum(not node for _, node in self.places)
        desired_count = max(len(on_nodes.union(existing)), len(on_nodes) + unplaced, 1)
        return JobCount(len(set(running)), desired_count, self.ran)


class Goals:
    """What a snapshot says about the work that a cluster should do. It does not keep the snapshot open.

    Attributes:
        jobs: The goal of each job that should run all the time.
        children: The runs of periodic and parameterized jobs.
        started: The allocations that should run, by ID, with the time when a task last started.
        last_events: The same, with the time of their last event.
        ended: The IDs of the other allocations.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        cluster = ClusterState(snapshot)
        self.jobs: dict[JobKey, JobGoal] = {}
        self.children: set[JobKey] = set()
        for job in read(snapshot, "jobs", Job):
            if job.ParentID:
                self.children.add(job.key)
            if should_always_run(job):
                self.jobs[job.key] = _job_goal(cluster, job)
        for deployment in unfinished_deployments(snapshot):
            # Until canaries are promoted, Nomad replaces the other allocations with their own version.
            is_halted = deployment.status == "failed" and not deployment.has_canaries
            if is_halted and deployment.stable_version is not None and deployment.job in self.jobs:
                self.jobs[deployment.job] = replace(self.jobs[deployment.job], failed_version=deployment.version)
        self.started = {alloc.ID: alloc.last_event_time("Started") for alloc in cluster.allocs if alloc.is_live}
        self.last_events = {alloc.ID: alloc.last_event_time() for alloc in cluster.allocs if alloc.is_live}
        self.ended = {alloc.ID for alloc in cluster.allocs if not alloc.is_live}

    def of_newer_version(self, job: Job) -> JobGoal:
        """Return the goal of a job from the API that was written since the snapshot."""
        earlier = self.jobs.get(job.key)
        groups = [group for group in job.TaskGroups or () if group.Count > 0]
        if job.is_system:  # Only the snapshot shows which groups fit a node, and one of them must.
            placed = {name for name, _ in earlier.places} if earlier else set()
            groups = [group for group in groups if group.Name in placed] or groups[:1]
        places = [(group.Name, "") for group in groups for _ in range(1 if job.is_system else group.Count)]
        ran, unproven = (earlier.ran, earlier.unproven) if earlier else (0, 0)
        return JobGoal(job.JobModifyIndex, job.is_system, tuple(places), ran, unproven)


def should_always_run(job: Job) -> bool:
    """Whether a job should have allocations all the time. A periodic or parameterized job only starts others."""
    return job.Type in LONG_RUNNING_TYPES and not job.Stop and not job.is_parent


def _job_goal(cluster: ClusterState, job: Job) -> JobGoal:
    allocs = cluster.allocs_of.get(job.key, [])
    groups = [group for group in job.TaskGroups or () if group.Count > 0]
    job_slots = [slot for group in groups for slot in slots(cluster, job, group, allocs)]
    places = tuple((slot.group, slot.alloc.NodeID if slot.alloc and job.is_system else "") for slot in job_slots)
    working = [slot.alloc for slot in job_slots if slot.works and slot.alloc is not None]
    unproven = [alloc for alloc in working if alloc.DeploymentID and not alloc.was_healthy]
    goal = JobGoal(job.JobModifyIndex, job.is_system, places, len(working), len(unproven))
    return goal if _has_nomad_checks(job) else replace(goal, version_without_checks=job.Version)


def _has_nomad_checks(job: Job) -> bool:
    for group in job.TaskGroups or ():
        if any(service.Provider == "nomad" and service.Checks for service in group.all_services):
            return True
    return False
