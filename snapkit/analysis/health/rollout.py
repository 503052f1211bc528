"""Derives the health of a job from its deployment.

Source: nomad/deploymentwatcher and scheduler/reconciler in Nomad.
"""

from __future__ import annotations

from collections.abc import Sequence

from snapkit.analysis.health.evidence import Evidence
from snapkit.analysis.health.records import Alloc, Deployment, Job, Rollout, nanoseconds
from snapkit.analysis.health.slots import Slot, current_deployment
from snapkit.analysis.health.tasks import failure
from snapkit.analysis.health.words import JobHealth, clock_time, decisive, reason

GRACE = 60 * 10**9  # nanoseconds after a deadline in which Nomad ends the deployment


def rollout_health(evidence: Evidence, job: Job, allocs: Sequence[Alloc], slots: Sequence[Slot]) -> JobHealth | None:
    """Return the health of a job whose current version has an active or unsuccessful deployment.

    | situation | example reason |
    | --- | --- |
    | the new version fails, and the old one still runs | `version 3 failed: exit code 1; version 2 still runs` |
    | it missed its progress deadline | `version 3 stuck since 22:03 UTC: 1 of 3 healthy` |
    | it is in progress | `version 3 is deploying: 1 of 3 replaced` |
    | it ended, and all allocations run, but some were never healthy | `2 of 3 became healthy; the deployment failed` |

    In all other cases, return None: the slots are more informative.
    """
    deployment = current_deployment(evidence, job)
    if deployment is None or deployment.Status == "successful":
        return None
    if any(slot.state in ("waiting", "unknown") for slot in slots):  # an allocation is unplaced or unreachable
        return None
    live = [alloc for alloc in allocs if alloc.is_live]
    new = [alloc for alloc in live if alloc.version == job.version]
    old = [alloc for alloc in live if alloc.version < job.version]
    proof = (f"deployments/{deployment.ID}",)
    if old and (why := _fault_of_new_version(evidence, job, deployment, allocs, slots)):
        _, old_version = old[0].version
        return JobHealth("degraded", reason(why, f"version {old_version} still runs"), proof)
    if not old and any(_is_broken(slot) for slot in slots):
        return None
    if deployment.is_active:
        if stuck := _stuck(evidence, deployment):
            return JobHealth("degraded", stuck, proof)
        return JobHealth("deploying", _next_step(deployment, new, bool(old)), proof)
    unhealthy = [alloc for alloc in new if alloc.DeploymentID == deployment.ID and not alloc.was_healthy]
    if deployment.Status == "failed" and unhealthy and all(slot.works for slot in slots):
        why = f"{len(new) - len(unhealthy):,} of {len(new):,} became healthy; the deployment failed"
        return JobHealth("degraded", why, proof)
    return None


def _is_broken(slot: Slot) -> bool:
    return not slot.works and slot.state != "starting"


def _fault_of_new_version(
    evidence: Evidence, job: Job, deployment: Deployment, allocs: Sequence[Alloc], slots: Sequence[Slot]
) -> str:
    """Return why the new version fails, or "" if no failure is known."""
    version = f"version {job.Version}"
    failed = [alloc for alloc in allocs if alloc.ClientStatus == "failed" and not alloc.NextAllocation]
    crashed = [alloc for alloc in failed if alloc.version == job.version]
    if crashed:
        newest = max(crashed, key=lambda alloc: alloc.CreateIndex)
        return f"{version} failed: {failure(newest.tasks) or 'it did not start'}"
    for slot in slots:
        if _is_broken(slot) and slot.alloc is not None and slot.alloc.version == job.version:
            return f"{version} fails: {decisive(slot.why)}"
    evals = evidence.evals_of.get(job.key, ())
    for group in job.TaskGroups or ():
        if evals and evals[0].failed and (why := evidence.placement.why(job, group, evals[:1])):
            return f"{version} can't start: {decisive(why)}"
    if deployment.Status != "failed":
        return ""
    # For example `Failed due to unhealthy allocations - rolling back to job version 3`.
    return f"{version} {deployment.StatusDescription.partition(' - ')[0].lower() or 'failed'}"


def _stuck(evidence: Evidence, deployment: Deployment) -> str:
    """Describe a missed progress deadline. Return "" if there is none, or the deployment waits for an operator."""
    # The DesiredTotal of a system job can be 0.
    groups = [group for group in deployment.groups if group.HealthyAllocs < max(group.DesiredTotal, 1)]
    deadlines = [deadline for group in groups if (deadline := nanoseconds(group.RequireProgressBy))]
    is_waiting = deployment.Status == "paused" or any(group.DesiredCanaries and not group.Promoted for group in groups)
    if is_waiting or not deadlines or min(deadlines) > evidence.now - GRACE:
        return ""
    since = clock_time(min(deadlines), evidence.now)
    return f"version {deployment.JobVersion} stuck since {since}: {deployment.progress}"


def _next_step(deployment: Deployment, new: Sequence[Alloc], has_old: bool) -> str:
    """Describe the progress of an active deployment, or the action that it requires."""
    version = f"version {deployment.JobVersion}"
    if deployment.Status == "paused":
        return reason(f"{version} paused at {deployment.progress}", "resume it to continue")
    if canaries := [group for group in deployment.groups if group.DesiredCanaries and not group.Promoted]:
        return _canaries(version, canaries)
    running = sum(alloc.ClientStatus == "running" for alloc in new)
    if has_old and running < deployment.total:
        return f"{version} is deploying: {running:,} of {deployment.total:,} replaced"
    return f"{version} is deploying: {deployment.progress}"


def _canaries(version: str, groups: Sequence[Rollout]) -> str:
    count = sum(group.DesiredCanaries for group in groups)
    subject, them = f"{count:,} canary allocations of {version} are", "them"
    if count == 1:
        subject, them = f"the canary of {version} is", "it"
    if any(group.HealthyAllocs < group.DesiredCanaries for group in groups):
        return f"{subject} not healthy yet"
    if all(group.AutoPromote for group in groups):
        return f"{subject} healthy; Nomad will promote {them}"
    return f"{subject} healthy; manual promotion required"
