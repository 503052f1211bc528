"""Decides which jobs an interactive restore or rollback may offer to restart."""

from __future__ import annotations

from collections.abc import Collection

from snapkit.analysis.health.records import Job, read
from snapkit.findings import CLIENT_ASLEEP
from snapkit.restore.clients.job_goals import JobKey
from snapkit.restore.clients.job_traits import saved_traits
from snapkit.restore.clients.repair import jobs_with
from snapkit.restore.clients.running_jobs import Allocation, Workloads
from snapkit.restore.dialog import RestartOffer
from snapkit.restore.state import client_status
from snapkit.restore.state.after_restore import Checked
from snapkit.restore.state.replacement import Replacement


def may_offer(replacement: Replacement, checked: Checked) -> bool:
    """Whether the old servers have the right state, and their clients act on it."""
    if replacement.run.plan.has_new_servers or not checked.report.state_ok or checked.probes is None:
        return False
    if any(finding.check == CLIENT_ASLEEP for finding in checked.report.finding_list):
        return False
    return not (client_status.need_restart(checked) or client_status.silent_clients(checked) or checked.orphans)


def safe_to_restart(replacement: Replacement, workloads: Workloads) -> list[Allocation]:
    """Return the dead allocations of service and system jobs, unless data is at stake or a part may be running."""
    dead = workloads.to_restart()
    unsafe = jobs_with(workloads, "unknown")
    for job in {allocation.job for allocation in dead}:
        traits = saved_traits(replacement.sent, job)
        if traits.is_sticky or traits.has_csi_volume:
            unsafe.add(job)
    return [allocation for allocation in dead if allocation.job not in unsafe]


def offer_of(replacement: Replacement, jobs: Collection[JobKey]) -> RestartOffer:
    """Return the offer. Its default is yes only if all of the jobs were meant to run until the upload."""
    before = replacement.states.get("before")
    if before is None:
        return RestartOffer(tuple(sorted(jobs)), (), default=False)
    wanted = set()
    for job in read(before, "jobs", Job):
        if not job.Stop and any(group.Count for group in job.TaskGroups or ()):
            wanted.add(job.key)
    down = sorted(wanted.intersection(jobs))
    stopped = sorted(set(jobs) - wanted)
    return RestartOffer(tuple(down), tuple(stopped), default=not stopped)
