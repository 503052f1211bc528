"""Follows a path such as `Job.Version` or `Attributes.kernel.name`: in the schema, and in Nomad's JSON."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import takewhile
from typing import Any, NamedTuple

from snapkit._internal.schema.types import ANY, LIST_NAMES, Field, Type, fields, parse_type
from snapkit.errors import NotInSnapshotError, suggest

MAX_KEY_PARTS = 20  # A key with more dots than this must be written in brackets.
#: One step of a path: `["front"]`, `[0]` or `Tasks`.
STEP = re.compile(r'\[(?:"([^"]*)"|(\d+))\]|([^.\[\]]+)')
_PATH = re.compile(r'[^.\[\]"]+(?:\.[^.\[\]"]+|\[(?:"[^"]+"|\d{1,9})\])*')
#: msgspec can't use a key with one of these characters as the name of a field.
_UNUSABLE_KEY = re.compile(r'["\\\x00-\x1f]')
#: The fields that name an item of a list, as in `TaskGroups["front"]`.
_ITEM_NAMES = tuple(dict.fromkeys(LIST_NAMES.values()))
#: The fields of a topology that are stored as bytes, with the types that `computed_fields.py` gives them.
_TOPOLOGY_TYPES = {"Nodes": "[]int", "Distances": "[][]int"}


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
    type: Type  # the type of the value at the end. A list if the path passes through all items of a list or map


def is_path(column: object) -> bool:
    """Whether the name of a column is a path, and not one field."""
    return "." in str(column) or "[" in str(column)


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
        steps = with_whole_key(type_, steps)
        quoted, number, name = steps.pop(0)
        is_untyped = type_.kind == "any" or (type_.kind == "map" and type_.element == ANY)
        if is_untyped or (type_.kind == "list" and not name):  # only the value shows what such a step means
            rest += step_text(quoted, number, name)
            type_ = type_.element or ANY
            continue
        through_items = type_.kind == "list" or is_field_of_values(type_, [(quoted, number, name), *steps])
        if through_items:
            type_, has_many = type_.element or ANY, True
        key = quoted or number or name
        inner = _field_in(type_, key, text)
        if type_.struct == "numalib.Topology" and inner.name in _TOPOLOGY_TYPES:
            inner = replace(inner, type=parse_type(_TOPOLOGY_TYPES[inner.name]))
        if rest or through_items or field.secret or _UNUSABLE_KEY.search(key):
            json_key = inner.json or key
            rest += f".{json_key}" if through_items or type_.kind == "struct" else f'["{json_key}"]'
        else:
            keys.append(inner.name)
            container, field = type_, inner
        type_ = inner.type
    return Path(tuple(keys), container, field, rest, Type("list", type_) if has_many else type_)


def with_whole_key(type_: Type, steps: list[tuple[str, str, str]]) -> list[tuple[str, str, str]]:
    """Join the first steps into a map, if the schema shows that they are one key with dots.

    In a map of structs, such as `Summary.web.v2.Running`, the key ends before the first name of a field.
    """
    if type_.kind != "map" or is_field_of_values(type_, steps):
        return steps
    item = type_.element or ANY
    while item.kind == "list":
        item = item.element or ANY
    names = _leading_names(steps)
    length = len(names)
    if item.nested:
        known = {name.casefold() for name in fields(item.struct)}
        length = next((position for position in range(1, length) if names[position].casefold() in known), 1)
    if length < 2:
        return steps
    return [("", "", ".".join(names[:length])), *steps[length:]]


def is_field_of_values(type_: Type, steps: Sequence[tuple[str, str, str]]) -> bool:
    """Whether the first step into a map is not a key, but a field of each of its values, as in `TaskStates.State`."""
    if type_.kind != "map":
        return False
    known = fields((type_.element or ANY).struct)
    first, second, *_ = [*_leading_names(steps), "", ""]
    return first in known and second not in known  # In `Summary.Failed.Running`, a group is named Failed.


def _leading_names(steps: Sequence[tuple[str, str, str]]) -> list[str]:
    """Return the names in the steps before the first bracket."""
    return list(takewhile(bool, (name for _, _, name in steps[:MAX_KEY_PARTS])))


def step_text(quoted: str, number: str, name: str) -> str:
    """Return a step as it is written after another one."""
    if name:
        return f".{name}"
    if number:
        return f"[{number}]"
    return f'["{quoted}"]'


def _field_in(type_: Type, key: str, path: str) -> Field:
    """Return the field of a struct, or a definition of the entry of a map."""
    if type_.kind in ("map", "any"):
        return Field(key, type_.element or ANY, key)
    known = fields(type_.struct)
    for field in known.values():
        if key in (field.name, field.json):
            return field
    for field in known.values():
        if key.casefold() == field.name.casefold():
            return field
    message = f"There is no column {path!r:.100}: {type_.struct or f'a {type_.kind}'} has no field {key!r:.60}"
    raise NotInSnapshotError(message, advice=suggest(key, list(known)) or "Use a shorter path.")


# -- paths in Nomad's JSON


class _Step(NamedTuple):
    quoted: str
    number: str
    name: str
    #: The keys that it can stand for in a map, each with the position of the step that follows. The longest is first.
    keys: tuple[tuple[str, int], ...]


def select(record: Mapping[str, Any], path: str) -> list[Any]:
    """Return the values at a path: several if it passes through lists or ends at one, and [None] if there are none."""
    flat = [inner for value in locate(record, path) for inner in (value if isinstance(value, list) else [value])]
    return flat or [None]


def locate(record: Mapping[str, Any], path: str) -> list[Any]:
    """Return the values at a path. Unlike in `select()`, a list at its end is one value."""
    return _follow(record, _steps_of(path), 0)


def names_of(item: Any) -> list[str]:
    """Return the names of an object in a list, such as the ID and the name of a token's role."""
    if not isinstance(item, dict):
        return []
    return [item[name] for name in _ITEM_NAMES if isinstance(item.get(name), str)]


@lru_cache(maxsize=1_000)
def _steps_of(path: str) -> Sequence[_Step]:
    parts = STEP.findall(path)
    steps = []
    for position, (quoted, number, name) in enumerate(parts):
        names = _leading_names(parts[position : position + MAX_KEY_PARTS]) or [quoted or number]
        keys = tuple((".".join(names[:length]), position + length) for length in range(len(names), 0, -1))
        steps.append(_Step(quoted, number, name, keys))
    return steps


def _follow(value: Any, steps: Sequence[_Step], position: int) -> list[Any]:
    """Return the values after the steps from a position on. In a list, a name is a field of each item."""
    if position == len(steps):
        return [value]
    step = steps[position]
    if isinstance(value, list):
        if step.number:
            value = value[int(step.number) : int(step.number) + 1]
            position += 1
        elif step.quoted and any(map(names_of, value)):  # Otherwise it is a key: HCL stores a block as a list of maps.
            value = [item for item in value if step.quoted in names_of(item)]
            position += 1
        return [inner for item in value for inner in _follow(item, steps, position)]
    if not isinstance(value, Mapping):
        return [None]
    for key, following in step.keys:
        if key in value:
            return _follow(value[key], steps, following)
    # Unlike the keys in a driver's config, the fields of a struct are capitalized.
    if step.name[:1].isupper() and all(isinstance(item, dict) and step.name in item for item in value.values()):
        return _follow(list(value.values()), steps, position) or [None]
    by_folded_key = {str(key).casefold(): key for key in reversed(list(value))}
    for key, following in step.keys:
        if key.casefold() in by_folded_key:
            return _follow(value[by_folded_key[key.casefold()]], steps, following)
    return [None]
