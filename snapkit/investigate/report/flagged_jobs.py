"""Finds the jobs that a finding flags, and that can still run. A job outlives the token of its author."""

from __future__ import annotations

from typing import NamedTuple

from snapkit._internal.display.incident_picture import short_job_name
from snapkit._internal.display.text import key_text
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action
from snapkit.analysis.records.packed import Key, index_of, json_of
from snapkit.investigate.report.facts import ABSENT, Incident
from snapkit.investigate.triage.action_index import is_first_version


class FlaggedJob(NamedTuple):
    name: str
    number: int  # of its finding
    is_new: bool  # whether it did not exist before, so that it has no earlier version to go back to
    was_restarted: bool = False  # whether a flagged version ended a stop or an absence, which a revert would bring back
    has_later_version: bool = False  # which a revert would undo too
    has_change: bool = True  # whether its newest version still has the flagged change

    @property
    def remedy(self) -> str:
        """`stop`, `revert` or `correct`. Empty if none of these is known to help."""
        if self.is_new:
            return "stop"
        if self.has_later_version:
            return "correct" if self.has_change else ""
        return "" if self.was_restarted else "revert"


def flagged_jobs(incident: Incident) -> list[FlaggedJob]:
    """Return the jobs with a flagged version or run that nobody has undone, by finding, the new ones first."""
    active: set[Key] = {job.key for job in incident.present if job.now.word != "stopped"}
    added: set[Key] = {job.key for job in incident.present if job.is_followed and job.states[0] == ABSENT}
    first = incident.snapshots[0]
    first_jobs = first.records("jobs")
    last_jobs = incident.snapshots[-1].records("jobs")
    last_index = incident.snapshots.indexes[-1]
    jobs: dict[Key, FlaggedJob] = {}
    for number, finding in sorted(incident.to_review.items(), key=lambda each: each[1].is_standing):
        if finding.is_history or finding.outcome == "undone":
            continue
        for action in finding.actions:
            if action.table != "jobs" or action.action not in (Verb.REGISTERED, Verb.DISPATCHED):
                continue
            if _may_be_reverted(action, incident):
                continue
            is_only_in_log = action.latest_index > last_index  # So no snapshot shows whether the job runs.
            if action.key not in active and not is_only_in_log:
                continue
            existed = action.key in first_jobs and action.latest_index > (first.meta.index or 0)
            is_new = action.key in added or (is_first_version(action) and not existed)
            job = FlaggedJob(short_job_name(key_text(action.key)), number, is_new)
            # A finding about several jobs has no outcome if only some of them were changed again.
            is_replaced = index_of(last_jobs.get(action.key), "JobModifyIndex") > action.latest_index
            if finding.outcome == "changed again" or (not finding.outcome and is_replaced):
                job = job._replace(has_later_version=True, has_change=action.key not in finding.ended)
            job = jobs.setdefault(action.key, job)
            follows_stop = json_of("jobs", action.before).get("Stop")
            if follows_stop or (is_first_version(action) and existed):
                jobs[action.key] = job._replace(was_restarted=True)
    return list(jobs.values())


def jobs_to_review(incident: Incident) -> dict[str, str]:
    """Return the name of each job of a finding to review by its place, except those that came and went.

    An outcome is about one change. A job can have another one, so those with an undone change only come last.
    """
    last_jobs = incident.snapshots[-1].records("jobs")
    names = {}
    for finding in sorted(incident.to_review.values(), key=lambda finding: finding.outcome == "undone"):
        for action in finding.actions:
            is_gone = finding.outcome == "undone" and action.key not in last_jobs
            if action.table == "jobs" and action.key and not is_gone and not finding.is_history:
                names[key_text((action.table, *action.key))] = short_job_name(key_text(action.key))
    return names


def _may_be_reverted(action: Action, incident: Incident) -> bool:
    """Whether the Raft log has a restore after a write to a job, and no snapshot shows that the write has survived."""
    if incident.log is None or not incident.log._is_restored_after(action.latest_index):
        return False
    last = incident.snapshots[-1]
    if incident.log._is_restored_after(last.meta.index or 0):
        return True
    job = last.records("jobs").get(action.key)
    return action.action == Verb.REGISTERED and index_of(job, "JobModifyIndex") < action.limits[0]
