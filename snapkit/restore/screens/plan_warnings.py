"""Formats the errors, warnings and changed objects of a plan that its table of jobs does not show."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import counted, key_text, listed
from snapkit.checks.registry import Check
from snapkit.errors import as_sentence
from snapkit.findings import Finding, count_findings, is_count_exact, limit_findings
from snapkit.restore.messages import CHECKS
from snapkit.restore.planning.job_effect_findings import JOB_CHECKS, NEW_SERVERS, POSTSTOP
from snapkit.restore.planning.job_effect_prediction import DATA_LOST
from snapkit.restore.planning.job_effect_types import JobEffect
from snapkit.restore.planning.lock_out_warning import WOULD_UNDO
from snapkit.restore.planning.object_effects import MANAGED, PARTICIPLES, VOLUME_MESSAGES, Effect
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.plan_table import job_names

MAX_LISTED = 5  # objects or findings in one warning
#: Nothing can be done about it before the restore. The outcome reports it as `check.index`.
WATCHERS = "preflight.watchers"
#: Their messages name the node or the jobs, so their location would add nothing.
_WITH_NAMES = (
    POSTSTOP,
    "preflight.node-vanishes",
    "preflight.node-secret",
    "preflight.node-ghost",
    "preflight.node-identity",
)
#: The fields of a node that its client sends each time that it registers.
_SET_BY_CLIENT = ("Meta", "Name", "NodeClass", "Datacenter", "NodePool")


def not_shown(findings: Iterable[Finding], jobs: Sequence[JobEffect], effects: Iterable[Effect]) -> list[Finding]:
    """Return the warnings, the losses of data and the note on TMPDIR, unless the table or `object_lines()` has them."""
    shown = {
        WATCHERS,
        NEW_SERVERS,
        WOULD_UNDO,
        *(MANAGED.get(effect.table) for effect in effects if effect.has_finding),
    }
    if jobs:  # Plans of earlier versions have only the findings.
        shown.update(JOB_CHECKS)
    remaining = []
    for finding in findings:
        is_warning = finding.severity == "warning" or finding.check in (DATA_LOST, "preflight.disk")
        if is_warning and finding.check not in shown:
            remaining.append(finding)
    # Those about the cluster come before those about the file.
    return sorted(remaining, key=lambda finding: not finding.check.startswith("preflight."))


def error_lines(errors: Sequence[Finding]) -> Iterator[Line]:
    if errors:
        yield Line("Errors that block the restore:")
    for group in _by_advice(errors):
        for finding in group[:MAX_LISTED]:
            yield Line(f"{finding.check}: {as_sentence(finding.located, capital=False)}", "item")
        yield from _rest_and_advice(group)


def warning_lines(warnings: Iterable[Finding], backup: str) -> Iterator[Line]:
    """Yield a line for each warning. `backup` is the path of the backup, if it has one."""
    for group in _by_advice(warnings):
        if group[0].check == "archive.mode" and backup:
            yield Line("Other users can read the backup file, which contains the cluster's secrets.", "warning")
            yield Line("To protect the file, unless you must keep it untouched as evidence:", "detail")
            yield Line(shell_line(["chmod", "600", "--", backup]), "command")
            continue
        for finding in group[:MAX_LISTED]:
            text = finding.message if finding.check in _WITH_NAMES else finding.located
            text = as_sentence(text, capital=False)
            yield Line(f"Note: {text}") if finding.severity == "note" else Line(text, "warning")
        yield from _rest_and_advice(group)


def _by_advice(findings: Iterable[Finding]) -> list[list[Finding]]:
    """Group the findings that have the same check and the same advice. Each may have its own, so they are limited."""
    groups = defaultdict(list)
    for finding in limit_findings(findings, unlimited=JOB_CHECKS):
        groups[finding.check, finding.advice].append(finding)
    return list(groups.values())


def _rest_and_advice(group: Sequence[Finding]) -> Iterator[Line]:
    if others := group[MAX_LISTED:]:
        at_least = "" if is_count_exact(others) else "at least "
        yield Line(f"The plan has {at_least}{counted(count_findings(others), 'more finding')} of this kind.", "detail")
    if advice := group[0].advice:
        yield Line(as_sentence(advice), "detail")


def deployment_lines(jobs: Sequence[JobEffect]) -> Iterator[Line]:
    names = job_names(jobs)
    deployments = [(names[job.key], job.deployment) for job in jobs if job.deployment]
    for name, deployment in deployments[:MAX_LISTED]:
        yield Line(f"Job {name} is restored with a deployment that has not succeeded.", "warning")
        yield Line(deployment.prediction, "detail")
        yield Line("What to do if the job is down afterwards:", "detail")
        yield Line(deployment.advice, "detail")
        yield Line(deployment.command, "command")
    if others := deployments[MAX_LISTED:]:
        yield Line(f"The table has {counted(len(others), 'more job')} with such a deployment.", "warning")


class ObjectLines(NamedTuple):
    """The lines for each table with changes that no job's row has."""

    losses: list[Line]
    warnings: list[Line]
    others: list[Line]


