"""Makes a wrong guess about a DataFrame lead somewhere: its error names what works, and no filter fails silently."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from functools import wraps
from typing import Any

import pandas as pd

from snapkit._internal import source_notes
from snapkit._internal.display.frame_layout import layout_of
from snapkit._internal.display.id_filters import ID_COLUMNS, equality_mistake, pattern_mistake
from snapkit._internal.display.masked import is_real_str
from snapkit._internal.display.nested_fields import LoadingLoc, lacks_field
from snapkit._internal.display.similar_names import longer_names, same_names, shorter_names
from snapkit.errors import DID_YOU_MEAN, SnapshotError, did_you_mean

_MISSING_TIMES = (
    "Nomad has stored no ModifyTime for {missing:,} of these {count:,} rows, so a mean or a maximum leaves them out. "
    "For the last change of each deployment, use TimeEarliest and TimeLatest of "
    "snap.timeline().query(\"Kind == 'deployment.changed'\")."
)
_NOT_LOADED = (
    "A table loads it by itself only while a variable holds the open snapshot, and none of its columns was changed "
    "or left out."
)
_TextMethods: Any = pd.Series.str  # type: ignore[call-overload]


def has_ids(column: Any) -> bool:
    """Whether a Series may be a column of UUIDs."""
    return isinstance(column.dtype, pd.StringDtype) and column.name in ID_COLUMNS


def _report(column: Any, mistake: str) -> None:
    """Refuse a filter on a column whose name hides that it has IDs. Elsewhere, the text may be a user's placeholder."""
    if mistake and column.name in ("Node", "Token"):
        raise SnapshotError(mistake)
    if mistake:
        source_notes.warn(mistake, UserWarning)


def _refusing_names(method: Callable[..., Any]) -> Any:
    @wraps(method)
    def match(self: IdTextMethods, pat: Any, *args: Any, **options: Any) -> Any:
        result = method(self, pat, *args, **options)
        if not result.any():
            patterns = pat if isinstance(pat, tuple) else [getattr(pat, "pattern", pat)]
            _report(self._ids, pattern_mistake(self._ids.name, self._ids.unique(), patterns))
        return result

    return match


class IdTextMethods(_TextMethods):  # type: ignore[misc]
    """The `.str` of a column of IDs."""

    _ids: Any = None

    def __init__(self, ids: Any) -> None:
        super().__init__(ids)
        self._ids = ids

    contains = _refusing_names(_TextMethods.contains)
    startswith = _refusing_names(_TextMethods.startswith)
    endswith = _refusing_names(_TextMethods.endswith)
    match = _refusing_names(_TextMethods.match)
    fullmatch = _refusing_names(_TextMethods.fullmatch)


class SeriesGuesses:
    """Refuses to compare IDs with names, and warns of durations that lack their end."""

    def _cmp_method(self: Any, other: Any, operation: Any) -> Any:  # pandas calls it for `==` and the like
        if isinstance(other, str) and operation.__name__ in ("eq", "ne") and has_ids(self):
            _report(self, equality_mistake(self.name, _distinct(self), [other]))
        return super()._cmp_method(other, operation)  # type: ignore[misc]

    def _refuse_names(self: Any, values: Any) -> None:
        """Report typed values of `isin()` that are no IDs. Another column may have anything."""
        if has_ids(self) and isinstance(values, list | tuple | set | frozenset):
            _report(self, equality_mistake(self.name, _distinct(self), values))

    def __sub__(self: Any, other: Any) -> Any:
        result = super().__sub__(other)  # type: ignore[misc]
        if self.name == "ModifyTime" and getattr(other, "name", None) == "CreateTime" and self.hasnans:
            source_notes.warn(_MISSING_TIMES.format(missing=self.isna().sum(), count=len(self)), UserWarning)
        return result


def _distinct(column: Any) -> Iterable[Any]:
    """Yield the distinct cells. Most comparisons don't need them."""
    yield from column.unique()


def _explaining(name: str) -> Any:
    """Return a method of DataFrame whose KeyError has a hint for each missing column in its arguments."""

    @wraps(getattr(pd.DataFrame, name))
    def method(self: Any, *args: Any, **options: Any) -> Any:
        try:
            return getattr(super(FrameGuesses, self), name)(*args, **options)
        except KeyError as error:
            _add_column_hints(error, self, [*args, *options.values()])
            raise

    return method


