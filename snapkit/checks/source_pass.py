"""Reads a source once, splits the state into records, and passes them to each consumer."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import asdict
from itertools import groupby, islice, pairwise
from typing import NamedTuple, TypeAlias

from snapkit import archive
from snapkit._internal.schema.codec import unpack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.archive import Archive, Limits, Progress, Source
from snapkit.archive.format.records import Framer
from snapkit.archive.io.age_encryption import Identity
from snapkit.archive.io.spool import Spool
from snapkit.checks.check_input import FramedState
from snapkit.checks.decoding import Decoding
from snapkit.checks.registry import CHECKS
from snapkit.errors import ArchiveError, LimitError, RecordError
from snapkit.findings import Finding, PackingFinding
from snapkit.snapshot import SAMPLES, Snapshot
from snapkit.snapshot.opening import StateWriter
from snapkit.snapshot.secrets import masker

_ROOT_KEYS = BY_TABLE["root_keys"].byte
SWITCH_INTERVAL = 0.0002  # seconds; see _short_switch_interval()
OnRecords: TypeAlias = Callable[[int, Sequence[memoryview]], object]  # gets a type byte, and records of this type


class SourceContent(NamedTuple):
    archive: Archive  # the container, as far as it could be read
    state: FramedState | None  # the state. None if it is missing or can't be split into records
    findings: list[Finding]  # the problems with both


@contextmanager
def read_source(
    source: Source,
    limits: Limits,
    progress: Progress | None,
    identity: Identity | None,
    *,
    framing: bool,  # whether to split the state into records
    decoding: Decoding | None,  # gets all records
    on_records: OnRecords | None,  # gets them too
    on_snapshot: Callable[[Snapshot], object] | None,  # takes ownership of the complete snapshot, if there is no error
) -> Iterator[SourceContent]:
    """Read a source. The records in its state can be read until the context ends."""
    findings = []
    sample = _Sample(limits)
    store = None if on_snapshot is None else Spool()
    reader = _StateReader(limits, sample, decoding, on_records, store)

    def note_encryption() -> None:
        sample.note_encryption()
        if store is not None:
            store.spills = False  # decrypted content must not reach the disk

    with closing(sample.store), ExitStack() as unclaimed:
        if store is not None:
            unclaimed.enter_context(store)
        try:
            with _short_switch_interval():
                container = archive.read(
                    source,
                    reader if framing else None,
                    limits=limits,
                    progress=progress,
                    survey=True,  # damage becomes a warning if the rest is readable
                    identity=identity,
                    on_encrypted=note_encryption,
                )
        except (LimitError, ArchiveError) as error:
            findings.append(_error_finding("archive.limit", error))
            container = Archive(archive.describe(source), "archive", {}, ())
        for warning in container.warnings:
            check = CHECKS[warning.check]
            severity = "error" if warning.refused else check.severity
            finding = check.finding(warning.place, warning.message, warning.advice, severity)
            findings.append(PackingFinding(**asdict(finding)) if warning.is_packing else finding)
        state = None
        if framing and any(member.name == archive.STATE for member in container.members):
            try:
                reader.close()
            except (LimitError, RecordError) as error:
                findings.append(_error_finding("state.limit", error))
            else:
                tallies = reader.framer.tallies
                first_records = sample.snapshot(container, masker(), tallies=tallies)
                state = FramedState(reader.framer.index.types, tallies, first_records, decoding)
        has_errors = any(finding.severity == "error" for finding in findings)
        if on_snapshot is not None and store is not None and state is not None and not has_errors:
            sizes = {byte: tally.bytes for byte, tally in reader.framer.tallies.items()}
            on_snapshot(Snapshot(container, reader.framer.index, sizes, store, masker()))
            unclaimed.pop_all()
        yield SourceContent(container, state, findings)


def _error_finding(limit_check: str, error: LimitError | ArchiveError | RecordError) -> Finding:
    """Return the finding for an error. `limit_check` reports a LimitError, and other errors name their check."""
    check = limit_check if isinstance(error, LimitError) else error.check
    return CHECKS[check].finding(error.place, error.message, error.advice)


class _StateReader:
    """Receives a state.bin in chunks, and dispatches its records.

    After an error, it ignores the rest, so that the other members of the archive are still read.
    """

    def __init__(
        self,
        limits: Limits,
        sample: _Sample,
        decoding: Decoding | None,
        on_records: OnRecords | None,
        store: Spool | None,
    ) -> None:
        self.framer = Framer(limits)
        self._store = store  # receives a copy of the state
        self._sample, self._decoding, self._on_records = sample, decoding, on_records
        self._error: RecordError | LimitError | None = None
        self._passed = 0  # the number of records dispatched
        self._rest: list[bytes | memoryview] = []  # the buffered chunks after these records
        self._rest_offset = 0  # the offset of the buffer in the state

    def expect(self, size: int) -> None:
        if self._store is not None:
            self._store.expect(size)

    def write(self, chunk: bytes | memoryview) -> None:
        if self._error is None:
            self._rest.append(chunk)
            if self._store is not None:
                self._store.write(chunk)
            try:
                self.framer.write(chunk)
                self._dispatch(len(self.framer.index) - 1)  # the last record may continue in the next part
                self._error = self.framer.refusal
            except (RecordError, LimitError) as error:
                self._error = error.with_traceback(None)  # a traceback would keep this object in memory

    def close(self) -> None:
        """Finish parsing. Raises the error, if there was one."""
        if self._error is not None:
            raise self._error
        self.framer.close()
        self._dispatch(len(self.framer.index))

    def _dispatch(self, count: int) -> None:
        """Dispatch the first `count` records of the state, except for those already dispatched.

        Consecutive records of one type are dispatched together: of 3 nodes and 2 jobs, first the nodes, then the jobs.
        """
        if count <= self._passed:
            return
        rest = memoryview(b"".join(self._rest))
        for byte, same_type in groupby(self.framer.index.types[self._passed : count]):
            first, end = self._passed, self._passed + len(list(same_type))
            self._take(byte, first, self._slice_records(rest, first, end))
            self._passed = end
        end_offset = self.framer.index.offset(count)
        self._rest = [rest[end_offset - self._rest_offset :]]
        self._rest_offset = end_offset

    def _slice_records(self, rest: memoryview, first: int, end: int) -> Sequence[memoryview]:
        """Return the records from number `first` to before number `end`, which are in the rest of the state."""
        index = self.framer.index
        bounds = [offset - self._rest_offset for offset in (*index.starts[first:end], index.offset(end))]
        return [rest[start + 1 : after] for start, after in pairwise(bounds)]  # without the type bytes

    def _take(self, byte: int, first: int, records: Sequence[memoryview]) -> None:
        """Pass consecutive records of one type to each consumer. `first`: the number of the first one."""
        self._sample.take(byte, records)
        if self._decoding is not None:
            self._decoding.take(byte, first, records)
        if self._on_records is not None:
            self._on_records(byte, records)


class _Sample(StateWriter):
    """Keeps the first records of each type and all root keys, to detect the release and to decrypt variables.

    A StateWriter gets a state.bin with `write()`, and opens it with `snapshot()`. This one gets only these records.
    """

    def __init__(self, limits: Limits) -> None:
        super().__init__(limits)
        self._counts: Counter[int] = Counter()
        self.write(b"\x80")  # the header of a state: an empty map

    def take(self, byte: int, records: Iterable[memoryview]) -> None:
        remaining = None  # for all records
        if byte != _ROOT_KEYS:
            remaining = SAMPLES - self._counts[byte]
        for record in islice(records, remaining):
            with suppress(RecordError):  # a damaged record
                if isinstance(unpack(record), dict):
                    self.write(bytes([byte]) + record)
                    self._counts[byte] += 1


@contextmanager
def _short_switch_interval() -> Iterator[None]:
    """Let Python's threads switch more often.

    Decoding never releases the GIL. The threads that decompress and hash need it briefly for each chunk. With Python's
    interval of 5 ms, they would be too slow, and the decoder would wait for data.
    """
    before = sys.getswitchinterval()
    if before <= SWITCH_INTERVAL:  # set by the caller, or by another thread that will restore it
        yield
        return
    sys.setswitchinterval(SWITCH_INTERVAL)
    try:
        yield
    finally:
        sys.setswitchinterval(before)
