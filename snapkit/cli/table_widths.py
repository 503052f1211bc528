"""Chooses the columns of a table that a screen has room for, and their widths."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property

GAP = 2  # characters that each column needs beside its text
MIN_WRAPPED = 12  # characters of a column whose text wraps
MIN_PROSE = 20  # the same, if the text would otherwise need many lines
MAX_UNBROKEN = 40  # characters of a key that stays on one line. Other columns may take the room of any longer text


@dataclass(eq=False)
class Column:
    """A column of text."""

    name: str
    cells: list[str]
    has_numbers: bool = False
    is_unbroken: bool = False  # whether it has keys, numbers or times, which people read or copy in one piece

    @cached_property
    def longest(self) -> int:
        from rich.cells import cell_len

        return max(map(cell_len, self.cells))

    @property
    def is_empty(self) -> bool:
        return set(self.cells) <= {"", "[]", "{}"}

    @property
    def full_width(self) -> int:
        return max(self.longest, len(self.name))

    def title(self, width: int) -> str:
        """Return the name, on several lines if a width requires that: `Node` above `Name`."""
        return self.name if len(self.name) <= width else re.sub(r"(?<=[a-z])(?=[A-Z])|(?<=\.)", "\n", self.name)

    def min_width(self, wrapped: int) -> int:
        """Return the width of the column if its text may wrap at `wrapped` characters."""
        cells = self.longest if self.is_unbroken and self.longest <= MAX_UNBROKEN else min(self.longest, wrapped)
        return max(cells, min(max(map(len, self.title(0).split("\n"))), MAX_UNBROKEN))

    def readable_width(self, keeps_words: bool) -> int:
        """Return the least width at which the text is still easy to read."""
        wrapped = min(max(self.longest // 4, MIN_WRAPPED), MIN_PROSE)
        if keeps_words:
            longest_word = max((len(word) for cell in self.cells for word in cell.split()), default=0)
            wrapped = max(wrapped, min(longest_word, MAX_UNBROKEN))
        return self.min_width(wrapped)


def fitting_widths(
    columns: Sequence[Column], room: int, keys: Collection[str], required: Collection[str], wanted: Sequence[str]
) -> dict[str, int]:
    """Return the widths of the columns that fit, by name. Empty: a line has no room for the keys and the required ones.

    A required column keeps its words whole. Text wraps to make room for the wanted columns, in their order. Any other
    column is added only if it fits as it is.
    """
    by_name = {column.name: column for column in columns}
    widths = {name: by_name[name].readable_width(keeps_words=name in required) for name in (*keys, *required)}

    def left() -> int:
        return room - sum(widths.values()) - GAP * len(widths)

    def widen(limit: int) -> None:
        """Share the rest of the line among the columns that wrap, the narrowest first."""
        for _ in range(left()):
            if wrapping := [name for name, width in widths.items() if width < min(by_name[name].full_width, limit)]:
                widths[min(wrapping, key=widths.__getitem__)] += 1

    if left() < 0:
        return {}
    for name in wanted:
        if name not in widths and by_name[name].min_width(MIN_WRAPPED) <= left() - GAP:
            widths[name] = min(by_name[name].readable_width(keeps_words=False), left() - GAP)
    widen(MAX_UNBROKEN)
    for column in columns:
        if column.name not in widths and column.full_width <= left() - GAP:
            widths[column.name] = column.full_width
    widen(room)
    return {name: widths[name] for name in by_name if name in widths}
