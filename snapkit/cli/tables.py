"""Prints the tables of all commands. `show_frame()` and `show_rows()` print values, and `draw()` prints text.

A pipe gets a heading and one line for each row, with every column and whole values. A screen may wrap or hide, and says
what it hid, but never hides what the user named. `is_screen()` tells them apart.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from snapkit._internal.display.details import on_one_line
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import aligned, counted, key_text, number_text
from snapkit._internal.shortening import shorten
from snapkit.cli.output import MAX_CELL, cell, echo, footer, is_screen, note, print_json, print_text, width
from snapkit.cli.table_widths import GAP, Column, fitting_widths

if TYPE_CHECKING:
    import pandas as pd

MAX_PREVIEW = 300  # characters of a stored value on a screen, unless the user has named its column
MAX_PADDED = 200  # characters. In a pipe, a longer cell does not widen the other rows
TIME = re.compile(r"^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.\d+)?Z$")
UUID = re.compile(r"([0-9a-f]{8})(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
#: The columns of snapkit's own results that get thousands separators on a screen.
AMOUNTS = re.compile(r"Count|Bytes|Rows|Records|Size|Growth|Copies|First|Last|PerWeek")


def show_frame(frame: pd.DataFrame, json_: bool, limit: int | None, **more: Any) -> list[str]:
    """Print a DataFrame as `show_rows()` prints rows. The names of its index are the key."""
    from snapkit._internal.display.frames import KEY_TEXT
    from snapkit.snapshot.arrow_frames import json_values_by_column

    shown = frame.head(row_limit(limit, json_) or len(frame))
    columns = json_values_by_column(shown, readable_durations=not json_)
    if "Key" in columns and not more.get("is_data"):
        columns.pop(KEY_TEXT, None)  # It repeats Key.
    keys = [str(name) for name in frame.index.names if name]
    return show_rows(list(columns), zip(*columns.values(), strict=True), json_, keys=keys, total=len(frame), **more)


def row_limit(limit: int | None, json_: bool = False) -> int:
    """Return how many rows to print; 0 for all."""
    if limit is None and sys.stdout.isatty() and not json_:
        return 50
    return limit or 0


def shown_events(limit: int | None) -> slice:
    """Return which rows of a list in the order of time to print. A screen gets the newest."""
    count = row_limit(limit)
    return slice(-count, None) if is_screen() else slice(count or None)


def show_rows(
    names: Sequence[str],
    rows: Iterable[Sequence[Any]],
    json_: bool,
    *,
    keys: Sequence[str] = (),
    named: Collection[str] = (),
    main: Sequence[str] | None = None,
    is_data: bool = False,
    total: int = 0,
    others: str = "in --json",
) -> list[str]:
    """Print rows of JSON values as JSON or as a table. Return the columns in which the table shows a mask.

    Args:
        names: The columns.
        rows: A value for each column.
        json_: Print JSON.
        keys: The columns that identify a row. A screen always has them.
        named: The columns that the user has asked for. A screen has them whole.
        main: The columns that answer the question, the most important first. Default: all.
        is_data: Whether the columns are those of a snapshot or a query. Then their names never change how a value is
            printed, and a screen has as many as fit. Otherwise, it has exactly the main ones that are not empty.
        total: How many rows there are, if `rows` has fewer.
        others: Where to find the columns that a screen hides.
    """
    values = list(rows)
    if json_:
        print_json([dict(zip(names, row, strict=True)) for row in values])
        return []
    on_screen = is_screen()
    columns = []
    for position, name in enumerate(names):
        texts = [_text_of(row[position], "" if is_data else name, name in keys, on_screen) for row in values]
        has_numbers = {type(row[position]) for row in values} - {type(None)} in ({int}, {float}, {int, float})
        has_times = bool(TIME.match(next(filter(None, texts), "")))
        columns.append(Column(name, texts, has_numbers, is_unbroken=name in keys or has_numbers or has_times))
    if not on_screen:
        _draw_columns(columns)
    elif not values:
        footer("0 rows")
    else:
        shown, remarks = _show_on_screen(columns, keys, named, names if main is None else main, is_data)
        footer(". ".join([count_summary(total or len(values), "row", len(values)), *remarks]))
        for label, is_empty in ((f"More columns, {others}", False), ("Empty columns", True)):
            if hidden := [cell(each.name) for each in columns if each not in shown and each.is_empty == is_empty]:
                footer(f"{label}: {', '.join(hidden)}")
        columns = shown
    return [column.name for column in columns if any("masked:" in text for text in column.cells)]


def _text_of(value: Any, name: str, is_key: bool, on_screen: bool) -> str:
    """Return a value as one line. `name` is that of a column of snapkit's own, such as `Bytes`, or else empty."""
    if value is None:
        return "(none)" if is_key else ""
    if isinstance(value, str):
        return plain_line(TIME.sub(r"\1Z", value) if on_screen else value)
    if isinstance(value, float):
        return f"{value:.1%}" if name == "Share" else number_text(value)
    if type(value) is int and on_screen and AMOUNTS.search(name):
        return f"{value:,}"
    if isinstance(value, tuple | list) and name == "Key":
        return plain_line(key_text(value))
    if isinstance(value, dict | list):
        return plain_line(json.dumps(value, ensure_ascii=False))
    return str(value)


