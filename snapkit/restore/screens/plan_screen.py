"""Builds the screens of a plan and of a rollback: the steps before it, and the decision."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.text import counted, listed
from snapkit._internal.remedies import remedy
from snapkit.archive import describe
from snapkit.errors import as_sentence
from snapkit.findings import COPY
from snapkit.restore.planning.impact import Effect
from snapkit.restore.planning.job_effect import JobEffect, unsaved_allocations
from snapkit.restore.planning.lock_outs import warning_text
from snapkit.restore.planning.node_effects import DATA_LOST
from snapkit.restore.planning.node_findings import NEW_SERVERS
from snapkit.restore.planning.plan_content import PlanContent, location_of
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.numbering import steps_on_new_servers, steps_on_old_servers
from snapkit.restore.screens.plan_alternative import alternative_lines
from snapkit.restore.screens.plan_layout import PlanScreen
from snapkit.restore.screens.plan_relocations import is_on_other_machines, plan_relocations, relocation_lines
from snapkit.restore.screens.plan_table import JobTable, job_names, job_table
from snapkit.restore.screens.plan_warnings import (
    deployment_lines,
    error_lines,
    not_shown,
    object_lines,
    warning_lines,
)
from snapkit.restore.sticky.script import StickyScript

MAX_LISTED = 5  # names in a step
MAX_IN_PROMPT = 20  # jobs that lose data
#: These checks always have findings on new servers without jobs and variables. One sentence stands for them.
_EXPECTED_IF_EMPTY = (
    *("preflight.other-cluster", "preflight.node-ghost", "preflight.watchers"),
    *("preflight.root-keys", "preflight.tokens", "preflight.policies"),
)


def plan_screen(
    plan: PlanContent, *, backup: Sequence[str] = (), accept: Collection[str] = (), every_job: bool = False
) -> PlanScreen:
    """Return the screen of a plan.

    Args:
        plan: The plan. One of an earlier version has no jobs, so all its findings become lines.
        backup: The backup as it was typed, and the options that open it.
        accept: The checks whose errors are shown as warnings.
        every_job: Give each job its own row.
    """
    location = location_of(plan)
    source = describe(plan.archive["source"])
    name = describe(backup[0]) if backup else Path(source).name  # a plan stores the absolute path
    backup = backup or [source]
    expected = expected_checks(plan)
    table = job_table(plan.jobs, every_job=every_job)
    objects = object_lines(plan.effects, plan.jobs, expected)
    blocking = plan.errors([DATA_LOST, *accept])
    findings = [error for error in plan.errors([DATA_LOST]) if error.check in accept]
    findings += not_shown(plan.report.finding_list, plan.jobs, plan.effects)
    findings = [finding for finding in findings if finding.check not in expected]

    steps = list(_agent_check(plan.jobs))
    if has_unknown_clients(plan):
        if is_on_other_machines(plan):
            steps.append(Line("Unless the backup's clients will connect to these servers, only step 2 applies."))
        steps += steps_on_new_servers(plan)
    elif any(job.disks for job in plan.jobs):
        steps += steps_on_old_servers(plan.jobs, "Restore.")
    needs_script = any(job.possible_disks or job.unsaved_disks for job in plan.jobs)
    return PlanScreen(
        title=_title(plan, name),
        preface=list(_preface(plan)),
        errors=list(error_lines(blocking)),
        losses=objects.losses,
        table=table,
        rest=_rest(plan.jobs, table, objects.others, every_job),
        relocations=list(plan_relocations(plan, every_job=every_job)),
        warnings=[
            *_older_disks(plan.jobs),
            *deployment_lines(plan.jobs),
            *objects.warnings,
            *warning_lines(findings, backup[0] if location else ""),
        ],
        steps=steps,
        commands=StickyScript.of_restore(plan).lines() if needs_script else (),
        alternative=list(alternative_lines(plan, backup if location else (), is_large=table.is_folded)),
        decision=f"Blocked by {counted(len(blocking), 'error')}." if blocking else f"Plan: {_decision(plan)}",
        data_loss=_data_loss(plan.jobs) if plan.jobs else _data_loss_of_findings(plan),
        unsaved_disks=unsaved_allocations(plan.jobs),
        lock_out=warning_text(plan.report.finding_list),
    )


def rollback_screen(
    plan: PlanContent,
    address: str,
    saved: datetime | None,
    effects: Sequence[Effect],
    jobs: Sequence[JobEffect],
    script: Sequence[str] = (),
    lock_out: str = "",
) -> PlanScreen:
    """Return the screen for the rollback of a plan's restore. The effects are those of the rollback."""
    table = job_table(jobs)
    objects = object_lines(effects, jobs)
    preface = [Line("The current state, with its ACL tokens, is saved and then replaced.")]
    if any(finding.check == DATA_LOST for finding in plan.report.finding_list):
        preface.append(Line("Only those sticky disks come back that were saved for the restore."))
    if any(disk.allocation == disk.to_allocation for job in jobs for disk in job.disks):
        preface.append(Line("The rollback needs the restore's copies, alloc/*.keep. snapkit can't see if they exist."))
    steps = list(_agent_check(jobs))
    if any(job.disks for job in jobs):
        steps += steps_on_old_servers(jobs, "Roll back.")
    when = f"{format_time(saved, seconds=False)} UTC, " if saved else ""
    return PlanScreen(
        title=f"Roll back {address} to {when}just before the restore",
        preface=preface,
        errors=(),
        losses=objects.losses,
        table=table,
        rest=_rest(jobs, table, objects.others, can_unfold=False),
        relocations=list(relocation_lines(jobs, ())),
        warnings=[*_stopped_for_restore(plan, jobs), *deployment_lines(jobs), *objects.warnings],
        steps=steps,
        commands=script if unsaved_allocations(jobs) else (),
        alternative=(),
        decision=f"Rollback: {_consequences(jobs, effects)}",
        data_loss=_data_loss(jobs),
        unsaved_disks=unsaved_allocations(jobs),
        lock_out=lock_out,
    )


