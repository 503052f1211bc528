"""Derives the health of a job from its deployment.

Source: nomad/deploymentwatcher and scheduler/reconciler in Nomad.
"""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.display.text import counted, listed
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import nanoseconds
from snapkit._internal.model.jobs import Job
from snapkit._internal.model.scheduling import Deployment, Rollout
from snapkit._internal.time_units import DAY, MINUTE
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.desired_allocations import Slot, current_deployment, live_slot
from snapkit.analysis.health.exit_reasons import quoted
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.job_states import JobHealth
from snapkit.analysis.health.reason_text import clock_time, reason, waiting_time
from snapkit.analysis.health.task_failures import failure_of, last_start, located

GRACE = MINUTE  # the time after a deadline in which Nomad ends the deployment
FORGOTTEN = DAY  # the time after which a canary that waits for its promotion needs attention


def rollout_health(cluster: ClusterState, job: Job, allocs: Sequence[Alloc], slots: Sequence[Slot]) -> JobHealth | None:
    """Return the health of a job whose current version has an active or unsuccessful deployment.

    | situation | example reason |
    | --- | --- |
    | the new version fails, and the old one still runs | `version 3 failed: exit code 1; version 2 still runs` |
    | it missed its progress deadline, or lacks an evaluation | `version 3 stuck since 22:03 UTC: 1 of 3 healthy` |
    | it is in progress | `version 3 is deploying: 1 of 3 replaced` |
    | it ended, and all allocations run, but some were never healthy | `2 of 3 became healthy; the deployment failed` |

    In all other cases, return None: the slots are more informative.
    """
    deployment = current_deployment(cluster, job)
    if deployment is None or deployment.Status == "successful":
        return None
    if any(slot.state in ("waiting", "unknown") for slot in slots):  # an allocation is unplaced or unreachable
        return None
    live = [alloc for alloc in allocs if alloc.is_live]
    new = [alloc for alloc in live if alloc.version == job.version]
    old = [alloc for alloc in live if alloc.version < job.version]
    if not old and any(_is_broken(slot) for slot in slots):
        return None
    all_work = all(slot.works for slot in slots)
    health = None
    if old:
        health = _failed_beside_old(cluster, job, deployment, allocs, old[0])
    if health is None:
        health = _never_healthy(deployment, new, all_work=all_work)
    if health is None and old:
        health = _stalled_health(cluster, deployment, new)
    if health is None and deployment.is_active:
        progress = _next_step(deployment, new, has_old=bool(old))
        health = _active_health(cluster, job, deployment, progress, all_work=all_work)
    if health is None:
        return None
    return health._replace(proof=(f"deployments/{deployment.ID}",))


def _failed_beside_old(
    cluster: ClusterState, job: Job, deployment: Deployment, allocs: Sequence[Alloc], old: Alloc
) -> JobHealth | None:
    """Return the health of a job whose new version fails while an old allocation runs. None if it does not fail."""
    failure = _fault_of_new_version(cluster, job, allocs) or _failed_deployment(deployment)
    if failure is None:
        return None
    why, fault = failure
    _, old_version = old.version
    return _beside_old(job, old_version, why, fault)


def _beside_old(job: Job, old_version: int, why: str, fault: Fault) -> JobHealth:
    sentences = f"Version {job.Version} does not work, and version {old_version} still runs.", *fault.sentences
    return JobHealth("degraded", reason(why, f"version {old_version} still runs"), faults=(fault,), sentences=sentences)


def _never_healthy(deployment: Deployment, new: Sequence[Alloc], *, all_work: bool) -> JobHealth | None:
    """Return the health of a job whose new allocations run, but did not all become healthy. None for other jobs."""
    has_failed = deployment.Status == "failed"
    if not deployment.is_active and not (has_failed and all_work):
        return None
    unhealthy = []
    for alloc in new:
        # When a deployment fails, its other allocations never get a verdict.
        has_missed = alloc.was_unhealthy or (has_failed and not alloc.was_healthy)
        if has_missed and alloc.DeploymentID == deployment.ID:
            unhealthy.append(alloc)
    if not unhealthy:
        return None
    healthy_count = sum(alloc.was_healthy for alloc in new)
    outcome = "the deployment failed" if has_failed else "healthy_deadline has passed"
    why = reason(f"{healthy_count:,} of {len(new):,} became healthy", outcome)
    fault = _unhealthy_fault(unhealthy[0])
    share = f"{healthy_count:,} of {counted(len(new), 'new allocation')} became healthy, and {outcome}."
    sentences = (share, fault.detail) if fault.detail else (share,)
    return JobHealth("degraded", why, faults=(fault,), missing=len(unhealthy) / len(new), sentences=sentences)


