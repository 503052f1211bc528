"""Prints tables. `show_frame()` and `show_rows()` turn values into text and choose columns, and `draw()` prints text.

A terminal gets tables that fit its width. A pipe gets complete lines.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from textwrap import wrap
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import aligned, counted
from snapkit._internal.shortening import shorten
from snapkit.cli.output import cell, echo, print_json, print_text, width

if TYPE_CHECKING:
    import pandas as pd


GAP = 2  # characters between two columns

_Row: TypeAlias = dict[str, str]  # the text for each column, such as `{"JobID": "web", "Bytes": "1,024"}`


def show_frame(frame: pd.DataFrame, json_: bool, limit: int | None, **more: Any) -> None:
    """Print a DataFrame as `show_rows()` prints rows. The names of its index are the key."""
    from snapkit.snapshot.export import records

    limit = row_limit(limit, json_)
    rows = list(records(frame.head(limit or len(frame))))
    keys = [str(name) for name in frame.index.names if name]
    numbers = [str(name) for name in frame.columns if frame[name].dtype.kind in "iuf"]
    show_rows(rows, json_, keys=keys, numbers=numbers, total=len(frame), **more)


def row_limit(limit: int | None, json_: bool = False) -> int:
    """Return how many rows to print; 0 for all."""
    if limit is None and sys.stdout.isatty() and not json_:
        return 50
    return limit or 0


def show_rows(
    rows: Sequence[Mapping[str, Any]],
    json_: bool,
    *,
    columns: Literal["all", "filled", "fitting"] = "fitting",
    keys: Sequence[str] = (),  # the columns that identify a row; shown first
    first: Sequence[str] = (),  # the columns that come next
    numbers: Sequence[str] = (),  # the columns that are right-aligned
    total: int = 0,  # how many rows there are, if `rows` has fewer
    others: str = "in --json",  # where to find the columns that don't fit
) -> None:
    """Print rows, which have the same columns, as JSON or as a table.

    `columns`: `all` shows every column, with full IDs. `filled` omits empty columns. `fitting` also omits those that
    exceed the width of the terminal.
    """
    if json_:
        print_json(list(rows))
        return
    if not rows:
        echo("0 rows")
        return
    names = [name for name in dict.fromkeys([*keys, *first, *rows[0]]) if name in rows[0]]
    cells = [{name: _format_cell(row[name], name, name in keys) for name in names} for row in rows]
    with_short_ids: set[str] = set()
    if sys.stdout.isatty() and columns != "all":
        cells, with_short_ids = _with_short_ids(cells)
    shown = _choose_columns(columns, names, keys, cells)
    titles = _fit_column_titles(shown, cells)
    if first and set(shown) <= set(keys):  # the key alone is not enough
        shown, titles = names[: len(keys) + len(first)], None
    if titles is None:  # print each row as a list of names and values
        for row in cells:
            draw(("", ""), [(cell(name), row[name]) for name in shown if row[name]])
            echo("")
    else:
        right = [i for i, name in enumerate(shown) if name in numbers]
        draw(titles, ([row[name] for name in shown] for row in cells), right)
    summary = count_summary(total or len(rows), "row", len(rows))
    if with_short_ids & {*shown}:
        summary += ". Short IDs work as arguments; --json has the full ones"
    echo(summary)
    omitted = [name for name in names if name not in shown]
    if omitted and columns == "fitting":
        echo(*wrap(f"More columns, {others}: {', '.join(omitted)}", width(), subsequent_indent="  "))


FRACTIONAL_TIME = re.compile(r"^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)\.\d+Z$")  # tables omit the fraction
#: Numeric columns that get thousands separators.
AMOUNTS = re.compile(r"Count|Bytes|Rows|Records|Size|Growth|Copies|First|Last|PerWeek")


def _format_cell(value: Any, name: str, is_key: bool) -> str:
    """Return a value of the column `name` as text, such as `1,024` for a size and `shop/web` for a key."""
    if value is None:
        return "(none)" if is_key else ""
    if name == "Share" and isinstance(value, float):
        return f"{value:.1%}"
    if isinstance(value, int) and not isinstance(value, bool) and AMOUNTS.search(name):
        return f"{value:,}"
    if isinstance(value, float):
        return f"{value:.3g}"
    if isinstance(value, tuple):
        return cell("/".join(str(part) for part in value))
    if isinstance(value, dict | list):
        return plain_line(shorten(json.dumps(value, ensure_ascii=False), 60))  # --json shows all
    return cell(FRACTIONAL_TIME.sub(r"\1Z", str(value)))


def _with_short_ids(rows: list[_Row]) -> tuple[list[_Row], set[str]]:
    """Shorten IDs as the nomad command does, if they stay unique. Return the rows, and the columns that have IDs."""
    uuid = re.compile(r"([0-9a-f]{8})(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
    ids = {match[0] for row in rows for value in row.values() for match in uuid.finditer(value)}
    if not ids or len({each[:8] for each in ids}) < len(ids):
        return rows, set()
    columns = {name for row in rows for name, value in row.items() if uuid.search(value)}
    return [{name: uuid.sub(r"\1", value) for name, value in row.items()} for row in rows], columns


def _choose_columns(columns: str, names: list[str], keys: Sequence[str], rows: list[_Row]) -> list[str]:
    """Return the columns to show, at least one. `show_rows()` explains `columns`."""
    if columns == "all":
        return names
    filled = [name for name in names if name in keys or any(row[name] for row in rows)] or names[:1]
    if columns == "filled":
        return filled
    widths = [max(len(name), *(len(row[name]) for row in rows)) for name in filled]
    while len(widths) > 1 and not _fits_on_line(widths):
        widths.pop()
    return filled[: len(widths)]


def _fit_column_titles(names: list[str], rows: list[_Row]) -> list[str] | None:
    """Return the titles of columns, on two lines if necessary. None: even with wrapped cells, the table is too wide."""
    in_one_line = [plain_line(name) for name in names]
    in_two_lines = [re.sub(r"(?<=[a-z])(?=[A-Z])", "\n", name) for name in names]  # such as `NodeName`
    if not sys.stdout.isatty():
        return in_one_line
    for titles in (in_one_line, in_two_lines):
        columns = zip(titles, *([row[name] for name in names] for row in rows), strict=True)
        longest_words = [max((len(word) for text in column for word in text.split()), default=0) for column in columns]
        if _fits_on_line(longest_words):
            return titles
    return None


def _fits_on_line(widths: Sequence[int]) -> bool:
    """Whether columns of these widths fit on a line."""
    return sum(widths) + GAP * len(widths) - 1 <= width()


def count_summary(count: int, noun: str, shown: int) -> str:
    """Return `3 rows`, or `300 rows, 50 shown (--limit 0 for all)`."""
    if shown < count:
        return f"{counted(count, noun)}, {shown:,} shown (--limit 0 for all)"
    return counted(count, noun)


def draw(names: Sequence[str], rows: Iterable[Sequence[str]], right: Collection[int] = ()) -> None:
    """Print a table, if it has rows. Columns at the positions in `right` are right-aligned. Empty names: no header."""
    rows = list(rows)
    if not rows:
        return
    if sys.stdout.isatty() or "COLUMNS" in os.environ:
        lines = _lines_for_terminal(names, rows, right)
    else:
        lines = _lines_for_pipe(names, rows, right)
    print_text("".join(f"{line.rstrip()}\n" for line in lines))


def _lines_for_terminal(names: Sequence[str], rows: list[Sequence[str]], right: Collection[int]) -> list[str]:
    """Return the lines of a table that fits the terminal, because Rich wraps long cells."""
    from rich import box
    from rich.console import Console
    from rich.padding import Padding
    from rich.table import Table

    table = Table(box=None, pad_edge=False, padding=(0, GAP - 1, 0, 0), show_header=any(names))
    if any(names):
        table.box = box.SIMPLE_HEAD
    for i, name in enumerate(names):
        table.add_column(name, justify="right" if i in right else "left", overflow="fold")
    for row in rows:
        # An indented cell keeps its indentation when it is wrapped.
        table.add_row(*(Padding.indent(text[2:], 2) if text.startswith("  ") else text for text in row))
    # On a dumb terminal, rich ignores a width without a height.
    # No styles: `print_text()` would replace their escape characters.
    console = Console(width=width(), height=24, color_system=None, highlight=False, markup=False, legacy_windows=False)
    with console.capture() as drawn:  # Rich would exit if the pipe is closed
        console.print(table)
    return drawn.get().splitlines()


def _lines_for_pipe(names: Sequence[str], rows: list[Sequence[str]], right: Collection[int]) -> list[str]:
    """Return the lines of a table with unwrapped cells. The layout is that of Rich, which is much slower."""
    from rich.cells import cell_len

    if not any(names):
        return [*aligned(rows, right, GAP - 1, cell_len)]
    header, *lines = (f" {line}" for line in aligned([names, *rows], right, GAP, cell_len))
    return ["", header, f" {'─' * (cell_len(header) - 1)}", *lines, ""]


def with_details(cells: Sequence[str], column: int) -> Iterator[list[str]]:
    """Yield a row, and one more for each further line that `on_lines()` put into the cell at a position."""
    first, *details = cells[column].split("\n")
    yield [cell(first if position == column else text) for position, text in enumerate(cells)]
    for detail in details:
        yield [cell(detail) if position == column else "" for position in range(len(cells))]
