"""Displays the result of `triage()`: the counts, the most urgent findings on the axis of snapshots, and folds."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from snapkit._internal.display.html import display, render
from snapkit._internal.display.incident_picture import Axis, Cell, Column, Mark, key_of
from snapkit._internal.raftlog.verbs import Verb
from snapkit.investigate.triage.findings import Event, TriageContent, TriageFinding, count_severities, first_to_review
from snapkit.investigate.triage.whom_to_ask import questions

MAX_OPEN = 5  # findings before the fold
MAX_OF_ONE_RULE = 3  # of these, unless there are no others
MAX_FOLDED = 45  # findings in a notebook
MAX_LINES = 200  # objects with other actions


class FindingRow(NamedTuple):
    """A finding in the picture."""

    number: int  # its position among all findings, from 1
    finding: TriageFinding
    when: str
    lane: list[Cell]


def triage_html(triage: TriageContent) -> str:
    """Return the findings as HTML for a notebook."""
    columns = [Column(*snapshot) for snapshot in triage.snapshots] or [Column(triage.source, None)]
    axis = Axis([*columns, *log_columns(triage.finding_list)])
    rows = finding_rows(triage.finding_list, axis)
    to_review = sum(finding.severity != "note" for finding in triage.finding_list)
    shown, folded = split_rows(rows, min(to_review or len(rows), MAX_OPEN))
    number = first_to_review(triage.finding_list) or 1
    lead = triage.finding_list[number - 1] if rows else None
    in_findings = {action for row in (*shown, *folded[:MAX_FOLDED]) for action in row.finding.displayed_actions}
    body = render(
        "suspicious.html",
        triage=triage,
        axis=axis,
        shown=shown,
        lead=lead,
        question=" ".join(questions({number: lead}).values()) if lead else "",
        folded=folded[:MAX_FOLDED],
        fold_title=fold_title(folded, MAX_FOLDED),
        others=[line for line in triage.lines if line.number is None and not in_findings.issuperset(line.actions)],
        max_lines=MAX_LINES,
        shapes=key_of([row.lane for row in shown]),
    )
    return display(body)


def log_columns(findings: Sequence[TriageFinding]) -> list[Column]:
    """Return a column for the Raft log, if a change came after the last snapshot."""
    for finding in findings:
        for event in (finding.start, finding.end):
            if event is not None and event.snapshot is None:
                return [Column("The Raft log, after the last snapshot", None, sys.maxsize, is_log=True)]
    return []


def finding_rows(findings: Sequence[TriageFinding], axis: Axis) -> list[FindingRow]:
    """Return a row for each finding."""
    rows = []
    for number, finding in enumerate(findings, 1):
        start = finding.start
        if start is None:
            rows.append(FindingRow(number, finding, finding.when, axis.blank_lane()))
            continue
        when = axis.when(start.earliest, start.latest)
        rows.append(FindingRow(number, finding, when, _finding_lane(finding, start, axis)))
    return rows


def split_rows(rows: Sequence[FindingRow], count: int) -> tuple[list[FindingRow], list[FindingRow]]:
    """Return the rows before the fold, and those in it. Many findings of one rule do not hide those of the others."""
    seen: Counter[str] = Counter()
    priorities = {}
    lead = first_to_review([row.finding for row in rows])
    for row in rows:
        seen[row.finding.check] += 1
        is_repeat = seen[row.finding.check] > MAX_OF_ONE_RULE
        priorities[row.number] = row.number != lead, row.finding.severity == "note", is_repeat, row.number
    shown = set(sorted(priorities, key=priorities.__getitem__)[:count])
    return [row for row in rows if row.number in shown], [row for row in rows if row.number not in shown]


def fold_title(rows: Sequence[FindingRow], limit: int | None) -> str:
    """Return what a fold contains: `2 warnings and 6 notes`. It lists `limit` rows."""
    title = count_severities(row.finding for row in rows)
    if limit is not None and limit < len(rows):
        title += f" ({limit:,} are listed)"
    return title


def _finding_lane(finding: TriageFinding, start: Event, axis: Axis) -> list[Cell]:
    first = Mark(axis.position(start.raft_index), start.verb)
    end = finding.end
    if end is None:
        return axis.change_lane(first, lasts=finding.outcome == "no later change seen")
    label = end.verb
    if end.verb == Verb.COLLECTED.value:
        label = "expired" if finding.place.startswith("acl_tokens/") else "removed"
    if end.verb == start.verb:
        label = "reverted" if finding.outcome == "undone" else "changed again"
    remains = finding.outcome == "changed again" and any(each.key not in finding.ended for each in finding.actions)
    return axis.change_lane(first, Mark(axis.position(end.raft_index), label, is_open=True), lasts=remains)
