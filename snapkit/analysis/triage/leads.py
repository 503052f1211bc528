"""Findings of triage: who did what and when, why it matters, and the next command."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from snapkit.archive.locations import shown
from snapkit.report.findings import Finding, Report
from snapkit.report.frames import typed_frame
from snapkit.report.html import plain, render
from snapkit.report.text import counted

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.analysis.actions import Action

FIRST = 15  # findings that are listed at first
MOST_SIGNS = 3  # other titles in the text of a finding


@dataclass(frozen=True, slots=True)
class Lead(Finding):
    """A finding of triage, with what somebody new to Nomad needs to judge it."""

    title: str  # what happened
    also: str  # what else is suspicious about the same object
    why: str  # why it matters
    innocent: str  # what else may explain it
    who: str  # the tokens that were used, in the order of the actions
    when: str  # the time of each action
    what: str  # the actions with what they changed, one line each
    #: The indexes of the last snapshot before what happened, and of the first one after it.
    between: tuple[int, int] = field(repr=False)
    #: The IDs of all rules that match, `check` first. Which rule gives the title can change between releases.
    checks: tuple[str, ...] = field(default=(), repr=False)
    subject: str = field(default="", repr=False)  # the object in words: `job shop/web and 2 more`
    code: str = field(default="", repr=False)  # `advice` as Python. Empty: there is none
    actions: tuple[Action, ...] = field(default=(), repr=False, compare=False)  # those that the finding describes
    trail: str = field(default="", repr=False)  # what a suspect token did and was given, one line each


@dataclass(frozen=True, slots=True)
class Triage(Report):
    """The objects that deserve attention, the most urgent first."""

    finding_list: tuple[Lead, ...]

    @property
    def summary(self) -> str:
        """The number of findings, in words."""
        notes = sum(finding.severity == "note" for finding in self.finding_list)
        urgent = len(self.finding_list) - notes
        counts = [f"{counted(urgent, 'thing')} to look at"] if urgent else []
        counts += [counted(notes, "note")] if notes else []
        return ", ".join(counts) or "nothing stands out"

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
        more = [[list(each.checks), shown(each.trail)] for each in self.finding_list]
        return typed_frame(names, rows).join(typed_frame({"Checks": "object", "Trail": "str"}, more))

    def _repr_html_(self) -> str:
        return render("triage.html", triage=self, most=FIRST)

    def to_text(self, *, details: bool = True, hint: str = "") -> str:
        """Return the findings for a terminal, each with its evidence, reason and next command.

        Without `details`, only the first ones. `hint` says how to see the others.
        """
        shown = list(self.finding_list)
        if not details:
            shown = ([each for each in shown if each.severity != "note"] or shown)[:FIRST]
        lines = [f"{self.source}: {self.summary}"]
        for number, each in enumerate(shown, 1):
            lines += ["", f"{number}. {each.severity.upper()}: {each.title}", *_paragraphs(each)]
        if len(self.finding_list) > len(shown):
            lines += ["", f"{len(self.finding_list) - len(shown)} more{f' ({hint})' if hint else ''}"]
        return "".join(f"{plain(line)}\n" for line in lines)


def _paragraphs(lead: Lead) -> Iterator[str]:
    """Yield the lines below the title of a finding."""
    titles = lead.also.rstrip(".").split("; ")
    if len(titles) > MOST_SIGNS:
        titles[MOST_SIGNS:] = [f"and {len(titles) - MOST_SIGNS} more"]
    parts = {
        "Who:": [lead.who],
        "When:": [lead.when],
        "What:": lead.what.split("\n"),
        "Also:": titles,
        "Trail:": lead.trail.split("\n"),
        "Why:": [lead.why, f"Possible benign cause: {lead.innocent}"],
        "Next:": [lead.advice],
    }
    for label, lines in parts.items():
        for line in filter(None, lines):
            yield f"   {label:<6} {line}"
            label = ""
