"""Converts the DataFrames and Series of a team's own step to the tables of a verdict."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import TypeAlias

import numpy as np
import pandas as pd

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.frame_layout import display_order, layout_of
from snapkit._internal.display.frames import KEY_TEXT
from snapkit._internal.display.text import counted
from snapkit._internal.shortening import shorten
from snapkit.runbooks.verdict import Detail, Table

Frame: TypeAlias = pd.DataFrame | pd.Series
MAX_ROWS = 200
MAX_COLUMNS = 50
MAX_LENGTH = 1_000  # characters of a cell


def as_details(details: Iterable[Detail | Frame]) -> tuple[Detail, ...]:
    """Return the details of a verdict, with a table in place of each frame."""
    return tuple(_frame_detail(each) if isinstance(each, Frame) else each for each in details)


def _frame_detail(given: Frame) -> Detail:
    if len(given) == 0:
        return "No rows."
    frame = given.to_frame("Value" if given.name is None else given.name) if isinstance(given, pd.Series) else given
    shown = frame.head(MAX_ROWS)
    if layout := layout_of(frame):
        shown = shown[[name for name in display_order(frame, layout) if name != "Key" or KEY_TEXT not in frame]]

    title = counted(len(frame), "row")
    if len(frame) > MAX_ROWS:
        title = f"The first {MAX_ROWS} of {title}"
    if len(shown.columns) > MAX_COLUMNS:
        title += f", with the first {MAX_COLUMNS} of {len(shown.columns):,} columns"

    columns = [(name, values.array) for name, values in shown.iloc[:, :MAX_COLUMNS].items()]
    index = shown.index
    if any(index.names) or not pd.api.types.is_integer_dtype(index.dtype):  # Otherwise it only numbers the rows.
        columns[:0] = [(name, index.get_level_values(level).array) for level, name in enumerate(index.names)]
    cells = [[shorten(_cell_text(value), MAX_LENGTH) for value in values] for _, values in columns]
    return Table(title, [_cell_text(name) for name, _ in columns], list(zip(*cells, strict=True)), is_frame=True)


def _cell_text(value: object) -> str:
    """Return a value as plain text. Of a masked value, only the mask remains."""
    if isinstance(value, tuple):
        return "/".join(map(_cell_text, value))
    if isinstance(value, list | np.ndarray):
        return ", ".join(map(_cell_text, value))
    if pd.isna(value) is True:
        return ""
    if isinstance(value, datetime) and value.tzinfo is not None:
        return f"{format_time(value.astimezone(UTC))} UTC"
    if isinstance(value, float):
        return f"{value:.15g}"
    return str(value)
