"""The sentences that stand beside the confirmation of a restore or a rollback: what stops, and what is lost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from snapkit._internal.display.text import counted, listed
from snapkit.restore.planning.job_effect_prediction import DATA_LOST
from snapkit.restore.planning.job_effect_types import JobEffect, unsaved_allocations
from snapkit.restore.planning.object_effects import Effect
from snapkit.restore.planning.plan_types import PlanContent
from snapkit.restore.screens.plan_relocations import is_on_other_machines
from snapkit.restore.screens.plan_table import is_purged, job_names

MAX_IN_PROMPT = 20  # jobs that lose data
_NO_STOP = "No running job stops."
_PARTLY_DOWN = "partly down until restarted"


def count_sentence(count: int, noun: str, singular: str, plural: str = "") -> Iterator[str]:
    """Yield `1 job stops.` or `2 jobs stop.`, and nothing for a count of 0."""
    if count:
        predicate = plural if count > 1 and plural else singular
        yield f"{counted(count, noun)} {predicate}."


def restore_decision(plan: PlanContent, *, has_unknown_clients: bool) -> str:
    if not plan.jobs:
        return f"{plan.summary}. {restore_data_loss(plan)}".strip()
    if has_unknown_clients:
        return " ".join(_on_new_servers(plan))
    return " ".join([consequences(plan.jobs, plan.effects), *_without_missing_nodes(plan.jobs)])


def _on_new_servers(plan: PlanContent) -> Iterator[str]:
    if any(job.running or job.disks for job in plan.jobs):  # The servers have jobs of their own.
        yield consequences(plan.jobs, plan.effects)
    restored = sum(job.definition == "comes back" for job in plan.jobs)
    yield from count_sentence(restored, "job", "comes back", "come back")
    yield from _without_missing_nodes(plan.jobs)
    disks = sum(len(job.possible_disks) for job in plan.jobs)
    if is_on_other_machines(plan) and not disks:
        return
    yield from count_sentence(disks, "sticky disk", "may be DELETED unless saved")
    yield "Jobs that were stopped after the backup start again."
    yield "Tasks that were started after the backup will stop."
    yield "Jobs that were created after the backup are lost, so find their job files."


def _without_missing_nodes(jobs: Sequence[JobEffect]) -> Iterator[str]:
    starting = sum(any(each.nodes for each in job.relocations) for job in jobs)
    down = sum(any(not each.nodes for each in job.relocations) for job in jobs)
    parts = []
    if starting:
        parts.append(f"{counted(starting, 'job')} may start on the connected nodes")
    if down:
        parts.append(f"{counted(down, 'job')} will stay DOWN")
    if parts:
        yield f"If the missing nodes do not return, {', and '.join(parts)}."


def consequences(jobs: Sequence[JobEffect], effects: Sequence[Effect]) -> str:
    return " ".join([*_describe_stops(jobs), *_starts(jobs), *_describe_losses(jobs, effects)]) or _NO_STOP


def _describe_stops(jobs: Sequence[JobEffect]) -> Iterator[str]:
    """Count the jobs whose tasks stop. A job that is purged counts only among the losses."""
    disconnected = sum(bool(job.disconnected) for job in jobs)
    if not disconnected and not any(job.stopping for job in jobs):
        yield _NO_STOP
    stopping = [job for job in jobs if job.stopping and not is_purged(job)]
    entirely = [job for job in stopping if not job.kept]
    for_good = sum(job.ends for job in entirely)
    interrupted = sum(not job.ends and not job.is_down for job in entirely)
    down_already = [job for job in jobs if (job.is_down or job.now == "down") and not job.ends]
    stay_down = sum(bool(job.dead) and not job.kept for job in down_already)
    partly_down = {job.key for job in jobs if job.dead and job.kept and not job.is_batch}
    partly_stopped = sum(bool(job.kept) and job.key not in partly_down for job in stopping)
    yield from count_sentence(interrupted, "running job", "is interrupted", "are interrupted")
    yield from count_sentence(stay_down, "job", "stays down until restarted", "stay down until restarted")
    yield from count_sentence(len(partly_down), "job", f"is {_PARTLY_DOWN}", f"are {_PARTLY_DOWN}")
    yield from count_sentence(partly_stopped, "job", "is partly stopped", "are partly stopped")
    yield from count_sentence(for_good, "job", "stops for good", "stop for good")
    yield from count_sentence(disconnected, "job", "may keep running on disconnected nodes, unknown to Nomad")


def _starts(jobs: Sequence[JobEffect]) -> Iterator[str]:
    states = Counter(job.after for job in jobs if job.starts_again)
    yield from count_sentence(states["running"], "inactive job", "starts again", "start again")
    yield from count_sentence(states["down"], "more job" if states["running"] else "inactive job", "may start again")


def _describe_losses(jobs: Sequence[JobEffect], effects: Sequence[Effect]) -> Iterator[str]:
    deleted = Counter(effect.table for effect in effects if effect.happens == "goes away")
    yield from count_sentence(deleted["jobs"], "job", "is PURGED", "are PURGED")
    yield from count_sentence(deleted["variables"], "variable", "is DELETED", "are DELETED")
    disks = len(unsaved_allocations(jobs))
    yield from count_sentence(disks, "sticky disk", "is DELETED unless saved", "are DELETED unless saved")
    if volumes := sum(effect.table in ("csi_volumes", "host_volumes") for effect in effects):
        yield f"Check the storage of {counted(volumes, 'volume')} first."


def about_undo(plan: PlanContent, *, skip_safety_save: bool) -> str:
    """Say whether the restore can be undone. It promises an undo only if `Outcome.can_roll_back` will be true."""
    if skip_safety_save:
        return "Without a safety snapshot, the restore CAN'T be undone."
    if plan.has_new_servers:
        return "The restore can't be undone while nodes run the backup's jobs." if plan.live.get("empty") else ""
    if restore_data_loss(plan):
        return "You can undo the restore, but that brings back no unsaved disks."
    return "You can undo the restore."


def data_loss(jobs: Sequence[JobEffect], action: str) -> str:
    """Name the jobs whose sticky data is at risk. `action` is `restore` or `rollback`."""
    names = job_names(jobs)
    certain = [names[job.key] for job in jobs if job.unsaved_disks]
    possible = [names[job.key] for job in jobs if job.possible_disks]
    return " ".join(_loss_sentences(action, certain, possible))


def restore_data_loss(plan: PlanContent) -> str:
    if plan.jobs:
        return data_loss(plan.jobs, "restore")
    # Plans of earlier versions have only the findings.
    losses = [finding for finding in plan.report.finding_list if finding.check == DATA_LOST]
    certain = [loss.place for loss in losses if loss.severity == "error"]
    possible = [loss.place for loss in losses if loss.severity != "error"]
    return " ".join(_loss_sentences("restore", certain, possible))


def _loss_sentences(action: str, certain: Sequence[str], possible: Sequence[str]) -> Iterator[str]:
    if certain:
        yield f"The {action} DELETES the sticky disks of {listed(certain, MAX_IN_PROMPT)}, unless you save them."
    if possible:
        yield f"The {action} may DELETE the sticky disks of {listed(possible, MAX_IN_PROMPT)}, unless you save them."
