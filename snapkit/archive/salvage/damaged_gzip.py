"""Decompresses a damaged gzip stream as far as possible, and says how much of it is certainly intact."""

from __future__ import annotations

import re
import zlib
from array import array
from bisect import bisect_right
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from snapkit.archive.model import BLOCK, DEFAULT_LIMITS, GZIP_HEADER, GZIP_MAGIC, Limits, check_ratio

INFLATE_BYTES = 1024  # compressed bytes per step, and so the precision of a damage's place
#: Deflate hardly ever writes 64 equal bytes in a row.
_LOST_SECTOR = re.compile(rb"(.)\1{63,}", re.DOTALL)


@dataclass(frozen=True, slots=True)
class InflatedStream:
    """A gzip stream that was decompressed in steps of 1 KiB, as far as possible."""

    #: Whether gzip's checksum matches (`complete`) or not (`altered`), the stream ends too early (`cut`), or garbage
    #: follows the decompressed bytes (`error`).
    ending: Literal["complete", "altered", "cut", "error"]
    data: memoryview  # the compressed stream
    limits: Limits
    # The offsets before the first step and after each one.
    read: array[int]  # in `data`
    inflated: array[int]  # in the decompressed bytes

    @property
    def size(self) -> int:
        """The number of decompressed bytes."""
        return self.inflated[-1]

    def intact_before(self, error: int) -> int:
        """Return how many decompressed bytes certainly precede a damage that shows at the offset `error`."""
        # Damaged bytes can look right for a while. So neither the step that shows the damage nor the one before count.
        step = bisect_right(self.inflated, error) - 1
        intact = self.inflated[max(0, step - 1)]
        begin = self.read[step]
        end = begin + INFLATE_BYTES
        if step + 1 < len(self.read):
            end = self.read[step + 1]
        # If a lost sector is there, all bytes before it are right. To count them, decompress only these.
        lost_sector = _LOST_SECTOR.search(self.data, max(self.read[0], begin - 2 * INFLATE_BYTES), end)
        if lost_sector:
            before = inflate(self.data[: lost_sector.start()], self.read[0], self.limits, lambda chunk: None)
            intact = max(intact, before.size)
        return intact


def inflate(data: memoryview, begin: int, limits: Limits, write: Callable[[bytes], object]) -> InflatedStream:
    """Decompress a gzip stream as far as possible, and pass the bytes to `write`. `begin`: see `deflate_begin()`."""
    ending: Literal["complete", "altered", "cut", "error"] = "cut"
    read, inflated = array("Q", [begin]), array("Q", [0])
    at, total = begin, 0
    inflater, crc, size = zlib.decompressobj(-zlib.MAX_WBITS), 0, 0  # of one gzip member
    while at < len(data):
        piece = data[at : at + INFLATE_BYTES]
        try:
            chunk = inflater.decompress(piece)
        except zlib.error:
            ending = "error"
            break
        at += len(piece) - len(inflater.unused_data)
        crc, size, total = zlib.crc32(chunk, crc), size + len(chunk), total + len(chunk)
        check_ratio(total, at - begin, limits, f"before byte {at:,}")
        read.append(at)
        inflated.append(total)
        write(chunk)
        if inflater.eof:
            checksum, following = bytes(data[at : at + 8]), bytes(data[at + 8 : at + 10])
            if len(checksum) < 8:
                break
            if checksum != crc.to_bytes(4, "little") + (size & 0xFFFFFFFF).to_bytes(4, "little"):
                ending = "altered"
                break
            if following != GZIP_MAGIC:
                ending = "complete"
                break
            at = _after_header(data, at + 8)
            inflater, crc, size = zlib.decompressobj(-zlib.MAX_WBITS), 0, 0
    return InflatedStream(ending, data, limits, read, inflated)


def deflate_begin(data: memoryview) -> int | None:
    """Return the offset of the deflate stream, also after a damaged gzip header. None if nothing inflates."""
    after_header = _after_header(data, 0)
    for at in (after_header, GZIP_HEADER):  # the flags may be damaged, and Nomad's header has no more fields
        with suppress(zlib.error):
            start = zlib.decompressobj(-zlib.MAX_WBITS).decompress(data[at : at + INFLATE_BYTES], BLOCK)
            if start[257:262] == b"ustar":
                return at
    if bytes(data[:2]) == GZIP_MAGIC:
        return after_header
    return None


def _after_header(data: memoryview, at: int) -> int:
    """Return the offset of the deflate stream after the gzip header at `at`."""
    flags = int.from_bytes(data[at + 3 : at + 4])
    at += GZIP_HEADER
    if flags & 4:  # an extra field, after its length
        at += 2 + int.from_bytes(data[at : at + 2], "little")
    for flag in (8, 16):  # a file name, and a comment
        if flags & flag:
            name, end, _ = bytes(data[at : at + DEFAULT_LIMITS.name]).partition(b"\0")
            if not end:
                return len(data)
            at += len(name) + 1
    if flags & 2:  # a checksum of the header
        at += 2
    return at