def _stalled_health(cluster: ClusterState, deployment: Deployment, new: Sequence[Alloc]) -> JobHealth | None:
    """Return the health of a job whose deployment could go on, but has no evaluation for that. None for other jobs."""
    if deployment.Status != "running" or _unpromoted_groups(deployment) or cluster.has_pending_eval(deployment.job_key):
        return None
    last_change = max((alloc.ModifyTime for alloc in new), default=cluster.now)
    if last_change > cluster.now - GRACE or not all(alloc.was_healthy for alloc in new):
        return None
    why = reason(_describe_stall(cluster, deployment, last_change), "no evaluation is pending")
    fault = Fault(Kind.OTHER, why, deployment=deployment.ID, lacks_evaluation=True)
    return JobHealth("degraded", why, faults=(fault,))


def _active_health(
    cluster: ClusterState, job: Job, deployment: Deployment, progress: str, *, all_work: bool
) -> JobHealth:
    """Return the health of a job whose deployment is under way, and has no failed allocation."""
    fault = Fault(Kind.OTHER, progress, deployment=deployment.ID)
    if stuck := _describe_missed_deadline(cluster, deployment):
        return JobHealth("degraded", stuck, faults=(fault._replace(summary=stuck),))
    if deployment.Status == "paused":
        return JobHealth("deploying", progress, faults=(fault,))
    canaries = _unpromoted_groups(deployment)
    if not canaries or not _are_healthy(canaries) or all(group.AutoPromote for group in canaries):
        return JobHealth("deploying", progress, works=None)
    detail = f"Version {job.Version} runs only as a canary until its deployment is promoted."
    fault = fault._replace(kind=Kind.AWAITS_PROMOTION, detail=detail)
    if 0 < job.SubmitTime < cluster.now - FORGOTTEN:
        why = f"version {job.Version} has waited {waiting_time(cluster.now - job.SubmitTime)} for manual promotion"
        return JobHealth("waiting", reason(why, "the canary is healthy"), faults=(fault,))
    return JobHealth("deploying", progress, faults=(fault,), awaits_promotion=all_work)


def outdated_version(cluster: ClusterState, job: Job, allocs: Sequence[Alloc]) -> JobHealth | None:
    """Return the health of a job that runs an earlier version, although no deployment is under way. None for others.

    An update in place gives an allocation the new version, too. The garbage collector deletes a failed deployment.
    """
    deployment = current_deployment(cluster, job)
    if deployment is not None and deployment.Status == "successful":
        return None
    live = [alloc for alloc in allocs if alloc.is_live]
    old = [alloc for alloc in live if (job.CreateIndex, 0) <= alloc.version < job.version]
    if job.is_system:  # its scheduler does not update an allocation on an ineligible node
        old = [alloc for alloc in old if alloc.NodeID in cluster.nodes and cluster.nodes[alloc.NodeID].is_ready]
    if not old:
        return None
    _, old_version = old[0].version
    proof = (f"allocs/{old[0].ID}",)
    if found := _fault_of_new_version(cluster, job, allocs):
        why, fault = found
        return _beside_old(job, old_version, why, fault)._replace(proof=proof)
    replaced = f"{len(live) - len(old):,} of {len(live):,} replaced"
    if cluster.due_evals(job.key):
        return JobHealth("deploying", f"version {job.Version} is deploying: {replaced}", proof, works=None)
    why = f"version {job.Version} is not running" if len(old) == len(live) else f"version {job.Version}: {replaced}"
    detail = f"Version {old_version} runs instead of version {job.Version}, and no deployment is in progress."
    fault = Fault(Kind.NEVER_RAN, why, detail, group=old[0].TaskGroup)
    sentences = detail, f"This affects {len(old):,} of {counted(len(live), 'allocation')}."
    why = reason(why, f"version {old_version} still runs")
    return JobHealth("degraded", why, proof, faults=(fault,), sentences=sentences)


def _is_broken(slot: Slot) -> bool:
    return not slot.works and slot.state != "starting"


def _fault_of_new_version(cluster: ClusterState, job: Job, allocs: Sequence[Alloc]) -> tuple[str, Fault] | None:
    """Return the reason and the fault of a new version. None if no failure is known."""
    version = f"version {job.Version}"
    new = [alloc for alloc in allocs if alloc.version == job.version]
    if crashed := [alloc for alloc in new if alloc.ClientStatus == "failed" and not alloc.NextAllocation]:
        fault = failure_of(max(crashed, key=lambda alloc: alloc.CreateIndex))
        return f"{version} failed: {fault.summary}", fault
    live = [alloc for alloc in new if alloc.is_live]
    for alloc in live:  # a canary is none of the job's slots
        slot = live_slot(cluster, alloc)
        if _is_broken(slot):
            return f"{version} fails: {slot.why}", slot.faults[0]
    if unhealthy := [alloc for alloc in live if alloc.was_unhealthy]:
        return f"{version} did not become healthy", _unhealthy_fault(unhealthy[0])
    evals = cluster.evals_of.get(job.key, ())
    if not evals or not evals[0].failed:
        return None
    for group in job.TaskGroups or ():
        if group.Name in cluster.spare_groups(job):
            continue
        if unplaced := cluster.placement.fault(job, group, evals[:1]):
            return f"{version} can't start: {unplaced.summary}", unplaced
    return None