def object_lines(effects: Iterable[Effect], jobs: Sequence[JobEffect], expected: Collection[str] = ()) -> ObjectLines:
    in_rows: set[tuple[str, tuple[str, ...]]] = set()
    for job in jobs:
        in_rows.add(("jobs", job.key))
        in_rows.update((volume.table, volume.key) for volume in job.volumes)
    by_table = defaultdict(list)
    for effect in effects:
        if effect.has_finding and (effect.table, effect.key) not in in_rows:
            by_table[effect.table].append(effect)

    lines = ObjectLines([], [], [])
    for table, changes in by_table.items():
        check = CHECKS[MANAGED.get(table, "preflight.others")]
        if check.id in expected:
            continue
        if any(map(_is_loss, changes)):
            lines.losses.extend(_object_warning(check, changes))
        elif check.severity == "warning":
            lines.warnings.extend(_object_warning(check, changes))
        else:
            most = 1 if len(changes) > MAX_LISTED else MAX_LISTED
            lines.others.append(Line(f"{table}: {_summarize_effects(changes, most)}", "item"))
    return lines


def _is_loss(effect: Effect) -> bool:
    if effect.table == "variables":  # Its value is data, so a change destroys it too.
        return effect.happens != "comes back"
    return effect.happens == "goes away" and effect.table != "scaling_policies"  # These are parts of jobs.


def _object_warning(check: Check, changes: Sequence[Effect]) -> Iterator[Line]:
    if changes[0].table == "nodes":
        yield from _node_warning(changes)
        return
    yield Line(f"{changes[0].table}: {_summarize_effects(changes, MAX_LISTED)}.", "warning")
    if check.id == "preflight.volumes":
        for happens in dict.fromkeys(change.happens for change in changes):
            yield Line(VOLUME_MESSAGES[happens], "detail")
    elif check.severity == "warning" and check.advice:
        yield Line(as_sentence(check.advice), "detail")


def _node_warning(changes: Sequence[Effect]) -> Iterator[Line]:
    yield Line(f"The settings of {counted(len(changes), 'node')} are reverted:", "warning")
    for change in changes[:MAX_LISTED]:
        yield Line(f"{_object_name(change)} ({change.text})", "item")
    if others := changes[MAX_LISTED:]:
        yield Line(f"and {counted(len(others), 'more node')}", "item")
    if any(path.startswith(_SET_BY_CLIENT) for change in changes for path in change.what.split("; ")):
        text = "A client sets its metadata, name, class, datacenter and pool again, so also revert these on the node."
        yield Line(text, "detail")


def _summarize_effects(effects: Sequence[Effect], most: int) -> str:
    """Return `8 DELETED (a, b and 6 more), 1 changed (c)`."""
    parts = []
    for happens in ("goes away", "changes", "comes back"):
        group = [effect for effect in effects if effect.happens == happens]
        names = [_object_name(effect) for effect in group]
        if any(names):
            parts.append(f"{len(names):,} {_effect_verb(group[0])} ({listed(names, most)})")
        elif names:  # a table with a single record, which has no key
            parts.append(_effect_verb(group[0]))
    return ", ".join(parts)


def _effect_verb(effect: Effect) -> str:
    if not _is_loss(effect):
        return PARTICIPLES[effect.happens]
    if effect.happens == "changes":
        return "OVERWRITTEN"
    return "PURGED" if effect.table == "jobs" else "DELETED"


def _object_name(effect: Effect) -> str:
    return effect.name or key_text(effect.key)
