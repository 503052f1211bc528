"""Prints snapkit's DataFrames. A whole table shows the columns that fit on a line, and names the others."""

from __future__ import annotations

import re
import shutil
import textwrap
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

import pandas as pd
from pandas.api.types import is_bool_dtype, is_float_dtype, is_numeric_dtype

from snapkit._internal.display.frame_cells import (
    GAP,
    MAX_LENGTH,
    PANDAS_COLUMNS,
    PANDAS_LENGTH,
    UUID,
    both_ends,
    column_names,
    empty_caption,
    line_width,
    mask_caption,
    narrowed,
    size_caption,
    whole_numbers,
)
from snapkit._internal.display.frame_layout import Layout, display_order, layout_of, main_columns
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import aligned
from snapkit._internal.shortening import shorten

WIDTH = 100  # characters of a line in a notebook or a pipe
PANDAS_WIDTH = 80  # the default of `display.width`
MIN_WIDTH = 14  # of a column whose text wraps
MAX_LINES = 4  # of a cell


@dataclass(frozen=True)
class _Column:
    heading: str
    cells: list[str]
    has_numbers: bool
    has_utc_times: bool

    @property
    def width(self) -> int:
        return max(map(len, [self.heading, *self.cells]))

    @property
    def min_width(self) -> int:
        if self.has_numbers or self.has_utc_times:
            return self.width
        return min(self.width, max(len(self.heading), MIN_WIDTH))

    @property
    def has_ids(self) -> bool:
        return all(re.fullmatch(UUID, cell) for cell in self.cells)


def to_text(frame: pd.DataFrame) -> str:
    """Return a frame as text. For the user's own selection of columns, pandas lays it out."""
    if len(frame) == 0:
        return textwrap.fill(empty_caption(frame), _available_width())
    layout = layout_of(frame)
    with whole_numbers(frame):
        if layout is None:
            text = _pandas_text(pd.DataFrame(frame))
        elif _has_default_options():
            text = _fitted_table(frame, layout, _available_width())
        else:
            text = _pandas_text(pd.DataFrame(frame)[display_order(frame, layout)])
    return _with_mask_caption(frame, text)


def series_text(column: pd.Series[Any]) -> str:
    """Return a Series as text."""
    with whole_numbers(pd.DataFrame(column)):
        return _with_mask_caption(column, _pandas_text(pd.Series(column)))


def _pandas_text(values: pd.DataFrame | pd.Series[Any]) -> str:
    """Return the text of pandas, which by default would cut an image, and hide columns in a terminal."""
    length, count = pd.get_option("display.max_colwidth"), pd.get_option("display.max_columns")
    options: list[Any] = ["display.max_colwidth", MAX_LENGTH if length == PANDAS_LENGTH else length]
    if count == 0 and values.ndim == 2 and values.shape[-1] <= PANDAS_COLUMNS:
        options += ["display.max_columns", PANDAS_COLUMNS, "display.width", _available_width()]
    with pd.option_context(*options):
        return repr(values)


def _with_mask_caption(values: pd.DataFrame | pd.Series[Any], text: str) -> str:
    caption = mask_caption(values, text)
    return f"{text}\n{caption}" if caption else text


def _has_default_options() -> bool:
    """Whether the user has left it open how wide tables are printed."""
    return bool(
        pd.get_option("display.max_columns") in (0, PANDAS_COLUMNS)
        and pd.get_option("display.max_colwidth") == PANDAS_LENGTH
        and pd.get_option("display.max_rows") != 0
        and pd.get_option("display.expand_frame_repr")
        and pd.get_option("display.large_repr") == "truncate"
    )


def _available_width() -> int:
    chosen = pd.get_option("display.width")
    if chosen and chosen != PANDAS_WIDTH:
        return int(chosen)
    if pd.get_option("display.max_columns") == PANDAS_COLUMNS:
        return WIDTH  # a kernel may have inherited the terminal of its server
    return shutil.get_terminal_size((WIDTH, 0)).columns


