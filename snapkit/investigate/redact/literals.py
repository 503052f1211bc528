"""Searches for many byte strings at once.

RE2 finds the places that have the first bytes of a string, and a binary search decides which string is there.
A pattern of whole strings would be slower, and RE2 can't compile one that has very many or very long strings.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import Any

import re2

HEAD_LENGTH = 8  # the first bytes of a string, which RE2 searches for
HEADS_PER_PATTERN = 50_000  # RE2 rejects a pattern whose syntax tree has a million nodes
_MAX_MEMORY = 1 << 29  # bytes that RE2 may use for one pattern; it allocates them as needed
_FIRST_WINDOW = 64  # bytes; enough for a token


class Literals:
    """Finds byte strings in data. If matches overlap, the leftmost wins, and then the longest."""

    def __init__(self, strings: Iterable[bytes]) -> None:
        self._strings = sorted(string for string in strings if string)
        self._shortest = min(map(len, self._strings), default=0)
        self._parents: list[int] = []  # for each string, the index of the longest other one that it starts with
        for index, string in enumerate(self._strings):
            self._parents.append(self._longest_prefix(string, index - 1))
        # They stay sorted, because RE2 merges the common prefixes only of adjacent alternatives.
        heads = list(dict.fromkeys(string[:HEAD_LENGTH] for string in self._strings))
        offsets = range(0, len(heads), HEADS_PER_PATTERN)
        self._patterns = [_compile(heads[offset : offset + HEADS_PER_PATTERN]) for offset in offsets]

    def find(self, data: bytes) -> list[tuple[int, int]]:
        """Return the start and the end of each match."""
        if len(data) < self._shortest:
            return []
        starts = []
        for pattern in self._patterns:
            start = -1
            while head := pattern.search(data, start + 1):  # finditer() would skip heads that overlap
                start = head.start()
                starts.append(start)
        matches = []
        end = 0
        for start in sorted(starts):
            if start >= end and (length := self._length_at(data, start)):
                end = start + length
                matches.append((start, end))
        return matches

    def _length_at(self, data: bytes, start: int) -> int:
        """Return the length of the longest string at a position, or 0."""
        size = _FIRST_WINDOW  # It grows only as needed, so that one long string does not slow down all matches.
        while True:
            window = data[start : start + size]
            after = bisect_right(self._strings, window)
            may_continue = after < len(self._strings) and self._strings[after].startswith(window)
            if len(window) < size or not may_continue:
                break
            size *= 2
        index = self._longest_prefix(window, after - 1)
        return len(self._strings[index]) if index >= 0 else 0

    def _longest_prefix(self, data: bytes, index: int) -> int:
        """Return the index of the longest string that some data starts with, or -1.

        `index` is the data's predecessor in the sorted strings. Any string that starts the data also starts that one.
        """
        while index >= 0 and not data.startswith(self._strings[index]):
            index = self._parents[index]
        return index


def _compile(heads: list[bytes]) -> Any:
    """Return a pattern that matches any of some strings. They are secret, so RE2 must neither log nor cache them."""
    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.max_mem = _MAX_MEMORY
    options.log_errors = False
    pattern = re2.compile(b"|".join(map(re2.escape, heads)), options)
    re2.purge()
    return pattern
