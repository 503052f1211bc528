"""Finds where each record of state.bin starts and ends.

A state.bin begins with a header, which is a msgpack map and empty in all releases. Each record follows as a type byte
and a msgpack value. There are no lengths or checksums (Nomad: nomad/fsm.go, Persist and restoreImpl).
"""

from __future__ import annotations

import os
import re
from array import array
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import groupby, pairwise

import msgpack

from snapkit._internal.schema.first_byte import is_map
from snapkit._internal.schema.types import type_name
from snapkit.archive.format.list_and_map_estimate import ContainerBytes
from snapkit.archive.format.value_limits import SAMPLE_BYTES, ValueCount, count_values
from snapkit.archive.model import DEFAULT_LIMITS, Limits
from snapkit.errors import LimitError, RecordError

FEED_BYTES = 1 << 20  # bytes fed to msgpack at once
MAX_STRIDE = 1 << 17  # bytes between the records that are counted in a suspect window


@dataclass(slots=True)
class TypeCount:
    """The number of records of one type, and their bytes including the type byte, as Nomad's inspect counts them."""

    count: int = 0
    bytes: int = 0


@dataclass(slots=True)
class RecordOffsets:
    """The offsets of the records in state.bin, which are numbered from 0."""

    types: bytearray = field(default_factory=bytearray)  # the type byte of each record
    starts: array[int] = field(default_factory=lambda: array("Q"))  # the offset of each record's type byte in state.bin
    end: int = 0  # the length of state.bin

    def __len__(self) -> int:
        return len(self.types)

    def offset(self, record: int) -> int:
        """Return where a record begins, or where the last one ends."""
        if record < len(self.starts):
            return self.starts[record]
        return self.end

    def value(self, record: int) -> slice:
        return slice(self.starts[record] + 1, self.offset(record + 1))

    def values(self) -> Iterator[slice]:
        """Yield the position of each record's msgpack value in state.bin, in order."""
        for start, following in pairwise([*self.starts, self.end]):
            yield slice(start + 1, following)

    def values_of_type(self, byte: int) -> Iterator[slice]:
        """Yield the positions of the msgpack values of one type in state.bin, in order."""
        one = re.escape(bytes([byte]))
        # A server writes one run of each type. `re` finds `xx*` much faster than `x+`.
        for run in re.finditer(one + one + b"*", self.types):
            offsets = self.starts[run.start() : run.end()]
            offsets.append(self.offset(run.end()))
            for start, following in pairwise(offsets):
                yield slice(start + 1, following)

    def of_type(self, byte: int) -> Iterator[int]:
        """Yield the numbers of the records of one type, in order."""
        record = self.types.find(byte)
        while record != -1:
            yield record
            record = self.types.find(byte, record + 1)

    def tallies(self) -> dict[int, TypeCount]:
        """Count the records of each type, in order of appearance. The header's bytes count toward the first record."""
        tallies: dict[int, TypeCount] = {}
        number, start = 0, 0
        for byte, run in groupby(self.types):
            count = len(list(run))
            number += count
            tally = tallies.setdefault(byte, TypeCount())
            tally.count += count
            tally.bytes += self.offset(number) - start
            start = self.offset(number)
        return tallies


