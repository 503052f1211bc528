"""Formats the errors, warnings and changed objects of a plan that its table of jobs does not show."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import counted, key_text, listed
from snapkit.errors import as_sentence
from snapkit.findings import MORE_FINDINGS, Finding
from snapkit.restore.messages import CHECKS
from snapkit.restore.planning.impact import MANAGED, PARTICIPLES, VOLUME_MESSAGES, Effect
from snapkit.restore.planning.job_effect import JobEffect
from snapkit.restore.planning.node_effects import DATA_LOST
from snapkit.restore.planning.node_findings import NEW_SERVERS, node_findings
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.plan_table import job_names

MAX_LISTED = 5  # objects or findings in one warning
#: Nothing can be done about it before the restore. The outcome reports it as `check.index`.
WATCHERS = "preflight.watchers"


def not_shown(findings: Iterable[Finding], jobs: Sequence[JobEffect], effects: Iterable[Effect]) -> list[Finding]:
    """Return the warnings and the losses of data that neither the table nor `object_lines()` show."""
    shown = {(finding.check, finding.place) for finding in node_findings(jobs)}
    for effect in effects:
        check = MANAGED.get(effect.table, "")
        shown |= {(check, effect.place + effect.label), (check, MORE_FINDINGS)}
    remaining = []
    for finding in findings:
        is_warning = finding.severity == "warning" or finding.check == DATA_LOST
        is_elsewhere = finding.check in (WATCHERS, NEW_SERVERS) or (finding.check, finding.place) in shown
        if is_warning and not is_elsewhere:
            remaining.append(finding)
    # Those about the cluster come before those about the file.
    return sorted(remaining, key=lambda finding: not finding.check.startswith("preflight."))


def error_lines(errors: Sequence[Finding]) -> Iterator[Line]:
    if errors:
        yield Line("Errors that block the restore:")
    for check, text in _by_advice(errors):
        yield Line(f"{check}: {text}", "item")


def warning_lines(warnings: Iterable[Finding], backup: str) -> Iterator[Line]:
    """Yield a line for each check and advice. `backup` is the path of the backup, if it has one."""
    for check, text in _by_advice(warnings):
        if check == "archive.mode" and backup:
            yield Line("Other users can read the backup's tokens. Unless it is evidence:", "warning")
            yield Line(shell_line(["chmod", "600", "--", backup]), "command")
        else:
            yield Line(text, "warning")


def _by_advice(findings: Iterable[Finding]) -> Iterator[tuple[str, str]]:
    """Yield the check and one text for the findings that have the same advice."""
    groups = defaultdict(list)
    for finding in findings:
        groups[finding.check, finding.advice].append(finding)
    for (check, advice), group in groups.items():
        parts = [finding.located.removesuffix(".") for finding in group[:MAX_LISTED]]
        if len(group) > MAX_LISTED:
            is_truncated = group[-1].place == MORE_FINDINGS
            parts.append(f"and {'at least ' if is_truncated else ''}{len(group) - MAX_LISTED:,} more")
        yield check, f"{as_sentence('; '.join(parts), capital=False)} {as_sentence(advice)}".strip()


def deployment_lines(jobs: Sequence[JobEffect]) -> Iterator[Line]:
    names = job_names(jobs)
    deployments = [(names[job.key], job.deployment) for job in jobs if job.deployment]
    for name, deployment in deployments[:MAX_LISTED]:
        yield Line(f"{name}: {deployment.prediction} If the job is down afterwards: {deployment.advice}", "warning")
        yield Line(deployment.command, "command")
    if others := deployments[MAX_LISTED:]:
        yield Line(f"The table has {counted(len(others), 'more job')} with such a deployment.", "warning")


def object_lines(effects: Iterable[Effect], jobs: Sequence[JobEffect], expected: Collection[str] = ()) -> list[Line]:
    """Return a line for each table with changes that no row has. It is a warning if the table's check is one."""
    in_rows: set[tuple[str, tuple[str, ...]]] = set()
    for job in jobs:
        in_rows.add(("jobs", job.key))
        in_rows.update((volume.table, volume.key) for volume in job.volumes)
    by_table = defaultdict(list)
    for effect in effects:
        if effect.has_finding and (effect.table, effect.key) not in in_rows:
            by_table[effect.table].append(effect)

    lines = []
    for table, changes in by_table.items():
        check = CHECKS[MANAGED.get(table, "preflight.others")]
        if check.id in expected:
            continue
        if check.severity != "warning":
            lines.append(Line(f"{table}: {_changes(changes, 1 if len(changes) > MAX_LISTED else MAX_LISTED)}", "item"))
            continue
        sentences = [f"{table}: {_changes(changes, MAX_LISTED)}."]
        if check.id == "preflight.volumes":
            kinds = dict.fromkeys(change.happens for change in changes)
            sentences += [f"Each {PARTICIPLES[kind]} one: {VOLUME_MESSAGES[kind]}" for kind in kinds]
        elif check.advice:
            sentences.append(as_sentence(check.advice))
        lines.append(Line(" ".join(sentences), "warning"))
    return lines


def _changes(effects: Sequence[Effect], most: int) -> str:
    """Return `8 deleted (a, b and 6 more), 1 changed (c)`."""
    parts = []
    for happens, participle in PARTICIPLES.items():
        names = [_name(effect) for effect in effects if effect.happens == happens]
        if any(names):
            parts.append(f"{len(names):,} {participle} ({listed(names, most)})")
        elif names:  # a table with a single record, which has no key
            parts.append(participle)
    return ", ".join(parts)


def _name(effect: Effect) -> str:
    name = effect.name or key_text(effect.key)
    return f"{name}: {effect.text}" if effect.table == "nodes" else name
