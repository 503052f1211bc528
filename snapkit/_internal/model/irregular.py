"""Normalizes what Nomad stores and msgspec rejects: invalid UTF-8 in a string, and nil in place of a value.

Any user can write these. They must not hide a record, such as an intruder's token.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from types import NoneType, UnionType
from typing import Any, get_args, get_origin

import msgspec

from snapkit._internal.schema.codec import text, text_field


def normalized(value: object, kind: Any) -> object:
    """Return an unpacked value without these irregularities. Packed fields and values of another type stay."""
    origin = get_origin(kind)
    if origin is UnionType:
        return normalized(value, get_args(kind)[0])
    if isinstance(value, bytes) and kind in (str, Any):
        return text(value)
    if isinstance(value, list) and origin is list:
        (item_type,) = get_args(kind)
        return [normalized(item, item_type) for item in value if _is_kept(item, item_type)]
    if isinstance(value, dict) and origin is dict:
        _, item_type = get_args(kind)
        kept = {name: item for name, item in value.items() if _is_kept(item, item_type)}
        return {text_field(name): normalized(item, item_type) for name, item in kept.items()}
    if isinstance(value, dict) and isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        types = _field_types(kind)
        return {name: normalized(value[name], types[name]) for name in types if value.get(name) is not None}
    return value


def _is_kept(item: object, item_type: Any) -> bool:
    return item is not None or item_type is Any or NoneType in get_args(item_type)


@cache
def _field_types(struct: Any) -> Mapping[bytes, Any]:
    return {field.encode_name.encode(): field.type for field in msgspec.structs.fields(struct)}
