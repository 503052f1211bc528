"""Lays out the screens of a plan and of its outcome as the details of a verdict."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from snapkit.restore.outcome.result import Outcome, screen_of, write_commands
from snapkit.restore.screens.lines import Line, with_recipe_file
from snapkit.restore.screens.outcome_layout import JOB_COLUMNS
from snapkit.restore.screens.plan_layout import PlanScreen
from snapkit.restore.sticky_disks.disk_commands import to_paste
from snapkit.runbooks.verdict import Code, Detail, Table


def screen_details(screen: PlanScreen, commands_file: Path | None) -> Iterator[Detail]:
    """Yield all but the title, the alternative and the decision. Without a file, the commands are shown."""
    if screen.lock_out:
        yield screen.lock_out
    yield from _lines_to_details([*screen.errors, *screen.preface, *screen.losses])
    yield Table("Jobs", screen.table.columns, screen.table.rows, always_open=True)
    yield from _lines_to_details(screen.rest)
    yield from screen.table.footnotes
    yield from _lines_to_details(
        [*screen.relocations, *screen.warnings, *with_recipe_file(screen.steps, commands_file)]
    )
    if commands_file is None and screen.commands:
        yield Code("\n".join(to_paste(screen.commands)))
    if screen.undo:
        yield screen.undo


def outcome_details(outcome: Outcome) -> Iterator[Detail]:
    """Yield the screen without its closing lines, which the later cells and the summary replace."""
    screen = screen_of(outcome)
    if screen is None:
        return
    file = write_commands(outcome)
    yield from _lines_to_details(screen.result)
    yield Table("Jobs that are not back", JOB_COLUMNS, screen.jobs, always_open=True)
    yield from _lines_to_details([*screen.warnings, *screen.step_lines(file)])
    if commands := screen.shown_commands(file):
        yield Code("\n".join(commands))


def _lines_to_details(lines: Iterable[Line]) -> Iterator[Detail]:
    for text, kind in lines:
        if kind == "command":
            yield Code(text)
        elif kind == "warning":
            yield f"! {text}"
        else:
            yield text
