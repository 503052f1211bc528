"""Lays out an added or removed block, such as a task, as indented lines with its non-empty settings."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from snapkit._internal.schema.codec import GoTime, go_duration
from snapkit._internal.schema.types import ANY, LIST_NAMES, Field, Type, fields
from snapkit._internal.shortening import shorten
from snapkit._internal.time_units import SECOND

MAX_LENGTH = 2_000  # characters of a value; the DataFrames have the complete values
WIDTH = 100  # characters of the settings that share a line
#: The fields that come first in a block, in this order. The others are mostly defaults.
_FIRST = (
    "Name", "Label", "Count", "Driver", "Type", "image", "command", "Path", "Source", "Volume", "Destination", "Value",
    "To", "Interval", "Min", "Max", "Tasks", "Config", "Env", "Resources", "Lifecycle", "Templates", "Services",
    "Networks",
)  # fmt: skip
_RANKS = {name: rank for rank, name in enumerate(_FIRST)}
_ZERO_IS_NO_DEFAULT = (("TaskGroup", "Count"), ("RestartPolicy", "Attempts"))


class BlockLine(NamedTuple):
    """A block with those of its settings that are no blocks themselves, or one line of a text."""

    depth: int
    label: str  # empty for the outermost block, and for a line of a text
    settings: Sequence[str] = ()  # such as `CPU=100`

    def unwrapped(self) -> str:
        settings = ", ".join(self.settings)
        return f"{shorten(self.label)}: {settings}" if self.label else settings

    def wrapped(self) -> Iterator[str]:
        """Yield the indented line, and further lines for the settings that don't fit."""
        rows: list[str] = []
        for setting in self.settings:
            if rows and len(rows[-1]) + len(setting) < WIDTH:
                rows[-1] += f", {setting}"
            else:
                rows.append(setting)
        indent = "  " * self.depth
        if self.label:
            first = rows.pop(0) if rows else ""
            yield f"{indent}{shorten(self.label)}: {first}".rstrip()
            indent += "    "
        yield from (indent + row for row in rows)


def is_block(value: Any) -> bool:
    """Whether a value in Nomad's JSON needs more than a line: a map, a long or nested list, or several lines."""
    if isinstance(value, list):
        return any(map(is_block, value)) or sum(len(str(item)) for item in value) > WIDTH
    if isinstance(value, str):
        return "\n" in value.strip()
    return isinstance(value, dict) and bool(value)


def block_lines(value: Any, kind: Type, label: str = "", depth: int = 0, name: str = "") -> Iterator[BlockLine]:
    """Yield the lines of a value. `name` is the name that its label already has."""
    inner = depth + 1 if label else depth
    if not is_block(value):
        yield BlockLine(depth, label, [shorten(value_text(value, kind), MAX_LENGTH)])
    elif isinstance(value, dict):
        yield from _map_lines(value, kind, label, depth, name)
    elif isinstance(value, list) and any(isinstance(item, dict) for item in value):
        yield from _item_lines(value, kind.element or ANY, label, depth)
    else:
        lines = value.splitlines() if isinstance(value, str) else map(value_text, value)
        yield BlockLine(depth, label)
        yield from (BlockLine(inner, "", [shorten(line, MAX_LENGTH)]) for line in lines)


def _item_lines(items: Sequence[Any], kind: Type, label: str, depth: int) -> Iterator[BlockLine]:
    """Yield the lines of a list of blocks. Nomad stores each block of a driver as a list, also a single one."""
    for position, item in enumerate(items):
        name = item_name(item, kind)
        if len(items) == 1 and not (name and label):
            yield from block_lines(item, kind, label, depth)
        else:
            step = json.dumps([name or position], ensure_ascii=False)
            yield from block_lines(item, kind, label + step, depth, name)


def item_name(value: Any, kind: Type) -> str:
    """Return the name of a struct, such as the label of a port. Empty if it has none."""
    if not isinstance(value, dict) or not kind.struct:
        return ""
    return str(value.get(LIST_NAMES.get(kind.struct, "Name")) or "")


def _map_lines(value: Mapping[str, Any], kind: Type, label: str, depth: int, name: str) -> Iterator[BlockLine]:
    if condition := _condition_text(value, kind):
        yield BlockLine(depth, label, [condition])
        return
    schema = {field.json: field for field in fields(kind.struct).values()}
    settings = []
    blocks: list[BlockLine] = []
    for key in sorted(value, key=lambda key: (_RANKS.get(key, len(_RANKS)), key)):
        item, field = value[key], schema.get(key)
        is_name = bool(name) and item == name and key == LIST_NAMES.get(kind.struct, "Name")
        if schema and (is_name or not _is_set(item, field, kind)):  # An entry of a map counts with any value.
            continue
        item_kind = (kind.element or ANY) if field is None else field.type
        if is_block(item):
            blocks += block_lines(item, item_kind, key, depth + 1 if label else depth, name="" if schema else key)
        else:
            text = value_text(readable_time(item, "" if field is None else field.time_unit), item_kind)
            settings.append(shorten(f"{key}={text}", MAX_LENGTH))
    yield BlockLine(depth, label, settings if settings or blocks else ["{}"])
    yield from blocks


def _is_set(value: Any, field: Field | None, owner: Type) -> bool:
    if value is None or field is None:
        return bool(value)
    if field.type.zero_is_set or (owner.struct, field.name) in _ZERO_IS_NO_DEFAULT:
        return True
    return any(value.values()) if field.type.struct and isinstance(value, dict) else bool(value)


def _condition_text(value: Mapping[str, Any], kind: Type) -> str:
    """Return a constraint or an affinity as `${attr.cpu.arch} = amd64`. Empty for any other block."""
    if kind.struct not in ("Constraint", "Affinity"):
        return ""
    parts = [str(value[name]) for name in ("LTarget", "Operand", "RTarget") if value.get(name)]
    weight = f" (weight {value['Weight']})" if value.get("Weight") else ""
    return shorten(" ".join(parts) + weight, MAX_LENGTH)


def value_text(value: Any, kind: Type = ANY) -> str:
    """Return a value as one line. A string has quotes only if it is empty, or has whitespace that would not show."""
    if kind.kind == "duration" and type(value) is int:
        return go_duration(value)
    if isinstance(value, str) and value and value == value.strip() and value.isprintable():
        return value
    return json.dumps(value, ensure_ascii=False)


def readable_time(value: Any, unit: str) -> Any:
    """Return an integer time in readable form, and anything else unchanged."""
    if not unit or not isinstance(value, int) or value == 0:  # 0 means not set
        return value
    if unit == "ns":
        return str(GoTime(*divmod(value, SECOND)))
    return str(GoTime(value, 0))
