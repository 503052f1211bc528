"""What a person reads after an upload. A terminal, a page, the wizard and the runbooks lay out the same screen."""

from __future__ import annotations

import sys
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path
from typing import NamedTuple

from snapkit._internal.display.html import plain_line, render
from snapkit._internal.display.text import aligned, key_text, listed
from snapkit.restore.screens.lines import Line, laid_out

JOB_COLUMNS = ("Job", "Now", "Next")
MIN_CELL_WIDTH = 24
GAP = 3  # between columns


class JobRow(NamedTuple):
    """Jobs that are not back, and that wait for the same thing."""

    names: str
    state: str
    waits_for: str


@dataclass(frozen=True, slots=True)
class OutcomeScreen:
    """The parts, in their order."""

    result: Sequence[Line]
    jobs: Sequence[JobRow]
    warnings: Sequence[Line]
    steps: Sequence[Line]
    commands: Sequence[str]  # the long ones, to which the steps refer
    closing: Sequence[Line]
    restart_warning: str  # for a button or a prompt, if a restart would not wait for saved data

    def step_lines(self, file: Path | None) -> list[Line]:
        """Return the steps. `file` has the long commands."""
        lines = list(self.steps)
        if file is not None:
            lines.append(Line(f"The commands are in {file}"))
        return lines

    def shown_commands(self, file: Path | None) -> list[str]:
        """Return the long commands, unless a file has them."""
        return list(self.commands) if file is None else []

    def lines(self, *, file: Path | None = None, width: int = 0) -> list[str]:
        """Return the screen as text."""
        paragraphs = [
            [*laid_out(self.result, width), *self._job_lines(width)],
            [*laid_out(self.warnings, width)],
            [*laid_out(self.step_lines(file), width)],
            self.shown_commands(file),
            [*laid_out(self.closing, width)],
        ]
        lines = []
        for paragraph in filter(None, paragraphs):
            lines += ["", *map(plain_line, paragraph)]
        return lines

    def fragment(self, file: Path | None = None) -> str:
        """Return the screen as HTML."""
        return render("outcome_screen.html", screen=self, file=file, columns=JOB_COLUMNS)

    def _job_lines(self, width: int) -> Iterator[str]:
        """Yield the table. Its first and last columns wrap, so that a terminal does not break the rows."""
        if not self.jobs:
            return
        width = width or sys.maxsize
        table = [JobRow(*map(str.upper, JOB_COLUMNS)), *self.jobs]
        names_width = min(max(len(row.names) for row in table), max(width // 3, MIN_CELL_WIDTH))
        used = len("  ") + names_width + max(len(row.state) for row in table) + 2 * GAP
        rows: list[Sequence[str]] = []
        for row in table:
            waits_for = _wrap_cell(row.waits_for, max(width - used, MIN_CELL_WIDTH))
            rows += zip_longest(_wrap_cell(row.names, names_width), [row.state], waits_for, fillvalue="")
        for line in aligned(rows, gap=GAP):
            yield f"  {line}".rstrip()


def _wrap_cell(text: str, width: int) -> list[str]:
    return textwrap.wrap(plain_line(text), width, break_long_words=False, break_on_hyphens=False)


def short_names(jobs: Iterable[tuple[str, str]], most: int) -> str:
    """List jobs, without the default namespace."""
    names = [name if namespace == "default" else key_text((namespace, name)) for namespace, name in jobs]
    return listed(names, most)
