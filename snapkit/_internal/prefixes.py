"""Finds the common start of strings, or of tuples of words. Python 3.15 deprecates `os.path.commonprefix`."""

from collections.abc import Sequence
from typing import TypeVar

_Text = TypeVar("_Text", str, tuple[str, ...])


def common_prefix(values: Sequence[_Text]) -> _Text:
    """Return the longest start that all values share. There must be at least one value."""
    first, last = min(values), max(values)  # every value that sorts between these two shares their prefix
    for position, item in enumerate(first):
        if item != last[position]:
            return first[:position]
    return first
