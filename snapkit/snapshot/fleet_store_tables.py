"""Converts records into Arrow tables for the fleet's store. The columns are the same for all releases of Nomad."""

from __future__ import annotations

import hashlib
import io
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Literal, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from snapkit._internal.schema.codec import Mask
from snapkit._internal.schema.json_text import sorted_json
from snapkit._internal.schema.masking import MetadataShown
from snapkit._internal.schema.task_events import with_masked_events
from snapkit._internal.schema.types import BY_BYTE, TYPES, RecordType, fields
from snapkit.errors import SnapshotError
from snapkit.snapshot.secrets import masker
from snapkit.snapshot.tables import SCALARS, TEXT, Rows

#: 64-bit keyed hashes of records. Among ten million records, two get the same hash with a chance of 1 in 400,000.
Ids: TypeAlias = npt.NDArray[np.uint64]
#: What a store has in plaintext, although output masks it by default. Secrets include metadata.
Shown: TypeAlias = Literal["", "metadata", "secrets"]

OTHER = "Other"  # the column with the fields that the schema lacks, as JSON
CHUNK = 2 << 20  # bytes of records that are decoded at once. Larger chunks use more memory, and are no faster
#: All tables except two: the Index table changes with every write, and the time table is one record without a key.
EXTRACTED = tuple(kind.table for kind in TYPES if kind.table not in ("indexes", "time_table"))


@dataclass(frozen=True, slots=True)
class Masking:
    """How the records of a store are masked. Unlike a mask, it can be sent to a worker process."""

    key: bytes = field(repr=False)  # of the fingerprints, and of the IDs of records
    shown: Shown = ""

    def mask(self) -> Mask:
        """Return the function that masks a value, or None if nothing is masked."""
        mask = masker(self.key)
        if mask is None or self.shown == "secrets":
            return None
        return MetadataShown(mask) if self.shown == "metadata" else mask


class Extractor:
    """Receives the records of a state while it is read, and converts those that the store does not have.

    `known` has the sorted IDs of the records in the store, by table.
    """

    def __init__(self, masking: Masking, tables: Iterable[str], known: Mapping[str, Ids]) -> None:
        self._key = hashlib.sha256(masking.key).digest()
        self._mask = masking.mask()
        self._known = known
        self._ids: dict[str, list[Ids]] = {table: [] for table in tables}  # of all records
        self._pending: dict[RecordType, list[tuple[int, bytes]]] = {}  # new records with their IDs
        self._writers: dict[str, tuple[io.BytesIO, pa.ipc.RecordBatchStreamWriter]] = {}  # by table
        self._error: SnapshotError | None = None

    def take(self, byte: int, records: Sequence[memoryview]) -> None:
        """Buffer the new records of one type, and convert them when a chunk is full."""
        kind = BY_BYTE.get(byte)
        if kind is None or kind.table not in self._ids or self._error is not None:
            return
        digests = b"".join(hashlib.blake2b(record, key=self._key, digest_size=16).digest() for record in records)
        ids = np.frombuffer(digests, "<u8")[::2]  # the first half of each hash, as in existing stores
        self._ids[kind.table].append(ids)
        new = np.flatnonzero(~is_in(ids, self._known.get(kind.table)))
        pending = self._pending.setdefault(kind, [])
        pending += [(int(ids[index]), bytes(records[index])) for index in new.tolist()]
        if sum(len(record) for _, record in pending) >= CHUNK:
            self._decode(kind)

    def _decode(self, kind: RecordType) -> None:
        """Convert the buffered records of a type. An error is deferred to `finish()`, after the last record."""
        try:
            table = _decode_records(kind, self._pending.pop(kind), self._mask)
        except SnapshotError as error:
            self._error = error
            return
        if kind.table not in self._writers:
            options = pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)
            file = io.BytesIO()
            self._writers[kind.table] = file, pa.ipc.new_stream(file, table.schema, options=options)
        self._writers[kind.table][1].write_table(table)

    def finish(self) -> tuple[dict[str, Ids], dict[str, bytes]]:
        """Return the IDs of all records, and the new records as Arrow streams. Both are by table."""
        for kind in [kind for kind, pending in self._pending.items() if pending]:
            self._decode(kind)
        for _, writer in self._writers.values():
            writer.close()
        if self._error is not None:
            raise self._error
        empty: Ids = np.zeros(0, "u8")
        ids = {table: np.unique(np.concatenate([empty, *parts])) for table, parts in self._ids.items()}
        return ids, {table: file.getvalue() for table, (file, _) in self._writers.items()}


def is_in(ids: Ids, known: Ids | None) -> npt.NDArray[np.bool_]:
    """Return for each ID whether it is known. The known IDs are sorted, and `np.isin()` would sort them again."""
    if known is None or not len(known):
        return np.zeros(len(ids), bool)
    index = np.minimum(np.searchsorted(known, ids), len(known) - 1)
    result: npt.NDArray[np.bool_] = known[index] == ids
    return result


@cache
def record_schema(kind: RecordType) -> pa.Schema:
    """Return the columns of a table in the store. Times and durations are nanoseconds, so that nothing is rounded."""
    columns: list[tuple[str, pa.DataType]] = [("record_id", pa.uint64()), ("record_bytes", pa.int64())]
    for name, known in fields(kind.struct).items():
        arrow = SCALARS.get(known.type.kind, TEXT)
        if known.time_unit or pa.types.is_temporal(arrow):
            arrow = pa.int64()
        columns.append((name, arrow))
    return pa.schema([*columns, (OTHER, TEXT)])


def _decode_records(kind: RecordType, records: Sequence[tuple[int, bytes]], mask: Mask) -> pa.Table:
    """Convert records, given with their IDs, into a table of the store."""
    shown = with_masked_events(kind.table, [record for _, record in records], mask)
    rows = Rows.split(kind, shown, lambda _: True)
    known = fields(kind.struct)
    columns: dict[str, Any] = {
        "record_id": pa.array([id_ for id_, _ in records], pa.uint64()),
        "record_bytes": pa.array([len(record) + 1 for _, record in records], pa.int64()),  # with the type byte
    }
    for name in known:
        columns[name] = rows.column(name, mask)
        if pa.types.is_temporal(columns[name].type):
            columns[name] = columns[name].cast(pa.int64())
    others = {name: rows.objects(name, mask) for name in rows.fields if name not in known}
    rest: list[str | None] = [None] * rows.count
    for index in range(rows.count):
        if other := {name: values[index] for name, values in others.items() if values[index] is not None}:
            rest[index] = sorted_json(other)
    columns[OTHER] = pa.array(rest, TEXT)
    return pa.table(columns, schema=record_schema(kind))
