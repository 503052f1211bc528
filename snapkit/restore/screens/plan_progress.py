"""Says what is known of the plan's steps that an outcome does not ask for. `Done` needs a fact that was read."""

from __future__ import annotations

from snapkit._internal.display.text import counted
from snapkit.restore.screens.outcome_layout import short_names
from snapkit.restore.sticky_disks.disk_list import read_record
from snapkit.restore.sticky_disks.saved_data import knows_all_disks, unsaved_jobs
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession

MAX_LISTED = 5  # jobs in a sentence


def saved_disks(session: RestoreSession) -> int:
    """Return how many sticky disks the journal has as saved, without those that a rollback has merely inherited."""
    record = session.disk_record
    if record is None:
        return 0
    earlier = read_record(session.run.journal.entries, is_rollback=False) if session.is_rollback else None
    inherited = {disk.source for disk in earlier.disks} if earlier else set()
    return sum(bool(disk.target) or disk.source not in inherited for disk in record.disks)


def plans_sticky_disks(session: RestoreSession) -> bool:
    return any(job.possible_disks or job.disks for job in session.run.plan.jobs)


def about_save(session: RestoreSession, checked: CheckResult) -> str:
    """Return what is known of the save, or "" if no sticky disk is known."""
    assert checked.workloads is not None
    unsaved = unsaved_jobs(session, checked.workloads)
    saved = saved_disks(session)
    fact = f"the script has saved {counted(saved, 'sticky disk')}"
    if saved and unsaved:
        return f"Not confirmed: {fact}, but not one for each replica of {short_names(unsaved, MAX_LISTED)}."
    if saved:
        return f"Done: {fact}."
    if not unsaved and knows_all_disks(session):
        return "Done: the script has found no sticky disk that is newer than the backup."
    return "Not confirmed: snapkit knows of no saved sticky disk." if unsaved or plans_sticky_disks(session) else ""


def about_upload(session: RestoreSession) -> str:
    return "Done: the restore is rolled back." if session.is_rollback else "Done: the backup is restored."


def about_agents(session: RestoreSession, checked: CheckResult) -> str:
    following = len(checked.clients.keys() & session.synced_nodes)
    state = "Done" if following and following == len(checked.clients) else "Not confirmed"
    return f"{state}: the new servers control {following:,} of {counted(len(checked.clients), 'client')}."


def about_put_back(checked: CheckResult) -> str:
    if not checked.arrivals:
        return "No job waits for saved data."
    in_place = sum(arrival.progress in ("ready", "arrived") for arrival in checked.arrivals)
    state = "Done" if in_place == len(checked.arrivals) else "Not confirmed"
    return f"{state}: the replicas have {in_place:,} of {counted(len(checked.arrivals), 'saved disk')}."
