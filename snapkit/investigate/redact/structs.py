"""Redacts packed records fast: msgspec decodes a struct, and encodes it again.

Fields are handled as follows:

| field | example | handling |
| --- | --- | --- |
| numbers, and strings that are kept | `Job.Priority` | it is decoded, to validate its type |
| structs, and lists and maps of them | `Allocation.Job` | their fields follow this table |
| all others | `ACLToken.SecretID` | `ValueRedactor` redacts them |

`ValueRedactor` takes 4 to 5 times as long. It also redacts values that do not match the schema. Results are cached,
because many values are equal. A record is redacted like a field that contains it.

msgspec packs some strings as str8, and the fields in the order of the schema. Nomad writes neither, and reads both.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple, TypeAlias

import msgspec
from msgspec import UNSET, Raw

from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.codec import FIELDS, ITEMS, MSGSPEC_ERRORS, Buffer, is_list, is_map, pack, unpack
from snapkit._internal.schema.types import BY_BYTE, Type, fields
from snapkit.errors import RecordError
from snapkit.investigate.redact.profiles import FieldAction, field_rules, nested_action, struct_of
from snapkit.investigate.redact.values import ValueRedactor

_CACHE_BYTES = 64 << 20  # maximum size of the cached values and their results
#: The kinds of types that can have text. All others are numbers.
_WITH_TEXT = ("string", "bytes", "time", "any", "list", "map", "struct")
#: First bytes of packed values without text: numbers, nil, booleans and empty values.
_NO_TEXT = frozenset({*range(0x81), 0x90, 0xA0, 0xC0, 0xC2, 0xC3, *range(0xCA, 0xD4), *range(0xE0, 0x100)})

_encode = msgspec.msgpack.Encoder().encode


#: A redacted value, and the number of strings that were replaced in each field.
_Result: TypeAlias = tuple[Buffer, Sequence[tuple[str, int]]]


@hides_fields
class _Field(NamedTuple):
    """A field, the items of its list or map, or a record."""

    qualname: str  # `Struct.Field`
    type: Type
    action: FieldAction
    #: The fast path. If both are None, `ValueRedactor` does it.
    struct: _Struct | None  # for a struct
    items: _Field | None  # for a list or map of structs
    results: dict[Any, _Result]  # the cache, by value


class _Struct(NamedTuple):
    decode: Callable[[Buffer], Any]  # rejects unknown fields, and values of a wrong type
    fields: Mapping[str, _Field]  # those that may change


class StructRedactor:
    """Redacts packed records."""

    def __init__(self, values: ValueRedactor) -> None:
        self._values = values
        self._fields: list[_Field] = []
        self._free_bytes = _CACHE_BYTES  # the remaining capacity of the cache
        self._struct = cache(self._new_struct)
        self._record = cache(self._new_record)

    # -- the fields of records and structs

    def _new_record(self, byte: int) -> _Field:
        kind = BY_BYTE[byte]
        return self._new_field(kind.struct, kind.type, "keep")

    def _new_field(self, qualname: str, type_: Type, action: FieldAction) -> _Field:
        struct = items = None
        if action in ("keep", "name") and struct_of(type_):  # the fields of the struct have their own actions
            if type_.element is None:
                struct = self._struct(type_.struct, action)
            else:
                items = self._new_field(qualname, type_.element, action)
        self._fields.append(_Field(qualname, type_, action, struct, items, {}))
        return self._fields[-1]

    def _new_struct(self, name: str, action: FieldAction) -> _Struct:
        """Return a struct in a field with an action."""
        rules = field_rules(name, self._values.profile).values()
        members = [(rule.name, _decoded_type(rule.type), UNSET) for rule in rules]
        type_ = msgspec.defstruct(name, members, forbid_unknown_fields=True, gc=False)
        changing = {}
        for rule in rules:
            field = self._new_field(rule.qualname, rule.type, nested_action(action, rule.action))
            # A malicious record can have any value in a time field.
            may_change = field.action != "keep" or struct_of(rule.type) or rule.type.kind == "time"
            if may_change and rule.type.kind in _WITH_TEXT:
                changing[rule.name] = field
        return _Struct(msgspec.msgpack.Decoder(type_ | None).decode, changing)

    # -- redaction

    def record(self, byte: int, packed: Buffer) -> Buffer:
        """Redact a record with this type byte."""
        record = self._record(byte)
        has_expected_type = is_list if record.type.kind == "list" else is_map
        if not has_expected_type(memoryview(packed)[0]):
            raise RecordError(f"The record is a {type(unpack(packed)).__name__} and not a map of fields")
        return self._redact(packed, record)

    def _redact(self, packed: Buffer, field: _Field) -> Buffer:
        """Redact the value of a field, with the method in the first matching row.

        | value | method |
        | --- | --- |
        | a struct | `_redact_struct()`, which redacts each field that may change |
        | a list or map of structs | `_redact_items()`, which redacts each item |
        | a struct with unknown fields | `_redact_unpacked()` for these fields, and `_redact_struct()` for the others |
        | all others | `_redact_unpacked()` |
        """
        try:
            if field.struct is not None:
                return self._redact_struct(packed, field.struct)
            if field.items is not None:
                return self._redact_items(packed, field, field.items)
        except MSGSPEC_ERRORS:  # it does not match the schema
            if field.struct is not None and (parts := _split_unknown_fields(packed, field.type)):
                known, unknown = self._redact(parts[0], field), self._redact_unpacked(parts[1], field)
                return _encode(FIELDS.decode(known) | FIELDS.decode(unknown))
        return self._redact_unpacked(packed, field)

    def _redact_unpacked(self, packed: Buffer, field: _Field) -> Buffer:
        return pack(self._values.value(unpack(packed), field.type, field.action, field.qualname))

    def _redact_items(self, packed: Buffer, field: _Field, items: _Field) -> Buffer:
        if field.type.kind == "list":
            return _encode([Raw(self._redact(item, items)) for item in ITEMS.decode(packed)])
        rename = self._values.names.name_text if field.action == "name" else str
        return _encode({rename(key): Raw(self._redact(item, items)) for key, item in FIELDS.decode(packed).items()})

    def _redact_struct(self, packed: Buffer, struct: _Struct) -> Buffer:
        decoded = struct.decode(packed)
        if decoded is None:
            return packed
        for name, field in struct.fields.items():
            value = getattr(decoded, name)
            if type(value) is Raw:
                value = bytes(value)
                if value[0] in _NO_TEXT:
                    continue
            if value:  # neither empty nor missing
                result, counts = field.results.get(value) or self._new_result(field, value)
                setattr(decoded, name, Raw(result))
                for qualname, count in counts:
                    self._values.counts[qualname] += count
        return _encode(decoded)

    def _new_result(self, field: _Field, value: str | bytes) -> _Result:
        """Redact the value of a field, which is a string or packed, and cache the result."""
        packed = pack(value) if isinstance(value, str) else value
        result = self._redact_and_count(packed, field)
        self._free_bytes -= 2 * len(packed) + 300  # the value, its result, and the Python objects around them
        if self._free_bytes < 0:
            for each in self._fields:
                each.results.clear()
            self._free_bytes = _CACHE_BYTES
        field.results[value] = result
        return result

    def _redact_and_count(self, packed: Buffer, field: _Field) -> _Result:
        """Redact the value of a field, and return the counts for this value alone."""
        totals, self._values.counts = self._values.counts, defaultdict(int)
        try:
            return self._redact(packed, field), [*self._values.counts.items()]
        finally:
            self._values.counts = totals


def _split_unknown_fields(packed: Buffer, type_: Type) -> tuple[Buffer, Buffer] | None:
    """Return the known and the unknown fields of a struct separately; None if it has no unknown ones.

    A newer Nomad may write an unknown field into each record, so the known fields must stay on the fast path.
    """
    try:
        known = FIELDS.decode(packed)
    except MSGSPEC_ERRORS:  # not a struct
        return None
    unknown = {name: known.pop(name) for name in [*known] if name not in fields(type_.struct)}
    return (_encode(known), _encode(unknown)) if unknown else None


def _decoded_type(type_: Type) -> Any:
    """Return the msgspec type of a field: a string, a number, or a value that stays packed."""
    if type_.kind == "string":
        return str | None
    if type_.kind in _WITH_TEXT:
        return Raw
    return int | float | bool | None
