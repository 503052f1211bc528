"""Writes a copy of state.bin with changed, added or deleted records."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from snapkit._internal.schema.codec import from_json, pack, unpack
from snapkit._internal.schema.types import BY_TABLE, TYPES, RecordType
from snapkit.snapshot import Snapshot
from snapkit.snapshot.record_keys import keys, part_of_key

MAX_PIECE = 1 << 20  # bytes of unchanged records that are copied at once

#: A record as unpacked from msgpack: keys and raw strings are bytes.
Record = dict[bytes, Any]
#: Changes a record in place, and returns whether it did.
Change = Callable[[Record], bool]
#: Records by key. None deletes the record with this key.
_RecordsByKey = dict[tuple[str, ...], Record | None]


class Edits:
    """Complete records to add, replace or delete."""

    def __init__(self) -> None:
        self.records: dict[str, _RecordsByKey] = {}  # by table

    def __bool__(self) -> bool:
        return bool(self.records)

    def put(self, table: str, value: Mapping[str, Any]) -> None:
        """Add a record in Nomad's JSON, or replace the one that has the same key."""
        kind = BY_TABLE[table]
        record = from_json(value, kind.type)
        key = tuple(str(part_of_key(record[name.encode()])) for name in kind.key)
        self.records.setdefault(table, {})[key] = record

    def delete(self, table: str, *key: str | int) -> None:
        self.records.setdefault(table, {})[tuple(map(str, key))] = None

    def stamp(self, index: int, *names: str) -> None:
        """Set the index of the last write to some tables. `names` are their names in the Index table."""
        for name in names:
            self.put("indexes", {"Key": name, "Value": index})


def edited(
    snapshot: Snapshot, changes: Mapping[str, Change] | None = None, edits: Edits | None = None
) -> Iterator[bytes]:
    """Yield state.bin with changed records. New ones follow the last of their type, or go where servers write it.

    `changes` has a function for all records of a table, by table, and `edits` has single records.
    """
    replaced, added = _locate_edits(snapshot, Edits() if edits is None else edits)
    change_of: dict[int, Change] = {}  # by the number of the record
    for table, change in (changes or {}).items():
        change_of |= dict.fromkeys(snapshot._record_numbers(table), change)

    state = memoryview(snapshot._store.bytes)
    index = snapshot._index
    copied = 0  # the offset up to which the state has been yielded or skipped
    for number in sorted({*added, *replaced, *change_of}):
        yield from _iter_chunks(state, copied, index.offset(number))
        copied = index.offset(number)
        yield from added.get(number, ())
        if number in replaced:
            yield replaced[number]
            copied = index.offset(number + 1)
        elif number in change_of:
            yield bytes([index.types[number]]) + _apply_change(state[index.value(number)], change_of[number])
            copied = index.offset(number + 1)
    yield from _iter_chunks(state, copied, index.end)


def _locate_edits(snapshot: Snapshot, edits: Edits) -> tuple[dict[int, bytes], dict[int, list[bytes]]]:
    """Return the replacements by the number of their record, and new records by the number of the following one."""
    replaced: dict[int, bytes] = {}
    added: dict[int, list[bytes]] = {}
    kinds = [BY_TABLE[table] for table in edits.records]
    # Several new tables can have the same position, so they are added in the order that servers use.
    for kind in sorted(kinds, key=lambda kind: kind.position or len(TYPES)):
        written = {key: _with_type(kind, record) for key, record in edits.records[kind.table].items()}
        existing = _numbered_keys(snapshot, kind)
        for number, key in existing.items():
            if key in written:
                replaced[number] = written[key]
        present = set(existing.values())
        new = [packed for key, packed in written.items() if key not in present]
        added.setdefault(_number_after(snapshot.type_bytes, kind), []).extend(new)
    return replaced, added


def _iter_chunks(state: memoryview, start: int, end: int) -> Iterator[bytes]:
    for offset in range(start, end, MAX_PIECE):
        yield bytes(state[offset : min(offset + MAX_PIECE, end)])


def _with_type(kind: RecordType, record: Record | None) -> bytes:
    """Return a record as it is in the state, after its type byte. A deleted one has no bytes."""
    if record is None:
        return b""
    return bytes([kind.byte]) + pack(record)


def _numbered_keys(snapshot: Snapshot, kind: RecordType) -> dict[int, tuple[str, ...]]:
    """Return the key of each record of a type as strings, by the number of the record in the state."""
    numbers = snapshot._record_numbers(kind.table)
    record_keys = keys(kind, (packed for _, packed in snapshot.raw(kind.table)))
    return {number: tuple(map(str, key)) for number, key in zip(numbers, record_keys, strict=True)}


def _number_after(types: bytes, kind: RecordType) -> int:
    """Return the number of the record that follows new ones of a type. `types` has the type byte of each record."""
    if kind.byte in types:
        return types.rindex(kind.byte) + 1
    later = {other.byte for other in TYPES if other.position > kind.position > 0}
    return next((number for number, byte in enumerate(types) if byte in later), len(types))


def _apply_change(packed: memoryview, change: Change) -> bytes:
    """Return a record after applying the change function of its table."""
    record = unpack(packed)
    if isinstance(record, dict) and change(record):
        return pack(record)
    return bytes(packed)
