"""Lays out a sentence with its details."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from snapkit._internal.display.html import escaped, plain_line
from snapkit._internal.shortening import shorten

MAX_LENGTH = 2_000  # characters of a detail, which can quote a value of any size


def on_lines(sentence: str, details: Iterable[str]) -> str:
    """Return a sentence, and below it the indented details. A value from a snapshot can't start a line."""
    return "\n  ".join(plain_line(shorten(line, MAX_LENGTH)) for line in (sentence, *details))


def on_one_line(sentence: str, details: Sequence[str]) -> str:
    """Return a sentence with its details, for a cell of a DataFrame."""
    return " | ".join((sentence, *details))


def details_html(details: Iterable[str]) -> str:
    """Return details as indented lines of HTML."""
    return "".join(f'<div style="margin-left:16px">{escaped(shorten(line, MAX_LENGTH))}</div>' for line in details)
