"""Finds the records in a damaged state, including those after the damage."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Literal

import msgpack

from snapkit.archive.format.records import RecordOffsets
from snapkit.archive.format.value_limits import count_values
from snapkit.archive.model import STATE, Limits
from snapkit.archive.salvage.plausible import is_plausible, is_plausible_prefix, record_start_pattern
from snapkit.errors import LimitError

READ_BYTES = 1024  # bytes fed to msgpack at once
MAX_MISSING = 16 << 20  # bytes missing from a truncated record; Nomad's strings rarely exceed 1 MiB

#: The errors of msgpack for bytes that are not a complete value.
_DAMAGE = (ValueError, TypeError, msgpack.UnpackException)


@dataclass(slots=True)
class RecordRun(RecordOffsets):
    """Consecutive records in a damaged state."""

    #: What follows them: the end of the state, a truncated record, or damage.
    ending: Literal["end", "cut", "damage"] = "damage"

    @property
    def begin(self) -> int:
        """The offset of the first record."""
        return self.offset(0)

    def first(self, count: int) -> RecordRun:
        """Return this run with only its first records. What follows them then counts as damaged."""
        if count == len(self):
            return self
        return RecordRun(self.types[:count], self.starts[:count], self.offset(count))

    def without_last(self) -> RecordRun:
        return self.first(max(0, len(self) - 1))


def count_records(runs: Iterable[RecordRun]) -> int:
    return sum(map(len, runs))


class Scanner:
    """Finds the records of a state that may be damaged anywhere or end early."""

    def __init__(self, state: memoryview, total: int | None, limits: Limits, check_plausible: bool) -> None:
        """Prepare to scan a state. If its checksum is valid, its records need no check: `check_plausible` is False."""
        self._state = state
        self._missing = MAX_MISSING  # the maximum number of bytes missing at the end
        if total is not None:
            self._missing = min(MAX_MISSING, max(0, total - len(state)))
        self._limits = limits
        self._check_plausible = check_plausible
        self._reader = _Reader(state)
        self._count = 0  # the number of records found

    def runs(self) -> list[RecordRun]:
        """Return all runs of records. The first begins after the header, the others after damage."""
        runs = [RecordRun()]  # if the header is damaged
        if header_end := self._header_end():
            runs = [self._run(header_end)]
        while runs[-1].ending == "damage" and (following := self._resynchronize(runs[-1].end + 1)) is not None:
            runs.append(self._run(following))
        return runs

    def _header_end(self) -> int:
        """Return the end offset of the header, which is a map, or 0 if it is damaged."""
        unpacker = self._unpacker_at(0)
        with suppress(*_DAMAGE):
            for _ in range(2 * unpacker.read_map_header()):  # names and values
                unpacker.skip()
            return int(unpacker.tell())
        return 0

    def _run(self, offset: int) -> RecordRun:
        """Read consecutive records, starting at an offset."""
        run = RecordRun(end=offset)
        try:
            for end in self._record_ends(offset):
                byte, packed = self._state[run.end], self._state[run.end + 1 : end]
                if self._check_plausible and not is_plausible(byte, packed):
                    return run
                run.types.append(byte)
                run.starts.append(run.end)
                run.end = end
                self._count += 1
                if self._count > self._limits.records:
                    message = f"The state has more than {self._limits.records:,} records."
                    raise LimitError(message, STATE, "Raise Limits.records.")
            run.ending = "end"
        except msgpack.OutOfData:
            rest = self._state[run.end + 1 :]
            self._reader.count += len(rest)  # is_plausible_prefix() reads it, too
            if not self._has_too_many_values(rest) and is_plausible_prefix(self._state[run.end], rest, self._missing):
                run.ending = "cut"
        except _DAMAGE:
            pass
        return run

    def _record_ends(self, offset: int) -> Iterator[int]:
        """Yield the end offset of each record, starting at an offset. Raises one of `_DAMAGE` on damage."""
        unpacker = self._unpacker_at(offset)
        start = offset
        while unpacker.read_bytes(1):  # the type byte
            unpacker.skip()
            end = offset + unpacker.tell()
            if end - start > self._limits.record:
                raise ValueError("too long")
            if self._has_too_many_values(self._state[start + 1 : end]):
                raise ValueError("too many values")
            yield end
            start = end

    def _has_too_many_values(self, packed: memoryview) -> bool:
        if len(packed) <= self._limits.values:
            return False
        count = count_values(packed, self._limits)
        return bool(count.excess(self._limits))

    def _resynchronize(self, offset: int) -> int | None:
        """Return the next record boundary after damage: two records in a row pass the strict check there."""
        pattern = record_start_pattern()
        # A hostile file can look as if a long record began everywhere. Real damage needs far fewer attempts.
        max_read = 8 * len(self._state) + (64 << 20)
        while self._reader.count < max_read and (match := pattern.search(self._state, offset)):
            offset = match.start()
            if self._is_record_boundary(offset):
                return offset
            offset += 1
        return None

    def _is_record_boundary(self, offset: int) -> bool:
        """Whether the next two records pass the strict check, or one up to the end of the state."""
        with suppress(*_DAMAGE):
            for end in islice(self._record_ends(offset), 2):
                if not is_plausible(self._state[offset], self._state[offset + 1 : end], strict=True):
                    return False
                offset = end
            return True
        return False

    def _unpacker_at(self, offset: int) -> msgpack.Unpacker:
        """Return a decoder that starts at an offset. Only the most recent one is valid."""
        self._reader.offset = offset
        max_size = max(self._limits.record, READ_BYTES)
        return msgpack.Unpacker(
            self._reader, read_size=READ_BYTES, raw=True, strict_map_key=False, max_buffer_size=max_size
        )


class _Reader:
    """Reads a state from any offset, and counts the bytes."""

    def __init__(self, state: memoryview) -> None:
        self._state = state
        self.offset = 0
        self.count = 0

    def read(self, size: int) -> bytes:
        chunk = bytes(self._state[self.offset : self.offset + size])
        self.offset += size
        self.count += size
        return chunk
