"""Gives the checks access to the archive and its state, which were read in one pass."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from itertools import repeat
from pathlib import Path
from typing import Any

from snapkit._internal.schema.types import BY_TABLE, record_type, type_name
from snapkit.archive import Archive, created_time
from snapkit.archive.copy_marks import REDACTED_KEY
from snapkit.archive.format.records import TypeCount
from snapkit.checks.decoding import Decoding
from snapkit.snapshot import Meta, Snapshot
from snapkit.snapshot.keyring import Keyring
from snapkit.snapshot.release import parse


@dataclass(frozen=True)
class FramedState:
    """A state.bin that was split into records."""

    types: Sequence[int]  # the type byte of each record, in order
    tallies: Mapping[int, TypeCount]  # the number of records and of their bytes, by type byte
    first_records: Snapshot  # the first records of each type and all root keys, for the release and the variables
    decoded: Decoding | None = None  # the decoded columns. None if the records were not decoded


@dataclass
class CheckInput:
    archive: Archive  # the members, metadata and warnings of the archive
    framed: FramedState | None = None  # the state. None if it can't be split into records
    path: Path | None = None  # the file, if the source is one
    #: The release to restore into, such as (1, 6, 2). None for the one that wrote the snapshot.
    target: tuple[int, ...] | None = None
    enterprise: bool = False  # whether the target is an Enterprise server
    keystore: str | os.PathLike[str] | None = None  # a directory of keyring files
    digest: bytes | None = None  # the SHA-256 of the file, if it is checked
    expected_digest: bytes | None = None  # the expected SHA-256
    against: Snapshot | None = None  # an earlier snapshot of the same cluster
    now: datetime | None = None  # the current time, if the age is checked
    _keys: dict[tuple[str, tuple[str, ...]], set[Any]] = field(default_factory=dict)

    @property
    def state(self) -> FramedState:
        """The state. Only checks of the level archive also run without one."""
        assert self.framed is not None
        return self.framed

    @property
    def meta(self) -> Meta:
        return self.state.first_records.meta

    @property
    def decoded(self) -> Decoding:
        """The decoded records. Only checks of the levels records and references have them."""
        assert self.state.decoded is not None
        return self.state.decoded

    @property
    def created(self) -> datetime | None:
        """The time of the snapshot. None if it is unknown."""
        return created_time(str(self.archive.meta.get("ID", "")))

    @cached_property
    def is_redacted(self) -> bool:
        """Whether Nomad has removed the root keys. Checks of them would blame an edit, or ask for a keystore."""
        return any(str(key_id).endswith(REDACTED_KEY) for key_id in self.column("root_keys", "KeyID"))

    @cached_property
    def release(self) -> tuple[int, ...]:
        """The lower bound of the releases that could have written the snapshot."""
        low = self.meta.version_range.partition(",")[0].lstrip(">=")
        if low[:1].isdigit():  # otherwise the range is empty, or begins with `<`
            return parse(low)
        return (0,)

    @cached_property
    def keyring(self) -> Keyring:
        return Keyring(self.state.first_records.objects, self.keystore)

    @cached_property
    def tables(self) -> dict[str, tuple[str, int]]:
        """The name of the record type and the number of records of each table, the largest table first."""
        tallies = sorted(self.state.tallies.items(), key=lambda item: -item[1].bytes)
        return {record_type(byte).table: (type_name(byte), tally.count) for byte, tally in tallies}

    def has(self, table: str) -> bool:
        return table in self.tables

    def column(self, table: str, name: str) -> list[Any]:
        """Return the values of a column, one per record. It must be a key field, an index, or declared by the check."""
        columns = self.decoded.columns.get(table)
        if columns is not None:
            return columns[name]
        return []

    def rows(self, table: str, names: Sequence[str]) -> Iterable[Any]:
        """Return the values of one column, or tuples with the values of several columns, one per record."""
        columns = [self.column(table, name) for name in names]
        if len(columns) == 1:
            return columns[0]
        return zip(*columns, strict=True)

    def keyed(self, table: str, names: Sequence[str]) -> Iterator[tuple[Any, ...]]:
        """Yield the key and the values of some columns for each record. The key is None if the table has none.

        The values are as in the file, which may be damaged: any list can contain None.
        """
        columns = [self.column(table, name) for name in names]
        keys: Iterable[Any] = repeat(None, len(columns[0]))
        if BY_TABLE[table].key:
            keys = self.rows(table, BY_TABLE[table].key)
        return zip(keys, *columns, strict=True)

    def keys(self, table: str, names: Sequence[str] = ()) -> set[Any]:
        """Return the distinct values of `rows()`. Default: those of the key fields."""
        names = tuple(names) or BY_TABLE[table].key
        if (table, names) not in self._keys:
            self._keys[table, names] = set(self.rows(table, names))
        return self._keys[table, names]
