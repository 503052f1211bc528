"""Lets the DataFrame of a table load a nested field wherever an expression names it.

`snapshot/field_loader.py` compares the rows with the table. That can't reveal rows that were copied from another
snapshot and differ only in nested fields. So a frame stops loading as soon as whole rows are written into it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import wraps
from typing import Any, Protocol

import pandas as pd

_Loc: Any = type(pd.DataFrame().loc)
_ILoc: Any = type(pd.DataFrame().iloc)


class Loader(Protocol):
    """What a frame needs of `FieldLoader`."""

    def has_field(self, name: object) -> bool: ...

    def field(self, rows: pd.DataFrame, name: str) -> Any: ...


def lacks_field(frame: Any, name: object) -> bool:
    """Whether a name is a field of the frame's table that is not among its columns."""
    loader = frame._field_loader
    return loader is not None and loader.has_field(name) and name not in frame.columns and name not in frame.index.names


def _loaded_fields(frame: Any, arguments: Iterable[Any]) -> dict[str, Any]:
    """Return the fields that some arguments name, alone or in a list, and that the frame lacks and can load."""
    fields = {}
    for argument in arguments if frame._field_loader is not None else ():
        for name in argument if isinstance(argument, list) else [argument]:
            if lacks_field(frame, name) and (cells := frame._field_loader.field(frame, name)) is not None:
                fields[name] = frame._constructor_sliced(cells, frame.index, dtype=cells.dtype, name=name)
    return fields


def _with_fields(frame: Any, arguments: Iterable[Any]) -> Any:
    """Return a frame that also has the fields that some arguments name. The frame itself stays as it is."""
    fields = _loaded_fields(frame, arguments)
    result = frame.copy(deep=False) if fields else frame
    for name, column in fields.items():
        result[name] = column
    return result


def _loading(name: str) -> Any:
    """Return a method of DataFrame that first loads the fields in its arguments."""

    @wraps(getattr(pd.DataFrame, name))
    def method(self: Any, *args: Any, **options: Any) -> Any:
        frame = self if options.get("inplace") else _with_fields(self, [*args, *options.values()])
        return getattr(super(NestedFields, frame), name)(*args, **options)

    return method


def _mixing(name: str) -> Any:
    """Return a method of DataFrame whose result loads no fields if it has taken cells from another frame."""

    @wraps(getattr(pd.DataFrame, name))
    def method(self: Any, *args: Any, **options: Any) -> Any:
        result = getattr(super(NestedFields, self), name)(*args, **options)
        if name == "update" or any(getattr(each, "ndim", 0) == 2 for each in (*args, *options.values())):
            (self if result is None else result)._field_loader = None
        return result

    return method


class NestedFields:
    """Loads the fields that a table lacks by default. They don't become columns, so `in` and `get()` ignore them."""

    _field_loader: Loader | None = None  # of a snapshot's whole table

    drop_duplicates = _loading("drop_duplicates")
    dropna = _loading("dropna")
    explode = _loading("explode")
    groupby = _loading("groupby")
    pivot_table = _loading("pivot_table")
    set_index = _loading("set_index")
    sort_values = _loading("sort_values")

    # `__setitem__` calls these two. A wrapper around it would suppress pandas' warning of chained assignments.
    _setitem_array = _mixing("_setitem_array")
    _setitem_frame = _mixing("_setitem_frame")
    combine = _mixing("combine")
    combine_first = _mixing("combine_first")
    fillna = _mixing("fillna")
    isetitem = _mixing("isetitem")
    mask = _mixing("mask")
    update = _mixing("update")
    where = _mixing("where")

    def __getitem__(self: Any, key: Any) -> Any:
        if isinstance(key, list):
            return super(NestedFields, _with_fields(self, [key])).__getitem__(key)  # type: ignore[misc]
        fields = _loaded_fields(self, [key])
        return fields[key] if fields else super().__getitem__(key)  # type: ignore[misc]

    def __getattr__(self, name: str) -> Any:
        fields = _loaded_fields(self, [name]) if name[:1].isupper() else {}
        return fields[name] if fields else super().__getattr__(name)  # type: ignore[misc]

    def __setattr__(self, name: str, value: Any) -> None:
        if name[:1].isupper() and lacks_field(self, name):
            self[name] = value  # pandas would set an attribute, and `frame[name]` would still load the stored values
        else:
            super().__setattr__(name, value)

    def get(self: Any, key: Any, default: Any = None) -> Any:
        """Return a column or the default, as pandas does."""
        if any(lacks_field(self, name) for name in (key if isinstance(key, list) else [key])):
            return default
        return super().get(key, default)  # type: ignore[misc]

    def eval(self: Any, expr: Any, **options: Any) -> Any:
        """Evaluate an expression as pandas does. `query()` calls this."""
        names = re.findall(r"""(?<![@.\w'"])[A-Z]\w*""", str(expr))
        options["resolvers"] = (*(options.get("resolvers") or ()), _loaded_fields(self, set(names)))
        options["level"] = options.get("level", 0) + 1  # `@name` is a variable of the caller
        return super().eval(expr, **options)  # type: ignore[misc]

    @property
    def iloc(self) -> Any:
        """Select rows and columns by their positions, as pandas does."""
        return _WatchedILoc("iloc", self)


def _note_write(frame: Any, value: Any, columns: Any) -> None:
    """Stop loading fields after an indexer has written several values to more than one named column."""
    if pd.api.types.is_list_like(value) and not (isinstance(columns, str) and columns in frame.columns):
        frame._field_loader = None


class _WatchedILoc(_ILoc):  # type: ignore[misc]
    def __setitem__(self, key: Any, value: Any) -> None:
        super().__setitem__(key, value)
        _note_write(self.obj, value, None)


class LoadingLoc(_Loc):  # type: ignore[misc]
    """The `.loc` of a frame with `NestedFields`."""

    def __getitem__(self, key: Any) -> Any:
        frame = _with_fields(self.obj, self._column_part(key))
        return super().__getitem__(key) if frame is self.obj else frame.loc[key]

    def __setitem__(self, key: Any, value: Any) -> None:
        columns = self._column_part(key)
        for name, column in _loaded_fields(self.obj, columns).items():
            self.obj[name] = column  # The other rows keep their values.
        super().__setitem__(key, value)
        _note_write(self.obj, value, columns[0] if columns else None)

    def _column_part(self, key: Any) -> list[Any]:
        """Return the part of a key that selects columns, if it has one. A job can have the name of a field."""
        if self.axis is not None or type(key) is not tuple or len(key) != 2:
            return []
        is_row = self.obj.index.nlevels > 1 and all(type(part) is str for part in key) and key in self.obj.index
        return [] if is_row else [key[1]]
