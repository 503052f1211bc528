"""Reads a field of an ACL record, and checks its type."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeVar

from snapkit.errors import RecordError

T = TypeVar("T")

MISSING = "nan"  # the text for a name that a damaged record lacks, as in a table


def field_of(record: Mapping[str, Any], name: str, kind: type[T]) -> T:
    """Return a field of a record; an empty value if it is missing."""
    value = record.get(name)
    if value is not None and not isinstance(value, kind):
        owner = " ".join(str(record[key]) for key in ("AccessorID", "ID", "Name") if key in record)
        place = f"{owner or 'a record'}, field {name}"
        raise RecordError("The value has the wrong type.", place, "`snapkit verify FILE` reports the damage.")
    if value is None:
        return kind()
    return value