def _failed_deployment(deployment: Deployment) -> tuple[str, Fault] | None:
    if deployment.Status != "failed":
        return None
    # For example `Failed due to unhealthy allocations - rolling back to job version 3`.
    message = deployment.StatusDescription
    why = f"version {deployment.JobVersion} {message.partition(' - ')[0].lower() or 'failed'}"
    return why, Fault(Kind.NEVER_RAN, why)


def _unhealthy_fault(alloc: Alloc) -> Fault:
    """Return the fault of an allocation that runs, but did not become healthy in time."""
    tasks, hooks = alloc.tasks, alloc.hooks
    events = {}
    for name, task in tasks.items():
        for event in task.Events or ():
            if event.Type == "Alloc Unhealthy":
                events[name] = event
    fault = Fault(Kind.UNHEALTHY, "an allocation did not become healthy", started=True)
    if not events:
        return located(fault, alloc)
    name = min(events, key=lambda name: name in hooks)  # a main task
    task, event = tasks[name], events[name]
    prestart = [other for other in events if hooks.get(other) == "prestart" and tasks[other].State == "dead"]
    was_late = last_start(task) > event.Time and not task.Restarts
    predicate = "did not become healthy by its healthy_deadline."
    if was_late and prestart:
        name, predicate = (
            prestart[0],
            f"is a prestart task that outlasted healthy_deadline, so {name} started too late.",
        )
    elif was_late:
        predicate = "started only after its healthy_deadline."
    elif not task.Restarts and (checks := _describe_health_checks(alloc)):
        predicate = f"runs, but its health checks did not pass by healthy_deadline: {listed(checks, 4)}."
    predicate += f" Nomad reports: {quoted(event.DisplayMessage)}."
    return located(fault._replace(predicate=predicate, task=name), alloc)


def _describe_health_checks(alloc: Alloc) -> list[str]:
    """Return the health checks of an allocation, such as `http check of the service web`."""
    checks = []
    for service in alloc.group.all_services:
        checks += [f"{check.Type} check of the service {service.Name}" for check in service.Checks or ()]
    return checks


def _describe_missed_deadline(cluster: ClusterState, deployment: Deployment) -> str:
    """Describe a missed progress deadline. Return "" if there is none, or the deployment waits for an operator."""
    # The DesiredTotal of a system job can be 0.
    groups = [group for group in deployment.groups if group.HealthyAllocs < max(group.DesiredTotal, 1)]
    deadlines = [deadline for group in groups if (deadline := nanoseconds(group.RequireProgressBy))]
    is_waiting = deployment.Status == "paused" or any(group.DesiredCanaries and not group.Promoted for group in groups)
    if is_waiting or not deadlines or min(deadlines) > cluster.now - GRACE:
        return ""
    return _describe_stall(cluster, deployment, min(deadlines))


def _describe_stall(cluster: ClusterState, deployment: Deployment, since: int) -> str:
    return f"version {deployment.JobVersion} stuck since {clock_time(since, cluster.now)}: {deployment.progress}"


def _next_step(deployment: Deployment, new: Sequence[Alloc], has_old: bool) -> str:
    """Describe the progress of an active deployment, or the action that it requires."""
    version = f"version {deployment.JobVersion}"
    if deployment.Status == "paused":
        return reason(f"{version} paused at {deployment.progress}", "resume it to continue")
    if canaries := _unpromoted_groups(deployment):
        return _describe_canaries(version, canaries)
    running = sum(alloc.ClientStatus == "running" for alloc in new)
    if has_old and running < deployment.total:
        return f"{version} is deploying: {running:,} of {deployment.total:,} replaced"
    return f"{version} is deploying: {deployment.progress}"


def _unpromoted_groups(deployment: Deployment) -> list[Rollout]:
    return [group for group in deployment.groups if group.DesiredCanaries and not group.Promoted]


def _are_healthy(canaries: Sequence[Rollout]) -> bool:
    return all(group.HealthyAllocs >= group.DesiredCanaries for group in canaries)


def _describe_canaries(version: str, groups: Sequence[Rollout]) -> str:
    count = sum(group.DesiredCanaries for group in groups)
    subject, them = f"{count:,} canary allocations of {version} are", "them"
    if count == 1:
        subject, them = f"the canary of {version} is", "it"
    if not _are_healthy(groups):
        return f"{subject} not healthy yet"
    if all(group.AutoPromote for group in groups):
        return f"{subject} healthy; Nomad will promote {them}"
    return f"{subject} healthy; manual promotion required"
