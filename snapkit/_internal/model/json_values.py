"""Converts the JSON of Nomad's API into the structs of the model.

The value is first checked against the "JSON type" of its struct, in which each field can be null, and none is packed.
So a wrong type is noticed at once, even in a packed field, where `decoded()` would take it for a missing value.
"""

from __future__ import annotations

import operator
from functools import cache, reduce
from types import UnionType
from typing import Annotated, Any, TypeVar, Union, get_args, get_origin

import msgspec

from snapkit._internal.model.decoding import prepare

T = TypeVar("T")


class WrongTypeError(ValueError):
    """A JSON value does not have the type that Nomad gives it."""


def from_api(value: object, kind: type[T]) -> T:
    """Return a JSON value as a type, such as `list[Node]`. Unknown fields are ignored, and null means missing.

    Raises:
        WrongTypeError: The value, or a known field in it, has another type.
    """
    hashable_kind: Any = kind
    json_type = _json_type(hashable_kind)
    prepare(json_type)
    try:
        checked = _convert(value, json_type)
        return prepare(kind).decode(msgspec.msgpack.encode(checked))
    except (msgspec.MsgspecError, UnicodeError, OverflowError, RecursionError) as error:
        raise WrongTypeError(str(error).replace("`", "'")) from error


def _convert(value: object, json_type: Any) -> Any:
    try:
        return msgspec.convert(value, json_type)
    except msgspec.ValidationError:  # A null in a list or a map is rare, and the search for one is slow.
        return msgspec.convert(_without_nulls(value), json_type)


def _without_nulls(value: object) -> object:
    if isinstance(value, dict):
        return {name: _without_nulls(item) for name, item in value.items() if item is not None}
    if isinstance(value, list):
        return [_without_nulls(item) for item in value if item is not None]
    return value


@cache
def _json_type(kind: Any) -> Any:
    origin = get_origin(kind)
    if origin is Annotated:
        _, content = get_args(kind)
        return _json_type(content)
    if origin in (Union, UnionType):
        return reduce(operator.or_, map(_json_type, get_args(kind)))
    if origin is not None:
        return origin[tuple(map(_json_type, get_args(kind)))]
    if kind is msgspec.Raw:
        return Any
    if not issubclass(kind, msgspec.Struct):
        return kind
    fields = [(field.encode_name, _json_type(field.type) | None, None) for field in msgspec.structs.fields(kind)]
    return msgspec.defstruct(kind.__name__, fields, omit_defaults=True, gc=False)
