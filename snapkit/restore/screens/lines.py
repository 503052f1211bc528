"""The lines on the screens of a plan and of an outcome, and how a terminal indents and wraps them."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator
from typing import Literal, NamedTuple

from snapkit._internal.display.html import plain_line

_PREFIXES = {"text": "", "item": "  ", "warning": "! ", "command": "    "}


class Line(NamedTuple):
    text: str
    kind: Literal["text", "item", "warning", "command"] = "text"


def laid_out(lines: Iterable[Line], width: int) -> Iterator[str]:
    for text, kind in lines:
        line = _PREFIXES[kind] + plain_line(text)
        if not width or kind == "command":
            yield line
        else:
            yield from textwrap.wrap(
                line, width, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False
            )