def _show_on_screen(
    columns: list[Column], keys: Sequence[str], named: Collection[str], main: Sequence[str], is_data: bool
) -> tuple[list[Column], list[str]]:
    """Print the columns that fit. Return them, and a sentence for each way in which their values are shortened."""
    filled = {column.name for column in columns if not column.is_empty}
    main = [name for name in main if name in filled]
    offered = {*keys, *named, *(filled if is_data else main)}
    columns = [column for column in columns if column.name in offered] or columns[:1]
    with_short_ids = _shorten_ids([each for each in columns if each.name not in named]) if sys.stdout.isatty() else []
    required = [*named] if is_data else [*named, *main]
    widths = fitting_widths(columns, width(), keys, required, main)
    if main and widths.keys() <= {*keys} - {*main}:  # The key alone would be no answer.
        widths = {}
    shown = [column for column in columns if column.name in (widths or {*keys, *required, *main, columns[0].name})]
    limit = MAX_PREVIEW if is_data else MAX_CELL
    cut = [column for column in shown if column.name not in named and max(map(len, column.cells)) > limit]
    for column in cut:
        column.cells = [shorten(text, limit) for text in column.cells]
    if widths:
        _draw_columns(shown, list(widths.values()))
    else:  # Each row becomes a list of names and values.
        for row in zip(*(column.cells for column in shown), strict=True):
            pairs = zip((column.name for column in shown), row, strict=True)
            draw(("", ""), [(cell(name), text) for name, text in pairs if text or name in named])
            echo("")
    remarks = [f"Long values of {', '.join(column.name for column in cut)} are cut"] if cut else []
    if any(column.name in with_short_ids for column in shown):
        remarks.append("IDs are shortened")
    if remarks:
        remarks[-1] += "; --json has them whole"
    return shown, remarks


def _shorten_ids(columns: Sequence[Column]) -> list[str]:
    """Shorten IDs in place as the nomad command does, if they stay unique. Return the columns that have IDs."""
    ids = {match[0] for column in columns for text in column.cells for match in UUID.finditer(text)}
    if len({each[:8] for each in ids}) < len(ids):
        return []
    with_ids = [column for column in columns if any(map(UUID.search, column.cells))]
    for column in with_ids:
        column.cells = [UUID.sub(r"\1", text) for text in column.cells]
    return [column.name for column in with_ids]


def _draw_columns(columns: Sequence[Column], widths: Sequence[int] = ()) -> None:
    titles = [plain_line(column.name) for column in columns]
    if widths:
        titles = [Column(title, []).title(each) for title, each in zip(titles, widths, strict=True)]
    right = [position for position, column in enumerate(columns) if column.has_numbers]
    draw(titles, zip(*(column.cells for column in columns), strict=True), right, widths)