def _stopped_for_restore(plan: PlanContent, jobs: Sequence[JobEffect]) -> Iterator[Line]:
    """Warn about the jobs that were stopped after the plan. The safety snapshot was saved after that."""
    writers = {job.key for job in plan.jobs if job.disks and job.running}
    names = job_names(jobs)
    if stopped := [names[job.key] for job in jobs if job.key in writers and job.ends and job.after == "stopped"]:
        text = (
            f"Stopped for the restore, so the rollback leaves them STOPPED, and can't put their data back: "
            f"{listed(stopped, MAX_IN_PROMPT)}. To keep their disks, deploy the newer versions instead of rolling back."
        )
        yield Line(text, "warning")


def _older_disks(jobs: Sequence[JobEffect]) -> Iterator[Line]:
    """Warn about the replicas that have two disks, of which the newer one wins."""
    disks = [disk for job in jobs for disk in job.disks if disk.started_empty]
    if names := [f"{disk.name} (on {disk.to_node or disk.node})" for disk in disks]:
        text = (
            f"These replicas may have started with an empty disk after the backup, and left their earlier one behind: "
            f"{listed(names, MAX_IN_PROMPT)}. `put-back` moves that aside for the newer disk, and prints where it is."
        )
        yield Line(text, "warning")


def has_unknown_clients(plan: PlanContent) -> bool:
    """Whether the servers are new, and the backup has clients whose tasks they can't see."""
    return any(finding.check == NEW_SERVERS for finding in plan.report.finding_list)


def expected_checks(plan: PlanContent) -> Collection[str]:
    """Return the checks whose warnings only follow from the fact that the servers or the clients are new."""
    if _is_empty_cluster(plan):
        return _EXPECTED_IF_EMPTY
    return ("preflight.node-ghost",) if is_on_other_machines(plan) else ()


