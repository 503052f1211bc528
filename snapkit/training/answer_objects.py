"""Reduces an answer that is an object, such as an open snapshot or a row of a table, to the name that it stands for."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Set, ValuesView
from io import IOBase
from itertools import islice
from pathlib import PurePath
from typing import Any

from snapkit._internal.files import path_is_file
from snapkit.snapshot import Snapshot
from snapkit.snapshot.series_arguments import SnapshotList
from snapkit.training.answers import MAX_ITEMS, is_positional

#: The fields that identify a row or a record. The first set that it has counts.
_IDENTIFIERS = (
    ("Table", "KeyText"),
    ("Place",),
    ("File",),
    ("Namespace", "ID"),
    ("Namespace", "Path"),
    ("AccessorID",),
    ("ID",),
    ("Name",),
    ("Key",),
    (b"Key",),
)
_MAX_DEPTH = 3  # a list can contain itself


def simplified(answer: Any, depth: int = 0) -> Any:
    """Return an answer with names and paths in place of its objects. Any other value stays as it is."""
    if depth > _MAX_DEPTH:
        return answer
    if isinstance(answer, Snapshot):
        return PurePath(answer.meta.source)
    if isinstance(answer, os.PathLike) or (isinstance(answer, str) and _is_path(answer)):
        return PurePath(answer)
    if hasattr(answer, "iloc"):
        return _simplified_row(answer) if answer.ndim == 1 else _simplified_table(answer)
    if isinstance(answer, tuple) and hasattr(answer, "_asdict"):  # such as a row from itertuples()
        fields = answer._asdict()
        return _identifier(fields) or fields.get("Index") or _named_object(answer)
    if isinstance(answer, Mapping):
        items = islice(answer.items(), MAX_ITEMS)
        return _identifier(answer) or {simplified(key, depth + 1): simplified(value, depth + 1) for key, value in items}
    if isinstance(answer, tuple | list | Set | ValuesView | Iterator | SnapshotList) and not isinstance(answer, IOBase):
        kind = tuple if isinstance(answer, tuple) else list
        return kind(simplified(item, depth + 1) for item in islice(answer, MAX_ITEMS))
    return _named_object(answer)


def _is_path(text: str) -> bool:
    return text.endswith(".snap") and path_is_file(text)


def _named_object(answer: Any) -> Any:
    """Return the file of a report, the object of a change or a finding, or the name of a file or a member."""
    for attribute in ("source", "place", "name"):
        value = getattr(answer, attribute, None)
        if value and isinstance(value, str) and not hasattr(answer, "tolist"):  # An Index has a name, too.
            return PurePath(value) if attribute == "source" else value
    return answer


def _identifier(fields: Mapping[Any, Any]) -> Any:
    """Return the name or the path that identifies a row or a record. None if it has no such fields."""
    for names in _IDENTIFIERS:
        if all(name in fields for name in names):
            if len(names) == 1:
                return simplified(fields[names[0]], _MAX_DEPTH)
            return "/".join(str(fields[name]) for name in names)
    return None


def _simplified_row(series: Any) -> Any:
    """Return the key of a row. A column stays as it is: its labels are not the names of fields, such as `Status`."""
    labels = series.index
    is_row = labels.name is None and all(isinstance(label, str) and label[:1].isupper() for label in labels)
    if not is_row or series.empty:
        return series
    if isinstance(series.name, str | tuple):
        return series.name
    return _identifier(series.to_dict()) or series


def _simplified_table(frame: Any) -> Any:
    """Return the names of the rows, if the index does not have them."""
    if not is_positional(frame.index):
        return frame
    names = [_identifier(row) for row in frame.head(MAX_ITEMS).to_dict("records")]
    return frame if None in names else names