class FrameGuesses:
    """Adds a hint to each error about a missing column."""

    __getitem__ = _explaining("__getitem__")
    drop_duplicates = _explaining("drop_duplicates")
    dropna = _explaining("dropna")
    explode = _explaining("explode")
    groupby = _explaining("groupby")
    pivot_table = _explaining("pivot_table")
    set_index = _explaining("set_index")
    sort_values = _explaining("sort_values")

    def __getattr__(self: Any, name: str) -> Any:
        try:
            return super().__getattr__(name)  # type: ignore[misc]
        except AttributeError as error:
            # pandas and other libraries probe for many attributes in lower case, so these get only a fast search.
            if name[:1].isupper():
                hint = _column_hint(self, name)
            elif name[:1].islower() and (same := same_names(name, _text_labels(self.columns))):
                hint = f"{DID_YOU_MEAN} {same[0]}?"
            else:
                raise
            raise AttributeError(f"{error}. {hint}".strip()) from None

    def eval(self: Any, expr: Any, **options: Any) -> Any:
        """Evaluate an expression as pandas does. `query()` calls this."""
        # pandas would pass the index, and in some releases the columns, as its own Series, which has no guards.
        guarded = {}
        for name in ID_COLUMNS.intersection(re.findall(r"\w+", str(expr))):
            if name in self.columns:
                guarded[name] = self[name]
            elif name in self.index.names:
                guarded[name] = self._constructor_sliced(self.index.get_level_values(name), self.index)
        options["resolvers"] = (*(options.get("resolvers") or ()), guarded)
        options["level"] = options.get("level", 0) + 1  # `@name` is a variable of the caller
        try:
            return super().eval(expr, **options)  # type: ignore[misc]
        except pd.errors.UndefinedVariableError as error:
            if missing := re.fullmatch(r"name '(\w+)' is not defined", str(error)):
                _add_column_hints(error, self, [missing[1]])
            raise

    @property
    def loc(self) -> Any:
        """Select rows and columns by their labels, as pandas does."""
        return _ExplainingLoc("loc", self)

    @property
    def plot(self: Any) -> Any:
        """Plot columns, as pandas does."""
        return _Plot(self)


class _ExplainingLoc(LoadingLoc):
    def __getitem__(self, key: Any) -> Any:
        try:
            return super().__getitem__(key)
        except KeyError as error:
            rows, *columns = key if isinstance(key, tuple) and key else (key,)
            if hint := _row_hint(self.obj, rows):
                error.add_note(hint)
            # With several levels, a second string can be a part of the row's key.
            is_column = self.obj.index.nlevels == 1 or not isinstance(rows, str)
            _add_column_hints(error, self.obj, [each for each in columns if is_column or isinstance(each, list)])
            raise


class _Plot(pd.plotting.PlotAccessor):
    def __call__(self, *args: Any, **options: Any) -> Any:
        layout = layout_of(self._parent)  # type: ignore[attr-defined]
        has_columns = args or any(options.get(name) is not None for name in ("x", "y", "column"))
        if layout is not None and layout.chart and not has_columns:
            advice = f"Use {layout.chart}, or choose columns with x= and y=."
            raise SnapshotError("A plot of all columns would show only Raft indexes.", advice=advice)
        return super().__call__(*args, **options)


def _text_labels(labels: Iterable[Any]) -> list[str]:
    return [label for label in labels if is_real_str(label)]


def _add_column_hints(error: Exception, frame: Any, arguments: Iterable[Any]) -> None:
    """Add a note for each name in the arguments that the error mentions, and that is no column."""
    for argument in arguments:
        for name in _text_labels(argument if isinstance(argument, list) else [argument]):
            if name not in frame.columns and repr(name) in str(error):
                hint = _column_hint(frame, name)
                if hint and hint not in getattr(error, "__notes__", ()):
                    error.add_note(hint)


def _column_hint(frame: Any, name: str) -> str:
    """Return where to find a column that a frame lacks."""
    columns = _text_labels(frame.columns)
    levels = _text_labels(frame.index.names)
    if in_index := same_names(name, levels):
        return f"{in_index[0]} is in the index. Call reset_index() to make it a column."
    if frame._column_hint is not None:
        hint = str(frame._column_hint(name, columns))
        return f"{hint} {_NOT_LOADED}" if lacks_field(frame, name) else hint
    if similar := same_names(name, columns) or longer_names(name, columns) or shorter_names(name, columns):
        return f"{DID_YOU_MEAN} {', '.join(similar)}?"
    return did_you_mean(name, columns) or f"The columns are {', '.join(columns[:30])}."


def _row_hint(frame: Any, label: Any) -> str:
    """Return how to select a row by a label that is not in the first level of the index."""
    if not isinstance(label, str) or not label or label in frame.index.get_level_values(0):
        return ""
    for level in _text_labels(frame.index.names[1:]):
        if label in frame.index.get_level_values(level):
            return f"The index begins with {frame.index.names[0]}. Use .xs({label!r}, level={level!r})."
    for column in ("Name", "JobID"):
        if column in frame.columns and label in frame[column].to_numpy().ravel().tolist():
            return f"That is a value of the column {column}. Use .query({json.dumps(f'{column} == {label!r}')})."
    ids = [each for each in _text_labels(frame.index) if each.startswith(label)]
    return f"{DID_YOU_MEAN} .loc[{ids[0]!r}]?" if len(ids) == 1 else ""
