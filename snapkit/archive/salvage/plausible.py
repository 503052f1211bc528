"""Checks whether bytes are a plausible Nomad record.

Records have no lengths or checksums. So a record is recognised by its fields, which must be those of its Go struct.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import cache
from typing import Any

import msgpack

from snapkit._internal.schema.codec import MAX_DEPTH, NIL, go_time, items_of, unpack
from snapkit._internal.schema.types import BY_BYTE, TIME_TABLE, Type, fields, record_type
from snapkit.errors import RecordError

_FIELD_NAME = re.compile(rb"[A-Za-z_][A-Za-z0-9_.]{0,99}")  # in Go


def is_plausible(byte: int, packed: memoryview, *, strict: bool = False) -> bool:
    """Whether a value can be a record of this type. With `strict`, the schema must have nearly all of its fields."""
    try:
        record = unpack(packed)
    except RecordError:
        return False
    kind = record_type(byte)
    if record is None or not _fits_type(record, kind.type):
        return False
    if byte == TIME_TABLE:  # a list, without a key
        return True
    if not record or not all(isinstance(record.get(name.encode()), bytes | int) for name in kind.key):
        return False
    if strict:
        return kind.struct != "" and len(record) > 1 and _count_unknown(record, kind.type) <= 0.1 * len(record)
    return True


def is_plausible_prefix(byte: int, packed: memoryview, missing: int) -> bool:
    """Whether bytes are a plausible prefix of a record of this type. At most `missing` bytes are truncated.

    To read the fields before the end, pad with nils. For example,
    `{ID: web, Priority: 50, Type: serv` is read as `{ID: web, Priority: 50, Type: serv<nils>, nil: nil}`.
    """

    def without_nils(pairs: Iterable[tuple[Any, Any]]) -> dict[Any, Any]:
        # Nils also pad the truncated string, such as `serv<nils>`.
        known = {name: value for name, value in pairs if value is not None}
        return {name: value for name, value in known.items() if not (type(value) is bytes and value.endswith(NIL))}

    unpacker = msgpack.Unpacker(
        raw=True, strict_map_key=False, object_pairs_hook=without_nils, max_buffer_size=len(packed) + missing
    )
    unpacker.feed(packed)
    unpacker.feed(NIL * missing)
    try:
        return _fits_type(unpacker.unpack(), record_type(byte).type)
    except (ValueError, TypeError, msgpack.OutOfData):
        return False


def _fits_type(value: Any, type_: Type, depth: int = MAX_DEPTH) -> bool:
    """Whether Nomad could have written this value for a Go type."""
    if value is None or type_.kind == "any":
        return True
    if depth == 0:
        return False
    match type_.kind:
        case "struct" | "map" | "list":
            return (
                isinstance(value, list if type_.kind == "list" else dict)
                and (type_.kind != "struct" or _has_known_fields(value, type_))
                and all(_fits_type(item.value, item.type, depth - 1) for item in items_of(value, type_))
            )
        case "string":
            return isinstance(value, bytes)
        case "bytes":
            return isinstance(value, bytes | list)
        case "bool":
            return isinstance(value, bool)
        case "time":
            with suppress(RecordError):
                return go_time(value) is not None
            return False
        case "float64" | "float32":
            return isinstance(value, float | int) and not isinstance(value, bool)
    return isinstance(value, int) and not isinstance(value, bool)


def _has_known_fields(names: Collection[Any], struct: Type) -> bool:
    """Whether the schema has most of these fields. Newer releases of Nomad add some."""
    if not all(isinstance(name, bytes) and _FIELD_NAME.fullmatch(name) for name in names):
        return False
    return _count_unknown(names, struct) <= max(1, 0.4 * len(names))  # a new release never adds so many


def _count_unknown(names: Collection[bytes], struct: Type) -> int:
    """Return how many of these fields the schema lacks. 0 if it lacks the struct."""
    known = fields(struct.struct)
    if not known:
        return 0
    return sum(name.decode() not in known for name in names)


@cache
def record_start_pattern() -> re.Pattern[bytes]:
    """Return a pattern for the start of a record: its type byte, a map header, and the name of one of its fields."""
    choices = []
    for record in BY_BYTE.values():
        names = [_raw_header(len(name)) + re.escape(name.encode()) for name in fields(record.struct)]
        choices.append(re.escape(bytes([record.byte])) + rb"(?:[\x80-\x8f]|\xde..)(?:" + b"|".join(names) + b")")
    return re.compile(b"|".join(choices), re.DOTALL)


def _raw_header(size: int) -> bytes:
    """Return a pattern for a string header of go-msgpack, or of the newer msgpack specification."""
    if size < 32:
        return re.escape(bytes([0xA0 | size]))
    length = re.escape(bytes([size]))
    return rb"(?:\xda\x00" + length + rb"|\xd9" + length + b")"
