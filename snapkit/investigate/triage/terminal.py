"""Formats the result of triage for a terminal: the answer, the complete list, and then the findings in full."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from snapkit._internal.display.dates import DATE
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import counted
from snapkit._internal.shortening import shorten
from snapkit.investigate.triage.findings import TriageContent, TriageFinding
from snapkit.investigate.triage.lines import Line, count_kinds

# The limits of the default output. What exceeds one is counted.
MAX_FINDING_LINES = 60
MAX_OTHER_LINES = 80
ALWAYS_LISTED = 10  # the first lines of each part
MAX_IN_FULL = 10  # errors
MAX_FOLLOW_UP = 160  # characters; the object has its own line further down
MAX_TITLES = 3  # of additional rules in the text of a finding


def as_text(triage: TriageContent, *, details: bool, hint: str) -> str:
    """Return what `Triage.to_text()` does."""
    text = _Text(triage, details, hint)
    return "".join(f"{plain_line(line)}\n" for line in text.lines())


class _Text:
    def __init__(self, triage: TriageContent, details: bool, hint: str) -> None:
        self._triage = triage
        self._details = details
        self._hint = f" ({hint})" if hint else ""
        self._date = _common_date(triage)

    def lines(self) -> Iterator[str]:
        triage = self._triage
        yield triage.answer
        errors = [finding for finding in triage.finding_list if finding.severity == "error"]
        if errors and all(finding.in_baseline for finding in errors):
            yield "The exit status is 0, because what is urgent was already so in the first snapshot."
        times = ""
        if triage.lines:
            times = f". Times are UTC ({self._date.rstrip('- ')})" if self._date else ". Times are UTC"
        yield f"{triage.source}: {triage.summary}{times}"
        yield from triage.limits
        yield from self._findings()
        yield from self._other_actions()
        yield from self._routine()
        yield from self._in_full()
        if self._details and triage.skipped_rules:
            yield ""
            yield f"Rules that could not run: {', '.join(triage.skipped_rules)}"

    def _findings(self) -> Iterator[str]:
        lines = [line for line in self._triage.lines if line.number is not None]
        if not lines:
            return
        limit = len(lines) if self._details else MAX_FINDING_LINES
        shown, left_out = _fitting(lines, limit)
        width = len(str(shown[-1].number))
        yield ""
        for line in shown:
            finding = self._triage.finding_list[(line.number or 1) - 1]
            yield f"{line.number:>{width}}  {line.severity:<7}  {_title(finding)}: {line.what} {self._origin(line)}"
            for relation, step in finding.follow_ups:
                reference = f" (finding {step.number})" if step.number else ""
                what = shorten(step.what, MAX_FOLLOW_UP)
                yield f"{'':>{width}}    - {relation}{reference}: {what} {self._origin(step)}"
        if left_out:
            titles = Counter(line.title for line in left_out).most_common()
            yield f"Not listed: {counted(len(left_out), 'more finding')}{self._hint}. {_counts(titles)}"

    def _other_actions(self) -> Iterator[str]:
        lines = [line for line in self._triage.lines if line.number is None]
        if not lines:
            return
        yield ""
        yield "Other actions that are not routine:" if self._triage.finding_list else "Actions that are not routine:"
        if self._details:
            yield from self._steps(lines)
            return
        shown, left_out = _fitting(lines, MAX_OTHER_LINES)
        for line in shown:
            yield f"  {line.what} {self._origin(line)}"
        if left_out:
            objects = counted(len(left_out), "more object")
            yield f"Not listed: the actions on {objects}{self._hint}. {_counts(count_kinds(left_out))}"

    def _routine(self) -> Iterator[str]:
        routine = self._triage.routine
        if not routine:
            return
        yield ""
        if self._details:
            yield f"Routine: {_counts(routine)}"
            yield from self._steps(self._triage.routine_lines)
        else:
            yield f"Routine{self._hint}: {_counts(routine)}"

    def _steps(self, lines: Sequence[Line]) -> Iterator[str]:
        for line in lines:
            for step in line.steps:
                yield f"  {step.what} {self._bracket(step.who, step.when)}"

    def _in_full(self) -> Iterator[str]:
        numbered = list(enumerate(self._triage.finding_list, 1))
        wanted = numbered
        shown = numbered
        if not self._details:
            wanted = [(number, finding) for number, finding in numbered if finding.severity == "error"]
            shown = wanted[:MAX_IN_FULL]
        for number, finding in shown:
            yield ""
            yield f"{number}. {finding.severity.upper()}: {_title(finding)}"
            yield from _paragraphs(finding)
        if len(shown) == len(numbered):
            return
        yield ""
        if not shown and numbered[0][1].advice:
            yield f"Next, for finding 1: {numbered[0][1].advice}"
        rest = counted(len(numbered) - len(shown), "more finding" if shown else "finding")
        if len(wanted) > len(shown):
            rest += f", including {counted(len(wanted) - len(shown), 'error')}"
        yield f"Not shown: the evidence and the next step for {rest}{self._hint}."

    def _origin(self, line: Line) -> str:
        return self._bracket(line.who, line.when)

    def _bracket(self, who: str, when: str) -> str:
        """Return `[ci-deploy, 09:00:00]`, without the part of the date that the heading has."""
        when = "time unknown" if when == "unknown" else when.replace(self._date, "")
        return f"[{who}, {when}]" if who else f"[{when}]"


def _fitting(lines: Sequence[Line], limit: int) -> tuple[list[Line], list[Line]]:
    """Return the lines that fit into a limit, and the others, each in their order.

    The first lines and one of each kind come first, so that a frequent kind can't hide a rare one. The other errors
    follow, and then the kinds take turns.
    """
    seen: Counter[str] = Counter()
    priorities = []
    for position, line in enumerate(lines):
        kind = line.title or line.steps[0].kind
        seen[kind] += 1
        turn = 0 if position < ALWAYS_LISTED else seen[kind]
        priorities.append((turn > 1, line.severity != "error", turn, position))
    fitting = {position for *_, position in sorted(priorities)[:limit]}
    shown = [line for position, line in enumerate(lines) if position in fitting]
    left_out = [line for position, line in enumerate(lines) if position not in fitting]
    return shown, left_out


def _common_date(triage: TriageContent) -> str:
    """Return the day or else the year of all snapshots, as the start of a formatted time. Empty if they differ."""
    times = [snapshot.time for snapshot in triage.snapshots if snapshot.time is not None]
    for pattern in (f"{DATE} ", "%Y-"):
        dates = {time.strftime(pattern) for time in times}
        if len(dates) == 1:
            return dates.pop()
    return ""


def _counts(counts: Sequence[tuple[str, int]]) -> str:
    return "; ".join(f"{name} ({count:,})" for name, count in counts)


def _title(finding: TriageFinding) -> str:
    if finding.in_baseline:
        return f"{finding.title} (up to the first snapshot)"
    return finding.title


def _paragraphs(finding: TriageFinding) -> Iterator[str]:
    """Yield the lines below the title of a finding."""
    titles = finding.also.rstrip(".").split("; ")
    if len(titles) > MAX_TITLES:
        titles[MAX_TITLES:] = [f"and {len(titles) - MAX_TITLES} more"]
    parts = {
        "Who:": [finding.who],
        "When:": [finding.when],
        "What:": finding.what.split("\n"),
        "Also:": titles,
        "Trail:": finding.trail.split("\n"),
        "Why:": [finding.why, f"Possible benign cause: {finding.innocent}"],
        "Next:": [finding.advice],
    }
    for label, lines in parts.items():
        for line in filter(None, lines):
            yield f"   {label:<6} {line}"
            label = ""
