"""The lines on the screens of a plan and of an outcome, and how a terminal indents and wraps them."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Literal, NamedTuple

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.shell import shell_line
from snapkit.restore.sticky_disks.disk_commands import PASTED_FILE

_PREFIXES = {"text": "", "item": "  ", "warning": "! ", "detail": "  ", "command": "    "}


class Line(NamedTuple):
    text: str
    #: A `detail` belongs to the line above it, as advice does to a warning.
    #: The text of a `recipe` is an argument for the script that keeps sticky data. See `with_recipe_file()`.
    kind: Literal["text", "item", "warning", "detail", "command", "recipe"] = "text"


def with_recipe_file(lines: Iterable[Line], file: Path | None) -> list[Line]:
    """Turn each call of the recipe into a command. Only the front end knows which file it has written."""
    resolved = []
    for line in lines:
        if line.kind != "recipe":
            resolved.append(line)
            continue
        if file is None:
            resolved.append(Line("(The commands below write this script.)", "item"))
        resolved.append(Line(shell_line(["bash", "--", str(file or PASTED_FILE), line.text]), "command"))
    return resolved


def laid_out(lines: Iterable[Line], width: int) -> Iterator[str]:
    for text, kind in lines:
        line = _PREFIXES[kind] + plain_line(text)
        if not width or kind == "command":
            yield line
        else:
            yield from _wrap_line(line, width, indent=5 if kind == "item" else 2)


def _wrap_line(line: str, width: int, indent: int) -> Iterator[str]:
    """Break a line between words, but not in backticks: what they quote gets copied."""
    joined = re.sub("`[^`]*`", lambda quoted: quoted[0].replace(" ", "\0"), line)
    parts = textwrap.wrap(joined, width, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False)
    for part in parts:
        yield part.replace("\0", " ")
