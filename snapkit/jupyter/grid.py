"""A widget that shows a DataFrame as a table. Python sorts and filters, and the browser gets only the visible rows.

ipydatagrid is unsuitable. It keeps the whole table in its state (and so in a saved notebook), draws on a canvas
that screen readers can't read, and filters by one column at a time.
"""

from __future__ import annotations

import csv
import io
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd

from snapkit._internal.display.html import escaped, plain_line, table
from snapkit._internal.display.masked import Masked
from snapkit._internal.display.spreadsheets import sanitize_cell
from snapkit._internal.shortening import shorten
from snapkit.errors import SnapshotError
from snapkit.jupyter.grid_columns import (
    HEALTH,
    STATE_TONES,
    STATES,
    Cell,
    Column,
    Mask,
    Positions,
    apply_filter,
    columns,
    matching,
    quoted,
    text_of,
)
from snapkit.jupyter.widgets import create_widget

FIRST = 100  # rows that are sent with a new view. PAGE in grid_rows.js has to be the same
STATIC_ROWS, STATIC_COLUMNS = 10, 8  # rows and columns in the static HTML
MAX_ROWS = 500  # rows in one message
#: Columns with sentences, which get the remaining width. In a short table, they wrap.
SENTENCES = frozenset({"What", "How", "Why", "Message"})


