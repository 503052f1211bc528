"""Lists all values in a record, with their types in the schema."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.codec.packing import MAX_DEPTH, key_name
from snapkit._internal.schema.masking import entry_type, hides_items, is_container
from snapkit._internal.schema.types import ANY, Field, Type, fields
from snapkit.errors import RecordError


@hides_fields
class Item(NamedTuple):
    """An item of a struct, a map or a list."""

    name: str  # the key or field name as text. Empty in a list
    key: Any  # the key from `unpack()`, or the position in a list
    value: Any  # the value from `unpack()`
    type: Type  # the type in the schema
    field: Field | None  # the definition of the field. None in maps and lists, and for a field that the schema lacks


def items_of(value: Any, type_: Type) -> Iterator[Item]:
    """Yield the items of an unpacked struct, map or list with their types, and nothing for any other value."""
    element = type_.element or ANY
    if isinstance(value, list):
        for number, item in enumerate(value):
            yield Item("", number, item, element, None)
    elif isinstance(value, dict):
        known = fields(type_.struct)
        for key, item in value.items():
            name = key_name(key)
            field = known.get(name)
            if field is None:
                yield Item(name, key, item, element, None)
            else:
                yield Item(name, key, item, field.type, field)


@hides_fields
class Leaf(NamedTuple):
    """A value in a record that contains no other values."""

    path: str  # the path to it, with Nomad's field names: `TaskGroups[0].Tasks[1].Env.POOL`
    value: Any  # the value from `unpack()`
    type: Type  # the type in the schema
    secret: bool  # whether it is masked by default
    field: str = ""  # the field in the schema that contains it: `Task.Env`. Empty for keys of maps


def walk(value: Any, type_: Type, path: str = "", secret: bool = False) -> Iterator[Leaf]:
    """Yield the leaves of an unpacked value, and the keys of maps that are not Nomad's field names, in order.

    For a part of a record, `path` is where it was, and `secret` whether it is masked.
    """
    leaves: list[Leaf] = []
    _walk(value, type_, path, secret, "", MAX_DEPTH, leaves)
    return iter(leaves)


def _walk(value: Any, type_: Type, path: str, secret: bool, field: str, depth: int, leaves: list[Leaf]) -> None:
    """Append the leaves of a value."""
    if depth == 0:
        raise RecordError(f"The value is nested more than {MAX_DEPTH} levels deep")
    if isinstance(value, dict):
        known = fields(type_.struct)
        hidden = secret or hides_items(type_, "map")
        start = f"{path}." if path else ""
        for key, item in value.items():
            name = key_name(key)
            place = start + name
            definition = known.get(name)
            if definition is None:
                leaves.append(Leaf(place, key, ANY, False))
                _walk(item, entry_type(type_, name), place, hidden, field, depth - 1, leaves)
            else:
                is_secret = secret or definition.secret
                _walk(item, definition.type, place, is_secret, f"{type_.struct}.{name}", depth - 1, leaves)
    elif isinstance(value, list):
        element, hidden = type_.element or ANY, secret or hides_items(type_, "list")
        for number, item in enumerate(value):
            _walk(item, element, f"{path}[{number}]", hidden, field, depth - 1, leaves)
    else:
        leaves.append(Leaf(path, value, type_, secret or is_container(type_), field))