def _is_empty_cluster(plan: PlanContent) -> bool:
    return plan.archive["cluster_id"] != plan.live["cluster_id"] and bool(plan.live.get("empty"))


def _title(plan: PlanContent, name: str) -> str:
    try:
        created = datetime.fromisoformat(plan.archive["created"] or "").astimezone(UTC)
        taken = f"{format_time(created, seconds=False)} UTC"
    except (ValueError, OverflowError):
        taken = "age unknown"
    if _is_empty_cluster(plan):
        return f"Restore {name} ({taken}) into NEW, EMPTY servers at {plan.live['address']}"
    cluster = f", cluster {plan.confirmation}" if plan.live["cluster_id"] else ""
    return f"Restore {name} ({taken}) into {plan.live['address']}{cluster}"


def _preface(plan: PlanContent) -> Iterator[Line]:
    if _is_empty_cluster(plan):
        yield Line("The servers get the backup's cluster ID, clients, ACLs and keys.")
    elif plan.live.get("secondary"):
        yield Line("All newer writes of this region are reverted, local ACL tokens included.")
    else:
        yield Line("All newer writes are reverted, ACL tokens included.")
    if has_unknown_clients(plan) and any(job.now != "unknown" or job.relocations for job in plan.jobs):
        yield Line("These servers can't see what the backup's clients run, so their jobs have the worst case.")
    elif has_unknown_clients(plan):
        yield Line("What runs now is unknown. A row applies only IF its job was released or rescheduled since.")
    for finding in plan.report.finding_list:
        if finding.check == COPY:
            yield Line(as_sentence(finding.message), "warning")


def _rest(
    jobs: Sequence[JobEffect],
    table: JobTable,
    objects: Sequence[Line],
    every_job: bool = False,
    *,
    can_unfold: bool = True,
) -> list[Line]:
    others = [job for job in jobs if not job.is_affected]
    noun = "other job" if table.rows else "job"
    sentences = []
    if not every_job and (running := sum(bool(job.running) for job in others)):
        sentences.append(f"{_subject(running, noun, 'keep')} running.")
    if finished := sum(bool(job.finished) for job in others):
        sentences.append(f"{_subject(finished, noun, 'lose')} the logs of finished allocations.")
    if any(job.stopping and (job.volumes or job.csi_claims) for job in jobs):
        sentences.append("Each job that stops loses its logs.")
    if table.is_folded and can_unfold:
        sentences.append(remedy("every_job"))
    lines = [Line(" ".join(sentences), "item")] if sentences else []
    return [*lines, *objects]


def _subject(count: int, noun: str, verb: str) -> str:
    """Return `1 job stops` or `2 jobs stop`."""
    return f"{counted(count, noun)} {verb}{'s' if count == 1 else ''}"


def _few(names: Sequence[str], noun: str) -> str:
    return ", ".join(names) if len(names) <= MAX_LISTED else counted(len(names), noun)


def _agent_check(jobs: Sequence[JobEffect]) -> Iterator[Line]:
    """Name the agents that are certain to need a restart."""
    nodes: set[str] = set()
    for job in jobs:
        # The restart for a CSI claim is in a footnote.
        if job.agent_restart and job.agent_restart.reason != "csi-claim" and not job.may_be_replaced:
            nodes.update(job.agent_restart.nodes)
    if nodes:
        yield Line(f"Check that you can restart the agents of {_few(sorted(nodes), 'node')}.")


