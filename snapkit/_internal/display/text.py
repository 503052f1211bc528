"""Formats numbers, durations and strings for display."""

from __future__ import annotations

import json
import re
import textwrap
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from decimal import Decimal
from typing import Any


def counted(count: int, noun: str) -> str:
    """Return `1 job`, `2,000 jobs` or `3 policies`."""
    if count == 1:
        return f"1 {noun}"
    if noun.endswith(("cy", "ry", "ty")):
        return f"{count:,} {noun[:-1]}ies"
    return f"{count:,} {noun}s"


def listed(names: Sequence[str], most: int) -> str:
    """Return the first names, and how many more there are: `shop/web, shop/db and 3 more`."""
    text = ", ".join(names[:most])
    if len(names) > most:
        text += f" and {len(names) - most:,} more"
    return text


def joined(names: Sequence[str], conjunction: str = "and") -> str:
    """Return all names as a list in a sentence: `web, db and cache`."""
    if len(names) < 2:
        return "".join(names)
    return f"{', '.join(names[:-1])} {conjunction} {names[-1]}"


def capitalized(text: str) -> str:
    """Return a text with a capital first letter. Unlike `str.capitalize()`, this keeps the case of the others."""
    return text[:1].upper() + text[1:]


def numbered(noun: str, numbers: Sequence[int], most: int = 6) -> str:
    """Return `finding 3`, `findings 3, 5 and 8`, or the first numbers and how many more there are."""
    *others, last = map(str, numbers)
    if not others:
        return f"{noun} {last}"
    if len(numbers) > most:
        return f"{noun}s {listed([*others, last], most)}"
    return f"{noun}s {', '.join(others)} and {last}"


def told_apart(names: Mapping[str, str]) -> dict[str, str]:
    """Return names by ID, without empty ones. Equal names get their IDs: `ci-deploy (7b01fcb4)`."""
    counts = Counter(names.values())
    return {id_: name if counts[name] == 1 else f"{name} ({id_[:8]})" for id_, name in names.items() if name}


def number_text(number: object) -> str:
    """Return a float with all its digits, and without an exponent: `4362.25`, `100` or `0.00000015`."""
    return f"{Decimal(str(number)):f}".removesuffix(".0")


def size_text(size: float) -> str:
    """Return a number of bytes, such as `1.2 MB`."""
    for unit in ("B", "kB", "MB", "GB"):
        if abs(size) < 1000:
            if unit == "B" or abs(size) >= 100:
                return f"{size:,.0f} {unit}"
            return f"{size:,.1f} {unit}"
        size /= 1000
    return f"{size:,.1f} TB"


def key_text(key: Iterable[object]) -> str:
    """Return the key of an object with slashes between its parts: `shop/web`."""
    return "/".join(map(str, key))


def duration_text(length: timedelta) -> str:
    """Return a duration in the largest unit that has at least two: `90 min`, `47 h` or `3 days`."""
    minutes = max(round(length.total_seconds() / 60), 0)
    if minutes < 120:
        return f"{minutes} min"
    if minutes < 2880:
        return f"{minutes // 60} h"
    return f"{minutes // 1440} days"


def aligned(
    rows: Sequence[Sequence[str]], right: Collection[int] = (), gap: int = 2, width_of: Callable[[str], int] = len
) -> Iterator[str]:
    """Yield the lines of a borderless table. Columns at the positions in `right` are right-aligned."""
    widths = [max(map(width_of, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        cells = []
        for i, text in enumerate(row):
            width = widths[i] if text.isascii() else widths[i] - width_of(text) + len(text)
            cells.append(text.rjust(width) if i in right else text.ljust(width))
        yield (" " * gap).join(cells)


def wrapped(text: str) -> list[str]:
    """Return the lines of a paragraph, with the later ones indented."""
    return textwrap.wrap(text, 100, subsequent_indent="    ", break_long_words=False, break_on_hyphens=False)


def printable_json(value: Any, **kwargs: Any) -> str:
    """Return a value as JSON that is safe to print in a terminal. `kwargs` are passed to `json.dumps()`."""
    text = json.dumps(value, **{"ensure_ascii": False, **kwargs})
    # json.dumps() escapes no control characters beyond ASCII.
    return re.sub("[^ -~\n]", lambda match: match[0] if match[0].isprintable() else json.dumps(match[0])[1:-1], text)
