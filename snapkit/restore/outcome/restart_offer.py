"""Decides which jobs an interactive restore or rollback restarts, and about which of them it asks."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from snapkit._internal.display.text import counted
from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import Job, JobKey
from snapkit.findings import CLIENT_ASLEEP
from snapkit.restore.clients.job_watch_result import Allocation, Workloads
from snapkit.restore.clients.repair import jobs_with
from snapkit.restore.clients.restart_safety import saved_traits
from snapkit.restore.clients.wait_for_removed_tasks import NewerTasks
from snapkit.restore.dialog import RestartOffer
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.sticky_disks.saved_data import sticky_jobs
from snapkit.restore.upload.after import clients_out_of_sync
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession

MAX_QUESTIONS = 10  # about single stopped jobs. More were hardly stopped one by one, so they share a question


def may_offer(session: RestoreSession, checked: CheckResult) -> bool:
    """Whether the old servers have the right state, and their clients act on it."""
    if session.run.plan.has_new_servers or not checked.report.state_ok or checked.probes is None:
        return False
    if any(finding.check == CLIENT_ASLEEP for finding in checked.report.finding_list):
        return False
    return not (
        clients_out_of_sync.need_restart(checked) or clients_out_of_sync.silent_clients(checked) or checked.orphans
    )


def safe_to_restart(session: RestoreSession, workloads: Workloads) -> list[Allocation]:
    """Return the dead allocations of service and system jobs, unless data is at stake or a part may be running."""
    dead = workloads.to_restart()
    unsafe = jobs_with(workloads, "unknown")
    for job in {allocation.job for allocation in dead}:
        traits = saved_traits(session.sent, job)
        if traits.is_sticky or traits.has_csi_volume:
            unsafe.add(job)
    return [allocation for allocation in dead if allocation.job not in unsafe]


def about_exits(ready: set[JobKey], dead: Collection[Allocation], tasks: NewerTasks) -> str:
    jobs = {allocation.job for allocation in dead}
    detail = f"{len(ready):,} of {counted(len(jobs), 'job')}"
    if assumed := ready & tasks.unconfirmed(dead):
        detail += f". For {counted(len(assumed), 'job')}, the exit is only assumed from the elapsed time"
    return detail


def accepted_jobs(
    session: RestoreSession, jobs: Collection[JobKey], workloads: Workloads, tasks: NewerTasks
) -> set[JobKey]:
    """Return the jobs that the operator wants to restart. Ask about those that the confirmation does not cover."""
    dead = workloads.to_restart()
    accepted = _covered_by_confirmation(session, jobs, tasks.unconfirmed(each for each in dead if each.job in jobs))
    # A client reports the stop of an allocation that it had forgotten, which frees the port.
    holding_ports = {each.job for each in dead if each.static_ports and each.sign != "forgotten"}
    is_data_first = bool(sticky_jobs(session, dead))
    for offer in _restart_offers(session, set(jobs) - accepted):
        with_ports = tuple(job for job in (*offer.down, *offer.stopped) if job in holding_ports)
        if session.dialog.accepts(offer._replace(with_static_ports=with_ports, is_data_first=is_data_first)):
            accepted.update(offer.down, offer.stopped)
    return accepted


def _covered_by_confirmation(
    session: RestoreSession, jobs: Collection[JobKey], maybe_stopping: Collection[JobKey]
) -> set[JobKey]:
    """Return the stateless jobs that the upload has interrupted. Whoever has confirmed the plan wants them back.

    A job that must run once is among them only if its newer task was seen to exit. After the first outcome, the
    operator may have left a job down on purpose.
    """
    stopped = stopped_jobs(session, jobs)
    if stopped is None or session.done_since_upload(JournalStep.END):
        return set()
    covered = set()
    for job in set(jobs).difference(stopped):
        traits = saved_traits(session.sent, job)
        if not traits.has_volume and not (traits.must_run_once and job in maybe_stopping):
            covered.add(job)
    return covered


def has_jobs_to_offer(session: RestoreSession, checked: CheckResult) -> bool:
    if not session.dialog.offers_restart or checked.workloads is None:
        return False
    return bool(safe_to_restart(session, checked.workloads))


def stopped_jobs(session: RestoreSession, jobs: Iterable[JobKey]) -> list[JobKey] | None:
    """Return those of some jobs that were not meant to run until the upload. None if that state was not saved."""
    before = session.states.get("before")
    if before is None:
        return None
    wanted = set()
    for job in read(before, "jobs", Job):
        if not job.Stop and any(group.Count for group in job.TaskGroups or ()):
            wanted.add(job.key)
    return sorted(set(jobs) - wanted)


def _restart_offers(session: RestoreSession, jobs: Collection[JobKey]) -> list[RestartOffer]:
    """Return the questions. The default is yes only for the jobs that were meant to run until the upload."""
    stopped = stopped_jobs(session, jobs)
    if stopped is None:
        return [RestartOffer(tuple(sorted(jobs)), (), default=False)]
    down = sorted(set(jobs).difference(stopped))
    offers = [RestartOffer(tuple(down), (), default=True)] if down else []
    if len(stopped) > MAX_QUESTIONS:
        return [*offers, RestartOffer((), tuple(stopped), default=False)]
    return offers + [RestartOffer((), (job,), default=False) for job in stopped]
