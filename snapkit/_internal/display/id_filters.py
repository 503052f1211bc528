"""Recognizes a filter that confuses an ID with a name or a short ID, and so would silently find nothing.

A column of IDs has complete UUIDs. Other text can equal none of them, whichever objects the cluster has.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterable
from typing import Any

from snapkit._internal.display.masked import Masked
from snapkit._internal.remedies import remedy

_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_SHORT_ID = re.compile(r"[0-9a-f]{4,8}|[0-9a-f]{8}-[0-9a-f-]*")
#: The columns that have nothing but UUIDs -> what to compare with a name.
_NAME_ADVICE = {
    "Node": "To filter by a node's name, use the column NodeName.",
    "NodeID": "To filter by a node's name, use the column NodeName, or look up its ID in the table nodes.",
    "Token": "To filter by a token's name, use the column Author.",
    "Accessor": "To filter by a token's name, use the column Author.",
    "AccessorID": "To filter by a token's name, use the column Name.",
    "AllocID": "To filter by a name, use the column JobID, or look up the ID in the table allocs.",
    "DeploymentID": "To filter by a job, use the column JobID.",
    "EvalID": "To filter by a job, use the column JobID.",
}
#: In some tables, `ID` is a name. So only a short ID is a mistake there.
ID_COLUMNS = frozenset({"ID", *_NAME_ADVICE})
_NO_ID = ("", "anonymous")  # what such a column has instead of an ID


def equality_mistake(column: Hashable, cells: Iterable[Any], values: Iterable[Any]) -> str:
    """Return why one of the values can equal no cell of a column, and what works instead. Otherwise ""."""
    texts = [value for value in values if _is_text(value) and value not in _NO_ID]
    others = [text for text in texts if not _UUID.fullmatch(text)]
    if column not in ID_COLUMNS or not (others or column == "Token"):
        return ""
    present = _texts_of(cells)
    if not all(map(_UUID.fullmatch, present)):
        if column == "Token" and len(others) < len(texts) and not any(map(_UUID.fullmatch, present)):
            return "Here, Token has the names of tokens. To filter by an ID, use the column Accessor."
        return ""
    for text in others if present else ():
        is_short_id = column != "ID" or len(text) >= 8  # A job may be named `cafe`.
        if is_short_id and _SHORT_ID.fullmatch(text):
            return f"{column} has complete IDs. For a short ID, use {remedy('short_id', column=column, id=text)}."
        if column != "ID":
            return _name_mistake(str(column))
    return ""


def pattern_mistake(column: Hashable, cells: Iterable[Any], patterns: Iterable[Any]) -> str:
    """Return the same as `equality_mistake()`, for prefixes or regular expressions that have matched no cell."""
    parts = [part.strip("^$()") for each in patterns if _is_text(each) for part in each.split("|")]
    if column not in _NAME_ADVICE or not any(map(_is_like_name, parts)):
        return ""
    present = _texts_of(cells)
    return _name_mistake(str(column)) if present and all(map(_UUID.fullmatch, present)) else ""


def _is_like_name(pattern: str) -> bool:
    """Whether a pattern is no short ID, and has text apart from classes such as `[0-9]` and `\\d`."""
    literal = re.sub(r"\[.*?]|\\.|{.*?}|[.*+?]", "", pattern)
    return literal not in _NO_ID and not _SHORT_ID.fullmatch(literal) and re.search("[A-Za-z]", literal) is not None


def _name_mistake(column: str) -> str:
    return f"{column} has IDs, and no names. {_NAME_ADVICE[column]}"


def _is_text(value: object) -> bool:
    return isinstance(value, str) and not isinstance(value, Masked)


def _texts_of(cells: Iterable[Any]) -> set[str]:
    return {cell for cell in cells if isinstance(cell, str) and cell not in _NO_ID}
