"""Collects the names of objects from a series of snapshots and a Raft log, for `snapkit.snapshot.ids.keys_named()`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

from snapkit._internal.schema.codec import Buffer, pick, text_field
from snapkit.analysis.records.packed import Key
from snapkit.snapshot import Snapshot
from snapkit.snapshot.ids import has_names


class Writes(Protocol):
    """A Raft log."""

    def rows(self, people: bool, table: str | None = None) -> Iterator[Any]: ...


def names_in(table: str, snapshots: Iterable[Snapshot], log: Writes | None = None) -> dict[Key, set[str]]:
    """Return the names that each object of a table has or had, by its key as strings."""
    names: dict[Key, set[str]] = defaultdict(set)
    is_named = has_names(table)
    for key, record in _all_record_versions(table, snapshots, log):
        known = names[tuple(map(str, key))]
        if is_named and record is not None:
            known.add(text_field(pick(record, {"Name": None}).get(b"Name")))
    return dict(names)


def _all_record_versions(
    table: str, snapshots: Iterable[Snapshot], log: Writes | None
) -> Iterator[tuple[Key, Buffer | None]]:
    for snapshot in snapshots:
        yield from snapshot.records(table).items()
    if log is not None:
        yield from ((row.write.key, row.write.record) for row in log.rows(False, table) if row.write.key)
