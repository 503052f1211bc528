"""Finds what is worth knowing about a job although it may work: repeated restarts, and an automatic revert."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.model.allocations import Alloc, TaskEvent, TaskRun
from snapkit._internal.model.jobs import Job
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.exit_reasons import is_check_restart, last_failure, quoted
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.reason_text import clock_time
from snapkit.analysis.health.task_failures import failure_count, failure_of, located

REPEATED = 2  # restarts
#: The start of Nomad's message about a planned restart -> who asked for it.
_REQUESTERS = {"Template": "its template", "Vault": "a new Vault token", "Identity": "a new identity", "User": "a user"}


def restart_note(cluster: ClusterState, allocs: Sequence[Alloc]) -> Fault | None:
    """Describe the restarts of the allocation that had most. None unless one of `allocs` had several."""
    notes = []
    for alloc in allocs:
        predecessors = [each for each in cluster.failed_predecessors(alloc) if each.version == alloc.version]
        if not (predecessors or alloc.has_restarts):
            continue
        name, task = max(alloc.tasks.items(), key=lambda item: item[1].Restarts, default=("", TaskRun()))
        count = task.Restarts + sum(failure_count(each) for each in predecessors)
        if count < REPEATED:
            continue
        last = located(_last_restart(task)._replace(task=name), alloc) if task.Restarts else failure_of(predecessors[0])
        notes.append((count, last))
    if not notes:
        return None
    count, last = max(notes, key=lambda note: (note[0], note[1].time))
    summary = f"restarted {count:,} times"
    detail = f"A task of the job was restarted {count:,} times"
    if last.time:
        detail += f", last at {clock_time(last.time, cluster.now)}"
    if last.detail:
        summary += f", last: {last.summary}"
    return last._replace(kind=Kind.RESTARTED, summary=summary, detail=f"{detail}. {last.detail}".strip())


def _last_restart(task: TaskRun) -> Fault:
    """Return the reason for the last restart of a task. It has no detail if the events are gone."""
    if fault := last_failure(task):
        return fault
    signals = [event for event in task.Events or () if event.Type == "Restart Signaled" and not is_check_restart(event)]
    event = signals[-1] if signals else TaskEvent()
    message = event.DisplayMessage or event.RestartReason
    if not message:
        return Fault(Kind.OTHER, "")
    requester = next((who for start, who in _REQUESTERS.items() if message.startswith(start)), "Nomad")
    return Fault(
        Kind.OTHER,
        f"by {requester}",
        predicate=f"was last restarted for this reason: {quoted(message)}",
        time=event.Time,
    )


def rollback_note(cluster: ClusterState, job: Job, allocs: Sequence[Alloc]) -> Fault | None:
    """Describe the failed deployment whose `auto_revert` wrote the current version of a job, if there is one."""
    failed = job.CreateIndex, job.Version - 1
    deployment = cluster.rollbacks.get((job.key, failed))
    if deployment is None:
        return None
    summary = f"version {deployment.JobVersion} failed and was rolled back"
    detail = f"Version {deployment.JobVersion} failed, and Nomad rolled the job back: {deployment.StatusDescription}."
    fault = Fault(Kind.OTHER, "")
    crashed = [alloc for alloc in allocs if alloc.ClientStatus == "failed" and alloc.version == failed]
    if crashed:
        fault = failure_of(max(crashed, key=lambda alloc: alloc.CreateIndex))
    detail = f"{detail} {fault.detail}".strip()
    return fault._replace(kind=Kind.ROLLED_BACK, summary=summary, detail=detail, has_full_detail=True)
