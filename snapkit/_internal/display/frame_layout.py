"""Decides in which order a DataFrame's columns are displayed. The DataFrame itself keeps its order."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pandas as pd

Columns = tuple[Hashable, ...]


@dataclass(frozen=True)
class Layout:
    """How to display a whole table or result. pandas passes it on to the frames that are derived from it."""

    columns: Columns  # all of them, as snapkit returned them
    main: Columns  # those that have to be on the screen
    secondary: Columns = ()  # those that come next
    hint: str = ""  # a sentence for the reader
    empty_hint: str = ""  # the same, if the frame has no rows
    chart: str = ""  # the call that draws it, if a plot of all its numbers would mean nothing


def with_layout(
    frame: pd.DataFrame,
    main: Iterable[Hashable],
    secondary: Iterable[Hashable] = (),
    hint: str = "",
    *,
    empty_hint: str = "",
    chart: str = "",
) -> pd.DataFrame:
    """Set the columns with which the display of one of snapkit's DataFrames starts, and return the frame."""
    layout = Layout(tuple(frame.columns), tuple(main), tuple(secondary), hint, empty_hint, chart)
    frame._layout = layout  # type: ignore[attr-defined]
    return frame


def layout_of(frame: pd.DataFrame) -> Layout | None:
    """Return the layout of a frame. None if the user has selected, dropped, renamed or reordered columns."""
    layout = getattr(frame, "_layout", None)
    if not isinstance(layout, Layout) or not frame.columns.is_unique or frame.columns.nlevels > 1:
        return None
    expected = [name for name in layout.columns if name not in frame.index.names]
    known = set(expected)
    remaining = [name for name in frame.columns if name in known]
    return layout if remaining == expected else None


def main_columns(frame: pd.DataFrame, layout: Layout) -> list[Hashable]:
    """Return the columns that have to be on the screen: the main ones, and those that the user has added."""
    known = set(layout.columns)
    in_front = []  # such as the key, after `reset_index()`
    for name in frame.columns:
        if name in known:
            break
        in_front.append(name)
    added = [name for name in frame.columns if name not in known]
    return _existing_columns(frame, [*in_front, *layout.main, *added])


def display_order(frame: pd.DataFrame, layout: Layout) -> list[Hashable]:
    """Return all columns, the main ones first."""
    return _existing_columns(frame, [*main_columns(frame, layout), *layout.secondary, *frame.columns])


def _existing_columns(frame: pd.DataFrame, names: Iterable[Hashable]) -> list[Hashable]:
    return [name for name in dict.fromkeys(names) if name in frame.columns]


def combined_layout(result: pd.DataFrame, parts: Sequence[pd.DataFrame]) -> Layout | None:
    """Return the layout of a join or a concatenation. It has one if its first part has one."""
    if not parts or layout_of(parts[0]) is None:
        return None
    layouts = [layout for layout in dict.fromkeys(map(layout_of, parts)) if layout is not None]
    known = {name for layout in layouts for name in layout.columns}
    new_names = [name for name in result.columns if name not in known]

    def in_result(names: Iterable[Hashable]) -> Columns:
        """Return the names with their suffixes, which pandas adds if both sides of a join have a column."""
        found: list[Hashable] = []
        for name in names:
            found.append(name)
            found += [new for new in new_names if str(new).startswith(f"{name}_")]
        return tuple(found)

    whole_tables = set(in_result(known))
    main = [name for layout in layouts for name in layout.main]
    secondary = [name for layout in layouts for name in layout.secondary]
    first_main = in_result(layouts[0].main)
    other_main = [name for layout in layouts[1:] for name in layout.main[:2]]  # the screen has no room for all
    return Layout(
        columns=tuple(name for name in result.columns if name in whole_tables),
        main=(*first_main, *other_main),
        secondary=in_result(main + secondary),
    )
