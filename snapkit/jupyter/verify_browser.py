"""Browses a report of `verify()`: the verdict, and the findings with the worst first."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.html import COLOURS, GREEN, escaped, label, plain_line, render
from snapkit._internal.display.text import counted
from snapkit._internal.files import path_is_file
from snapkit._internal.shortening import shorten
from snapkit.findings import SEVERITIES, Finding, Report, Severity, by_kind
from snapkit.investigate.case import Examined, Mark
from snapkit.investigate.default_case import Subject
from snapkit.jupyter.base_browser import Browser, snapshot_stem, write_new
from snapkit.jupyter.grid import Grid, omitted_rows_note
from snapkit.jupyter.widgets import button, choice, hide_static, prose, set_visible, status, strip
from snapkit.snapshot import open_snapshot
from snapkit.snapshot.salvage import write_salvaged

MEANINGS: dict[Severity, str] = {
    "error": "it would not restore, or data would be lost",
    "warning": "it restores, but review these",
    "note": "informational",
}
NOT_SALVAGED = {"archive.not-a-snapshot", "archive.limit"}  # the checks after which nothing can be salvaged
MAX_STATIC = 12  # findings of a severity in the static HTML
MAX_LENGTH = 2_000  # characters of a string
TABLE = "table "  # the beginning of `place` in a finding about an object, such as `table jobs, shop/web`


class ReportBrowser(Browser):
    """Shows the findings in one snapshot: a row for each, or for each kind."""

    def __init__(self, report: Report) -> None:
        self.report = report
        self.subject = Subject(report.source)
        self._all = sorted(report.finding_list, key=lambda finding: SEVERITIES.index(finding.severity))
        self._kinds = by_kind(self._all)
        options = [
            (f"grouped by check ({len(self._kinds):,})", "kind"),
            (f"every finding ({len(self._all):,})", "every"),
        ]
        self.view = choice("Show", options)
        set_visible(self.view, len(self._kinds) < len(self._all))
        self.grid = Grid(pd.DataFrame(), on_select=self._open, label="Findings")
        rows = [strip([self.view]), self.grid.widget]
        if not self._all:
            rows = [prose("<p>No findings.</p>"), hide_static()]  # as a grid does
        head = [prose(_header_html(report))]
        if not report.ok and path_is_file(report.source) and not NOT_SALVAGED & {each.check for each in self._all}:
            head.append(button("Salvage intact records", lambda: self.answer(self._salvage_and_browse)))
        self._lay_out(head, rows, {"Show the object": self._snapshot_at_object})
        self._update_rows()
        self.view.observe(lambda _: self._update_rows(), "value")

    def _salvage_and_browse(self) -> Browser:
        """Write the intact records as a new file in this directory, and return its browser."""
        with open_snapshot(self.report.source, salvage=True) as snapshot:
            stem = snapshot_stem(self.report.source)
            path, _ = write_new(f"{stem}-salvaged", ".snap", partial(write_salvaged, snapshot))
            browser = self.browse(path)
        written = prose(status(f"Wrote the intact records to `{path.absolute()}`.", GREEN))
        browser.widget.children = [written, *browser.widget.children]
        return browser

    def _update_rows(self, filter: str = "") -> None:
        groups: Any = self._kinds if self.view.value == "kind" else [[finding] for finding in self._all]
        self._findings = [first for first, *_ in groups]  # of each row
        names = ("severity", "message", "place", "check")
        columns = {name.title(): [getattr(each, name) for each in self._findings] for name in names}
        frame = pd.DataFrame(columns, dtype=STR)
        if len(groups) < len(self._all):
            frame.insert(1, "Count", list(map(len, groups)))
        self.grid.show(frame, filter=filter)
        self.tell("", leads_on=False)

    def _open(self, position: int) -> None:
        """Show the details of a finding, or the findings of a kind."""
        finding = self._findings[position]
        if self.view.value == "kind" and len(self._kinds[position]) > 1:
            self.view.value = "every"
            self._update_rows(f"Check={finding.check} Severity={finding.severity}")
            return
        self.tell(_finding_html(finding), leads_on=bool(self.location()[1]))

    def location(self) -> tuple[str, str]:
        place = self._findings[self.grid.selected or 0].place
        if place.startswith(TABLE):
            return self.report.source, place.removeprefix(TABLE).replace(", ", "/", 1)
        return self.report.source, ""

    def mark(self) -> Mark | None:
        if self.grid.selected is None:
            return None
        finding = self._findings[self.grid.selected]
        facts = {"Severity": finding.severity, "Place": finding.place, "Advice": finding.advice, "Check": finding.check}
        if not finding.advice:
            del facts["Advice"]
        title = ": ".join(part for part in (finding.place, finding.message) if part)
        return Mark(title, facts, [Examined(self.report.source, self.report.snapshot_id)])

    def __repr__(self) -> str:
        return plain_line(f"<ReportBrowser {self.report.source}: {self.report.summary}>")

    def to_html(self) -> str:
        parts = [_header_html(self.report)]
        for severity in SEVERITIES:
            findings = [finding for finding in self._all if finding.severity == severity]
            if findings:
                kinds = by_kind(findings)
                name = label(counted(len(findings), severity), COLOURS[severity])
                parts.append(f"<p>{name}: {MEANINGS[severity]}</p>")
                parts += [_finding_html(first, others) for first, *others in kinds[:MAX_STATIC]]
                parts.append(omitted_rows_note(len(kinds), MAX_STATIC, " kinds"))
        return "".join(parts)


def _header_html(report: Report) -> str:
    """Return the verdict, and what was checked."""
    facts = render("facts.html", pairs=report.facts())
    return f"{render('verdict.html', report=report)}<details><summary>What was checked</summary>{facts}</details>"


def _finding_html(finding: Finding, others: Sequence[Finding] = ()) -> str:
    """Return a finding as HTML, and the locations of others of the same kind."""
    places = "; ".join(each.place for each in (finding, *others[: MAX_STATIC - 1]))
    if len(others) >= MAX_STATIC:
        places += f" and {len(others) + 1 - MAX_STATIC:,} more"
    facts = {"where": places, "what to do": finding.advice, "check": finding.check}
    shown = render("facts.html", pairs=[(name, shorten(text, MAX_LENGTH)) for name, text in facts.items() if text])
    return (
        f'<details open style="overflow-wrap:anywhere"><summary>{escaped(shorten(finding.message))}</summary>'
        f'<div style="margin-left:1em">{shown}</div></details>'
    )
