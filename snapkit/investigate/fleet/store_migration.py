"""Migrates the stores of earlier releases, so that their backups need not be read again.

A DuckDB file of an earlier format is copied with the current masks, and with the keys of its JSON in order.
The first release had Parquet files:

| file | rows |
| --- | --- |
| `catalog.parquet` | the backups |
| `dataset/records/table=jobs/cluster=…/1.parquet` | records, each with its hash and the ID that members name |
| `dataset/members/cluster=…/2.parquet` | members: which snapshots have a record |
| `dataset/snapshots.json` | the snapshots, and the files of records and members, under the key `pieces` |

Example of `snapshots.json`, with the pieces above:

    {"snapshots": {"…-96-40f5": {"tables": {"jobs": 9}}, "…-200-17ea": {"tables": {"jobs": 10}}},
     "pieces": [{"table": "jobs", "cluster": "…", "number": 1, "snapshots": []},
                {"table": "", "cluster": "…", "number": 2, "snapshots": ["…-96-40f5", "…-200-17ea"]}]}

A piece of members has no table. Its members name snapshots by their position in its own list `snapshots`: a record with
`first` 0 and `last` 1 is in both.
"""

from __future__ import annotations

import json
import shutil
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from snapkit._internal.files import path_exists
from snapkit._internal.schema.credentials import Mask
from snapkit._internal.schema.json_text import sorted_json
from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit.findings import Finding
from snapkit.investigate.fleet.backup_metadata import Backup, TableSize
from snapkit.investigate.fleet.backup_reader import Reading
from snapkit.investigate.fleet.flat_rows import COMPUTED, row_schema
from snapkit.investigate.fleet.old_masks import Remasker
from snapkit.investigate.fleet.schema import create_computed, format_of, load, run_with
from snapkit.snapshot.fleet_store_tables import OTHER, Ids, record_schema

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

    from snapkit.investigate.fleet.store_writer import Writer

_UNCHANGED_FIELDS = (
    "size",
    "modified",
    "etag",
    "cluster_id",
    "created",
    "index",
    "version",
    "state_bytes",
    "error",
    "sha256",
)
_FIRST_WITH_VERSIONS_IN_USE = 5  # a format
BATCH = 2_048  # records that are masked at once
CATALOG, RECORDS = "catalog.parquet", "dataset"  # the backups, and the directory with their records


def copy_masked(old: Connection, writer: Writer, mask: Mask) -> None:
    """Copy a store of an earlier format into an empty one. An update would leave unmasked values in free blocks.

    It reads no backup, so those that were deleted keep their rows. A column that the old store lacks is NULL.
    """
    known, remasker = load(old), Remasker(mask, format_of(old))
    writer.known.backups.update(known.backups)
    writer.known.names.update(known.names)
    writer.known.extracted.update(known.extracted)
    for table in ("snapshots", "spans"):
        rows = old.sql(f"FROM internal.{table}").to_arrow_table()
        run_with(writer.connection, rows, f"INSERT INTO internal.{table} BY NAME FROM new")
    stored = old.execute("SELECT table_name FROM duckdb_tables() WHERE schema_name = 'records'").fetchall()
    tables = [table for table in (*BY_TABLE, *COMPUTED) if (table,) in stored]
    create_computed(writer.connection, tables)
    for table in tables:
        columns = (record_schema(BY_TABLE[table]) if table in BY_TABLE else row_schema(table)).names
        outdated: set[int] = set()
        for batch in old.sql(f'FROM records."{table}"').to_arrow_reader(BATCH):
            rows = pa.Table.from_batches([batch]).select([name for name in columns if name in batch.schema.names])
            outdated |= _add_masked(writer, table, rows, remasker)
        if outdated:
            writer.forget_records(table, outdated)
    if format_of(old) < _FIRST_WITH_VERSIONS_IN_USE:
        writer.read_again("job_references", {backup.sha256 for backup in known.backups.values() if not backup.gone})


def remove(directory: Path) -> None:
    """Delete the Parquet files, if there are any."""
    if path_exists(directory / CATALOG) or path_exists(directory / RECORDS / "snapshots.json"):
        shutil.rmtree(directory / RECORDS, ignore_errors=True)
        (directory / CATALOG).unlink(missing_ok=True)


def convert(directory: Path, writer: Writer, mask: Mask) -> bool:
    """Import the Parquet files of an old store. Return False if there are none, or if they can't be read."""
    if not path_exists(directory / CATALOG):
        return False
    try:
        backups = _verified_backups(pq.read_table(directory / CATALOG))
        writer.known.backups.update({backup.path: backup for backup in backups})
        if path_exists(directory / RECORDS / "snapshots.json"):
            _add_snapshots(directory / RECORDS, backups, writer, Remasker(mask))
    except (pa.ArrowException, OSError, KeyError, TypeError, ValueError):  # such as a damaged or missing file
        return False  # backups whose records are not in the new store are read again
    return True


