"""Lays out the screen of a restore or a rollback as the details of a verdict."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.plan_layout import PlanScreen
from snapkit.runbooks.verdict import Code, Detail, Table


def screen_details(screen: PlanScreen, commands_file: Path | None) -> Iterator[Detail]:
    """Yield all but the title and the decision. Without a file, the commands are shown."""
    yield from _details([*screen.errors, *screen.preface, *screen.losses])
    yield Table("Jobs", screen.table.columns, screen.table.rows, always_open=True)
    yield from _details(screen.rest)
    yield from screen.table.footnotes
    yield from _details([*screen.warnings, *screen.steps])
    if commands_file is not None:
        yield f"The commands are in `{commands_file}`."
    elif screen.commands:
        yield Code("\n".join(screen.commands))


def _details(lines: Iterable[Line]) -> Iterator[Detail]:
    for text, kind in lines:
        if kind == "command":
            yield Code(text)
        elif kind == "warning":
            yield f"! {text}"
        else:
            yield text
