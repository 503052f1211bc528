"""Stores small backups in batches.

Computing a flat table, inserting into a table and committing each take about as long for one row as for thousands.
For a single small backup, this is several times as long as reading it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Self

from snapkit._internal.display.html import plain_line
from snapkit._internal.model.reservations import BEFORE_POSTSTART
from snapkit.errors import SnapshotError
from snapkit.investigate.fleet.backup_reader import Reading
from snapkit.investigate.fleet.flat_rows import FlatExtractor
from snapkit.investigate.fleet.store_writer import Writer
from snapkit.snapshot.fleet_store_tables import Ids

MAX_BACKUPS = 50
MAX_BYTES = 16 << 20  # of their states. A batch is stored as soon as it has reached either limit


class Batch:
    """The backups that were read, but are not in the store yet. A `with` block stores the last ones."""

    def __init__(self, writer: Writer, flat_errors: dict[str, str]) -> None:
        """`flat_errors` receives, by path, why the flat tables of a file can't be computed."""
        self._writer = writer
        self._flat_errors = flat_errors
        self._readings: list[Reading] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        """Store the remaining backups, also after Ctrl-C."""
        if error_type is not None:
            self._writer.roll_back()  # an interrupted query aborts the transaction
        self._flush()

    def known_ids(self, cluster_id: str, tables: Collection[str]) -> dict[str, Ids]:
        """Return the IDs of records that need no decoding, because the store or this batch has them."""
        for reading in reversed(self._readings):
            if reading.backup.cluster_id == cluster_id:
                return reading.ids
        return self._writer.known_ids(cluster_id, tables)

    def add(self, reading: Reading) -> None:
        """Add a backup, and store the batch if it is full."""
        self._readings.append(reading)
        size = sum(table.bytes for each in self._readings for table in each.backup.tables)
        if len(self._readings) >= MAX_BACKUPS or size >= MAX_BYTES or self._writer.is_publication_due:
            self._flush()

    def _flush(self) -> None:
        """Store the backups, and save the progress."""
        readings, self._readings = self._readings, []
        if not readings:
            return
        groups = defaultdict(list)  # the backups whose flat tables can be computed together
        for reading in readings:
            if reading.deferred is not None:
                is_old_release = any(size.name == BEFORE_POSTSTART for size in reading.backup.tables)
                groups[reading.deferred.tables, is_old_release].append(reading)
        completed = {each.backup.path: each for group in groups.values() for each in self._with_flat_tables(group)}
        readings = [completed.get(reading.backup.path, reading) for reading in readings]
        self._writer.add(*readings)
        self._flat_errors.update({each.backup.path: each.flat_error for each in readings if each.flat_error})
        self._writer.save_progress()

    def _with_flat_tables(self, readings: Sequence[Reading]) -> list[Reading]:
        """Return some readings with their deferred flat tables. The first one gets the new rows of all."""
        first, *others = readings
        deferred = [reading.deferred for reading in readings if reading.deferred is not None]
        known = self._writer.known_ids(first.backup.cluster_id, deferred[0].tables)
        extractor = FlatExtractor(deferred[0].masking, deferred[0].tables, known)
        for number, each in enumerate(deferred):
            each.pass_to(extractor, number)
        try:
            all_ids, rows = extractor.finish(len(readings))
        except SnapshotError as error:
            if others:  # one backup must not cost the others their tables
                return [alone for reading in readings for alone in self._with_flat_tables([reading])]
            return [replace(first, flat_error=plain_line(str(error)))]
        readings = [replace(first, records=first.records | rows), *others]
        return [replace(reading, ids=reading.ids | ids) for reading, ids in zip(readings, all_ids, strict=True)]
