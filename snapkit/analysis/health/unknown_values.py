"""Finds the job types and statuses of a newer Nomad, for which the rules of health would give a false answer."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from snapkit._internal.model import statuses
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.jobs import Job
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.desired_allocations import current_deployment
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.job_states import JobHealth


def unknown_health(cluster: ClusterState, job: Job, allocs: Sequence[Alloc], *, works: bool) -> JobHealth | None:
    """Return the health of a job that depends on a value which snapkit does not know. None for other jobs.

    `works`: whether the job has all its allocations. Its evaluations don't matter then.
    """
    for field, value, path in _unknown_values(cluster, job, allocs, works=works):
        why = f"{field} is {cluster.masked(value)!r:.60}, which snapkit does not know"
        return JobHealth("unknown", why, (path,), works=None, faults=(Fault(Kind.UNKNOWN_VALUE, why),))
    return None


def _unknown_values(
    cluster: ClusterState, job: Job, allocs: Sequence[Alloc], *, works: bool
) -> Iterator[tuple[str, str, str]]:
    """Yield the description of each field with an unknown value, that value, and the path of its record."""
    if job.Type not in statuses.JOB_TYPES:
        yield "the job's type", job.Type, job.path
    for alloc in allocs:
        if alloc.is_terminal:
            continue
        if alloc.ClientStatus not in statuses.CLIENT_STATUSES:
            yield "the status of an allocation", alloc.ClientStatus, f"allocs/{alloc.ID}"
        if alloc.DesiredStatus not in statuses.DESIRED_STATUSES:
            yield "the desired status of an allocation", alloc.DesiredStatus, f"allocs/{alloc.ID}"
        node = cluster.nodes.get(alloc.NodeID)
        if node is not None and node.Status not in statuses.NODE_STATUSES:
            yield f"the status of node {node.Name}", node.Status, f"nodes/{node.ID}"
    deployment = current_deployment(cluster, job)
    if deployment is not None and deployment.Status not in statuses.DEPLOYMENT_STATUSES:
        yield "the status of its deployment", deployment.Status, f"deployments/{deployment.ID}"
    for evaluation in () if works else cluster.distinct_evals(job.key)[:1]:
        if evaluation.Status not in statuses.EVAL_STATUSES:
            yield "the status of its last evaluation", evaluation.Status, f"evals/{evaluation.ID}"
