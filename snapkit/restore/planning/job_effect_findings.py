"""Derives the preflight findings about tasks, disks and deployments from the effects on the jobs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from snapkit._internal.display.text import counted, key_text, listed
from snapkit.findings import Finding
from snapkit.restore.messages import (
    CHECKS,
    SAVE_THE_DATA,
    STAYS_DOWN,
    node_label,
)
from snapkit.restore.planning.job_effect_prediction import DATA_LOST, MAX_LISTED, job_place
from snapkit.restore.planning.job_effect_types import JobEffect, RestartReason, StickyDisk

NEW_SERVERS = "preflight.new-servers"
POSTSTOP = "preflight.poststop"
#: The checks whose findings derive from the effects on the jobs, as the plan's table does.
JOB_CHECKS = (
    *(DATA_LOST, "preflight.allocs-stop", "preflight.allocs-deleted", "preflight.allocs-ghost"),
    *("preflight.needs-agent-restart", "preflight.csi-claim", "preflight.deployment"),
)
WHAT_STOPS = "Tasks that were started since the backup will stop, and their directories will be deleted."
DISCONNECTED = (
    "The node is disconnected, and Nomad will no longer list its newer allocations. To avoid a second copy, "
    "snapkit restarts such a service or batch job only when its node is back, or if you name the job"
)
#: The reason for the restart of an agent -> whether the job will or may be down until then, and why.
_RESTARTS: Mapping[RestartReason, tuple[str, str]] = {
    "pinned-port": ("will", "static port"),
    "static-port": ("will", "static port, unless another node has it free"),
    "csi-claim": ("may", "claim on a CSI volume"),
    "predecessor": ("may", "a replacement on another node waits for it"),
}


def node_findings(
    jobs: Sequence[JobEffect], *, has_unknown_clients: bool = False, rebuilt: Collection[str] = ()
) -> Iterator[Finding]:
    """Yield the findings, by check.

    `has_unknown_clients`: the servers are new, and the backup has ready clients. For `rebuilt`, see `node_label()`.
    """
    yield from lost_disks(jobs)
    yield from _removed_allocations(jobs)
    if has_unknown_clients:
        yield CHECKS[NEW_SERVERS].finding("the clients", WHAT_STOPS)
    yield from _possible_disks(jobs, rebuilt)
    yield from _dead_allocations(jobs, rebuilt)
    yield from _agent_restarts(jobs, rebuilt)
    yield from _csi_claims(jobs, rebuilt)
    yield from poststop_findings(jobs)
    for job in jobs:
        if deployment := job.deployment:
            advice = f"If the job is down after the restore: {deployment.advice} `{deployment.command}`"
            yield CHECKS["preflight.deployment"].finding(job_place(job.key), deployment.prediction, advice)


def _join_node_names(names: Iterable[str], rebuilt: Collection[str] = ()) -> str:
    """List names. Give `rebuilt` for those of the backup's nodes."""
    return listed([node_label(name, "old", rebuilt) for name in sorted(set(names))], MAX_LISTED)


def _by_group(disks: Iterable[StickyDisk]) -> list[tuple[str, list[StickyDisk]]]:
    groups = defaultdict(list)
    for disk in disks:
        groups[disk.group].append(disk)
    return sorted(groups.items())


def lost_disks(jobs: Iterable[JobEffect], advice: str = "") -> Iterator[Finding]:
    """Yield an error for each task group with a sticky disk that is not known to be saved."""
    for job in jobs:
        for group, disks in _by_group(job.unsaved_disks):
            nodes = _join_node_names(disk.node for disk in disks)
            message = f"The sticky data of {counted(len(disks), 'allocation')} on {nodes} will be deleted."
            if unknown := [disk.node for disk in disks if disk.save == "unknown"]:
                message += f" Nomad does not show whether it is saved on {_join_node_names(unknown)}."
            else:
                message += " It is not saved."
            yield CHECKS[DATA_LOST].finding(job_place(job.key, group), message, advice)


def _possible_disks(jobs: Iterable[JobEffect], rebuilt: Collection[str]) -> Iterator[Finding]:
    advice = f"Save this data before the restore: {SAVE_THE_DATA}"
    for job in jobs:
        for group, disks in _by_group(job.possible_disks):
            nodes = _join_node_names((disk.node for disk in disks), rebuilt)
            message = f"The backup has this group on {nodes}. If it was replaced since, its sticky data is deleted."
            yield CHECKS[DATA_LOST].finding(job_place(job.key, group), message, advice, "warning")


