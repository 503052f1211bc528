"""Shows the fields of an added or removed task under its path, so that no line repeats the path."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import groupby
from typing import Any

from snapkit._internal.display.html import escaped, plain_line
from snapkit.diff.result import field_html, field_lines

#: The path of the task that a field belongs to, or else that of its group.
_OWNER = re.compile(r'TaskGroups\["[^"]*"\](\.Tasks\["[^"]*"\])?(?=\.)')
MIN_FIELDS = 3  # of a group. A heading for fewer would separate a removed argument from the one that replaces it
Field = Mapping[Any, Any]  # a row of `ActionTable.changes()`


def field_groups(fields: Iterable[Field], label: Callable[[str], str] = str) -> Iterator[tuple[str, list[Field]]]:
    """Yield a path and the fields below it, with relative paths. The path is empty for fields that stand alone.

    `label` returns the text for a whole path.
    """
    for (path, _), consecutive in groupby(fields, key=_group_of):
        members = list(consecutive)
        if path and len(members) >= MIN_FIELDS:
            yield label(path), [{**field, "Path": field["Path"].removeprefix(f"{path}.")} for field in members]
        else:
            yield "", [{**field, "Path": label(field["Path"])} for field in members]


def grouped_lines(fields: Iterable[Field], label: Callable[[str], str] = str) -> Iterator[str]:
    """Yield changed fields as the lines of a diff."""
    for path, members in field_groups(fields, label):
        indent = ""
        if path:
            indent = "  "
            yield plain_line(f"    {path}:")
        for field in members:
            yield from (indent + line for line in field_lines(field))


def grouped_html(fields: Iterable[Field], label: Callable[[str], str] = str) -> str:
    """Return changed fields as HTML."""
    parts = []
    for path, members in field_groups(fields, label):
        html = "".join(map(field_html, members))
        if path:
            html = f'<div>{escaped(path)}:</div><div style="margin-left:16px">{html}</div>'
        parts.append(html)
    return "".join(parts)


def _group_of(field: Field) -> tuple[str, str]:
    owner = _OWNER.match(field["Path"])
    if owner is None or field["Change"] not in ("added", "removed"):
        return "", ""
    return owner[0], field["Change"]
