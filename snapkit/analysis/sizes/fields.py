"""Reads and measures single fields of many records at once, without unpacking the others.

A column is a list with the values of one field in all these records.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from snapkit._internal.display.frames import typed_frame
from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.codec import (
    EMPTY_MAP,
    FIELDS,
    MAX_DEPTH,
    MSGSPEC_ERRORS,
    NIL,
    Buffer,
    as_array,
    is_list,
    is_map,
    split_list,
    split_maps,
    unpack_column,
)
from snapkit._internal.schema.types import ANY, RecordType, Type, fields, record_type
from snapkit.errors import RecordError

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.snapshot import Snapshot

BATCH = 512  # records that are split at once; this many fit in the CPU cache
MAX_FIELDS = 1_000  # fields of a table that are missing in the schema; further ones are listed together as `*`


def records_by_type(snapshot: Snapshot) -> dict[int, list[Buffer]]:
    """Return the packed records of each type byte, in order."""
    records: dict[int, list[Buffer]] = {}
    for byte, value in snapshot.raw():
        records.setdefault(byte, []).append(value)
    return records


@contextmanager
def table_in_errors(kind: RecordType) -> Iterator[None]:
    """Add the record type to the location of any RecordError."""
    try:
        yield
    except RecordError as error:
        raise error.at(f"{kind.name} records") from error


def packed(maps: Sequence[Buffer], names: Sequence[str]) -> dict[str, list[Buffer]]:
    """Return columns of packed values by their names, with nil for missing values."""
    columns: dict[str, list[Buffer]] = {name: [] for name in names}
    for start in range(0, len(maps), BATCH):
        # A value of one byte is nil or an empty map.
        batch = [each if len(each) > 1 else EMPTY_MAP for each in maps[start : start + BATCH]]
        try:
            structs = _make_decoder(tuple(columns)).decode(as_array(batch))
        except MSGSPEC_ERRORS:  # a value is no map, or has keys that are no strings
            rows = split_maps(batch)
            for name, column in columns.items():
                column.extend(row.get(name, NIL) for row in rows)
        else:
            for name, column in columns.items():
                column.extend(map(attrgetter(name), structs))
    return columns


@lru_cache
def _make_decoder(names: tuple[str, ...]) -> msgspec.msgpack.Decoder[Any]:
    """Return a decoder for a list of maps that keeps the named fields packed, and skips the others."""
    struct: Any = msgspec.defstruct("Fields", [(name, msgspec.Raw, msgspec.Raw(NIL)) for name in names], gc=False)
    return msgspec.msgpack.Decoder(list[struct])


def unpacked(maps: Sequence[Buffer], names: Sequence[str]) -> dict[str, list[Any]]:
    """Return columns of Python values by their names, with None for missing values."""
    return {name: unpack_column(column) for name, column in packed(maps, names).items()}


# -- sizes


def by_field(snapshot: Snapshot) -> pd.DataFrame:
    """Return the Count, Bytes and Own (Bytes without nested fields) of each field, by Table and Path."""
    rows = []
    for byte, records in records_by_type(snapshot).items():
        kind = record_type(byte)
        measure = _Measure()
        with table_in_errors(kind):
            for start in range(0, len(records), BATCH):
                batch = records[start : start + BATCH]
                measure.add(_Column("", batch, len(batch), kind.type))  # a type byte precedes each record
        rows += [
            (kind.table, path, count, measure.bytes[path], measure.own[path]) for path, count in measure.count.items()
        ]
    types = {"Table": "str", "Path": "str", "Count": "Int64", "Bytes": "Int64", "Own": "Int64"}
    frame = typed_frame(types, rows)
    frame.loc[:0, ["Bytes", "Own"]] += len(snapshot.header)  # attributed to the first record
    return frame.set_index(["Table", "Path"])


@hides_fields
class _Column(NamedTuple):
    """The values of one field, or of all items of lists or maps, in many records.

    For example, these are the columns of a record with the type byte 1 and the fields `{"ID": "web", "Tags": ["a"]}`:

    | path | values | bytes_before |
    | --- | --- | --- |
    | | the whole record | 1: the type byte |
    | `ID` | `"web"` | 3: the name `ID` |
    | `Tags` | `["a"]` | 5: the name `Tags` |
    | `Tags[]` | `"a"` | 0 |
    """

    path: str
    values: Sequence[Buffer]
    bytes_before: int  # the size of the keys or type bytes that precede the values
    type: Type


class _Measure:
    """Measures the fields of many records.

    Attributes:
        count: The number of values of each field, by its path.
        bytes: Their size.
        own: Their size without nested fields.
    """

    def __init__(self) -> None:
        self.count, self.bytes, self.own = Counter[str](), Counter[str](), Counter[str]()
        self._unknown = 0  # fields that the schema lacks

    def add(self, column: _Column, depth: int = MAX_DEPTH) -> int:
        """Add the values of a column and all that they contain. Return their size."""
        if not column.values:
            return 0
        if depth < 0:
            raise RecordError(f"A value is nested more than {MAX_DEPTH} levels deep")
        size = column.bytes_before + sum(map(len, column.values))
        self.count[column.path] += len(column.values)
        self.bytes[column.path] += size
        self.own[column.path] += size
        if column.type.nested:
            self.own[column.path] -= sum(self.add(inner, depth - 1) for inner in self._child_columns(column))
        return size

    def _child_columns(self, column: _Column) -> Iterator[_Column]:
        """Yield the child columns of a column."""
        path, values, _, type_ = column
        if type_.kind == "any":  # some values can be maps, and others lists
            yield from self._child_columns(column._replace(type=Type("map", ANY)))
            yield from self._child_columns(column._replace(type=Type("list", ANY)))
        elif type_.kind == "list":
            yield _Column(f"{path}[]", items_of_lists(values), 0, type_.element or ANY)
        elif type_.kind == "map":
            maps = _maps_with_text_keys(values)
            items = [item for entries in maps for item in entries.values()]
            yield _Column(f"{path}.*", items, _key_bytes(list(chain.from_iterable(maps))), type_.element or ANY)
        else:
            yield from self._fields(path, _maps_with_text_keys(values), type_)

    def _fields(self, path: str, structs: Sequence[Mapping[str, Buffer]], type_: Type) -> Iterator[_Column]:
        known, start = fields(type_.struct), f"{path}." if path else ""
        for name in dict.fromkeys(chain.from_iterable(structs)):
            values = [struct[name] for struct in structs if name in struct]
            child, type_of_child = start + name, ANY
            if name in known:
                type_of_child = known[name].type
            elif child not in self.count:
                self._unknown += 1
                if self._unknown > MAX_FIELDS:
                    child = f"{start}*"
            yield _Column(child, values, _key_bytes([name] * len(values)), type_of_child)


def _key_bytes(keys: Sequence[str]) -> int:
    """Return the size of keys, each with a one-byte header. The rest of a longer header counts toward the map."""
    return len("".join(keys).encode()) + len(keys)


_MAPS = msgspec.msgpack.Decoder(list[dict[str, msgspec.Raw] | None])  # many maps at once, of which any can be nil


def _maps_with_text_keys(values: Sequence[Buffer]) -> list[Mapping[str, Buffer]]:
    """Return the packed entries of those values that are maps with string keys.

    `codec.split_maps()`, which `packed()` uses, converts other keys to strings. Their sizes are then unknown.
    """
    with suppress(*MSGSPEC_ERRORS):  # much faster than one by one
        return [entries for entries in _MAPS.decode(as_array(values)) if entries]
    maps: list[Mapping[str, Buffer]] = []
    for value in values:
        if is_map(memoryview(value)[0]):
            with suppress(*MSGSPEC_ERRORS):
                maps.append(FIELDS.decode(value))
    return maps


def items_of_lists(values: Sequence[Buffer]) -> list[Buffer]:
    """Return the packed items of those values that are lists."""
    return [item for value in values if is_list(memoryview(value)[0]) for item in split_list(value)]
