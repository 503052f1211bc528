"""What the operator reads before a restore or a rollback. A terminal, a page and a runbook lay out the same screen."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path

from snapkit._internal.display.html import plain_line, render
from snapkit._internal.display.text import aligned
from snapkit._internal.remedies import remedy
from snapkit.restore.screens.lines import Line, laid_out, with_recipe_file
from snapkit.restore.screens.plan_table import JobTable
from snapkit.restore.sticky_disks.disk_commands import to_paste

MIN_CELL_WIDTH = 16
GAP = 2  # between columns


@dataclass(frozen=True, slots=True)
class PlanScreen:
    """The parts, in their order."""

    title: str
    preface: Sequence[Line]
    errors: Sequence[Line]
    losses: Sequence[Line]  # the objects without a row that are deleted or overwritten
    table: JobTable
    rest: Sequence[Line]  # the jobs and objects without a row
    relocations: Sequence[Line]  # what happens without the clients that are not connected
    warnings: Sequence[Line]
    steps: Sequence[Line]
    commands: Sequence[str]  # the script that keeps the sticky data
    alternative: Sequence[Line]
    decision: str
    data_loss: str  # for a prompt: sentences that name the jobs whose sticky data is at risk
    unsaved_disks: frozenset[str]  # the allocations whose loss it names
    lock_out: str = ""  # an undone lock-out, another cluster or a copy, unless `errors` has it. Each prompt has this
    undo: str = ""  # whether the restore can be undone. It comes before the decision

    def lines(self, *, file: Path | None = None, all_commands: bool = False, width: int = 0) -> list[str]:
        """Return the screen as text.

        Args:
            file: The file that has the script.
            all_commands: Without a file, show the script.
            width: Wrap sentences and cells at this column. Commands are never wrapped.
        """
        paragraphs = [
            [*laid_out([Line(self.title), *self.preface], width)],
            [*laid_out(self.errors, width)],
            [*laid_out(self.losses, width)],
            [*self._table_lines(width), *laid_out(self.rest, width)],
            [*laid_out(map(Line, self.table.footnotes), width)],
            [*laid_out(self.relocations, width)],
            [*laid_out(self.warnings, width)],
            self._step_lines(file, all_commands, width),
            [*laid_out(self.alternative, width)],
            [*laid_out([Line(text) for text in (self.undo, self.decision) if text], width)],
            [*laid_out([Line(self.lock_out, "warning")] if self.lock_out else [], width)],
        ]
        lines = []
        for paragraph in filter(None, paragraphs):
            lines += [*map(plain_line, paragraph), ""]
        return lines[:-1]

    def warning_texts(self) -> list[str]:
        """Return each warning with its details, for a restore that shows no plan. The decision stands for the table."""
        texts = [line.text for line in self.preface if line.kind == "warning"]
        for text, kind in (*self.losses, *self.warnings):
            if kind in ("warning", "text"):
                texts.append(text)
            else:
                texts[-1] += f" `{text}`" if kind == "command" else f" {text}"
        has_marked_job = any(mark for mark, *_ in self.table.rows)
        return list(filter(None, [*texts, self.decision if has_marked_job else "", self.lock_out]))

    def fragment(self, file: Path | None = None) -> str:
        """Return the screen as HTML. Without its `file`, the script is shown too."""
        commands = to_paste(self.commands) if file is None else []
        return render("plan_screen.html", screen=self, steps=with_recipe_file(self.steps, file), commands=commands)

    def _table_lines(self, width: int) -> Iterator[str]:
        if not self.table.rows:
            return
        header = [name.upper() for name in self.table.columns]
        rows = [
            [f"{mark:1} {plain_line(name)}", *map(plain_line, cells)]
            for mark, name, *cells in (header, *self.table.rows)
        ]
        for line in aligned(_fit_rows(rows, width) if width else rows, gap=GAP):
            yield line.rstrip()

    def _step_lines(self, file: Path | None, all_commands: bool, width: int) -> list[str]:
        steps = list(laid_out(with_recipe_file(self.steps, file), width))
        if not self.commands or file is not None:
            return steps
        if not all_commands:
            without_calls = [line for line in self.steps if line.kind != "recipe"]
            return [*laid_out(without_calls, width), remedy("disk_commands")]
        return [*steps, "", *to_paste(self.commands)]


def _fit_rows(rows: Sequence[Sequence[str]], width: int) -> list[Sequence[str]]:
    """Wrap the last two columns, which have phrases, so that a terminal does not break the rows."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    excess = sum(widths) + GAP * (len(widths) - 1) - width
    while excess > 0 and max(widths[-2:]) > MIN_CELL_WIDTH:
        wider = -2 if widths[-2] > widths[-1] else -1
        widths[wider] -= 1
        excess -= 1
    lines: list[Sequence[str]] = []
    for row in rows:
        cells = []
        for text, cell_width in zip(row, widths, strict=True):
            cells.append(textwrap.wrap(text, cell_width, break_long_words=False, break_on_hyphens=False))
        lines += zip_longest(*cells, fillvalue="")
    return lines
