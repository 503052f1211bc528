"""Finds the parts of a state that may have more lists and maps than Nomad writes, without parsing it."""

from __future__ import annotations

import os
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable
from functools import cache, lru_cache
from operator import itemgetter

from snapkit.archive.format.value_limits import SAMPLE_BYTES

PROBES = 1024  # in a window
#: At `MIN_CONTAINER_BYTES`, 64 probes are expected to hit such a byte. The chance of fewer than this is below 1 in
#: 10,000. Nomad's jobs and allocations have at most a third of that density.
MIN_HITS = 36
#: Translates the bytes that can begin a list or a map to 1, and all others to 0.
_MARKS = bytes(0x80 <= byte <= 0x9F or 0xDC <= byte <= 0xDF for byte in range(256))


class ContainerBytes:
    """Estimates the bytes that can begin a list or a map, in one window of `SAMPLE_BYTES`.

    Strings and numbers have such bytes too, and encrypted variables have many, so this is an upper bound. The probes
    are random, so no layout of the records evades them.
    """

    def __init__(self) -> None:
        self._size = 0  # bytes that were added
        self._hits = 0

    @property
    def is_suspect(self) -> bool:
        """Whether the window may have more lists and maps than Nomad writes."""
        return self._hits >= MIN_HITS

    def add(self, part: memoryview) -> None:
        """Take the next part of the window."""
        if not self.is_suspect:
            self._hits += _hits_in(part, self._size)
        self._size += len(part)


def _hits_in(part: memoryview, offset: int) -> int:
    """Return how many probes hit such a byte, in a part at this offset of its window."""
    return bytes(_make_probe_picker(offset, len(part))(part)).translate(_MARKS).count(1)


@lru_cache(maxsize=16)  # an archive's chunks divide each window in the same way
def _make_probe_picker(offset: int, size: int) -> Callable[[memoryview], Iterable[int]]:
    """Return a function that picks the probed bytes from a part."""
    probes = _probe_offsets()
    in_window = probes[bisect_left(probes, offset) : bisect_left(probes, offset + size)]
    in_part = [probe - offset for probe in in_window]
    if len(in_part) < 2:  # itemgetter() would return no tuple
        return lambda part: [part[probe] for probe in in_part]
    return itemgetter(*in_part)


@cache
def _probe_offsets() -> list[int]:
    """Return offsets in a window that the author of a file can't know."""
    numbers = array("I", os.urandom(4 * PROBES))
    return sorted(number % SAMPLE_BYTES for number in numbers)
