"""Determines the status of each desired allocation of a task group, such as running, failed or unplaced.

Source: scheduler/reconciler and scheduler/generic_sched.go in Nomad.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from snapkit.analysis.health.evidence import Evidence
from snapkit.analysis.health.records import Alloc, Deployment, Eval, Job, JobGroup, TaskRun, nanoseconds
from snapkit.analysis.health.tasks import failure, restarts, start_delay, task_problem
from snapkit.analysis.health.words import MAX_WORDS, clock_time, reason

#: Nanoseconds. An allocation that has not been modified for this long has no task in a crash loop.
RECENT = 3_600 * 10**9
#: The states of unhealthy slots, worst first.
SEVERITY = ("failed", "degraded", "recovering", "waiting", "unknown", "starting")
NO_RESCHEDULE = "not rescheduled"
TOO_LATE = "not rescheduled after the progress deadline"
#: The DesiredDescription of an allocation that a drain stopped.
DRAINED = ("alloc is being migrated", "alloc not needed as node is tainted")


class Slot(NamedTuple):
    """One of the desired allocations of a task group."""

    #: `running`, `finished`, or one of `SEVERITY`. `degraded` means that one of its tasks is running, and
    #: another is not.
    state: str
    why: str = ""  # the reason
    alloc: Alloc | None = None  # None if there is no allocation
    group: str = ""  # the task group
    evals: tuple[str, ...] = ()  # the evaluation that shows why there is no allocation

    @property
    def works(self) -> bool:
        """Whether it is running or has finished successfully."""
        return self.state in ("running", "finished")

    @property
    def rank(self) -> int:
        """Its sort key, worst first."""
        return len(SEVERITY) if self.works else SEVERITY.index(self.state)

    @property
    def proof(self) -> tuple[str, ...]:
        """The paths of the records that support its state."""
        return self.evals if self.alloc is None else (f"allocs/{self.alloc.ID}",)


def slots(evidence: Evidence, job: Job, group: JobGroup, allocs: Sequence[Alloc]) -> list[Slot]:
    """Return a slot for each desired allocation of a task group. `allocs` are the job's allocations."""
    group_allocs = [alloc for alloc in allocs if alloc.TaskGroup == group.Name]
    result = [_live_slot(evidence, alloc) for alloc in group_allocs if alloc.is_live]
    if job.is_batch:
        result += [_completed_slot(alloc) for alloc in group_allocs if _is_done(job, alloc)]
    result.sort(key=lambda slot: slot.rank, reverse=True)
    if job.is_system:
        result += _missing_on_nodes(evidence, job, group, group_allocs, result)
    elif len(result) < group.Count:
        result += _missing(evidence, job, group, group_allocs, group.Count - len(result))
    else:
        result = result[: group.Count]  # the best ones. There can be more while Nomad replaces some
    return [slot._replace(group=group.Name) for slot in result]


def _missing(evidence: Evidence, job: Job, group: JobGroup, allocs: Sequence[Alloc], count: int) -> list[Slot]:
    """Return a slot for each missing allocation of a task group, whether it failed or was never placed."""
    evals = _since_last_start(evidence, job, allocs)
    unplaced_reason = evidence.placement.why(job, group, evals)
    broken = [_broken_slot(evidence, job, alloc, unplaced_reason) for alloc in _broken(job, allocs)[:count]]
    return broken + [_unplaced_slot(evidence, job, group, evals, unplaced_reason)] * (count - len(broken))


def _missing_on_nodes(
    evidence: Evidence, job: Job, group: JobGroup, allocs: Sequence[Alloc], existing: Sequence[Slot]
) -> list[Slot]:
    """Return a slot for each node on which a system job does not run. `existing`: the slots of the other nodes.

    It should run on every feasible node. No record has the number of these nodes.
    """
    evals = _since_last_start(evidence, job, allocs)
    unplaced_reason = evidence.placement.why(job, group, evals)
    nodes = {slot.alloc.NodeID for slot in existing if slot.alloc is not None}
    broken = [
        _broken_slot(evidence, job, alloc, unplaced_reason, names_node=bool(existing))
        for alloc in _broken(job, allocs)
        if alloc.NodeID not in nodes
    ]
    unplaced = _count_queued(group, evals)
    if not existing and not broken:
        unplaced = max(unplaced, 1)  # one slot must report why the job runs nowhere
    return broken + [_unplaced_slot(evidence, job, group, evals, unplaced_reason)] * unplaced


def _count_queued(group: JobGroup, evals: Sequence[Eval]) -> int:
    """Return the number of queued allocations of a task group. `evals` are newest first, and the newest wins."""
    counts = next((each.queued for each in evals if each.queued is not None), {})
    return max(counts.get(group.Name, 0), 0)