def _removed_allocations(jobs: Sequence[JobEffect]) -> Iterator[Finding]:
    check = CHECKS["preflight.allocs-stop"]
    for job in jobs:
        if job.stopping:
            message = f"{counted(job.stopping.count, 'allocation')} will be stopped and deleted."
            yield check.finding(job_place(job.key), message)
    for job in jobs:
        if cut_off := job.disconnected:
            message = f"{counted(cut_off.count, 'allocation')} may keep running on {_join_node_names(cut_off.nodes)}."
            yield check.finding(job_place(job.key), message, DISCONNECTED)
    if names := [key_text(job.key) for job in jobs if job.finished]:
        count = sum(job.finished.count for job in jobs)
        message = f"{counted(count, 'finished allocation')} of {listed(names, MAX_LISTED)} will be deleted."
        yield CHECKS["preflight.allocs-deleted"].finding("the clients", message)


def _dead_allocations(jobs: Sequence[JobEffect], rebuilt: Collection[str]) -> Iterator[Finding]:
    check = CHECKS["preflight.allocs-ghost"]
    any_waits_for_data = any(job.waits_for_data for job in jobs)
    for job in jobs:
        if job.dead:
            message = f"Nomad will list {counted(job.dead.count, 'allocation')} as running, without a process."
            yield check.finding(job_place(job.key), message, _restart_advice(job, any_waits_for_data))
    for job in jobs:
        if lost := job.on_lost_nodes:
            nodes = _join_node_names(lost.nodes, rebuilt)
            message = f"{counted(lost.count, 'allocation')} will not run, because the backup has them on {nodes}."
            yield check.finding(job_place(job.key), message, "If such a node is gone for good, purge it")


def _restart_advice(job: JobEffect, any_waits_for_data: bool) -> str:
    """Return the advice for a job with dead allocations, or "" if it may be restarted right after the upload."""
    if job.gets_saved_data:
        return "Leave it down until its saved data is put back, or it gets an old or empty disk"
    if job.disconnected and job.type != "system":
        return "Leave it down until its disconnected node is back, or it may run twice"
    if job.is_batch:
        return "It may have finished its work, so snapkit restarts a batch job only if you name it"
    if any_waits_for_data:  # One option restarts all jobs.
        return "Restart it when the outcome says so. That deletes its old directories, with the logs"
    return ""


def _agent_restarts(jobs: Iterable[JobEffect], rebuilt: Collection[str]) -> Iterator[Finding]:
    for job in jobs:
        if job.agent_restart is None:
            continue
        verb, reason = _RESTARTS[job.agent_restart.reason]
        nodes = _join_node_names(job.agent_restart.nodes, rebuilt)
        message = f"It {verb} be down until you restart the Nomad agent of {nodes} ({reason})."
        if job.may_be_replaced:  # New servers need one restart of all agents anyway.
            message = f"If it was replaced since the backup, it may need a second restart of {nodes} ({reason})."
        yield CHECKS["preflight.needs-agent-restart"].finding(job_place(job.key), message)


def poststop_findings(jobs: Iterable[JobEffect]) -> Iterator[Finding]:
    """Yield one warning that names each job whose poststop task can run again."""
    affected = [job for job in jobs if job.repeats_poststop]
    if not affected:
        return
    names = ", ".join(key_text(job.key) for job in affected)
    message = f"A poststop task can RUN AGAIN while the restored job runs: {names}."
    if any(job.may_be_replaced for job in affected):
        message += " That applies only to a job that was updated, rescheduled or stopped after the backup."
    yield CHECKS[POSTSTOP].finding("the clients", message)


def _csi_claims(jobs: Iterable[JobEffect], rebuilt: Collection[str]) -> Iterator[Finding]:
    advice = f"If such a job stays down, see {STAYS_DOWN}"
    for job in jobs:
        if claims := job.csi_claims:
            subject = "If it was replaced since the backup, its" if job.may_be_replaced else "Its"
            volumes = _join_node_names(claims.volumes)
            nodes = _join_node_names(claims.nodes, rebuilt)
            message = f"{subject} dead allocation on {nodes} will claim the CSI volume {volumes}."
            yield CHECKS["preflight.csi-claim"].finding(job_place(job.key), message, advice)
