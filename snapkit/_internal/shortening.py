"""Shortens long strings. An ellipsis stands for what was cut, and a string that fits keeps all its text."""

from collections.abc import Sequence
from pathlib import Path

MAX_LISTED = 3  # files in a message


def listed_names(names: Sequence[str | Path]) -> str:
    """Return the first names of some files, and how many more there are."""
    text = ", ".join(map(str, names[:MAX_LISTED]))
    if len(names) > MAX_LISTED:
        text += f" and {len(names) - MAX_LISTED:,} more"
    return text


def shorten(text: str, limit: int = 500) -> str:
    """Cut the end, so that the result has at most `limit` characters."""
    if len(text) <= limit:
        return text
    return f"{text[: limit - 1]}…"


def shorten_middle(text: str, limit: int, start: int | None = None) -> str:
    """Cut the middle, so that the result has at most `limit` characters. Keep the first `start`, by default half."""
    if len(text) <= limit:
        return text
    if start is None:
        start = limit // 2 - 1
    return f"{text[:start]}…{text[start + 1 - limit :]}"


def shorten_words(text: str, limit: int) -> str:
    """Keep the first `limit` words, with one space between them."""
    words = text.split()
    if len(words) > limit:
        return " ".join(words[:limit]) + "…"
    return " ".join(words)


def shorten_with_length(text: str, limit: int, length: int | None = None) -> str:
    """Keep the first `limit` characters, and state the full length. Pass `length` if `text` is only the start."""
    if length is None:
        length = len(text)
    if length <= limit:
        return text
    return f"{text[:limit]}… ({length:,} characters)"


def shorten_to_range(text: str, start: int = 0, end: int | None = None) -> str:
    """Keep `text[start:end]`, with an ellipsis on each side that was cut. Neither position may be negative."""
    before = "…" if start else ""
    after = "…" if end is not None and end < len(text) else ""
    return f"{before}{text[start:end]}{after}"