def _since_last_start(evidence: Evidence, job: Job, allocs: Sequence[Alloc]) -> list[Eval]:
    """Return the evaluations of a job since its newest allocation, the newest first. Older reasons are outdated."""
    last = max(allocs, key=lambda alloc: alloc.CreateIndex, default=None)
    decision = evidence.evals.get(last.EvalID) if last is not None else None
    oldest = decision.CreateIndex if decision is not None else 0
    return [each for each in evidence.evals_of.get(job.key, ()) if each.CreateIndex >= oldest]


def _unplaced_slot(evidence: Evidence, job: Job, group: JobGroup, evals: Sequence[Eval], unplaced_reason: str) -> Slot:
    """Return the slot of an unplaced allocation. `unplaced_reason` is the scheduler's reason, if it recorded one."""
    proof = tuple(f"evals/{each.ID}" for each in evals if each.Status in ("blocked", "failed"))[:1]
    if why := unplaced_reason or _why_not_scheduled(evidence, job):
        return Slot("waiting", why, evals=proof)
    if (job.key, group.Name) in evidence.failed_groups:  # the job summary still counts collected allocations
        return Slot("failed", "its allocation failed, and was garbage-collected", evals=proof)
    earlier = [alloc for alloc in evidence.allocs_of.get(job.key, ()) if alloc.TaskGroup == group.Name]
    if any(alloc.version == job.version and not alloc.is_live for alloc in earlier):
        return Slot("waiting", "stopped allocations are not replaced yet", evals=proof)
    return Slot("waiting", "no allocation placed yet", evals=proof)


def _why_not_scheduled(evidence: Evidence, job: Job) -> str:
    """Return why there is no allocation although no placement failed, or "" if the reason is unknown."""
    if evidence.is_paused:
        return "the scheduler is paused"
    deployment = current_deployment(evidence, job)
    if deployment is not None and deployment.Status == "failed":
        return "its deployment failed, so placements have stopped"
    if deployment is not None and deployment.Status == "paused":
        return reason("its deployment is paused", deployment.progress)
    evals = evidence.evals_of.get(job.key, ())
    processed = next((each for each in evals if each.Status in ("complete", "failed")), None)
    if processed is not None and processed.Status == "failed":
        key = evidence.key_without_material  # without it, the servers can't sign workload identities
        return reason("its evaluation failed", key and f"perhaps the servers lack the active root key {key[:8]}")
    if any(each.Status == "pending" for each in evals):
        return "its evaluation is pending"
    return ""


def current_deployment(evidence: Evidence, job: Job) -> Deployment | None:
    """Return the latest deployment of a job if it is of the job's current version."""
    deployment = evidence.deployments.get(job.key)
    if deployment is None or (deployment.JobCreateIndex, deployment.JobVersion) != job.version:
        return None
    return deployment


# -- allocations that should run


def _live_slot(evidence: Evidence, alloc: Alloc) -> Slot:
    """Return the slot of an allocation that should be running."""
    node = evidence.nodes.get(alloc.NodeID)
    if node is None:
        return Slot("failed", "its node no longer exists", alloc)
    if node.Status == "disconnected" or alloc.ClientStatus == "unknown":
        contact = f"{node.Name} reconnected, but has not reported it yet"
        if node.is_unreachable:
            contact = evidence.describe_outage(node)
        return Slot("unknown", reason(contact, "it may still run"), alloc)
    if node.Status == "down":
        return Slot("failed", evidence.describe_outage(node), alloc)
    is_running = alloc.ClientStatus == "running"
    if is_running and alloc.ModifyTime < evidence.now - RECENT and alloc.has_only_running_tasks:
        return Slot("running", alloc=alloc)
    tasks = _due_tasks(alloc)
    judged = {name: task_problem(task, evidence.now, evidence.variable_created) for name, task in tasks.items()}
    problems = {name: problem for name, problem in judged.items() if problem is not None}
    if problems:
        name, worst = min(problems.items(), key=lambda item: SEVERITY.index(item[1].state))
        why = f"{name}: {worst.why}" if len(tasks) > 1 else worst.why
        retry = f"next restart at {clock_time(worst.retry, evidence.now)}" if worst.retry else ""
        others_run = len(tasks) > 1 and any(task.State == "running" for task in tasks.values())
        return Slot("degraded" if others_run else worst.state, reason(why, retry), alloc)
    if why := start_delay(tasks, evidence.now):
        return Slot("waiting", why, alloc)
    if not is_running or any(task.State == "pending" for task in tasks.values()):
        return Slot("starting", "it is starting", alloc)
    return Slot("running", alloc=alloc)


def _due_tasks(alloc: Alloc) -> dict[str, TaskRun]:
    """Return the tasks of an allocation, without poststop tasks that wait for the others to end."""
    tasks = alloc.tasks
    if len(tasks) == 1 or not any(task.State == "pending" for task in tasks.values()):
        return tasks
    poststop = alloc.poststop_tasks
    others = {name: task for name, task in tasks.items() if name not in poststop}
    return tasks if all(task.State == "dead" for task in others.values()) else others


def _is_done(job: Job, alloc: Alloc) -> bool:
    """Whether an allocation has completed the current version of a batch job."""
    is_complete = alloc.ClientStatus == "complete" and alloc.DesiredStatus != "evict" and not alloc.NextAllocation
    return is_complete and alloc.version >= job.version


