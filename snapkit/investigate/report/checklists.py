"""Collects the steps that the reader of the report should take, with their commands."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from itertools import cycle
from string import ascii_lowercase
from typing import NamedTuple

from snapkit._internal.display.incident_picture import capitalized
from snapkit._internal.display.text import counted, key_text, listed
from snapkit.errors import SnapshotError
from snapkit.investigate.report.evidence_files import EvidenceFile
from snapkit.investigate.report.facts import Incident, JobFacts
from snapkit.investigate.report.flagged_jobs import flagged_jobs
from snapkit.investigate.triage.links import exposure_lines
from snapkit.investigate.triage.lock_out import RotationStep
from snapkit.investigate.triage.rotation_list import Rotation, plan_rotation

MAX_OPEN = 5  # steps of a checklist before its fold
MAX_NAMES = 4  # in one step
#: Listing the secrets decodes every version of every job, which would double the time of a large report.
MAX_BYTES_FOR_SECRETS = 50_000_000  # of all states together
NO_LIMIT = "--limit 0 (in Python: rows=None)"


class ChecklistItem(NamedTuple):
    title: str
    text: str
    commands: Sequence[str] = ()
    names: str = ""  # of the objects that it is about
    objects: Sequence[tuple[str, str]] = ()  # the name and the description of each object to decide on


class Checklist(NamedTuple):
    """Steps with one aim."""

    title: str
    remark: str
    steps: Sequence[ChecklistItem]
    open_count: int = MAX_OPEN  # the steps before the fold


class LockOut(NamedTuple):
    """What to do if an urgent change was an attack."""

    rotation: Rotation = Rotation()
    has_secrets: bool = True  # False: it ends before the secrets
    problem: str = ""  # why it has no steps


def lock_out_of(incident: Incident) -> LockOut:
    """Return the lock-out, if a finding is urgent."""
    if not incident.urgent:
        return LockOut()
    has_secrets = sum(snapshot.meta.size for snapshot in incident.snapshots) <= MAX_BYTES_FOR_SECRETS
    try:
        return LockOut(plan_rotation(incident.snapshots, incident.log, with_secrets=has_secrets), has_secrets)
    except SnapshotError as error:
        return LockOut(problem=str(error))


def checklists(
    incident: Incident, files: Sequence[EvidenceFile], lock_out: LockOut, limit: int | None
) -> list[Checklist]:
    """Return the checklists that have steps, the most urgent first. `limit`: the number of items of a list."""
    used = [file for file in files if file.verdict in ("intact", "errors")]
    repair = Checklist(
        "Bring the jobs back", "Suggestions. Check each against the live cluster.", _repairs(incident, used)
    )
    ordered = [Checklist("Account for each change", "", _inquiries(incident, limit))]
    if incident.urgent:
        ordered.append(_lock_out_plan(incident, used, lock_out, limit))
    elif incident.to_review:
        ordered.append(_without_lock_out(incident))
    ordered.insert(0 if incident.leads_with_jobs else len(ordered), repair)
    ordered.append(Checklist("Check the evidence", "", _file_checks(files)))
    return [checklist for checklist in ordered if checklist.steps]


def _repairs(incident: Incident, files: Sequence[EvidenceFile]) -> list[ChecklistItem]:
    """Return one step for the jobs with the same cause and advice, and one for all that got no advice."""
    groups: dict[tuple[str, str, str], list[JobFacts]] = {}
    without_advice = []
    for job in incident.in_trouble:
        explanation = job.explanation
        if explanation is None or not explanation.advice:
            without_advice.append(job)
            continue
        problem = explanation.cause.headline if explanation.cause else job.reason
        if explanation.cause and explanation.cause.verb == "changed" and explanation.cause.difference:
            problem += f" ({explanation.cause.difference})"
        groups.setdefault((problem, explanation.advice, explanation.command), []).append(job)
    steps = []
    for (problem, advice, command), jobs in groups.items():
        steps.append(ChecklistItem(f"{_names(jobs)}: {problem}", advice, [command] if command else []))
    if without_advice:
        job_name = key_text(without_advice[0].key)
        command = " ".join(["snapkit why", shlex.quote(job_name), *(file.argument for file in files)])
        can_be_pasted = job_name.isprintable() and not job_name.startswith("-")
        text = "This page has no next step. To see what the snapshots know about a job:"
        steps.append(ChecklistItem(_names(without_advice), text, [command] if can_be_pasted else []))
    return steps


def _names(jobs: Sequence[JobFacts]) -> str:
    return listed([job.name for job in jobs], MAX_NAMES)


def _inquiries(incident: Incident, limit: int | None) -> list[ChecklistItem]:
    steps = []
    for number, finding in list(incident.to_review.items())[:limit]:
        commands = [finding.advice] if finding.advice else []
        text = finding.why
        if finding.exposure is not None:
            text = " ".join([text, *exposure_lines(finding.exposure)])
        steps.append(ChecklistItem(f"{number}. {capitalized(finding.subject)}", text, commands))
    if unlisted := len(incident.to_review) - len(steps):
        steps.append(ChecklistItem(f"{counted(unlisted, 'more change')} to review", f"To see all, use {NO_LIMIT}."))
    return steps


def _without_lock_out(incident: Incident) -> Checklist:
    step = ChecklistItem("Use the runbook lost-token", "It has the lock-out, which stops all automation.")
    if not incident.has_tokens:
        step = ChecklistItem("Restrict access to the API, and enable ACLs", "No snapshot has an ACL token.")
    return Checklist("If nobody can account for a change", "No finding is urgent.", [step])


def _lock_out_plan(
    incident: Incident, files: Sequence[EvidenceFile], lock_out: LockOut, limit: int | None
) -> Checklist:
    """Return the checklist against an attack, with the call that lists what the page lacks."""
    title = "If nobody can account for a change: lock out, in this order"
    if lock_out.problem:
        return Checklist(
            title, "", [ChecklistItem("The steps are missing. Use the runbook lost-token", lock_out.problem)]
        )
    steps = [_lock_out_step(incident, step, limit) for step in lock_out.rotation.lock_out]
    for step in lock_out.rotation.others:
        names = listed([row.label or row.what for row in step.rows], MAX_NAMES)
        steps.append(ChecklistItem(step.title, step.text, names=names))
    arguments = [repr(file.source) for file in files]
    if incident.log is not None:
        arguments.append(f"log={incident.log.source!r}")
    call = f"snapkit.rotation_list({', '.join(arguments)})"
    if not lock_out.has_secrets:
        text = "The snapshots are too large for this page to list the secrets. In Python:"
        steps.append(ChecklistItem("Rotate all other secrets", text, [call]))
    elif limit is not None and len(lock_out.rotation.rows) > limit:
        steps.append(
            ChecklistItem("Work through the whole list", "This page has only its first rows. In Python:", [call])
        )
    assumption = "Assumes that a management token leaked." if incident.has_tokens else "No snapshot has an ACL token."
    return Checklist(title, assumption, _lettered(steps), len(steps))


def _lock_out_step(incident: Incident, step: RotationStep, limit: int | None) -> ChecklistItem:
    commands = list(filter(None, (step.command, *step.forms)))
    if not step.stops_jobs:
        return ChecklistItem(step.title, step.text, commands)
    objects = [(f"{row.kind} {row.name}", f"{row.why}: {row.what}") for row in step.rows]
    for job in flagged_jobs(incident):
        finding = incident.findings[job.number - 1]
        objects.append((f"job {job.name}", f"{finding.title} (see {job.number})"))
    shown = objects[:limit]
    if unlisted := len(objects) - len(shown):
        shown.append((counted(unlisted, "more object"), f"To see all, use {NO_LIMIT}."))
    return ChecklistItem(step.title, step.text, commands, objects=shown)


def _lettered(steps: Sequence[ChecklistItem]) -> list[ChecklistItem]:
    """Put steps in order with letters, because numbers refer to findings."""
    lettered = []
    for letter, step in zip(cycle(ascii_lowercase), steps):
        lettered.append(step._replace(title=f"{letter}. {step.title}"))
    return lettered


def _file_checks(files: Sequence[EvidenceFile]) -> list[ChecklistItem]:
    steps = []
    for file in files:
        if file.verdict in ("damaged", "errors"):
            problem = "is damaged" if file.verdict == "damaged" else "failed verification"
            steps.append(
                ChecklistItem(f"{file.name} {problem}", "To see what is wrong:", [f"snapkit verify {file.argument}"])
            )
    return steps
