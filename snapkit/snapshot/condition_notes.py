"""Finds the comparisons of a condition that can't work on some data, so that no empty result passes for an answer."""

from __future__ import annotations

import json
import re
import warnings
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from snapkit._internal.display.html import plain_line
from snapkit._internal.schema.codec import parse_time
from snapkit.snapshot.condition_operators import FieldComparison, MaskedText

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.snapshot.conditions import Condition

_VERSION = re.compile(r"v?\d+\.\d+\.\d")
_KINDS = {bool: "true or false", int: "numbers", float: "numbers", dict: "maps or objects", list: "lists"}


class ConditionWarning(UserWarning):
    """A part of a condition can't work: no row has its path, or no value can be compared with its value."""


class ConditionCheck:
    """Looks at records until each comparison has met a value that it can compare."""

    def __init__(self, comparisons: Iterable[FieldComparison]) -> None:
        #: The comparisons that have met no such value yet, each with a value that it could not compare, or None.
        self._open: dict[FieldComparison, Any] = dict.fromkeys(comparisons)
        self._versions: list[str] = []  # the paths at which the order of text is taken for that of versions

    def see(self, record: Mapping[str, Any]) -> None:
        """Look at a record in Nomad's JSON."""
        for comparison in list(self._open):
            self.see_items(comparison, comparison.items(record))

    def see_items(self, comparison: FieldComparison, items: Iterable[Any]) -> None:
        """Look at the single values of one comparison."""
        for item in items:
            if item is None:
                continue
            # A masked value raises its own error, but only if the result depends on it.
            if not isinstance(item, MaskedText) and comparison.test(item) is None:
                self._open[comparison] = item
                continue
            del self._open[comparison]
            if comparison.sign not in ("=", "~") and isinstance(item, str) and _VERSION.match(item):
                self._versions.append(comparison.path)
            return

    def notes(self, row: str) -> list[str]:
        """Return a note for each comparison that can't work. `row` is the word for a record. No note has its values."""
        notes = []
        for comparison, item in self._open.items():
            path = comparison.path
            if item is None:
                notes.append(missing_path_note(path, row))
                continue
            value = f"{json.dumps(comparison.value, ensure_ascii=False):.60}"
            notes.append(f"{path} can't be compared with {value} in this way, because it holds {_kind_of(item)}.")
        for path in self._versions:
            notes.append(f"{path} is compared as text, in which 1.10.0 comes before 1.9.0. Use `=`, `in` or `~`.")
        return list(dict.fromkeys(notes))


def _kind_of(item: Any) -> str:
    if parse_time(item) is not None:
        return "times, such as '2026-11-23 22:00'"
    return _KINDS.get(type(item), "text")


def missing_path_note(path: str, row: str = "row") -> str:
    """Return the note for a path that is null everywhere."""
    return f"No {row} has a value at {path}."


def notes_on(condition: Condition, frame: pd.DataFrame) -> list[str]:
    """Return a note for each comparison that can't work on the rows of a DataFrame."""
    if not len(frame):
        return []
    check = ConditionCheck(condition.comparisons)
    for comparison in condition.comparisons:
        check.see_items(comparison, comparison.present_items(frame))
    return check.notes("row")


def warn(notes: Iterable[str]) -> None:
    """Show notes as warnings on each call, and without the temporary path of a notebook's cell."""
    for note in notes:
        warnings.warn_explicit(plain_line(note), ConditionWarning, "snapkit", 0)