def _decision(plan: PlanContent) -> str:
    if not plan.jobs:
        return f"{plan.summary}. {_data_loss_of_findings(plan)}".strip()
    if not has_unknown_clients(plan):
        return " ".join([_consequences(plan.jobs, plan.effects), *_without_clients(plan.jobs)])
    restored = sum(job.definition == "comes back" for job in plan.jobs)
    sentences = [f"{_subject(restored, 'job', 'come')} back."] if restored else []
    if any(job.running or job.disks for job in plan.jobs):  # The servers have jobs of their own.
        sentences.insert(0, _consequences(plan.jobs, plan.effects))
    sentences += _without_clients(plan.jobs)
    if is_on_other_machines(plan) and not any(job.possible_disks for job in plan.jobs):
        return " ".join(sentences)
    if possible := sum(len(job.possible_disks) for job in plan.jobs):
        sentences.append(f"{counted(possible, 'sticky disk')} may be DELETED unless saved.")
    sentences.append("Jobs stopped since start again. Newer tasks will stop, and new jobs vanish: collect their files.")
    return " ".join(sentences)


def _without_clients(jobs: Sequence[JobEffect]) -> Iterator[str]:
    starting = sum(any(each.nodes for each in job.relocations) for job in jobs)
    down = sum(any(not each.nodes for each in job.relocations) for job in jobs)
    parts = []
    if starting:
        parts.append(f"{counted(starting, 'job')} may start on the connected ones")
    if down:
        parts.append(f"{_subject(down, 'job', 'stay')} DOWN")
    if parts:
        yield f"If the missing clients do not return, {', and '.join(parts)}."


def _consequences(jobs: Sequence[JobEffect], effects: Sequence[Effect]) -> str:
    stopping = [job for job in jobs if job.stopping and not job.kept]
    parts = []
    if stopping:
        for_good = sum(job.ends for job in stopping)
        parts.append(_subject(len(stopping), "job", "stop") + (f" ({for_good:,} for good)" if for_good else ""))
    if partly := sum(bool(job.stopping and job.kept) for job in jobs):
        parts.append(f"{_subject(partly, 'job', 'stop')} in part")
    if disconnected := sum(bool(job.disconnected) for job in jobs):
        parts.append(f"{counted(disconnected, 'job')} may keep running unlisted")
    if not parts:
        parts.append("no running job stops")
    if starting := sum(job.starts_again for job in jobs):
        parts.append(f"{_subject(starting, 'job', 'start')} again")
    if disks := len(unsaved_allocations(jobs)):
        parts.append(f"{counted(disks, 'sticky disk')} {'is' if disks == 1 else 'are'} DELETED unless saved")

    text = f"{', '.join(parts)}."
    if deleted := _deleted(effects):
        text += f" It DELETES {deleted}."
    if volumes := sum(effect.table in ("csi_volumes", "host_volumes") for effect in effects):
        return f"{text} Check the storage of {counted(volumes, 'volume')} first."
    if any(job.disks or job.possible_disks or job.may_lack_disk for job in jobs):
        return text
    return f"{text} No sticky disk is deleted."


def _deleted(effects: Sequence[Effect]) -> str:
    """Return `1 job and 8 variables`, or ""."""
    counts = Counter(effect.table for effect in effects if effect.happens == "goes away")
    nouns = {"jobs": "job", "variables": "variable"}
    return " and ".join(counted(counts[table], noun) for table, noun in nouns.items() if counts[table])


def _data_loss(jobs: Sequence[JobEffect]) -> str:
    names = job_names(jobs)
    return _about_loss(
        [names[job.key] for job in jobs if job.unsaved_disks], [names[job.key] for job in jobs if job.possible_disks]
    )


def _data_loss_of_findings(plan: PlanContent) -> str:
    losses = [finding for finding in plan.report.finding_list if finding.check == DATA_LOST]
    certain = [loss.place for loss in losses if loss.severity == "error"]
    possible = [loss.place for loss in losses if loss.severity != "error"]
    return _about_loss(certain, possible)


def _about_loss(certain: Sequence[str], possible: Sequence[str]) -> str:
    sentences = []
    if certain:
        sentences.append(f"It DELETES the sticky disks of {listed(certain, MAX_IN_PROMPT)}, unless you save them.")
    if possible:
        sentences.append(f"It may DELETE the sticky disks of {listed(possible, MAX_IN_PROMPT)}.")
        sentences.append("snapkit can't tell whether you saved them.")
    return " ".join(sentences)
