"""Computes the flat tables of a backup while it is read. The store keeps each distinct row once, like a record."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache

import numpy as np
import numpy.typing as npt
import pandas as pd
import pyarrow as pa

from snapkit._internal.schema.codec import Buffer
from snapkit._internal.schema.types import BY_BYTE, TYPES
from snapkit.analysis.sizes.parts import job_field
from snapkit.errors import SnapshotError
from snapkit.snapshot.arrow_frames import from_frame
from snapkit.snapshot.flat_tables import FLAT_TABLES, FlatReader, FlatTable
from snapkit.snapshot.fleet_store_tables import Ids, Masking, is_in
from snapkit.snapshot.nested_columns import Own, Selection

#: The tables whose records belong to a job, and the field with its ID.
JOB_TABLES = {kind.table: name for kind in TYPES if (name := job_field(kind))}
#: The sizes of jobs, for a temporary store. They need two fields of each record, instead of all `JOB_TABLES`.
JOB_SIZES = "job_sizes"
BATCH = 20_000  # rows that the store inserts at once


def _job_sizes(*tables: pd.DataFrame) -> pd.DataFrame:
    by_job = pd.concat(tables).groupby(["_snapshot", "Namespace", "JobID"], as_index=False)
    return by_job.agg(record_bytes=("Bytes", "sum"), records=("Bytes", "count"))


_SIZES = tuple(
    Selection.of(table, _snapshot=Own.SNAPSHOT, Namespace="Namespace", JobID=name, Bytes=Own.SIZE)
    for table, name in JOB_TABLES.items()
)
#: All tables of a store that are computed from records.
COMPUTED = {**FLAT_TABLES, JOB_SIZES: FlatTable("a job", _SIZES, _job_sizes)}


class FlatExtractor:
    """Receives the records of one or more snapshots, and returns the rows that the store does not have."""

    def __init__(self, masking: Masking, tables: Iterable[str], known: Mapping[str, Ids]) -> None:
        self._key = masking.key
        self._known = known
        self._tables = {name: COMPUTED[name] for name in tables if name in COMPUTED}
        self._reader = FlatReader(self._tables.values(), masking.mask())
        self._sources: set[str] = set()  # the stored tables that have records
        self._error: SnapshotError | None = None

    def take(self, byte: int, records: Sequence[Buffer], snapshot: int = 0) -> None:
        """Decode records of one type, from the snapshot with this number. An error is deferred to `finish()`."""
        if byte in BY_BYTE and self._error is None:
            self._sources.add(BY_BYTE[byte].table)
            try:
                self._reader.take(BY_BYTE[byte].table, records, snapshot)
            except SnapshotError as error:
                self._error = error

    def finish(self, snapshots: int = 1) -> tuple[list[dict[str, Ids]], dict[str, bytes]]:
        """Return the IDs of each snapshot's rows, and the new rows as Arrow streams. Both are by table."""
        if self._error is not None:
            raise self._error
        all_ids: list[dict[str, Ids]] = [dict.fromkeys(self._tables, np.zeros(0, "u8")) for _ in range(snapshots)]
        streams = {}
        for name, table in self._tables.items():
            if self._sources.isdisjoint(table.sources):  # even without rows, pandas would take tens of milliseconds
                continue
            frame = self._reader.frame(table)
            numbers = np.asarray(frame.pop("_snapshot"), np.int64)
            ids = _row_ids(frame, numbers, self._key)
            is_new = ~is_in(ids, self._known.get(name)) & ~pd.Index(ids).duplicated()
            rows = from_frame(frame[is_new]).append_column("record_id", pa.array(ids[is_new]))
            streams[name] = _to_arrow_stream(rows.cast(row_schema(name)))
            for number, of_snapshot in enumerate(all_ids):
                of_snapshot[name] = np.unique(ids[numbers == number])
        return all_ids, streams


@dataclass(slots=True)
class DeferredRecords:
    """The unmasked records of a small snapshot, whose flat tables are computed later, together with those of others."""

    masking: Masking
    tables: frozenset[str]  # the tables to compute
    size: int = 0  # the bytes of all records
    _records: list[tuple[int, list[bytes]]] = field(default_factory=list, repr=False)  # with their type byte

    def take(self, byte: int, records: Sequence[memoryview]) -> None:
        """Keep a copy of some records of one type."""
        self._records.append((byte, list(map(bytes, records))))
        self.size += sum(map(len, records))

    def pass_to(self, extractor: FlatExtractor, snapshot: int = 0) -> None:
        """Give all records to an extractor, as those of the snapshot with this number."""
        for byte, records in self._records:
            extractor.take(byte, records, snapshot)


def _row_ids(frame: pd.DataFrame, snapshots: npt.NDArray[np.int64], key: bytes) -> Ids:
    """Return a keyed hash of each row. Equal rows of one snapshot are numbered, so that each has its own ID."""
    hash_key = hashlib.sha256(key).hexdigest()[:16]
    hashes = pd.util.hash_pandas_object(frame, index=False, hash_key=hash_key)
    occurrences = hashes.groupby([snapshots, hashes]).cumcount()
    return np.asarray(hashes, np.uint64) + np.asarray(occurrences, np.uint64)


def _to_arrow_stream(rows: pa.Table) -> bytes:
    sink = pa.BufferOutputStream()
    options = pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)
    with pa.ipc.new_stream(sink, rows.schema, options=options) as writer:
        writer.write_table(rows, BATCH)
    return bytes(sink.getvalue())


@cache
def column_types(table: str) -> pa.Schema:
    """Return the columns of a computed table."""
    return from_frame(COMPUTED[table].frame(lambda _: (), None)).schema


def row_schema(table: str) -> pa.Schema:
    """Return the columns of a computed table in the store. Times are nanoseconds, as in records."""
    columns = [
        (each.name, pa.int64() if pa.types.is_temporal(each.type) else each.type) for each in column_types(table)
    ]
    return pa.schema([*columns, ("record_id", pa.uint64())])
