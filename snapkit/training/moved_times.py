"""Moves the times in a sample's records. It finds them by the types of Nomad's fields."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Any

from snapkit._internal.schema.codec import GoTime, from_json, go_time, items_of
from snapkit._internal.schema.types import Type
from snapkit._internal.time_units import SECOND

UNITS = {"ns": 1, "s": SECOND}
CHILD_JOB_TIME = re.compile(rb"(/(?:periodic|dispatch)-)(\d{10})")


def with_times(value: Any, type_: Type, move: Callable[[int], int], unit: str = "") -> Any:
    """Return a copy of an unpacked value with each time replaced. `move` takes and returns Unix nanoseconds."""
    if not value:
        return value
    if isinstance(value, dict | list):
        copy = value.copy()
        for item in items_of(value, type_):
            item_unit = item.field.time_unit if item.field else ""
            copy[item.key] = with_times(item.value, item.type, move, item_unit)
        return copy
    if unit:
        return move(value * UNITS[unit]) // UNITS[unit]
    if type_.kind == "time" and (time := go_time(value)) and not time.is_zero:
        return as_go_time(move(time.unix_nanoseconds))
    if type_.kind == "string":
        return CHILD_JOB_TIME.sub(partial(_child_job_id, move), value)
    return value


def as_go_time(nanoseconds: int) -> Any:
    """Return Unix nanoseconds as a record has a `time.Time`."""
    text = str(GoTime(*divmod(nanoseconds, SECOND)))
    return from_json(text, Type("time"))


def _child_job_id(move: Callable[[int], int], match: re.Match[bytes]) -> bytes:
    seconds = move(int(match[2]) * SECOND) // SECOND
    return b"%s%d" % (match[1], seconds)
