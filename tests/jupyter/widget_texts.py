"""Reads the texts that a widget shows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any


def texts(widget: Any) -> Iterator[str]:
    """Yield the texts of a widget and its children."""
    yield str(getattr(widget, "value", ""))
    for child in getattr(widget, "children", ()):
        yield from texts(child)
