"""Chooses the step that undoes the change of a job: scale, revert or recover it, or only inspect its history."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.model.jobs import Job
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.health.reverts import Record, Revert, choose_revert, stored_versions
from snapkit.analysis.health.unrecorded_slots import all_slots
from snapkit.investigate.why.advice_to_recover import CORRECT, job_recovery_step
from snapkit.investigate.why.malicious_jobs import is_malicious, review_step
from snapkit.investigate.why.names import job_name
from snapkit.investigate.why.outage import MARGIN, Outage
from snapkit.investigate.why.restart_obstacles import missing_node, missing_variable
from snapkit.investigate.why.series import JobEdit, is_off
from snapkit.investigate.why.suspect_types import NextStep, Rank, SuspectChange
from snapkit.investigate.why.versions import overlapping_changes


def job_step(outage: Outage, suspects: Sequence[SuspectChange]) -> NextStep | None:
    """Return how to undo the first suspect, which is a change of this job or of one that it needs."""
    action = suspects[0].action
    if len(action.key) != 2:
        return None
    key = action.key[0], action.key[1]
    if key == outage.owner and outage.reverted:
        return _inspection_step(outage.spec, f"Nomad has already rolled job {job_name(key)} back.")
    changed = outage if key == outage.key else Outage(outage.series, key)
    edits = _edits_to_undo(changed, suspects)
    if not edits:
        return None
    job = changed.now.spec
    is_blocked = any(suspect.rank == Rank.LATE and suspect.action.key != key for suspect in suspects)
    not_enough = f"Undoing the change to job {changed.name} is not enough, because there is a further obstacle."
    if job is None:
        return NextStep(not_enough) if is_blocked else job_recovery_step(changed, edits[0])
    if key != outage.owner and (changed.now.works or changed.now.has_healthy_allocation):
        text = f"Job {changed.name} is running, and other jobs may rely on its new version."
        return _inspection_step(job, text)
    if is_blocked:
        return _inspection_step(job, not_enough)
    if repair := _untried_repair(changed, suspects[0]):
        text = f"Version {repair.Version} of job {changed.name} has changed that again, and may have repaired the job."
        return NextStep(f"{text} Check the runs since then:", _nomad_job_command("status", job))
    earlier = edits[0].before
    if is_off(job) and earlier is not None:
        lack = missing_node(changed, earlier) or missing_variable(changed, earlier)
        if lack:
            return _inspection_step(job, lack)
    if edits[0].version <= job.CreateIndex:  # a purge deletes the versions, so only a snapshot has those from before
        return job_recovery_step(changed, edits[0])
    scaling = None if is_malicious(changed.cluster.snapshot, key) else _scaling_step(changed, job, edits)
    return scaling or _revert(changed, job, edits)


def _edits_to_undo(changed: Outage, suspects: Sequence[SuspectChange]) -> list[JobEdit]:
    """Return the first suspect and the other likely ones among the changes of a job, oldest first."""
    first = suspects[0]
    first_failed = changed.failures[0].version if changed.failures else 0
    actions = {first.action}
    for suspect in suspects:
        # A stop is certain, but it does not clear the versions that failed before it.
        is_outranked = first.rank == Rank.PROVEN < suspect.rank and not is_off(changed.now.spec)
        is_likely = suspect.rank < Rank.WEAK and not is_outranked
        # A version that passed its deployment is a weak suspect. But it is no target if the failures began with it.
        has_failed = suspect.rank == Rank.WEAK and suspect.action.latest_index == first_failed
        if is_likely or has_failed or suspect.rank == Rank.LATE:
            actions.add(suspect.action)
    return [edit for edit in changed.edits if edit.action in actions]


def _untried_repair(changed: Outage, cause: SuspectChange) -> Job | None:
    """Return a version of a parent job that changed the fields of a cause again, after the last run that failed."""
    if not changed.spec.is_parent or is_off(changed.now.spec):
        return None
    launches = [seen.subject.CreateIndex for seen in changed.since_good if seen.subject and seen.works is False]
    since = max([cause.action.latest_index, *launches])
    changes = [each for each in cause.action.changes if each.path in cause.fields or not cause.fields]
    later = (edit for edit in reversed(changed.edits) if edit.version > since)
    return next((edit.after for edit in later if overlapping_changes(changes, edit.action.changes)), None)


def _nomad_job_command(verb: str, job: Job, *arguments: str, flags: Sequence[str] = ()) -> tuple[str, ...]:
    return "nomad", "job", verb, *flags, f"-namespace={job.Namespace}", "--", job.ID, *arguments


def _inspection_step(job: Job, text: str) -> NextStep:
    advice = f"Check what each version of job {job_name(job.key)} changed:"
    return NextStep(f"{text} {advice}", _nomad_job_command("history", job, flags=["-p"]))


# -- scaling up again


def _scaling_step(changed: Outage, job: Job, edits: Sequence[JobEdit]) -> NextStep | None:
    """Return the step for a count of 0. Unlike a revert, a scaling keeps the later releases."""
    deployment = changed.cluster.deployments.get(job.key)
    is_refused = job.Type != "service" or (deployment is not None and deployment.is_active)
    before = edits[0].before
    if is_refused or job.Stop or before is None or changed.failures:
        return None
    counts = _counts_before_zero(job, before)
    if not counts or not _would_run(changed, before):
        return None
    if changed.last_good is not None and changed.last_good.spec is not None:  # groups are scaled one at a time
        counts = _counts_before_zero(job, changed.last_good.spec) | counts
    first, *others = [_nomad_job_command("scale", job, group, str(count)) for group, count in counts.items()]
    return NextStep(f"Unless job {changed.name} was scaled to 0 on purpose, scale it up again:", first, tuple(others))


def _counts_before_zero(job: Job, earlier: Job) -> dict[str, int]:
    """Return the earlier counts of the groups that are now scaled to 0."""
    at_zero = {group.Name for group in job.TaskGroups or () if group.Count == 0}
    return {group.Name: group.Count for group in earlier.TaskGroups or () if group.Name in at_zero and group.Count > 0}


def _would_run(changed: Outage, version: Job) -> bool:
    """Whether a version has passed a deployment, or needs none."""
    return version.Stable or not changed.update.MaxParallel or version.JobModifyIndex <= changed.confirmed_version


# -- reverting


def _revert(changed: Outage, job: Job, edits: Sequence[JobEdit]) -> NextStep:
    snapshot = changed.cluster.snapshot
    versions = stored_versions(snapshot, [job.key])[job.key]
    causes = [edit.after.Version for edit in edits if edit.after is not None]
    worked = _working_versions(changed, job)
    revert = choose_revert(versions, causes, worked)
    attacks = []  # A malicious version has to be undone too, however well it ran.
    while revert.version is not None and is_malicious(snapshot, (*job.key, revert.version), "job_versions"):
        attacks.append(revert.version)
        revert = choose_revert(versions, [*causes, *attacks], worked)
    if revert.version is None and attacks:
        return review_step(changed, f"Version {attacks[0]} of job {changed.name}")
    if revert.version is None:
        return _inspection_step(job, revert.remark)
    target = next(version for version in versions if (version.get("Version") or 0) == revert.version)
    if _has_failed(changed, target.get("JobModifyIndex") or 0) or _was_rescheduling(changed, edits, revert.version):
        return _inspection_step(
            job, f"Job {changed.name} has also failed with version {revert.version}, so a revert may not help."
        )
    if group := _reduced_group(changed, job, target):
        text = f"A revert to version {revert.version} would stop allocations of group {group} that work."
        return _inspection_step(job, text)
    advice = f"{CORRECT} {changed.name}, or revert the job to version {revert.version}"
    if edits[-1].action.action == Verb.STOPPED or (len(edits) == 1 and is_off(edits[0].after)):
        verb = "stopped" if job.Stop else "turned off"
        advice = (
            f"Unless job {changed.name} was {verb} on purpose, start it again by reverting to version {revert.version}"
        )
    return _revert_step(job, revert, advice)


def _working_versions(changed: Outage, job: Job) -> list[int]:
    """Return the numbers of the versions whose processes ran until they were replaced, and never failed."""
    ran = {attempt.version for attempt in changed.attempts if attempt.length > MARGIN}
    ran.update(attempt.version for attempt in changed.successes)
    failed = {attempt.version for attempt in changed.attempts if attempt.fault is not None}
    # An update in place gives a later version to a process that started with an earlier one.
    first_failed = changed.failures[0].version if changed.failures else job.JobModifyIndex
    numbers = []
    for edit in changed.edits:
        if edit.after is not None and job.CreateIndex <= edit.version < first_failed and edit.version in ran - failed:
            numbers.append(edit.after.Version)
    return numbers


def _reduced_group(changed: Outage, job: Job, target: Record) -> str:
    """Return a task group that has more working allocations than an earlier version allows, or ""."""
    allocs = changed.cluster.allocs_of.get(job.key, ())
    counts = {group.get("Name"): group.get("Count") or 0 for group in target.get("TaskGroups") or () if group}
    for group in job.TaskGroups or ():
        if allocs and (count := counts.get(group.Name, 0)) < group.Count:
            slots = all_slots(changed.cluster, job, group, allocs)
            if sum(slot.state == "running" for slot in slots) > count:
                return group.Name
    return ""


def _has_failed(changed: Outage, version: int) -> bool:
    """Whether the present failures began with a version, or before it. `version` is a Raft index."""
    return any(0 < failure.version <= version for failure in changed.failures)


def _was_rescheduling(changed: Outage, edits: Sequence[JobEdit], version: int) -> bool:
    """Whether a version had a failed allocation when it was stopped. Its delayed evaluation outlasts the allocation."""
    stop = edits[0]
    if stop.action.action != Verb.STOPPED or stop.before is None or stop.before.Version != version:
        return False
    for evaluation in changed.cluster.evals_of.get(stop.before.key, ()):
        is_retry = (evaluation.TriggeredBy, evaluation.Status) == ("alloc-failure", "pending")
        if is_retry and evaluation.CreateIndex > stop.before.JobModifyIndex:
            return True
    return False


def _revert_step(job: Job, revert: Revert, advice: str) -> NextStep:
    text = f"{advice}. {revert.remark}" if revert.remark else f"{advice}:"
    # Otherwise the command waits for the promotion. For a system job, Nomad 1.11.3 monitors the failed deployment of
    # the bad version, and exits with 1 although the revert has worked.
    flags = ["-detach"] if revert.has_canaries or job.is_system else []
    command = _nomad_job_command("revert", job, str(revert.version), flags=flags)
    return NextStep(text, command, restores=job.key)
