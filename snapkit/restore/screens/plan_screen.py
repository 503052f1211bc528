"""Builds the screens of a plan and of a rollback: the steps before it, and the decision."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.remedies import remedy
from snapkit.errors import as_sentence
from snapkit.findings import COPY
from snapkit.restore.messages import nomad_command
from snapkit.restore.planning.impact import Effect
from snapkit.restore.planning.job_effect import JobEffect
from snapkit.restore.planning.node_effects import DATA_LOST
from snapkit.restore.planning.node_findings import NEW_SERVERS
from snapkit.restore.planning.plan_content import PlanContent
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.numbering import steps_on_new_servers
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
from snapkit.restore.sticky.disk_commands import save_commands, sticky_recipe

MAX_LISTED = 5  # names in a step
MAX_IN_PROMPT = 20  # jobs that lose data
#: These checks always have findings on new servers without jobs and variables. One sentence stands for them.
_EXPECTED_IF_EMPTY = (
    *("preflight.other-cluster", "preflight.node-ghost", "preflight.watchers"),
    *("preflight.root-keys", "preflight.tokens", "preflight.policies"),
)
#: `recover` brings the objects of these tables back as they were. Tokens and roles would get new secrets and IDs.
_RECOVERED_UNCHANGED = ("jobs", "variables", "namespaces", "node_pools", "acl_policies")
#: Nomad's defaults, in client/gc.go. A snapshot has neither these settings nor the usage.
_COLLECTED_AT_ONCE = (
    "A client above a GC limit, such as 80% of its disk, deletes the data of stopped tasks: there, also save it before."
)
#: The errors that stop a restore, but not `recover`.
_ONLY_OF_RESTORE = (DATA_LOST, "preflight.token-lost", "preflight.disk")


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
    location = _location(plan)
    name = backup[0] if backup else Path(plan.archive["source"]).name  # a plan stores the absolute path
    backup = backup or [plan.archive["source"]]
    expected = expected_checks(plan)
    table = job_table(plan.jobs, every_job=every_job)
    objects = object_lines(plan.effects, plan.jobs, expected)
    blocking = plan.errors([DATA_LOST, *accept])
    findings = [error for error in plan.errors([DATA_LOST]) if error.check in accept]
    findings += not_shown(plan.report.finding_list, plan.jobs, plan.effects)
    findings = [finding for finding in findings if finding.check not in expected]

    commands = _commands(plan.jobs)
    steps = list(_steps(plan.jobs, "A rollback does not bring deleted disks back.", "Restore."))
    if has_unknown_clients(plan):
        if is_on_other_machines(plan):
            steps.append(Line("Unless the backup's clients will connect to these servers, only step 2 applies."))
        steps += steps_on_new_servers(plan)
    if any(job.possible_disks for job in plan.jobs):
        commands = [*sticky_recipe(location, plan.archive["sha256"], plan.archive.get("clients", ())), *commands]
    return PlanScreen(
        title=_title(plan, name),
        preface=list(_preface(plan)),
        errors=list(error_lines(blocking)),
        losses=objects.losses,
        table=table,
        rest=_rest(plan.jobs, table, objects.others, every_job),
        relocations=list(plan_relocations(plan, every_job=every_job)),
        warnings=[
            *deployment_lines(plan.jobs),
            *objects.warnings,
            *warning_lines(findings, backup[0] if location else ""),
        ],
        steps=steps,
        commands=commands,
        alternative=list(_alternative(plan, backup if location else (), is_large=table.is_folded)),
        decision=f"Blocked by {counted(len(blocking), 'error')}." if blocking else f"Plan: {_decision(plan)}",
        data_loss=_data_loss(plan.jobs) or _data_loss_of_findings(plan),
    )


def rollback_screen(
    plan: PlanContent, address: str, saved: datetime | None, effects: Sequence[Effect], jobs: Sequence[JobEffect]
) -> PlanScreen:
    """Return the screen for the rollback of a plan's restore. The effects are those of the rollback."""
    table = job_table(jobs)
    objects = object_lines(effects, jobs)
    preface = [Line("The current state, with its ACL tokens, is saved and then replaced.")]
    if any(finding.check == DATA_LOST for finding in plan.report.finding_list):
        preface.append(Line("Disks that the restore deleted do NOT come back."))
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
        steps=list(_steps(jobs, "Do steps 1 and 2 in another terminal.", "Roll back.")),
        commands=_commands(jobs),
        alternative=(),
        decision=f"Rollback: {_consequences(jobs, effects)}",
        data_loss=_data_loss(jobs),
    )


