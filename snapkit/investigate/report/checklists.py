"""Collects the steps that the reader of the report should take, with their commands."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import NamedTuple

from snapkit._internal.display.text import capitalized, counted, key_text, listed
from snapkit._internal.urls import as_argument
from snapkit.investigate.report.evidence_files import EvidenceFile
from snapkit.investigate.report.facts import Incident, JobFacts
from snapkit.investigate.report.later_lock_out import later_lock_out
from snapkit.investigate.report.sections import NO_LIMIT
from snapkit.investigate.report.ways_in import LockOut, differing_objects, other_ways_in
from snapkit.investigate.triage.finding_links import exposure_lines

MAX_OPEN = 5  # steps of a checklist before its fold
MAX_NAMES = 4  # in one step
LOCK_OUT_COST = "A lock-out deletes all tokens, so logins, CI and backups stop."


class ChecklistItem(NamedTuple):
    title: str
    text: str
    commands: Sequence[str] = ()
    objects: Sequence[tuple[str, str]] = ()  # the name and the description of each object to decide on
    details: Sequence[str] = ()  # the facts before `text`, one for each line


class Checklist(NamedTuple):
    """Steps with one aim."""

    title: str
    remark: str
    steps: Sequence[ChecklistItem]
    open_count: int = MAX_OPEN  # the steps before the fold


_USE_RUNBOOK = ChecklistItem(
    "Lock out with the runbook lost-token",
    f'{LOCK_OUT_COST} Set `leaked = "management"`, and `baseline` to a backup that you know to be clean.',
)
_WITHOUT_ACLS = ChecklistItem(
    "Restrict access to the API",
    "No snapshot has an ACL token. snapkit's `docs/lock-out.md#without-acls` has the steps without ACLs.",
)


def checklists(
    incident: Incident, files: Sequence[EvidenceFile], lock_out: LockOut, limit: int | None
) -> list[Checklist]:
    """Return the checklists that have steps, the most urgent first. `limit`: the number of items of a list."""
    used = [file for file in files if file.verdict in ("intact", "errors")]
    remark = "Suggestions. Check each against the live cluster."
    precautions = _repair_items(incident.at_risk, used)
    repairs = [
        Checklist("Bring the jobs back", remark, _repair_items(incident.in_trouble, used)),
        Checklist("Repair the jobs that would not start again", remark, precautions, len(precautions)),
    ]
    inquiries = _inquiry_items(incident, limit)
    review = Checklist("Account for each change", "", inquiries, len(inquiries))
    ordered = [*repairs, review] if incident.leads_with_jobs else [review, *repairs]
    if incident.to_review or incident.unflagged or lock_out.differences or lock_out.problem:
        ordered.append(_lock_out(incident, used, lock_out, limit))
    ordered.append(Checklist("Check the evidence", "", _file_checks(files)))
    return [checklist for checklist in ordered if checklist.steps]


def _repair_items(to_repair: Sequence[JobFacts], files: Sequence[EvidenceFile]) -> list[ChecklistItem]:
    """Return one step for the jobs with the same cause and advice, and one for all that got no advice."""
    groups: dict[tuple[str, str, str], list[JobFacts]] = {}
    without_advice = []
    for job in to_repair:
        explanation = job.explanation
        if explanation is None or not explanation.advice:
            without_advice.append(job)
            continue
        problem = explanation.diagnosis or (job.reason if job.is_in_trouble else job.obstacle)
        if cause := job.cause:
            problem = f"{cause.role}: {cause.headline}"
        groups.setdefault((problem, explanation.advice, explanation.command), []).append(job)
    steps = []
    for (problem, advice, command), jobs in groups.items():
        steps.append(
            ChecklistItem(
                _jobs_phrase(jobs), advice, [command] if command else [], details=[f"{capitalized(problem)}."]
            )
        )
    if without_advice:
        job_name = key_text(without_advice[0].key)
        command = " ".join(["snapkit why", shlex.quote(job_name), *(file.argument for file in files)])
        can_be_pasted = job_name.isprintable() and not job_name.startswith("-")
        text = "This page has no next step. To see what the snapshots know about a job:"
        steps.append(ChecklistItem(_jobs_phrase(without_advice), text, [command] if can_be_pasted else []))
    return steps


def _jobs_phrase(jobs: Sequence[JobFacts]) -> str:
    return f"{'Job' if len(jobs) == 1 else 'Jobs'} {listed([job.name for job in jobs], MAX_NAMES)}"


def _inquiry_items(incident: Incident, limit: int | None) -> list[ChecklistItem]:
    steps = []
    for number, finding in list(incident.to_review.items())[:limit]:
        commands = [finding.advice] if finding.advice else []
        details = [] if finding.exposure is None else list(exposure_lines(finding.exposure))
        steps.append(ChecklistItem(f"{number}. {finding.named_title}", finding.why, commands, details=details))
    if unlisted := len(incident.to_review) - len(steps):
        steps.append(ChecklistItem(f"{counted(unlisted, 'more finding')} to review", f"To see all, use {NO_LIMIT}."))
    return steps


def _lock_out(incident: Incident, files: Sequence[EvidenceFile], lock_out: LockOut, limit: int | None) -> Checklist:
    """Return the pointer to the runbook, and the objects to decide on."""
    steps = [_USE_RUNBOOK if incident.has_tokens else _WITHOUT_ACLS]
    if earlier := later_lock_out(incident):
        text = f"{earlier} If it is, verify it with the runbook lost-token. If not, lock out with that runbook."
        text += f" {LOCK_OUT_COST}"
        steps = [ChecklistItem("Check the lock-out that came after the errors", text)]
    if lock_out.problem:
        steps.append(ChecklistItem("The list of objects is missing", lock_out.problem))
    if differences := list(differing_objects(incident, lock_out)):
        title = f"Account for {counted(len(differences), 'difference')} from the first snapshot"
        text = "These objects give access or run code, so they could leak new secrets. Ordinary releases are included."
        steps.append(ChecklistItem(title, text, objects=_limit_objects(differences, limit)))
    if others := list(dict.fromkeys(other_ways_in(incident, lock_out))):
        text = "These objects are new, changed or flagged, or they give access without a token."
        steps.append(ChecklistItem("Review the other ways in", text, objects=_limit_objects(others, limit)))
    is_cut = limit is not None and len(lock_out.rotation.rows) > limit
    if incident.errors and (is_cut or not lock_out.has_secrets):
        arguments = [repr(as_argument(file.source)) for file in files]
        if incident.log is not None:
            arguments.append(f"log={incident.log.source!r}")
        call = f"snapkit.rotation_list({', '.join(arguments)})"
        steps.append(
            ChecklistItem("List the secrets to rotate", "This page lacks some. To list all in Python:", [call])
        )
    return Checklist("If nobody can account for a change", "" if incident.errors else "No finding is an error.", steps)


def _limit_objects(objects: Sequence[tuple[str, str]], limit: int | None) -> list[tuple[str, str]]:
    shown = list(objects[:limit])
    if unlisted := len(objects) - len(shown):
        shown.append((counted(unlisted, "more object"), f"To see all, use {NO_LIMIT}."))
    return shown


def _file_checks(files: Sequence[EvidenceFile]) -> list[ChecklistItem]:
    steps = []
    for file in files:
        if file.verdict in ("damaged", "errors"):
            problem = "is damaged" if file.verdict == "damaged" else "failed verification"
            steps.append(
                ChecklistItem(f"{file.name} {problem}", "To see what is wrong:", [f"snapkit verify {file.argument}"])
            )
    return steps