def count_summary(count: int, noun: str, shown: int, which: str = "") -> str:
    """Return `3 rows`, or `300 rows, 50 shown (--limit 0 for all)`. `which` is a word such as `the newest`."""
    if shown < count:
        return f"{counted(count, noun)}, {f'{which} {shown:,}'.lstrip()} shown (--limit 0 for all)"
    return counted(count, noun)


def hint_at_masks(places: Collection[str], metadata: bool, *, is_asked_for: bool) -> None:
    """Name the option that shows the masked values of a table. `places` are their columns or paths.

    In a pipe, `grep` would miss these values. So stderr gets the hint if the user has asked for them, or is watching.
    """
    if not places:
        return
    hint = "To see the masked values, add --reveal."
    if not metadata and any(re.search(r"(?i)meta\b", place) for place in places):
        hint = "To see masked metadata, add --metadata. For secrets too, add --reveal."
    if is_screen():
        footer(hint)
    elif is_asked_for or sys.stderr.isatty():
        note(hint)


def draw(
    names: Sequence[str], rows: Iterable[Sequence[str]], right: Collection[int] = (), widths: Sequence[int] = ()
) -> None:
    """Print a table of text. Columns at the positions in `right` are right-aligned. Empty names: no heading."""
    rows = list(rows)
    if is_screen():
        lines = _lines_for_screen(names, rows, right, widths) if rows else []
    else:
        lines = list(_lines_for_pipe(names, rows, right))
    print_text("".join(f"{line.rstrip()}\n" for line in lines))


def _lines_for_screen(
    names: Sequence[str], rows: list[Sequence[str]], right: Collection[int], widths: Sequence[int]
) -> list[str]:
    """Return the lines of a table that fits the screen, because Rich wraps long cells."""
    from rich import box
    from rich.console import Console
    from rich.padding import Padding
    from rich.table import Table

    table = Table(box=None, pad_edge=False, padding=(0, GAP - 1, 0, 0), show_header=any(names))
    if any(names):
        table.box = box.SIMPLE_HEAD
    for i, name in enumerate(names):
        limit = widths[i] if widths else None
        table.add_column(name, justify="right" if i in right else "left", overflow="fold", max_width=limit)
    for row in rows:
        # An indented cell keeps its indentation when it is wrapped.
        table.add_row(*(Padding.indent(text[2:], 2) if text.startswith("  ") else text for text in row))
    # On a dumb terminal, rich ignores a width without a height.
    # No styles: `print_text()` would replace their escape characters. No emoji: `:100:` in a value is text.
    console = Console(
        width=width(), height=24, color_system=None, highlight=False, markup=False, emoji=False, legacy_windows=False
    )
    with console.capture() as drawn:  # Rich would exit if the pipe is closed
        console.print(table)
    return drawn.get().splitlines()


def _lines_for_pipe(names: Sequence[str], rows: list[Sequence[str]], right: Collection[int]) -> Iterator[str]:
    """Yield the heading, and a line for each row. An empty cell is `-`, so that `awk` counts it as a field."""
    from rich.cells import cell_len

    def padded_width(text: str) -> int:
        return min(len(text) if text.isascii() else cell_len(text), MAX_PADDED)

    lines = [[text if text.strip() else "-" for text in row] for row in rows]
    return aligned([names, *lines] if any(names) else lines, right, GAP, padded_width)


def with_details(cells: Sequence[str], column: int) -> Iterator[list[str]]:
    """Yield a row. On a screen, each further line that `on_lines()` put into one of its cells gets another row."""
    first, *details = cells[column].split("\n")
    if not is_screen():
        first, details = on_one_line(first, [detail.strip() for detail in details]), []
    yield [cell(first if position == column else text) for position, text in enumerate(cells)]
    for detail in details:
        yield [cell(detail) if position == column else "" for position in range(len(cells))]
