"""`Catalog.anomalies()`: jumps in size, tables that only grow, deleted ACL objects, and Raft indexes that went back."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from statistics import median
from typing import Any, TypeAlias

import pandas as pd

from snapkit._compat.adapters.backups import created, series
from snapkit._internal.display.dates import format_time
from snapkit._internal.display.frames import TIME, typed_frame
from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit.investigate.fleet.backup_metadata import Backup
from snapkit.investigate.fleet.catalog import Catalog

# A step is a jump if it is at least this large, this share of the table, and this many times the median step.
MIN_JUMP = {"records": 20, "bytes": 64 << 10}
MIN_SHARE = 0.5
MIN_STEPS = 5
# A table only grows if it never shrinks in this many snapshots, most steps add records, and it grows by this factor.
MIN_SNAPSHOTS = 5
MIN_FACTOR = 1.5
ACL_TABLES = ("acl_policies", "acl_tokens", "acl_roles", "acl_auth_methods", "acl_binding_rules")

#: The first backup that shows it, its kind, the table, the key of the object, and a message.
Anomaly: TypeAlias = tuple[Backup, str, str, tuple[Any, ...], str]


def anomalies(catalog: Catalog) -> pd.DataFrame:
    """Return ClusterID, Kind, Table, Key, Created, Snapshot and Message of each anomaly, by cluster and time."""
    events = [anomaly for table in ACL_TABLES for anomaly in _deletions(catalog, table)]
    readable = {b.sha256: b for b in reversed(catalog.mine) if b.tables and not b.skipped}  # without copies
    for _, backups in series(readable.values()):
        for before, after in pairwise(backup for backup in backups if backup.index is not None):
            if (after.index or 0) < (before.index or 0):
                events.append(
                    (after, "index-back", "", (), f"Raft's index went back from {before.index} to {after.index}")
                )
        sizes = [{table.name: (table.count, table.bytes) for table in backup.tables} for backup in backups]
        for table in sorted(set().union(*sizes)):
            counts, lengths = zip(*(each.get(table, (0, 0)) for each in sizes), strict=True)
            jumps = dict(_jumps(lengths, "bytes")) | dict(_jumps(counts, "records"))
            events += [
                (backups[position], "jump", table, (), f"{table} {description}")
                for position, description in jumps.items()
            ]
            if _only_grows(counts):
                message = f"{table} only grows: from {counts[0]:,} to {counts[-1]:,} records in {len(counts)} snapshots"
                events.append((backups[-1], "grows", table, (), message))
    events.sort(key=lambda each: (each[0].cluster_id, each[0].created or 0, each[1], each[2], str(each[3])))
    rows = [(b.cluster_id, kind, table, key, created(b), b.file, message) for b, kind, table, key, message in events]
    columns = {"ClusterID": "str", "Kind": "str", "Table": "str", "Key": "object", "Created": TIME}
    return typed_frame(columns | {"Snapshot": "str", "Message": "str"}, rows)


def _jumps(sizes: Sequence[int], unit: str) -> Iterator[tuple[int, str]]:
    """Yield the position of each size that is a jump from the one before, with a description."""
    steps = [abs(after - before) for before, after in pairwise(sizes)]
    for position, (before, after) in enumerate(pairwise(sizes)):
        is_large = steps[position] >= max(MIN_JUMP[unit], MIN_SHARE * before)
        if is_large and steps[position] >= MIN_STEPS * median(steps[:position] + steps[position + 1 :] or [0]):
            verb = "grew" if after > before else "shrank"
            yield position + 1, f"{verb} from {before:,} to {after:,} {unit} from one snapshot to the next"


def _only_grows(counts: Sequence[int]) -> bool:
    steps = [after - before for before, after in pairwise(counts)]
    is_steady = len(counts) >= MIN_SNAPSHOTS and min(steps) >= 0 and 2 * sum(step > 0 for step in steps) > len(steps)
    return is_steady and counts[-1] >= max(MIN_FACTOR * counts[0], counts[0] + MIN_JUMP["records"])


def _deletions(catalog: Catalog, table: str) -> Iterator[Anomaly]:
    """Yield the objects that the next snapshot of their cluster lacks, unless they have expired."""
    kind = BY_TABLE[table]
    key = ", ".join(f'"{name}"' for name in kind.key)
    has_expired = (
        'coalesce("ExpirationTime" <= next_time, false)' if "ExpirationTime" in fields(kind.struct) else "false"
    )
    deleted = catalog.sql(f"""
        WITH pairs AS (
            SELECT "File", lead("File") OVER series AS next_file, lead("Created") OVER series AS next_time
            FROM snapshots WHERE "Created" IS NOT NULL WINDOW series AS (PARTITION BY "ClusterID" ORDER BY "Created")
        )
        SELECT next_file, "Created", next_time, {key} FROM {table} JOIN pairs USING ("File")
        ANTI JOIN (SELECT "File" AS next_file, {key} FROM {table}) USING (next_file, {key})
        WHERE next_file IS NOT NULL AND NOT {has_expired}
    """)
    backups = {backup.file: backup for backup in catalog.mine}
    for file, start, end, *parts in deleted.itertuples(index=False):
        between = f"between {format_time(start)} and {format_time(end)} UTC"
        yield backups[file], "acl-deletion", table, tuple(parts), f"{kind.name} {'/'.join(parts)} was deleted {between}"
