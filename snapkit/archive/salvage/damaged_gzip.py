"""Decompresses a damaged gzip stream as far as possible, and reports how much of it is certainly intact."""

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

INFLATE_BYTES = 1024  # compressed bytes per step, and so the precision with which damage is located
#: Deflate hardly ever writes 64 equal bytes in a row.
_LOST_SECTOR = re.compile(rb"(.)\1{63,}", re.DOTALL)


@dataclass(frozen=True, slots=True)
class InflatedStream:
    """A gzip stream that was decompressed in steps of 1 KiB, as far as possible."""

    #: Whether gzip's checksum matches (`complete`) or not (`altered`), the stream is truncated (`cut`), or garbage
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
        """Return how many decompressed bytes certainly precede damage that is detected at the offset `error`."""
        # Damaged bytes can look valid for a while. So exclude the step with the error, and the one before it.
        step = bisect_right(self.inflated, error) - 1
        intact = self.inflated[max(0, step - 1)]
        begin = self.read[step]
        end = begin + INFLATE_BYTES
        if step + 1 < len(self.read):
            end = self.read[step + 1]
        # If there is a lost sector, all bytes before it are intact. To count them, decompress only these.
        lost_sector = _LOST_SECTOR.search(self.data, max(self.read[0], begin - 2 * INFLATE_BYTES), end)
        if lost_sector:
            before = inflate(self.data[: lost_sector.start()], self.read[0], self.limits, lambda chunk: None)
            intact = max(intact, before.size)
        return intact


def inflate(data: memoryview, begin: int, limits: Limits, write: Callable[[bytes], object]) -> InflatedStream:
    """Decompress a gzip stream as far as possible, and pass the bytes to `write`. `begin`: see `deflate_begin()`."""
    ending: Literal["complete", "altered", "cut", "error"] = "cut"
    read, inflated = array("Q", [begin]), array("Q", [0])
    offset, total = begin, 0
    inflater, crc, size = zlib.decompressobj(-zlib.MAX_WBITS), 0, 0  # of one gzip member
    while offset < len(data):
        compressed = data[offset : offset + INFLATE_BYTES]
        try:
            chunk = inflater.decompress(compressed)
        except zlib.error:
            ending = "error"
            break
        offset += len(compressed) - len(inflater.unused_data)
        crc, size, total = zlib.crc32(chunk, crc), size + len(chunk), total + len(chunk)
        check_ratio(total, offset - begin, limits, f"before byte {offset:,}")
        read.append(offset)
        inflated.append(total)
        write(chunk)
        if inflater.eof:
            checksum, following = bytes(data[offset : offset + 8]), bytes(data[offset + 8 : offset + 10])
            if len(checksum) < 8:
                break
            if checksum != crc.to_bytes(4, "little") + (size & 0xFFFFFFFF).to_bytes(4, "little"):
                ending = "altered"
                break
            if following != GZIP_MAGIC:
                ending = "complete"
                break
            offset = _after_header(data, offset + 8)
            inflater, crc, size = zlib.decompressobj(-zlib.MAX_WBITS), 0, 0
    return InflatedStream(ending, data, limits, read, inflated)


def deflate_begin(data: memoryview) -> int | None:
    """Return the offset of the deflate stream, even after a damaged gzip header. None if nothing inflates."""
    after_header = _after_header(data, 0)
    for at in (after_header, GZIP_HEADER):  # the flags may be damaged, and Nomad's header has no more fields
        with suppress(zlib.error):
            start = zlib.decompressobj(-zlib.MAX_WBITS).decompress(data[at : at + INFLATE_BYTES], BLOCK)
            if start[257:262] == b"ustar":
                return at
    if bytes(data[:2]) == GZIP_MAGIC:
        return after_header
    return None


def _after_header(data: memoryview, offset: int) -> int:
    """Return the offset of the deflate stream after the gzip header at `offset`."""
    flags = int.from_bytes(data[offset + 3 : offset + 4])
    offset += GZIP_HEADER
    if flags & 4:  # an extra field, after its length
        offset += 2 + int.from_bytes(data[offset : offset + 2], "little")
    for flag in (8, 16):  # a file name, and a comment
        if flags & flag:
            name, end, _ = bytes(data[offset : offset + DEFAULT_LIMITS.name]).partition(b"\0")
            if not end:
                return len(data)
            offset += len(name) + 1
    if flags & 2:  # a checksum of the header
        offset += 2
    return offset