class Grid:
    """Shows a DataFrame as a table that stays responsive with 100,000 rows and more."""

    # A `position` is that of a row in the frame. A `place` is that in the table, which may be sorted and filtered.

    def __init__(
        self,
        frame: pd.DataFrame,
        *,
        height: int | None = None,
        on_select: Callable[[int], None] | None = None,
        on_filter: Callable[[str], None] | None = None,
        check_filter: Callable[[str], object] | None = None,
        sorted_by: Mapping[str, Column] | None = None,
        code: Callable[[], str] | None = None,
        label: str = "Rows",
        headings: Sequence[str] = (),
        by_cell: bool = False,
    ) -> None:
        """Show a frame.

        Args:
            height: The maximum height in pixels. Default: fit the window.
            on_select: Called with the position in the frame of the row that the user selected.
            on_filter: Called with the filter that the user typed. Default: set `filter`.
            check_filter: Raises SnapshotError for a filter, if it knows more about its fields than the frame does.
            sorted_by: The name of a column -> the values that sort it in place of its own, such as times for a text.
            code: Returns the Python code that returns the visible rows.
            label: The accessible name of the table.
            headings: Values of the first column that mark a row as a heading, which can't be selected.
            by_cell: Whether each cell can be selected, and not only its row. `column` has the column.
        """
        self.on_select = on_select
        self._on_filter = on_filter
        self._check_filter = check_filter
        self._sorted_by = sorted_by or {}
        self._code = code
        self.widget = create_widget("grid")
        self.widget.on_msg(self._receive)
        self._height = height
        self._headings = headings
        self._by_cell = by_cell
        self._label = label
        self._version = 0
        self._by_health: Positions | None = None
        self._sort: tuple[int, bool] | None = None  # the position of the column, and whether it is descending
        self.selected: int | None = None  # the position in the frame of the row that was selected last
        self.column = 0  # the position of the column in which it was selected
        self.error = ""  # the error message of an invalid filter
        self._limit: Mask  # the rows of the frame that can be shown at all
        self.show(frame)

    @property
    def filter(self) -> str:
        return self._filter

    @filter.setter
    def filter(self, text: str) -> None:
        self._filter = text
        self._update_positions()
        self._send_view()

    @property
    def columns(self) -> list[str]:
        """The names of the columns that are shown."""
        return [column.name for column in self._columns]

    @property
    def sorting(self) -> tuple[Column, bool] | None:
        """The column by which the rows are sorted, and whether the order is descending."""
        if self._sort is None:
            return None
        position, descending = self._sort
        column = self._columns[position]
        return self._sorted_by.get(column.name, column), descending

    def show(
        self, frame: pd.DataFrame, label: str | None = None, *, filter: str = "", by_health: Positions | None = None
    ) -> None:
        """Show another frame. `by_health` has the positions of its rows, the worst first, if the state doesn't say.

        With the current label, the frame is the same table with other columns, and keeps its sort order.
        """
        sorting = self.sorting if label == self._label else None
        self._by_health = by_health
        if label is not None:
            self._label = label
        self.frame = frame
        self._columns = columns(frame)
        self._filter = filter
        self._limit = np.ones(len(frame), dtype=bool)
        self._sort = (0, False) if HEALTH in frame else None  # the worst first
        if sorting is not None and sorting[0].name in self.columns:
            self._sort = (self.columns.index(sorting[0].name), sorting[1])
        self.selected = None
        self._update_positions()
        self._send_view()

    def limit(self, rows: Mask) -> None:
        """Show only some rows of the frame, such as the events in a chart above the table."""
        self._limit = rows
        self._update_positions()
        self._send_view()

    @property
    def is_filter_secret(self) -> bool:
        """Whether the user may have typed a masked value. Then no notebook and no case file may store the filter."""
        return bool(self._filter) and any(column.is_quoted_by(self._filter) for column in self._columns)

    def filter_html(self) -> str:
        """Return the filter as the end of a sentence. Empty if there is none."""
        if self.is_filter_secret:
            return ", filtered by a masked column"
        if self._filter:
            return f", filtered by <code>{escaped(shorten(self._filter))}</code>"
        return ""

    def select(self, position: int | None) -> None:
        """Mark the row at a position in the frame, and scroll to it if it matches the filter."""
        self.selected = position
        self._send_view()

    def values(self, column: str, substring: str) -> list[str]:
        """Return the most frequent values of a column that contain a string, quoted for a filter."""
        for each in self._columns:
            if each.name.casefold() == column.casefold():
                return list(map(quoted, each.common(substring)))
        return []

    def text(self, form: str) -> str:
        """Return the rows that match the filter as `csv` or `tsv`, or the Python code that returns them as `code`."""
        if form == "code":
            return self._code() if self._code is not None else ""
        columns = [column.series.iloc[self.positions] for column in self._columns]
        file = io.StringIO()
        lines = csv.writer(file, {"tsv": "excel-tab", "csv": "excel"}[form], lineterminator="\n")
        lines.writerow(self.columns)
        lines.writerows(zip(*(map(_export_text, column) for column in columns), strict=True))
        return file.getvalue()

    # -- the visible rows

    def _update_positions(self) -> None:
        """Compute the visible rows and their order."""
        self._version += 1
        self.error = ""
        self._notes: list[str] = []  # on the comparisons of the filter that can't work
        #: Whether each row of the frame matches the filter.
        self.matches: Mask = np.zeros(len(self.frame), dtype=bool)
        try:
            if self._filter and self._check_filter is not None:
                self._check_filter(self._filter)
            self.matches, self._notes = apply_filter(self._columns, len(self.frame), self._filter, self._limit)
        except SnapshotError as error:
            self.error = plain_line(shorten(str(error)))
        order = np.arange(len(self.frame))
        if self.sorting is not None:
            column, descending = self.sorting
            order = column.order(descending)
            if self._by_health is not None and column.name == HEALTH:
                order = self._by_health[::-1] if descending else self._by_health
        #: The positions in the frame of the rows that are shown, in the order of the table.
        self.positions: Positions = order[(self.matches & self._limit)[order]]

    def rows(self, start: int, count: int) -> list[list[Cell]]:
        """Return the cells of some rows, in the order of the table."""
        positions = self.positions[start : start + count]
        return [list(row) for row in zip(*(column.cells(positions) for column in self._columns), strict=True)]

    @property
    def _pinned(self) -> int:
        """The number of columns that stay in view: the health and the key."""
        count = int(HEALTH in self.frame)
        if self._columns and self.frame.index.names[0] is not None:
            count += self.frame.index.nlevels
        return max(count, 1)

    # -- messages to and from the browser

    def _send_view(self) -> None:
        """Send everything that grid.js needs to show the table, with its first rows."""
        self.widget.send(
            {
                "tell": "view",
                "version": self._version,
                "columns": [
                    {
                        "name": column.name,
                        "right": column.right,
                        "states": column.name in STATES,
                        "sentences": column.name in SENTENCES,
                    }
                    for column in self._columns
                ],
                "tones": STATE_TONES,
                "pinned": self._pinned,
                "has_code": self._code is not None,
                "total": int(self._limit.sum()),
                "count": len(self.positions),
                "sort": self._sort,
                "filter": self._filter,
                "error": self.error,
                "note": plain_line(" ".join(self._notes)),
                "label": self._label,
                "height": self._height,
                "headings": self._headings,
                "by_cell": self._by_cell,
                "place": position_of(self.selected, self.positions),
                "rows": self.rows(0, FIRST),
            }
        )

    def _receive(self, _: Any, message: dict[str, Any], __: Any) -> None:
        match message:
            case {"ask": "view"}:
                self._send_view()
            case {"ask": "rows", "version": self._version, "start": int(start), "count": int(count)}:
                rows = self.rows(max(start, 0), min(max(count, 0), MAX_ROWS))
                self.widget.send({"tell": "rows", "version": self._version, "start": start, "rows": rows})
            case {"ask": "filter", "text": str(text)} if self._on_filter is not None:
                self._on_filter(text)
            case {"ask": "filter", "text": str(text)}:
                self.filter = text
            case {"ask": "values", "column": str(column), "begun": str(begun)}:
                self.widget.send({"tell": "values", "begun": begun, "values": self.values(column, begun)})
            case {"ask": "text", "form": str(form)}:
                self.widget.send({"tell": "text", "form": form, "text": self.text(form)})
            case {"ask": "sort", "column": int(column)} if 0 <= column < len(self._columns):
                self._sort = (column, self._sort == (column, False))  # a second click sorts the other way
                self._update_positions()
                self._send_view()
            case {"ask": "choose", "version": self._version, "place": int(place)} if 0 <= place < len(self.positions):
                self.selected = int(self.positions[place])
                self.column = int(message.get("column") or 0)
                if self.on_select is not None:
                    self.on_select(self.selected)


