"""Finds out what became of each allocation that a task group should have: it runs, it failed, it has no node.

Source: scheduler/reconciler and scheduler/generic_sched.go in Nomad.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from snapkit.analysis.health.evidence import Evidence
from snapkit.analysis.health.records import Alloc, Deployment, Eval, Job, JobGroup, nanoseconds
from snapkit.analysis.health.tasks import failure, held_up, trouble
from snapkit.analysis.health.words import clock_time, reason

#: Nanoseconds. If an allocation did not change for so long, none of its tasks restarts all the time.
RECENT = 3_600 * 10**9
#: The states of slots that don't work, the worst first.
SEVERITY = ("failed", "degraded", "recovering", "waiting", "unknown", "starting")
GAVE_UP = "Nomad gave up"
#: What the scheduler writes when a drain stops an allocation.
DRAINED = ("alloc is being migrated", "alloc not needed as node is tainted")


class Slot(NamedTuple):
    """One of the allocations that a task group should have."""

    #: `running`, `finished`, `starting`, or one of the states that are not fine. `degraded`: one of its tasks runs, and
    #: another one does not.
    state: str
    why: str = ""  # the reason
    alloc: Alloc | None = None  # the allocation. None: there is none
    group: str = ""  # the task group
    evals: tuple[str, ...] = ()  # the evaluation that shows why there is no allocation

    @property
    def works(self) -> bool:
        """Whether it is as it should be."""
        return self.state in ("running", "finished")

    @property
    def rank(self) -> int:
        """Its place in an order that begins with the worst."""
        return len(SEVERITY) if self.works else SEVERITY.index(self.state)

    @property
    def proof(self) -> tuple[str, ...]:
        """The records that show it."""
        return self.evals if self.alloc is None else (f"allocs/{self.alloc.ID}",)


def slots(evidence: Evidence, job: Job, group: JobGroup, allocs: Sequence[Alloc]) -> list[Slot]:
    """Return what became of each allocation that a task group should have. `allocs`: those of the job."""
    mine = [alloc for alloc in allocs if alloc.TaskGroup == group.Name]
    found = [_judge_live(evidence, alloc) for alloc in mine if alloc.is_live]
    if job.is_batch:
        found += [_judge_done(alloc) for alloc in mine if _is_done(job, alloc)]
    found.sort(key=lambda slot: slot.rank, reverse=True)
    if job.is_system:
        found += _missing_on_nodes(evidence, job, group, mine, found)
    elif len(found) < group.Count:
        found += _missing(evidence, job, group, mine, group.Count - len(found))
    else:
        found = found[: group.Count]  # the best ones. There can be more while Nomad replaces some
    return [slot._replace(group=group.Name) for slot in found]


def _missing(evidence: Evidence, job: Job, group: JobGroup, allocs: Sequence[Alloc], count: int) -> list[Slot]:
    """Return a slot for each allocation that a task group lacks: some ended badly, and the others never started."""
    evals = _since_last_start(evidence, job, allocs)
    no_node = evidence.placement.why(job, group, evals)
    broken = [_judge_broken(evidence, job, alloc, no_node) for alloc in _broken(job, allocs)[:count]]
    return broken + [_judge_unplaced(evidence, job, group, evals, no_node)] * (count - len(broken))


def _missing_on_nodes(
    evidence: Evidence, job: Job, group: JobGroup, allocs: Sequence[Alloc], found: Sequence[Slot]
) -> list[Slot]:
    """Return a slot for each node on which a system job does not run. `found`: the slots of the other nodes.

    It should run on each node that fits. No record has the number of these nodes.
    """
    evals = _since_last_start(evidence, job, allocs)
    no_node = evidence.placement.why(job, group, evals)
    nodes = {slot.alloc.NodeID for slot in found if slot.alloc is not None}
    broken = [
        _judge_broken(evidence, job, alloc, no_node, names_node=bool(found))
        for alloc in _broken(job, allocs)
        if alloc.NodeID not in nodes
    ]
    unplaced = _count_queued(group, evals)
    if not found and not broken:
        unplaced = max(unplaced, 1)  # a slot has to say why the job runs nowhere
    return broken + [_judge_unplaced(evidence, job, group, evals, no_node)] * unplaced


def _count_queued(group: JobGroup, evals: Sequence[Eval]) -> int:
    """Return how many allocations of a task group wait for a node. `evals`: the newest first, which counts."""
    counts = next((each.queued for each in evals if each.queued is not None), {})
    return max(counts.get(group.Name, 0), 0)


def _since_last_start(evidence: Evidence, job: Job, allocs: Sequence[Alloc]) -> list[Eval]:
    """Return the evaluations of a job since its newest allocation, the newest first. Older reasons are outdated."""
    last = max(allocs, key=lambda alloc: alloc.CreateIndex, default=None)
    decision = evidence.evals.get(last.EvalID) if last is not None else None
    oldest = decision.CreateIndex if decision is not None else 0
    return [each for each in evidence.evals_of.get(job.key, ()) if each.CreateIndex >= oldest]


def _judge_unplaced(evidence: Evidence, job: Job, group: JobGroup, evals: Sequence[Eval], no_node: str) -> Slot:
    """Return why there is no allocation. `no_node`: why the scheduler found no node, if it says so."""
    proof = tuple(f"evals/{each.ID}" for each in evals if each.Status in ("blocked", "failed"))[:1]
    if why := no_node or _undecided(evidence, job):
        return Slot("waiting", why, evals=proof)
    if (job.key, group.Name) in evidence.failed_groups:  # Nomad removes old allocations, and keeps the count
        return Slot("failed", "its allocation failed, and was removed", evals=proof)
    earlier = [alloc for alloc in evidence.allocs_of.get(job.key, ()) if alloc.TaskGroup == group.Name]
    if any(alloc.version == job.version and not alloc.is_live for alloc in earlier):
        return Slot("waiting", "no allocation replaced the stopped ones yet", evals=proof)
    return Slot("waiting", "nothing was started yet", evals=proof)


def _undecided(evidence: Evidence, job: Job) -> str:
    """Return why there is no allocation although no node was refused. Empty: nothing says it."""
    if evidence.is_paused:
        return "somebody paused the scheduler"
    deployment = current_deployment(evidence, job)
    if deployment is not None and deployment.Status == "failed":
        return "its deployment failed, so Nomad starts no more"
    if deployment is not None and deployment.Status == "paused":
        return reason("somebody paused its deployment", deployment.progress)
    if any(each.Status == "pending" for each in evidence.evals_of.get(job.key, ())):
        return "the scheduler has not decided yet"
    return ""


def current_deployment(evidence: Evidence, job: Job) -> Deployment | None:
    """Return the latest deployment of a job if it is of the job's current version."""
    deployment = evidence.deployments.get(job.key)
    if deployment is None or (deployment.JobCreateIndex, deployment.JobVersion) != job.version:
        return None
    return deployment


