"""Triage findings: the token, the time, the change, its impact, and a suggested command."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, NamedTuple

from snapkit.archive.locations import shown
from snapkit.compat import with_old_arguments
from snapkit.parameters import normalize_arguments
from snapkit.report.findings import Finding, Report
from snapkit.report.frames import typed_frame
from snapkit.report.html import plain, render
from snapkit.report.text import counted

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.analysis.actions import Action
    from snapkit.analysis.triage.outcomes import Outcome

MAX_FINDINGS = 15  # listed by default
MAX_TITLES = 3  # of additional rules in the text of a finding


class ExaminedSnapshot(NamedTuple):
    """A snapshot that triage examined."""

    source: str
    time: datetime | None
    raft_index: int


class RecordedToken(NamedTuple):
    """A token that Nomad recorded for an action."""

    accessor: str
    name: str  # the start of its accessor ID if it has no name, or no snapshot has it


class Event(NamedTuple):
    """The action with which a change begins or ends."""

    verb: str  # such as `registered` or `purged`
    raft_index: int  # of the write, or the highest possible one
    snapshot: int | None  # the position of the first snapshot after it. None: only the Raft log has it
    earliest: datetime | None  # None: unknown
    latest: datetime | None
    when: str  # the time or the range of times, in UTC
    token: RecordedToken | None  # None unless Nomad recorded one
    author: str  # the name of the token, task or node, or `Nomad`. Empty if it is unknown


@dataclass(frozen=True, slots=True)
class TriageFinding(Finding):
    """A triage finding, with the context that a reader new to Nomad needs to assess it."""

    title: str  # what happened
    also: str  # the titles of other rules that match the same object
    why: str  # why it matters
    innocent: str  # a possible benign cause
    who: str  # the tokens that were used, in the order of the actions
    when: str  # the time of each action
    what: str  # the actions with what they changed, one line each
    #: The indexes of the last snapshot before the action, and of the first one after it.
    between: tuple[int, int]
    #: The IDs of all rules that match, `check` first. Which rule gives the title can change between releases.
    checks: tuple[str, ...] = ()
    subject: str = ""  # the display name of the object: `job shop/web and 2 more`
    code: str = ""  # `advice` as Python. Empty: there is none
    actions: tuple[Action, ...] = field(default=(), compare=False)  # those that the finding describes
    trail: str = ""  # a suspect token's actions and grants, one line each
    #: Whether the actions that give its severity happened up to the first of several snapshots.
    in_baseline: bool = False
    named_title: str = ""  # the title with the name of the object: `Job shop/web was stopped (and 2 more)`
    benign: str = ""  # `innocent` as a short clause, without a capital letter and a full stop
    tokens: tuple[RecordedToken, ...] = ()  # those that Nomad recorded for `actions`
    start: Event | None = None  # the change that gives the title. For a revert, the change that it undid
    outcome: Outcome = ""  # what became of `start`
    end: Event | None = None  # the action that undid `start`, or else the next change of its object

    def __repr__(self) -> str:
        return plain(f"<TriageFinding {self.check}, {self.severity}: {self.title} ({self.place})>")


@dataclass(frozen=True, slots=True)
class Triage(Report):
    """The result of triage: the findings, the most urgent first."""

    finding_list: tuple[TriageFinding, ...]
    snapshots: tuple[ExaminedSnapshot, ...] = ()  # the oldest first

    def __repr__(self) -> str:
        return plain(f"<Triage {self.source}: {self.summary}>")

    @property
    def ok(self) -> bool:
        """Whether there is no error. With several snapshots, only what happened after the first one counts."""
        return not any(finding.severity == "error" and not finding.in_baseline for finding in self.finding_list)

    @property
    def summary(self) -> str:
        """The finding counts, such as `3 findings to review, 1 note`."""
        notes = sum(finding.severity == "note" for finding in self.finding_list)
        urgent = len(self.finding_list) - notes
        counts = [f"{counted(urgent, 'finding')} to review"] if urgent else []
        counts += [counted(notes, "note")] if notes else []
        return ", ".join(counts) or "no findings"

    @property
    def verdict(self) -> str:
        """The summary, as a sentence."""
        return f"Triage: {self.summary}."

    @property
    def findings(self) -> pd.DataFrame:
        """The findings. `Checks` has a list with the IDs of all rules that match."""
        names = ("Check", "Severity", "Place", "Message", "Advice", "Title", "Also", "Why", "Innocent",
                 "Who", "When", "What")  # fmt: skip
        rows = [[shown(getattr(each, name.lower())) for name in names] for each in self.finding_list]
        more = [[list(each.checks), shown(each.trail), each.in_baseline] for each in self.finding_list]
        more_columns = {"Checks": "object", "Trail": "str", "InBaseline": "boolean"}
        return typed_frame(names, rows).join(typed_frame(more_columns, more))

    def _repr_html_(self) -> str:
        return render("triage.html", triage=self, limit=MAX_FINDINGS)

    @with_old_arguments
    @normalize_arguments
    def to_text(self, *, details: bool = True, hint: str = "") -> str:
        """Return the findings for a terminal, each with its evidence, impact and suggested command.

        Without `details`, only the top findings are listed. `hint` explains how to list the rest.
        """
        shown = list(self.finding_list)
        if not details:
            shown = ([each for each in shown if each.severity != "note"] or shown)[:MAX_FINDINGS]
        lines = [f"{self.source}: {self.summary}"]
        for number, each in enumerate(shown, 1):
            age = " (up to the first snapshot)" if each.in_baseline else ""
            lines += ["", f"{number}. {each.severity.upper()}: {each.title}{age}", *_paragraphs(each)]
        if len(self.finding_list) > len(shown):
            lines += ["", f"{len(self.finding_list) - len(shown)} more{f' ({hint})' if hint else ''}"]
        return "".join(f"{plain(line)}\n" for line in lines)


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
