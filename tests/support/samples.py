"""Builds complete records of any type, and archives from them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from snapkit._internal.schema.types import BY_TABLE, TYPES
from tests.support import forge

SECONDS = 1_795_471_701
NANOSECONDS = SECONDS * 10**9 + 682_512_345
#: The same time in Go's format.
MOMENT = "2026-11-23T22:08:21.682512345Z"
GO_TIME = forge.GO_TIME


def struct(name: str, salt: str = "x", **overrides: Any) -> dict[str, Any]:
    """Return a struct with all fields of the newest release."""
    return forge.example_struct(name, salt) | overrides


def records(table: str, *values: Any) -> bytes:
    """Return packed records of a table. The time table has a single record with all values."""
    kind = BY_TABLE[table]
    return b"".join(forge.record(kind.byte, value) for value in ([values] if table == "time_table" else values))


def archive(tables: Mapping[str, Sequence[Any]]) -> bytes:
    return forge.archive(forge.state(*(records(table, *values) for table, values in tables.items())))


def every_table() -> bytes:
    """Return an archive with a record of each type."""
    return archive({kind.table: [struct(kind.struct)] for kind in TYPES})
