"""Reads the fields of unpacked records. A malformed record can have any value, so each function returns one type."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from snapkit._internal.schema.codec.packing import text
from snapkit._internal.schema.codec.times import go_time, parse_time
from snapkit.errors import RecordError


def text_field(value: Any) -> str:
    """Return a string of a record, which is unpacked or in Nomad's JSON. Empty for any other value."""
    if isinstance(value, bytes):
        return text(value)
    if isinstance(value, str):
        return value
    return ""


def number_field(value: Any) -> int | None:
    """Return an integer from 0 to 2**63 - 1. None for any other value."""
    if type(value) is int and 0 <= value < 2**63:
        return value
    return None


def moment_field(value: Any) -> int | None:
    """Return a time after 1970 in Unix nanoseconds. None for any other value, such as an integer."""
    if isinstance(value, str):
        return number_field(parse_time(value)) or None
    try:
        time = go_time(value)
    except RecordError:
        return None
    if time is None:
        return None
    return number_field(time.unix_nanoseconds) or None


def maps(record: Mapping[Any, Any], name: Any) -> Iterable[Mapping[Any, Any]]:
    """Return the maps in a list of a record."""
    return (item for item in as_list(record.get(name)) if isinstance(item, dict))


def entries(record: Mapping[Any, Any], name: Any) -> Iterable[tuple[Any, Any]]:
    """Return the entries of a map in a record."""
    value = record.get(name)
    if isinstance(value, dict):
        return value.items()
    return ()


def as_list(value: Any) -> list[Any]:
    """Return a list; an empty one for any other value."""
    if isinstance(value, list):
        return value
    return []
