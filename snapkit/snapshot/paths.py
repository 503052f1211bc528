"""Resolves a path such as `Job.Version` or `Attributes.kernel.name` against the schema."""

from __future__ import annotations

import re
from dataclasses import dataclass

from snapkit._internal.schema.types import ANY, Field, Type, fields
from snapkit.errors import NotInSnapshotError, suggest
from snapkit.snapshot.condition_operators import STEP

_PATH = re.compile(r'[^.\[\]"]+(?:\.[^.\[\]"]+|\[(?:"[^"]+"|\d{1,9})\])*')
#: msgspec can't use a key with one of these characters as the name of a field.
_UNUSABLE_KEY = re.compile(r'["\\\x00-\x1f]')


@dataclass(frozen=True, slots=True)
class Path:
    """A path in two parts. The decoder follows `keys` in the packed record. The `rest` is followed in Nomad's JSON.

    The rest begins inside a list, a secret or a value without a type. So `to_json()` sees each secret as a whole, and
    decides what to mask.
    """

    keys: tuple[str, ...]
    container: Type  # the struct or map that has the last of the keys
    field: Field  # the field or map entry at the last of the keys
    rest: str  # as in a condition, with the names of Nomad's JSON
    type: Type  # the type of the value at the end. A list if the path passes through all items of a list


def resolve(root: Type, text: str) -> Path:
    """Resolve a path from a struct, or raise NotInSnapshotError. The syntax is that of a field in a condition."""
    if not _PATH.fullmatch(text):
        advice = 'Write it like Job.Version, Meta["a key"] or TaskGroups[0].Name.'
        raise NotInSnapshotError(f"{text!r:.100} is not a valid column name", advice=advice)
    steps = STEP.findall(text)
    keys: list[str] = []
    container = type_ = root
    field = Field("", root, "")
    rest, has_many = "", False
    while steps:
        quoted, number, name = steps.pop(0)
        if type_.kind == "list" and not name:
            rest += f"[{number}]" if number else f'["{quoted}"]'
            type_ = type_.element or ANY
            continue
        through_list = type_.kind == "list"
        if through_list:
            type_, has_many = type_.element or ANY, True
        key = quoted or number or name
        if name and type_.kind == "map" and not (type_.element or ANY).nested:  # the other dots belong to the key
            key, steps = ".".join([key, *map("".join, steps)]), []
        inner = _field_in(type_, key, text)
        if rest or through_list or field.secret or type_.kind == "any" or _UNUSABLE_KEY.search(key):
            json_key = inner.json or key
            rest += f".{json_key}" if through_list or type_.kind == "struct" else f'["{json_key}"]'
        else:
            keys.append(inner.name)
            container, field = type_, inner
        type_ = inner.type
    return Path(tuple(keys), container, field, rest, Type("list", type_) if has_many else type_)


def _field_in(type_: Type, key: str, path: str) -> Field:
    """Return the field of a struct, or a definition of the entry of a map."""
    if type_.kind in ("map", "any"):
        return Field(key, type_.element or ANY, key)
    known = fields(type_.struct)
    for field in known.values():
        if key in (field.name, field.json):
            return field
    message = f"There is no column {path!r:.100}: {type_.struct or f'a {type_.kind}'} has no field {key!r:.60}"
    raise NotInSnapshotError(message, advice=suggest(key, list(known)) or "Use a shorter path.")
