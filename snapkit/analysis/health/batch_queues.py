"""Finds the jobs that wait in the batch queue of a node pool, which exists since Nomad 2.1.

A queue is only in the leader's memory. It holds the evaluation of each registration or dispatch of a batch job, which
stays pending. It releases one job at a time, and waits until that job is placed or stopped. Source: nomad/queues.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property
from operator import attrgetter

from snapkit._internal.model.decoding import decoded, read_intact
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.model.nodes import NodePool
from snapkit._internal.model.scheduling import Eval
from snapkit.snapshot import Snapshot


class BatchQueues:
    """The batch queues in a snapshot. `evals_of` returns the evaluations of a job."""

    def __init__(self, snapshot: Snapshot, evals_of: Callable[[JobKey], Sequence[Eval]]) -> None:
        pools = read_intact(snapshot, "node_pools", NodePool)
        self.configs = {pool.Name: pool.BatchQueueConfig for pool in pools if pool.BatchQueueConfig is not None}
        self._evals_of = evals_of
        jobs = read_intact(snapshot, "jobs", Job) if self.configs else ()
        #: The jobs that have to pass a queue, whether or not they still wait in it.
        self.jobs = {job.key: job for job in jobs if self._takes(job)}

    def _takes(self, job: Job) -> bool:
        config = self.configs.get(job.NodePool)
        if config is None or job.Type != "batch":
            return False
        tenants = config.DynamicPriority.TenantFairshare if config.DynamicPriority else None
        if tenants is None or tenants.TenantType != "metadata":
            return True
        return bool((decoded(job.Meta, dict[str, str]) or {}).get(tenants.MetadataKey))  # It needs a tenant.

    def holds(self, evaluation: Eval) -> bool:
        """Whether an evaluation waits in a queue, and so for no scheduler."""
        return evaluation.is_pending_registration and evaluation.job_key in self.jobs

    def has(self, job: Job) -> bool:
        """Whether a job has an evaluation in a queue."""
        return job.key in self.jobs and any(map(self.holds, self._evals_of(job.key)))

    @cached_property
    def blockers(self) -> dict[str, Job]:
        """By node pool: the job that its queue has released, and that can't be placed."""
        blockers: dict[str, Job] = {}
        for job in sorted(self.jobs.values(), key=attrgetter("JobModifyIndex")):
            is_periodic_run = job.ParentID and not job.Dispatched  # Its launch bypasses the queue.
            is_awaited = not (job.Stop or job.Placed or is_periodic_run)
            if is_awaited and any(each.Status == "blocked" for each in self._evals_of(job.key)):
                blockers.setdefault(job.NodePool, job)
        return blockers

    def describe_wait(self, job: Job) -> str:
        """Return where a job waits, or "" if it is in no queue."""
        if not self.has(job):
            return ""
        wait = f"it waits in the batch queue of node pool {job.NodePool}"
        blocker = self.blockers.get(job.NodePool)
        if blocker is None:
            return wait
        name = "its earlier version" if blocker.key == job.key else f"job {blocker.Namespace}/{blocker.ID}"
        return f"{wait}, behind {name}, which can't be placed"