class Framer:
    """Finds the records of a state.bin that is passed to `write()` in chunks. After `close()`, `index` is complete.

    `only_checks`: keep no index, so that the memory is constant, and apply neither `Limits.records` nor
    `Limits.values`. A server has no such limits.
    """

    def __init__(self, limits: Limits = DEFAULT_LIMITS, *, only_checks: bool = False) -> None:
        self.index = RecordOffsets()
        self.tallies: dict[int, TypeCount] = {}  # empty until close()
        #: Set by the record with too many values. `close()` raises it, so that damage of the archive is found first.
        self.refusal: LimitError | None = None
        self._only_checks = only_checks
        self._dropped = 0  # the records that are no longer in the index
        self._parts: deque[memoryview] = deque()  # the bytes that were fed, from the part in which the record begins
        self._parts_start = 0  # their offset
        self._next_sample = SAMPLE_BYTES  # the record at this offset is counted, whatever its size is
        self._window = ContainerBytes()  # if it is suspect, further records are counted
        self._dense = ValueCount()  # an estimate for all records that are denser than Nomad's
        self._limits = limits
        # A value has at least one byte, so only longer records can have too many.
        self._max_unchecked_length = min(limits.record, limits.values)
        self._unpacker = msgpack.Unpacker(raw=True, strict_map_key=False, max_buffer_size=limits.record + FEED_BYTES)
        self._fed = 0
        self._header_read = False  # whether the complete header was read
        self._in_record = False  # whether the last record in the index is incomplete
        self._start = 0  # the offset of the last record

    def write(self, chunk: bytes | memoryview) -> None:
        """Parse the next chunk of state.bin. Raises an error that names the record if one can't be read."""
        view = memoryview(chunk)
        if view and not self._fed:
            _reject_other_products(bytes(view[:64]))
            if not is_map(view[0]):
                message = "The header is not a map, so this is not a Nomad state."
                raise RecordError(message, self._place(), check="state.header")
        while view and self.refusal is None:
            size = min(FEED_BYTES, SAMPLE_BYTES - self._fed % SAMPLE_BYTES)  # a part lies in one window
            part, view = view[:size], view[size:]
            offset = self._fed
            self._fed += len(part)
            try:
                self._unpacker.feed(part)
                if self._only_checks:
                    self._drop_records()
                else:
                    self._drop_parts()
                    self._parts.append(part)
                    self._count_container_bytes(part, offset)  # after `feed()`, which has loaded it into the cache
                self._read_records()
            except msgpack.OutOfData:  # the record continues in the next part
                self._check_length(self._fed)
            except ValueError as error:
                reason, check = "not msgpack", self._check_id()
                if isinstance(error, msgpack.StackError):
                    reason, check = "nested too deeply", "state.depth"
                message = f"The record can't be read ({reason} at byte {self._unpacker.tell():,})."
                advice = "The state is damaged here or before. Fetch the file again, or use an earlier copy."
                raise RecordError(message, self._place(), advice, check) from error

    def _drop_records(self) -> None:
        """Remove all records from the index, except for the last one, which may be incomplete."""
        self._dropped += max(len(self.index) - 1, 0)
        del self.index.types[:-1], self.index.starts[:-1]

    def _drop_parts(self) -> None:
        """Drop the parts before the last record."""
        while self._parts and self._parts_start + len(self._parts[0]) <= self._start:
            self._parts_start += len(self._parts.popleft())

    def _last_value(self, end: int) -> memoryview:
        """Return the last record without its type byte."""
        self._drop_parts()
        pieces = []
        offset = self._parts_start
        for part in self._parts:
            pieces.append(part[max(0, self._start + 1 - offset) : max(0, end - offset)])
            offset += len(part)
        return memoryview(b"".join(pieces))

    def _count_container_bytes(self, part: memoryview, offset: int) -> None:
        if offset < SAMPLE_BYTES:  # too few bytes to matter, so small states need no count
            return
        if offset % SAMPLE_BYTES == 0:
            self._window = ContainerBytes()
        self._window.add(part)
        if self._window.is_suspect:
            self._next_sample = min(self._next_sample, offset + self._next_sample_distance())

    def _next_sample_distance(self) -> int:
        """Return the distance to the next sample in a suspect window. After one dense record, all are counted."""
        if self._dense.containers or self._dense.items:
            return 0
        return int.from_bytes(os.urandom(4)) % MAX_STRIDE

    def _sample_last_record(self, end: int) -> None:
        """Count the values in the last record, and choose the next one."""
        if not self._only_checks:
            self.refusal = self._too_many_values(self._last_value(end))
        self._next_sample = end + -end % SAMPLE_BYTES
        if self._window.is_suspect:
            self._next_sample = min(self._next_sample, end + self._next_sample_distance())

    def _read_records(self) -> None:
        """Read all complete records. Raises msgpack.OutOfData at the end."""
        skip, tell, read_bytes = self._unpacker.skip, self._unpacker.tell, self._unpacker.read_bytes
        types, starts = self.index.types, self.index.starts
        if not self._header_read:
            skip()
            self._header_read = True
        end = tell()
        while True:
            if not self._in_record:
                byte = read_bytes(1)
                if not byte:
                    return
                types.append(byte[0])
                starts.append(end)
                self._start, self._in_record = end, True
            skip()
            end = tell()
            if end - self._start > self._max_unchecked_length or end > self._next_sample:
                self._check_length(end)
                self._sample_last_record(end)
                if self.refusal is not None:
                    return
            self._in_record = False
            if len(types) > self._limits.records and not self._only_checks:
                message = f"The state has more than {self._limits.records:,} records."
                raise LimitError(message, self._place(), "Raise Limits.records if the file is genuine.")

    def _too_many_values(self, record: memoryview) -> LimitError | None:
        """Count the values in the last record, and return the error if they exceed a limit.

        Dense records also share the limits, so that it does not help to spread the values over many of them. Counting
        all records would double the time to open a snapshot, so a short one at a window's end represents that window.
        """
        place = f"state.bin record {len(self.index):,}"
        advice = "Raise Limits.values if the file is genuine."
        count = count_values(record, self._limits)
        if excess := count.excess(self._limits):
            return LimitError(f"The record has {excess}.", place, advice)
        if not count.is_dense(len(record)):
            return None
        similar_records = 1
        is_at_window_end = -self._start % SAMPLE_BYTES <= len(record)
        if is_at_window_end and len(record) < self._max_unchecked_length:
            similar_records = max(1, SAMPLE_BYTES // len(record))
        self._dense.containers += similar_records * count.containers
        self._dense.items += similar_records * count.items
        if excess := self._dense.excess(self._limits):
            return LimitError(f"This record and similar ones are estimated to have {excess}.", place, advice)
        return None

    def _check_length(self, end: int) -> None:
        if end - self._start > self._limits.record:
            message = f"The record is longer than {self._limits.record:,} bytes."
            raise LimitError(message, self._place(), "Raise Limits.record if the file is genuine.")

    def close(self) -> None:
        """Finish parsing. Raises RecordError if its last record is incomplete, and LimitError for too many values."""
        if self.refusal is not None:
            raise self.refusal
        end = self._unpacker.tell()
        if not self._header_read or self._in_record:
            advice = "The state is truncated. Fetch the file again, or use an earlier copy."
            raise RecordError("The state ends inside the record.", self._place(), advice, self._check_id())
        self.index.end = end
        self.tallies = self.index.tallies()

    def _check_id(self) -> str:
        if self._header_read:
            return "state.framing"
        return "state.header"

    def _place(self) -> str:
        if not self._header_read:
            return "state.bin header, byte 0"
        if not self._in_record:
            return f"state.bin byte {self._unpacker.tell():,}"
        number = self._dropped + len(self.index)
        return f"state.bin record {number:,} ({type_name(self.index.types[-1])}), byte {self._start:,}"


def other_product(head: bytes) -> tuple[str, str] | None:
    """Return the name and the restore command of the product that wrote a state in Nomad's archive format.

    Consul's header is a map with LastIndex, and Nomad's is empty. Vault has no header. Its entries are protobuf: their
    length, then a key, which is a path.
    """
    if head.startswith(b"\x81\xa9LastIndex"):
        return "Consul", "consul snapshot restore"
    if re.match(rb"[\x01-\x7f\x80-\xff]{1,4}\x0a[\x04-\x7f][a-z]+/[\x20-\x7e]", head):
        return "Vault", "vault operator raft snapshot restore"
    return None


def _reject_other_products(head: bytes) -> None:
    if (other := other_product(head)) is not None:
        product, command = other
        message = f"This is a snapshot of {product}, not of Nomad."
        raise RecordError(message, advice=f"Restore it with `{command}`.", check="state.foreign")