def _stopped_for_restore(plan: PlanContent, jobs: Sequence[JobEffect]) -> Iterator[Line]:
    """Warn about the jobs that the plan had the operator stop. The safety snapshot was saved after that."""
    writers = {job.key for job in plan.jobs if job.disks and job.running}
    names = job_names(jobs)
    if stopped := [names[job.key] for job in jobs if job.key in writers and job.ends and job.after == "stopped"]:
        text = (
            f"Stopped for the restore, so the rollback leaves them STOPPED, and can't put their data back: "
            f"{listed(stopped, MAX_IN_PROMPT)}. To keep their disks, deploy the newer versions instead of rolling back."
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


def _location(plan: PlanContent) -> str:
    """Return the backup's path or URL, or "" if it was a stream."""
    source = plan.archive["source"]
    return source if "://" in source or Path(source).is_absolute() else ""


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


def _numbered(steps: Sequence[str]) -> list[Line]:
    return [Line(f"{number}. {step}", "item") for number, step in enumerate(steps, 1)]


def _steps(jobs: Sequence[JobEffect], heading: str, upload: str) -> Iterator[Line]:
    """Yield what to do before the upload, for the effects that are certain."""
    names = job_names(jobs)
    nodes: set[str] = set()
    for job in jobs:
        # The restart for a CSI claim is in a footnote.
        if job.agent_restart and job.agent_restart.reason != "csi-claim" and not job.may_be_replaced:
            nodes.update(job.agent_restart.nodes)
    if nodes:
        yield Line(f"Check that you can restart the agents of {_few(sorted(nodes), 'node')}.")
    writers = [names[job.key] for job in jobs if job.disks]
    if not writers:
        return
    yield Line(heading)
    yield from _stop_step(_few(writers, "job"), _stop_commands(jobs))
    save = f"2. Save {counted(sum(len(job.disks) for job in jobs), 'disk')}."
    if any(job.waits_for_data for job in jobs):
        save += f" {remedy('restart_no_job_yet')}"
    yield Line(save, "item")
    yield Line(f"3. {upload}", "item")


def _stop_step(writers: str, commands: Sequence[str]) -> Iterator[Line]:
    if not commands:
        yield Line(f"1. Check that the tasks of {writers} have ended.", "item")
        return
    step = f"1. Stop the writes to {writers}, and let the tasks end. {_COLLECTED_AT_ONCE}"
    if len(commands) > MAX_LISTED:
        yield Line(f"{step} The commands begin with these stops.", "item")
        return
    yield Line(step, "item")
    for command in commands:
        yield Line(command, "command")


def _stop_commands(jobs: Sequence[JobEffect]) -> list[str]:
    writers = [job for job in jobs if job.disks and job.running]
    return [nomad_command("job stop", job.id, namespace=job.namespace, detach=True) for job in writers]


def _commands(jobs: Sequence[JobEffect]) -> list[str]:
    """Return the commands that are too long for a step."""
    stops = _stop_commands(jobs)
    if len(stops) > MAX_LISTED:
        return [*stops, "", *save_commands(jobs)]
    return save_commands(jobs)


def _alternative(plan: PlanContent, backup: Sequence[str], *, is_large: bool) -> Iterator[Line]:
    """Point to `recover` if the cluster works. There is a command only if it reverts all that the restore would."""
    is_copy = any(finding.check == COPY for finding in plan.report.finding_list)
    is_disconnected = any(job.disconnected for job in plan.jobs)
    # Servers that fell behind lack allocations that still run. `recover` would replace them, with empty disks.
    is_behind = any(finding.check == "preflight.ahead" for finding in plan.report.finding_list)
    if plan.has_new_servers or is_behind or is_copy or is_disconnected or plan.errors(_ONLY_OF_RESTORE):
        return
    effects = [effect for effect in plan.effects if effect.table != "scaling_policies"]  # A job has its policies.
    effects = [effect for effect in effects if not effect.is_replicated]
    runs_again = {job.key for job in plan.jobs if job.is_batch and job.after != "idle"}
    objects = []
    for effect in effects:
        is_safe = effect.table != "jobs" or effect.key not in runs_again
        if is_safe and effect.table in _RECOVERED_UNCHANGED and effect.happens != "goes away":
            objects.append(key_text((effect.table, *effect.key)))
    if not objects:
        return
    if backup and len(objects) == len(effects) <= MAX_LISTED:
        yield Line("This would do, without a restore:")
        yield Line(shell_line(["snapkit", "recover", *backup, *objects, "--overwrite"]), "command")
    elif is_large or not any(job.definition == "goes away" for job in plan.jobs):  # `recover` deletes nothing.
        yield Line(remedy("recover_some"))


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
        parts.append(f"{_subject(starting, 'job', 'start')} on the connected ones")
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
    if disks := sum(len(job.disks) for job in jobs):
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
        [names[job.key] for job in jobs if job.disks], [names[job.key] for job in jobs if job.possible_disks]
    )


def _data_loss_of_findings(plan: PlanContent) -> str:
    losses = [finding for finding in plan.report.finding_list if finding.check == DATA_LOST]
    certain = [loss.place for loss in losses if loss.severity == "error"]
    possible = [loss.place for loss in losses if loss.severity != "error"]
    return _about_loss(certain, possible)


def _about_loss(certain: Sequence[str], possible: Sequence[str]) -> str:
    sentences = []
    if certain:
        sentences.append(f"It DELETES the sticky disks of {listed(certain, MAX_IN_PROMPT)}.")
    if possible:
        sentences.append(f"It may DELETE the sticky disks of {listed(possible, MAX_IN_PROMPT)}.")
    if sentences:
        sentences.append("snapkit can't tell whether you saved them.")
    return " ".join(sentences)
