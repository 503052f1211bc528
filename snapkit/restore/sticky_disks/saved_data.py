"""Warns about the sticky disks that snapkit can't check: it knows of no save, or version 0.9.0 wrote the commands."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from itertools import dropwhile

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.jobs import JobKey
from snapkit.findings import JOB_DATA, Finding
from snapkit.restore.clients.job_watch_result import Allocation, Workloads
from snapkit.restore.clients.repair import Repair
from snapkit.restore.clients.restart_safety import saved_traits
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import CHECKS
from snapkit.restore.planning.job_effect_prediction import RemovedDisk, removed_disks
from snapkit.restore.planning.plan_types import has_tar_commands
from snapkit.restore.upload.session import RestoreSession


def without_saved_disk(session: RestoreSession, dead: Collection[Allocation]) -> list[Allocation]:
    """Return the allocations for which the journal has no saved disk."""
    record = session.disk_record
    targets = {disk.target for disk in record.disks} if record else set()
    return [allocation for allocation in dead if allocation.id not in targets]


def knows_all_disks(session: RestoreSession) -> bool:
    """Whether a finished `save` has listed each newer disk. snapkit does not read the list of version 0.9.0."""
    script = session.sticky_script
    return bool(script.lists()) and script.has_finished_save()


def unsaved_jobs(session: RestoreSession, workloads: Workloads) -> list[JobKey]:
    """Return the sticky jobs that may have a newer disk which is not saved."""
    allocations = workloads.to_restart()
    if not knows_all_disks(session):  # `save` also reads the disks of a client that is disabled.
        allocations += [allocation for allocation in workloads.allocations if allocation.sign == "silent"]
    return sticky_jobs(session, without_saved_disk(session, allocations))


def disks_to_unpack(session: RestoreSession, dead: Collection[Allocation]) -> list[RemovedDisk]:
    """Return the disks that an earlier version had the operator save with tar, and unpack only after the upload."""
    if not _was_saved_with_tar(session):
        return []
    return [disk for disk in _unsaved_disks(session, dead) if disk.is_late]


def _was_saved_with_tar(session: RestoreSession) -> bool:
    if session.is_rollback:  # Its screen is not stored.
        return session.disk_record is None
    return has_tar_commands(session.run.plan)


def _unsaved_disks(session: RestoreSession, dead: Collection[Allocation]) -> list[RemovedDisk]:
    heirs = {allocation.id for allocation in without_saved_disk(session, dead)}
    replaced = session.states.get("before") if heirs else None
    if replaced is None:
        return []
    return [disk for disk in removed_disks(replaced, session.sent) if disk.heir in heirs]


def jobs_to_put_back(session: RestoreSession, dead: Collection[Allocation]) -> list[JobKey]:
    """Return the sticky jobs that may have saved data on new servers, if there is no list that would say so."""
    if not dead or not session.has_new_servers or session.disk_record is not None:
        return []
    # A repair that follows an outcome comes after this step, even if it has left an allocation for the next one.
    left: set[str] = set()
    entries = session.done_since_upload(JournalStep.END, JournalStep.RESTART_LOST)
    for entry in dropwhile(lambda entry: entry.step != JournalStep.END, entries):
        left.update(entry.details.get("left", ()))
    return sticky_jobs(session, [allocation for allocation in dead if allocation.id not in left])


def sticky_jobs(session: RestoreSession, allocations: Collection[Allocation]) -> list[JobKey]:
    """Return the jobs of those allocations whose groups have a sticky disk."""
    groups = {(allocation.job, allocation.group) for allocation in allocations}
    return sorted({job for job, group in groups if group in saved_traits(session.sent, job).sticky_groups})


def waiting_for_data(session: RestoreSession, workloads: Workloads) -> set[JobKey]:
    """Return the jobs that a restart would give an old or empty disk, until the operator has put their data back."""
    dead = [each for each in workloads.allocations if each.state in ("lost", "failed", "unknown")]
    jobs = {disk.job for disk in disks_to_unpack(session, dead)}
    return jobs.union(jobs_to_put_back(session, dead))


def restart_warning(jobs: Collection[JobKey]) -> str:
    """Return what a button or a prompt says before it restarts jobs that wait for their data."""
    if not jobs:
        return ""
    names = listed(sorted(map(key_text, jobs)), len(jobs))
    return f"Put the saved data of {names} back first. Without it, a restart means an old or empty disk."


def data_warnings(session: RestoreSession, repair: Repair) -> Iterator[Finding]:
    """Warn about each restarted job that may lack its newer data, and name its saved copy if there may be one."""
    copies = defaultdict(list)
    unsaved = set()
    for disk in _unsaved_disks(session, repair.replaced):
        if not _was_saved_with_tar(session):
            unsaved.add(disk.job)
        elif disk.is_late:
            copies[disk.job].append(f"$SAVE_DIR/{disk.saved_from}.tar on {disk.node_name}")
    if session.has_new_servers:
        unsaved.update(sticky_jobs(session, without_saved_disk(session, repair.replaced)))

    check = CHECKS[JOB_DATA]
    for job in sorted(unsaved):
        message = "It was restarted, and snapkit knows of no saved disk for it. So its disk may be old or empty."
        yield check.finding(f"job {key_text(job)}", message, "If it needs its data, load the application's own dump")
    if not copies:
        return
    problem = "It was restarted before its data was put back, so its disk is old or empty."
    if session.done_since_upload(JournalStep.END):  # An outcome has listed the step.
        problem = "It was restarted. Unless you had put its data back, its disk is old or empty."
    for job, paths in copies.items():
        yield check.finding(f"job {key_text(job)}", f"{problem} If you saved it, see {'; '.join(paths)}.")
