"""Reads the keys of records without decoding the other fields."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import Any

import msgspec

from snapkit._internal.schema.codec import MSGSPEC_ERRORS, Buffer, text, unpack
from snapkit._internal.schema.types import RecordType
from snapkit.errors import RecordError


def keys(kind: RecordType, values: Iterable[Buffer]) -> list[tuple[Any, ...]]:
    """Return the key of each record as strings and integers, with None for a missing field."""
    decode = _key_decoder(kind)
    record_keys = []
    for value in values:
        try:
            record_keys.append(msgspec.structs.astuple(decode(value)))
        except MSGSPEC_ERRORS:
            record_keys.append(_unpack_key(kind, value))
    return record_keys


@cache
def _key_decoder(kind: RecordType) -> Callable[[Buffer], Any]:
    """Return a function that decodes the key fields of a record."""
    struct = msgspec.defstruct(f"{kind.name}Key", [(name, str | int | None, None) for name in kind.key], gc=False)
    return msgspec.msgpack.Decoder(struct).decode


def _unpack_key(kind: RecordType, value: Buffer) -> tuple[Any, ...]:
    """Return the key of a record that msgspec can't decode."""
    record = unpack(value)
    if not isinstance(record, dict):
        raise RecordError(f"The record is a {type(record).__name__} and not a map of fields")
    return tuple(part_of_key(record.get(name.encode())) for name in kind.key)


def part_of_key(value: Any) -> str | int | None:
    """Return an unpacked value as a part of a key. Anything but an integer or None becomes a string."""
    if isinstance(value, bytes):
        return text(value)
    if isinstance(value, int | None):
        return value
    return str(value)