# -- allocations that should run


def _judge_live(evidence: Evidence, alloc: Alloc) -> Slot:
    """Return how an allocation is that should run."""
    node = evidence.nodes.get(alloc.NodeID)
    if node is None:
        return Slot("failed", "its node no longer exists", alloc)
    if node.Status == "disconnected" or alloc.ClientStatus == "unknown":
        contact = f"{node.Name} is back, and has not reported it yet"
        if node.is_away:
            contact = evidence.away(node)
        return Slot("unknown", reason(contact, "it may still run"), alloc)
    if node.Status == "down":
        return Slot("failed", evidence.away(node), alloc)
    is_running = alloc.ClientStatus == "running"
    if is_running and alloc.ModifyTime < evidence.now - RECENT and alloc.has_only_running_tasks:
        return Slot("running", alloc=alloc)
    tasks = alloc.tasks
    troubles = {name: found for name, task in tasks.items() if (found := trouble(task, evidence.now)) is not None}
    if troubles:
        name, worst = min(troubles.items(), key=lambda item: SEVERITY.index(item[1].state))
        why = f"{name}: {worst.why}" if len(tasks) > 1 else worst.why
        retry = f"Nomad tries again at {clock_time(worst.retry, evidence.now)}" if worst.retry else ""
        others_run = len(tasks) > 1 and any(task.State == "running" for task in tasks.values())
        return Slot("degraded" if others_run else worst.state, reason(why, retry), alloc)
    if why := held_up(tasks, evidence.now):
        return Slot("waiting", why, alloc)
    if not is_running or any(task.State == "pending" for task in tasks.values()):
        return Slot("starting", "it is starting", alloc)
    return Slot("running", alloc=alloc)


