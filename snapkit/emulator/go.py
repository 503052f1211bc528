"""Parses and formats values as Go's libraries do, to match Nomad's API."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from snapkit._internal.schema.codec import from_json, to_json
from snapkit._internal.schema.types import Type

#: The booleans that strconv.ParseBool accepts.
TRUE, FALSE = ("1", "t", "T", "TRUE", "true", "True"), ("0", "f", "F", "FALSE", "false", "False")
_SPECIAL_IN_HTML = "<>&\N{LINE SEPARATOR}\N{PARAGRAPH SEPARATOR}"


def parse_bool(text: str) -> bool:
    """Parse a boolean. As in the next functions, a ValueError has Go's error message."""
    if text not in TRUE + FALSE:
        raise ValueError(f"strconv.ParseBool: parsing {quote(text)}: invalid syntax")
    return text in TRUE


def parse_integer(text: str, kind: str = "int64") -> int:
    """Parse an integer in any of Go's notations, such as `-10`, `0x1f` and `017`."""
    function, sign, smallest, largest = "ParseInt", "[+-]?", -(2**63), 2**63 - 1
    if kind.startswith("uint"):
        function, sign, smallest, largest = "ParseUint", "", 0, 2**64 - 1
    number = None
    if re.fullmatch(rf"{sign}\w+", text):  # Python also allows spaces
        with suppress(ValueError):
            number = int(re.sub("^([+-]?)0(?=[0-7]+$)", r"\g<1>0o", text), 0)
    if number is None:
        raise ValueError(f"strconv.{function}: parsing {quote(text)}: invalid syntax")
    if not smallest <= number <= largest:
        raise ValueError(f"strconv.{function}: parsing {quote(text)}: value out of range")
    return number


def parse_float(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise ValueError(f"strconv.ParseFloat: parsing {quote(text)}: invalid syntax") from None


def quote(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def zero_value(kind: Type) -> Any:
    """Return the zero value of a type. For lists and maps, it is nil."""
    if kind.kind in ("struct", "time"):
        return {}
    if kind.nested or kind.kind == "bytes":
        return None
    return {"string": "", "bool": False}.get(kind.kind, 0)


def zero_struct(struct: str) -> dict[str, Any]:
    """Return an object of a type in the schema, whose fields all have their zero values in Nomad's JSON."""
    kind = Type("struct", struct=struct)
    zero: dict[str, Any] = to_json(from_json({}, kind), kind)
    return zero


def go_json(value: Any, separators: tuple[str, str] | None = (",", ":"), **style: Any) -> bytes:
    """Serialize a value like encoding/json, which escapes characters that are special in HTML."""
    text = json.dumps(value, ensure_ascii=False, separators=separators, **style)
    for character in _SPECIAL_IN_HTML:
        text = text.replace(character, f"\\u{ord(character):04x}")
    return text.encode()


def multierror(messages: Sequence[str]) -> str:
    """Format several errors as one message, like hashicorp/go-multierror."""
    lines = "".join(f"\t* {message}\n" for message in messages)
    return f"{len(messages)} error{'s' * (len(messages) != 1)} occurred:\n{lines}\n"
