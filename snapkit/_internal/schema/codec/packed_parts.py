"""Splits packed records into parts, which are unpacked only on demand."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import msgpack
import msgspec

from snapkit._internal.opaque import Opaque
from snapkit._internal.schema.codec.packing import NIL, Buffer, key_name, text, unpack
from snapkit.errors import RecordError

_TEXTS = msgspec.msgpack.Decoder(list[str | None])
#: Decoders of a map, a list of maps, and a list. They leave the values packed.
FIELDS = msgspec.msgpack.Decoder(dict[str, msgspec.Raw])
_MAPS = msgspec.msgpack.Decoder(list[dict[str, msgspec.Raw]])
ITEMS = msgspec.msgpack.Decoder(list[msgspec.Raw])
#: The errors of msgspec for a value of another type, for text that is not UTF-8, and for deep nesting.
MSGSPEC_ERRORS = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


def is_utf8_error(error: Exception) -> bool:
    """Whether msgspec has met a string that is not UTF-8. Since version 0.23, it has no separate class for this."""
    if isinstance(error, msgspec.DecodeError):
        return str(error).startswith("Invalid UTF-8")
    return isinstance(error, UnicodeDecodeError)


def split_map(data: Buffer) -> Mapping[str, Buffer]:
    """Return the fields of a msgpack map, each still packed."""
    try:
        return FIELDS.decode(data)
    except MSGSPEC_ERRORS:  # not a map, or a map with keys that are not UTF-8
        value = unpack(data)
        if not isinstance(value, dict):
            raise RecordError(f"The value is a {type(value).__name__} and not a map of fields") from None
        return dict(_entries_of_any_map(data))


def _entries_of_any_map(data: Buffer) -> Iterator[tuple[str, bytes]]:
    """Yield the keys of an intact msgpack map as text, with their packed values. The keys can have any type."""
    unpacker = msgpack.Unpacker(raw=True, strict_map_key=False, max_buffer_size=len(data))
    unpacker.feed(data)
    for _ in range(unpacker.read_map_header()):
        key = key_name(unpacker.unpack())
        start = unpacker.tell()
        unpacker.skip()
        yield key, Opaque(memoryview(data)[start : unpacker.tell()])


def split_maps(records: Sequence[Buffer]) -> Sequence[Mapping[str, Buffer]]:
    """Return the fields of many msgpack maps, each still packed. This is faster than `split_map()` for each."""
    try:
        return _MAPS.decode(as_array(records))
    except MSGSPEC_ERRORS:
        return [split_map(record) for record in records]


def split_list(data: Buffer) -> Sequence[Buffer]:
    """Return the items of a msgpack array, each still packed."""
    try:
        return ITEMS.decode(data)
    except MSGSPEC_ERRORS as error:
        raise RecordError("The value is not an array") from error


def pick(data: Buffer, subset: Mapping[str, Sequence[str] | None]) -> dict[bytes, Any]:
    """Unpack some fields of a packed map, such as the ID and the Job's Version: `{"ID": None, "Job": ["Version"]}`."""
    picked: dict[bytes, Any] = {}
    packed_fields = split_map(data)
    for name in filter(subset.__contains__, packed_fields):  # in the order of the record
        packed, inner = packed_fields[name], subset[name]
        if inner is None or memoryview(packed) == NIL:
            picked[name.encode()] = unpack(packed)
        else:
            picked[name.encode()] = pick(packed, dict.fromkeys(inner))
    return picked


def as_array(packed: Sequence[Buffer], count: int | None = None) -> bytes:
    """Return packed values as one msgpack array, which is much faster to decode than each value alone.

    A buffer may also have several values, one after the other. Then `count` is the number of all values.
    """
    return b"".join([b"\xdd", (len(packed) if count is None else count).to_bytes(4, "big"), *packed])


def unpack_column(packed: Sequence[Buffer]) -> list[Any]:
    """Unpack many values at once."""
    values: list[Any] = unpack(as_array(packed))
    return values


def unpack_texts(array: Buffer) -> list[str | None]:
    """Unpack a msgpack array of strings."""
    with suppress(*MSGSPEC_ERRORS):  # text that is not UTF-8, or another value
        return _TEXTS.decode(array)
    values = unpack(array)
    for value in values:
        if not isinstance(value, bytes | None):
            raise RecordError(f"The value is not text: {value!r:.60}")
    return [None if value is None else text(value) for value in values]