def _completed_slot(alloc: Alloc) -> Slot:
    """Return the slot of a completed batch allocation. The scheduler does not run it again after a drain."""
    if not alloc.was_interrupted:
        return Slot("finished", alloc=alloc)
    by = "a drain" if alloc.DesiredDescription in DRAINED else "a user"
    return Slot("failed", reason(f"{by} stopped it before it finished", NO_RESCHEDULE), alloc)


# -- failed, lost and preempted allocations


def _broken(job: Job, allocs: Iterable[Alloc]) -> list[Alloc]:
    """Return the failed, lost and preempted allocations that have no replacement, newest first."""
    # A batch job ignores allocations of older versions. For a service, they count until they are replaced.
    oldest = job.version if job.is_batch else (job.CreateIndex, 0)
    newest: dict[str, Alloc] = {}  # by node for a system job, and else by name: `web.front[0]` is one of several
    for alloc in sorted(allocs, key=lambda alloc: -alloc.CreateIndex):
        is_failed = alloc.ClientStatus == "failed" and alloc.DesiredStatus == "run"
        is_lost_or_evicted = alloc.is_lost or alloc.DesiredStatus == "evict"
        if (is_failed or is_lost_or_evicted) and not alloc.NextAllocation and alloc.version >= oldest:
            newest.setdefault(alloc.NodeID if job.is_system else alloc.Name, alloc)
    return list(newest.values())


def _broken_slot(evidence: Evidence, job: Job, alloc: Alloc, unplaced_reason: str, *, names_node: bool = False) -> Slot:
    """Return the slot of a failed, lost or preempted allocation, with the cause and the next step.

    `unplaced_reason`: why no replacement could be placed. `names_node`: whether the reason must name its node.
    """
    node = evidence.nodes.get(alloc.NodeID)
    where = f" on {node.Name}" if names_node and node is not None else ""
    if alloc.DesiredStatus == "evict":
        other = evidence.allocs_by_id.get(alloc.PreemptedByAllocation)
        by = f"{other.Namespace}/{other.JobID}" if other is not None else "a higher-priority job"
        return Slot("waiting", reason(f"preempted by {by}{where}", unplaced_reason or "not replaced"), alloc)
    if alloc.is_lost:
        if node is None or not node.is_unreachable:
            return _retried(evidence, alloc, f"its node was lost{where}", unplaced_reason)
        if unplaced_reason == f"{node.Name} is unreachable":
            unplaced_reason = "no other node is allowed"
        return _retried(evidence, alloc, evidence.describe_outage(node), unplaced_reason)
    why = f"{failure(alloc.tasks) or alloc.ClientDescription.lower() or 'it failed'}{_attempts(evidence, alloc)}{where}"
    is_blocked = any(each.Status == "blocked" for each in evidence.evals_of.get(job.key, ()))
    if is_blocked and unplaced_reason and alloc.version < job.version:
        return Slot("failed", reason(unplaced_reason, f"before: {why}"), alloc)
    deployment = current_deployment(evidence, job)
    if deployment is not None and deployment.Status == "failed" and alloc.DeploymentID == deployment.ID:
        # A failed deployment blocks rescheduling, whatever the reschedule policy allows.
        if "progress deadline" in deployment.StatusDescription and len(f"{why} {TOO_LATE}".split()) <= MAX_WORDS:
            return Slot("failed", reason(why, TOO_LATE), alloc)
        return Slot("failed", reason(why, NO_RESCHEDULE), alloc)
    if alloc.reschedule_failed or (is_blocked and unplaced_reason):
        return _retried(evidence, alloc, why, unplaced_reason)
    return _retried(evidence, alloc, why, NO_RESCHEDULE)


def _retried(evidence: Evidence, alloc: Alloc, why: str, otherwise: str) -> Slot:
    """Return the slot of an allocation that Nomad may reschedule. If it does not, the reason has `otherwise`."""
    follow_up = evidence.evals.get(alloc.FollowupEvalID)
    if follow_up is None or follow_up.Status != "pending":
        return Slot("failed", reason(why, otherwise), alloc)
    retry = "will be rescheduled"
    if time := nanoseconds(follow_up.WaitUntil):
        retry += f" at {clock_time(time, evidence.now)}"
    return Slot("recovering", reason(why, retry), alloc)


def _attempts(evidence: Evidence, alloc: Alloc) -> str:
    """Return how often an allocation and its predecessors were started, such as ` (2x)`, or "" if only once."""
    count = 0
    seen: set[str] = set()
    current: Alloc | None = alloc
    while current is not None and current.ID not in seen:  # a hostile record may name itself
        count += 1 + max(map(restarts, current.tasks.values()), default=0)
        seen.add(current.ID)
        current = evidence.allocs_by_id.get(current.PreviousAllocation)
    if count > 1:
        return f" ({count:,}x)"
    return ""