def _verified_backups(catalog: pa.Table) -> list[Backup]:
    """Return the backups that were verified."""
    target = (catalog.schema.metadata or {}).get(b"target", b"").decode()
    return [
        Backup(
            path=row["location"],
            file=row["source"],
            **{name: row[name] for name in _UNCHANGED_FIELDS},
            verdict="ok" if row["verdict"] == "ok" else "damaged",
            tables=tuple(TableSize(**table) for table in row["tables"]),
            findings=tuple(Finding(**finding) for finding in row["found"]),
            target=target,
            snapkit=row.get("snapkit") or "0.1.0",
            copy=None,
        )
        for row in catalog.to_pylist()
        if row["level"] == "verify" and row["verdict"] in ("ok", "error")
    ]


def _add_snapshots(directory: Path, backups: list[Backup], writer: Writer, remasker: Remasker) -> None:
    """Add the records, and their membership in snapshots."""
    manifest = json.loads((directory / "snapshots.json").read_bytes())
    pieces_of_records = [piece for piece in manifest["pieces"] if piece["table"]]
    pieces_of_members = [piece for piece in manifest["pieces"] if not piece["table"]]

    def rows(kind: str, piece: Mapping[str, Any]) -> pa.Table:
        path = directory / kind / f"cluster={piece['cluster']}" / f"{piece['number']}.parquet"
        return pq.read_table(path, partitioning=None)

    new_ids: dict[str, dict[int, int]] = defaultdict(dict)  # by table and old ID, which no two clusters share
    outdated: dict[str, set[int]] = defaultdict(set)
    for piece in pieces_of_records:
        table = piece["table"]
        records, by_old_id = _with_new_ids(table, rows(f"records/table={table}", piece))
        new_ids[table] |= by_old_id
        outdated[table] |= _add_masked(writer, table, records, remasker)
    ids: dict[tuple[str, str], list[Ids]] = defaultdict(lambda: [np.zeros(0, "u8")])  # by snapshot and table
    for piece in pieces_of_members:
        for name, table, members in _record_ids_by_table(rows("members", piece), piece["snapshots"], new_ids):
            ids[name, table].append(members)
    by_hash = {backup.sha256[:16]: backup for backup in backups}
    for name, snapshot in sorted(manifest["snapshots"].items()):
        # The name ends with a prefix of the hash: `20261123T220836Z-96-40f53b075d5573fb`
        if backup := by_hash.get(name.rpartition("-")[2]):
            ids_by_table = {table: np.unique(np.concatenate(ids[name, table])) for table in snapshot["tables"]}
            writer.add(Reading(backup, ids_by_table))
    for table, record_ids in outdated.items():
        if record_ids:
            writer.forget_records(table, record_ids)


def _add_masked(writer: Writer, table: str, records: pa.Table, remasker: Remasker) -> set[int]:
    """Add records in the current format. Return the IDs of those that have to be read again."""
    records, outdated = remasker.rows(table, records)
    writer.add_records(table, _with_sorted_keys(table, records))
    return outdated


def _with_sorted_keys(table: str, records: pa.Table) -> pa.Table:
    """Return records whose JSON is that of today's records with the same values. Flat tables have no JSON."""
    if table not in BY_TABLE:
        return records
    nested = {OTHER, *(name for name, field in fields(BY_TABLE[table].struct).items() if field.type.nested)}
    for position, name in enumerate(records.column_names):
        if name in nested:
            cells = records[name].combine_chunks().dictionary_encode()
            texts = [sorted_json(json.loads(text)) for text in cells.dictionary.to_pylist()]
            records = records.set_column(position, name, pa.array(texts, records[name].type).take(cells.indices))
    return records


def _with_new_ids(table: str, rows: pa.Table) -> tuple[pa.Table, dict[int, int]]:
    """Return the records of a piece with the current columns and IDs, and the new ID of each by its old one."""
    halves = np.frombuffer(b"".join(rows["record_hash"].to_pylist()), "<u8")
    new = halves[::2]  # the first 8 of the 16 bytes of each hash: as `Extractor` computes IDs
    schema = pa.schema([field for field in record_schema(BY_TABLE[table]) if field.name in rows.column_names])
    records = rows.set_column(rows.column_names.index("record_id"), "record_id", pa.array(new))
    by_old_id = dict(zip(rows["record_id"].to_pylist(), new.tolist(), strict=True))
    return records.select(schema.names).cast(schema), by_old_id


def _record_ids_by_table(
    rows: pa.Table, snapshots: list[str], ids: dict[str, dict[int, int]]
) -> Iterator[tuple[str, str, Ids]]:
    """Yield each snapshot of a piece with each table, and the new IDs of its records."""
    for table in rows["table"].unique().to_pylist():
        table_rows = rows.filter(pa.compute.equal(rows["table"], table))
        new = np.array([ids[table][old] for old in table_rows["record_id"].to_pylist()], "u8")
        first, last = table_rows["first"].to_numpy(), table_rows["last"].to_numpy()
        for position, name in enumerate(snapshots):
            yield name, table, new[(first <= position) & (position <= last)]