def position_of(value: Any, values: Any) -> int | None:
    """Return the position of the first occurrence of a value in an array, or None."""
    return next(iter(np.flatnonzero(values == value).tolist()), None)


def first_rows(frame: pd.DataFrame) -> str:
    """Return the first rows and columns as static HTML."""
    all_columns = columns(frame.head(STATIC_ROWS))
    shown = all_columns[:STATIC_COLUMNS]
    cells = zip(*(column.cells(np.arange(len(column.series))) for column in shown), strict=True)
    rows = [[escaped(cell if isinstance(cell, str) else cell[0]) for cell in row] for row in cells]
    numbers = [position for position, column in enumerate(shown) if column.right]
    more = omitted_rows_note(len(frame), STATIC_ROWS) + omitted_rows_note(len(all_columns), STATIC_COLUMNS, " columns")
    return table(rows, [escaped(column.name) for column in shown], numbers) + more


def omitted_rows_note(count: int, shown: int, ending: str = "") -> str:
    """Return the number of omitted rows, as HTML with an `ending` such as ` kinds`."""
    return f"<p>and {count - shown:,} more{ending}</p>" if count > shown else ""


def filter_rows(frame: pd.DataFrame, filter: str) -> pd.DataFrame:
    """Return the rows that match a filter of `browse()`: `filter_rows(snap.jobs, "web Priority>50")`."""
    return frame[matching(columns(frame), len(frame), filter)]


def _export_text(value: Any) -> str:
    """Return an untruncated value as a string, escaped against formula injection."""
    if isinstance(value, str | Masked):
        return sanitize_cell(str(value))
    if isinstance(value, pd.Timestamp):
        return value.isoformat()
    text = text_of(value)
    return sanitize_cell(text) if isinstance(value, bytes | list | tuple) else text
