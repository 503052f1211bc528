"""Finds the parts of a state that may have more lists and maps than Nomad writes, without parsing it."""

from __future__ import annotations

import os
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable
from functools import cache, lru_cache
from operator import itemgetter

from snapkit.archive.value_limits import MIN_CONTAINER_BYTES, SAMPLE_BYTES

ALLOWED = SAMPLE_BYTES // MIN_CONTAINER_BYTES  # in a window. Nomad's jobs and allocations have a third of this
PROBES = 2048  # in a window
#: With `ALLOWED` such bytes, 128 probes are expected to hit one. The chance of fewer than this is below 1 in 10**9.
MIN_HITS = 64
#: Translates the bytes that can begin a list or a map to 1, and all others to 0.
_MARKS = bytes(0x80 <= byte <= 0x9F or 0xDC <= byte <= 0xDF for byte in range(256))


class ContainerBytes:
    """Counts the bytes that can begin a list or a map, in one window of `SAMPLE_BYTES`.

    Strings and numbers have such bytes too, so this is an upper bound. No layout of the records evades it. Random
    probes only save the count where it is far below the limit, so the result does not depend on them.
    """

    def __init__(self, start: int = 0) -> None:
        self.excess_at: int | None = None  # the offset in the state of the first such byte that is not allowed
        self._start = start  # the window's offset in the state
        self._size = 0  # bytes that were added
        self._hits = 0
        self._uncounted: list[memoryview] = []
        self._marks = bytearray()  # of the bytes before these
        self._count = 0

    def add(self, part: memoryview) -> None:
        """Take the next part of the window."""
        if self.excess_at is not None:
            return
        self._hits += _hits_in(part, self._size)
        self._size += len(part)
        self._uncounted.append(part)
        if self._hits < MIN_HITS:
            return
        marks = b"".join(self._uncounted).translate(_MARKS)
        self._uncounted = []
        self._marks += marks
        self._count += marks.count(1)
        if self._count > ALLOWED:
            after_excess = self._marks.split(b"\1", ALLOWED + 1)[-1]
            self.excess_at = self._start + self._size - len(after_excess) - 1


def _hits_in(part: memoryview, offset: int) -> int:
    """Return how many probes hit such a byte, in a part at this offset of its window."""
    return bytes(_prober(offset, len(part))(part)).translate(_MARKS).count(1)


@lru_cache(maxsize=16)  # an archive's chunks divide each window in the same way
def _prober(offset: int, size: int) -> Callable[[memoryview], Iterable[int]]:
    """Return a function that picks the probed bytes from a part."""
    probes = _probes()
    in_window = probes[bisect_left(probes, offset) : bisect_left(probes, offset + size)]
    in_part = [probe - offset for probe in in_window]
    if len(in_part) < 2:  # itemgetter() would return no tuple
        return lambda part: [part[probe] for probe in in_part]
    return itemgetter(*in_part)


@cache
def _probes() -> list[int]:
    """Return offsets in a window that the author of a file can't know."""
    numbers = array("I", os.urandom(4 * PROBES))
    return sorted(number % SAMPLE_BYTES for number in numbers)