def _fitted_table(frame: pd.DataFrame, layout: Layout, available: int) -> str:
    rows = both_ends(frame, _rows_at_each_end(len(frame)))
    order = display_order(frame, layout)
    columns = _fitting_columns(rows, order, len(main_columns(frame, layout)), available)
    is_truncated = len(rows) < len(frame)
    table = "\n".join(_table_lines(columns, _column_widths(columns, available), is_truncated))

    omitted = order[len(columns) - rows.index.nlevels :]
    caption = []
    if is_truncated or omitted or order != list(frame.columns):
        caption.append(size_caption(frame))
    if index_names := [name for name in frame.index.names if name is not None]:
        caption.append(f"Index: {column_names(index_names)}.")
    if any(column.has_utc_times for column in columns):
        caption.append("Times are UTC.")
    if omitted:
        caption.append(f"Not shown: {column_names(omitted)}.")
    if layout.hint:
        caption.append(layout.hint)
    if not caption:
        return table
    return f"{table}\n\n{textwrap.fill(' '.join(caption), available)}"


def _rows_at_each_end(count: int) -> int:
    """Apply the options `max_rows` and `min_rows` as pandas does."""
    max_rows = pd.get_option("display.max_rows")
    if max_rows is None or count <= max_rows:
        return count
    shown: int = min(pd.get_option("display.min_rows") or max_rows, max_rows)
    return max(shown // 2, 1)


def _fitting_columns(rows: pd.DataFrame, order: Sequence[Hashable], main_count: int, available: int) -> list[_Column]:
    """Return the index and the first columns. Text wraps to make room for a main column, but for no other."""
    columns = [_format_column(pd.Series(rows.index.get_level_values(level))) for level in range(rows.index.nlevels)]
    for position, name in enumerate(order):
        extended = [*columns, _format_column(rows[name])]
        needed = [column.min_width if position < main_count else column.width for column in extended]
        if position > 0 and line_width(needed) > available:
            break
        columns = extended
    return columns


def _format_column(values: pd.Series[Any]) -> _Column:
    has_utc_times = isinstance(values.dtype, pd.DatetimeTZDtype) and str(values.dtype.tz) == "UTC"
    if has_utc_times:
        cells = values.dt.strftime("%Y-%m-%d %H:%M:%S").fillna("NaT").tolist()
    elif is_float_dtype(values.dtype):  # pandas has options for their format
        lines = values.reset_index(drop=True).to_string(index=False).splitlines()
        cells = [line.strip() for line in lines]
    else:
        cells = [_format_cell(value) for value in values.tolist()]
    heading = "" if values.name is None else _format_cell(values.name)
    has_numbers = is_numeric_dtype(values.dtype) and not is_bool_dtype(values.dtype)
    return _Column(heading, cells, has_numbers, has_utc_times)


def _format_cell(value: object) -> str:
    if isinstance(value, float) and pd.isna(value):
        return "NaN"
    return plain_line(shorten(str(value), MAX_LENGTH).replace("\n", r"\n"))


def _column_widths(columns: Sequence[_Column], available: int) -> list[int]:
    """Return the width of each column. IDs wrap last, because people copy them."""
    widths = [column.width for column in columns]
    with_whole_ids = [column.width if column.has_ids else column.min_width for column in columns]
    if line_width(with_whole_ids) <= available:
        return narrowed(widths, with_whole_ids, available)
    return narrowed(widths, [column.min_width for column in columns], available)


def _table_lines(columns: Sequence[_Column], widths: Sequence[int], is_truncated: bool) -> Iterator[str]:
    rows = list(zip(*(column.cells for column in columns), strict=True))
    lines = [tuple(column.heading for column in columns)]
    for number, row in enumerate(rows):
        if is_truncated and number == len(rows) // 2:
            lines.append(tuple("..."[:width] for width in widths))
        lines += zip_longest(*map(_wrap_cell, row, widths), fillvalue="")
    numbers = [position for position, column in enumerate(columns) if column.has_numbers]
    return (line.rstrip() for line in aligned(lines, right=numbers, gap=GAP))


def _wrap_cell(cell: str, width: int) -> list[str]:
    if len(cell) <= width:
        return [cell]
    lines = textwrap.wrap(cell, width, break_on_hyphens=False)
    if len(lines) > MAX_LINES:
        rest = " ".join(lines[MAX_LINES - 1 :])
        lines[MAX_LINES - 1 :] = [shorten(rest, width)]
    return lines