def _is_done(job: Job, alloc: Alloc) -> bool:
    """Whether an allocation of a batch job has done the work of the job's current version."""
    is_complete = alloc.ClientStatus == "complete" and alloc.DesiredStatus != "evict" and not alloc.NextAllocation
    return is_complete and alloc.version >= job.version


def _judge_done(alloc: Alloc) -> Slot:
    """Return how an allocation of a batch job ended. The scheduler does not run it again after a drain."""
    if not alloc.is_cut_short:
        return Slot("finished", alloc=alloc)
    by = "a drain" if alloc.DesiredDescription in DRAINED else "somebody"
    return Slot("failed", reason(f"{by} stopped it before it finished", GAVE_UP), alloc)


# -- allocations that ended badly


def _broken(job: Job, allocs: Iterable[Alloc]) -> list[Alloc]:
    """Return the allocations that ended badly, and that nothing replaced. The newest are first."""
    # A batch job leaves alone what an older version did. A service counts it until something replaces it.
    oldest = job.version if job.is_batch else (job.CreateIndex, 0)
    newest: dict[str, Alloc] = {}  # by node for a system job, and else by name: `web.front[0]` is one of several
    for alloc in sorted(allocs, key=lambda alloc: -alloc.CreateIndex):
        is_failed = alloc.ClientStatus == "failed" and alloc.DesiredStatus == "run"
        is_gone = alloc.is_lost or alloc.DesiredStatus == "evict"
        if (is_failed or is_gone) and not alloc.NextAllocation and alloc.version >= oldest:
            newest.setdefault(alloc.NodeID if job.is_system else alloc.Name, alloc)
    return list(newest.values())


def _judge_broken(evidence: Evidence, job: Job, alloc: Alloc, no_node: str, *, names_node: bool = False) -> Slot:
    """Return why an allocation ended, and what happens next.

    `no_node`: why the scheduler found no node for another one. `names_node`: whether the reason must name its node.
    """
    node = evidence.nodes.get(alloc.NodeID)
    where = f" on {node.Name}" if names_node and node is not None else ""
    if alloc.DesiredStatus == "evict":
        other = evidence.allocs_by_id.get(alloc.PreemptedByAllocation)
        by = f"{other.Namespace}/{other.JobID}" if other is not None else "a more important job"
        return Slot("waiting", reason(f"preempted by {by}{where}", no_node or "not replaced"), alloc)
    if alloc.is_lost:
        if node is None or not node.is_away:
            return _retried(evidence, alloc, f"its node was lost{where}", no_node)
        return _retried(evidence, alloc, evidence.away(node), "" if node.Name in no_node else no_node)
    why = f"{failure(alloc.tasks) or alloc.ClientDescription.lower() or 'it failed'}{_attempts(evidence, alloc)}{where}"
    deployment = current_deployment(evidence, job)
    if deployment is not None and deployment.Status == "failed" and alloc.DeploymentID == deployment.ID:
        return Slot("failed", reason(why, GAVE_UP), alloc)  # nothing of a failed deployment is replaced
    return _retried(evidence, alloc, why, no_node if alloc.has_no_place else GAVE_UP)


def _retried(evidence: Evidence, alloc: Alloc, why: str, otherwise: str) -> Slot:
    """Return the slot of an allocation that Nomad may replace. `otherwise`: what the reason says if it does not."""
    follow_up = evidence.evals.get(alloc.FollowupEvalID)
    if follow_up is None or follow_up.Status != "pending":
        return Slot("failed", reason(why, otherwise), alloc)
    retry = "Nomad tries again"
    if time := nanoseconds(follow_up.WaitUntil):
        retry += f" at {clock_time(time, evidence.now)}"
    return Slot("recovering", reason(why, retry), alloc)


def _attempts(evidence: Evidence, alloc: Alloc) -> str:
    """Return how often an allocation and its predecessors were started, such as ` (2x)`. Empty: once."""
    count = 0
    seen: set[str] = set()
    found: Alloc | None = alloc
    while found is not None and found.ID not in seen:  # a hostile record may name itself
        count += 1 + max((task.Restarts for task in found.tasks.values()), default=0)
        seen.add(found.ID)
        found = evidence.allocs_by_id.get(found.PreviousAllocation)
    if count > 1:
        return f" ({count:,}x)"
    return ""
