"""Decodes packed records and fields as the structs of the model."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Protocol, TypeVar

import msgspec

from snapkit._internal.model.irregular import normalized
from snapkit._internal.schema.codec import MSGSPEC_ERRORS, Buffer, Mask, moment_field, pack, text_field, unpack
from snapkit._internal.schema.task_events import with_masked_events
from snapkit.errors import RecordError

NIL = msgspec.Raw(b"\xc0")  # msgpack's null: the field is missing or empty
T = TypeVar("T")

_decoders: dict[Any, msgspec.msgpack.Decoder[Any]] = {}
_preparing = threading.Lock()


class Records(Protocol):
    """What `read()` needs of a snapshot."""

    @property
    def mask(self) -> Mask: ...
    def raw(self, table: str, /) -> Iterable[tuple[Any, Buffer]]: ...


def read(snapshot: Records, table: str, kind: type[T]) -> list[T]:
    """Return the records of a table. A corrupt one is a `RecordError`."""
    with suppress(*MSGSPEC_ERRORS):  # Most tables have no irregular record.
        return list(map(prepare(kind).decode, _packed_records(snapshot, table)))
    return [decode_record(record, table, kind) for record in _packed_records(snapshot, table)]


def read_intact(snapshot: Records, table: str, kind: type[T]) -> list[T]:
    """Return the records of a table that can be decoded. A corrupt one may be the reason for a restore."""
    structs = (decoded(record, kind) for record in _packed_records(snapshot, table))
    return [struct for struct in structs if struct is not None]


def _packed_records(snapshot: Records, table: str) -> Iterable[Buffer]:
    return with_masked_events(table, (value for _, value in snapshot.raw(table)), snapshot.mask)


def decode_record(record: Buffer, table: str, kind: type[T]) -> T:
    """Return one record of a table. A corrupt one is a `RecordError`."""
    try:
        return _decode(record, kind)
    except MSGSPEC_ERRORS as error:
        raise RecordError(f"A record can't be decoded ({error}).", f"{table} records") from error


def decoded(value: Buffer, kind: type[T]) -> T | None:
    """Decode a packed value as a type, such as `dict[str, int]`. Return None if it is nil or has another type."""
    if value == NIL:
        return None
    try:
        return _decode(value, kind)
    except MSGSPEC_ERRORS:
        return None


def _decode(value: Buffer, kind: type[T]) -> T:
    decoder = prepare(kind)
    try:
        return decoder.decode(value)
    except MSGSPEC_ERRORS:
        with suppress(RecordError, ValueError):  # If this fails too, the first error says more.
            return decoder.decode(pack(normalized(unpack(value), kind)))
        raise


def prepare(kind: type[T]) -> msgspec.msgpack.Decoder[T]:
    """Make a type safe to use on any thread, and return its decoder.

    msgspec analyzes a struct at its first use. A second thread that uses the struct meanwhile gets the unfinished
    result, and can crash the interpreter.
    """
    decoder = _decoders.get(kind)
    if decoder is None:
        with _preparing:
            decoder = msgspec.msgpack.Decoder(kind)
        _decoders[kind] = decoder
    return decoder


def nanoseconds(value: msgspec.Raw) -> int:
    """Return a packed time in Unix nanoseconds, or 0 if it is not set. It is binary in a record, and text in JSON."""
    time = unpack(value)
    return moment_field(time) or moment_field(text_field(time)) or 0
