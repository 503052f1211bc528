"""Helps with the usual mistakes in a query: a guessed name, and forgetting that a table has the rows of all backups."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from snapkit._internal.source_notes import SeriesWarning
from snapkit.errors import SnapshotError, suggest
from snapkit.investigate.fleet.sql_syntax import operands, walk
from snapkit.snapshot.flat_tables import FLAT_TABLES
from snapkit.snapshot.fleet_store_tables import EXTRACTED

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

NEWEST = "File IN (SELECT arg_max(File, Created) FROM snapshots GROUP BY Cluster)"
_OF_A_BACKUP = {"file", "created", "index"}  # the columns that tell the backups of a cluster apart
_MISSING_COLUMN = re.compile(r'(?:[Cc]olumn|column named) "([^"]+)"')
_MEANS_A_BACKUP = re.compile(r"snap|backup|taken|^(file_?name|date|day|night|timestamp|created_at)$", re.IGNORECASE)
_NEEDS_A_LIST = re.compile(r"UNNEST\(\) can only|UNNEST requires|'(?:list|array)_\w+\(VARCHAR[,)]")
_NEEDS_A_PATH = re.compile(r"because it is not a struct|Could not convert string '[^']*' to INT64.*\w\)?\['")


class AllBackupsWarning(SeriesWarning):
    """A query counts an object once for each backup that has it."""


def note_on_all_backups(connection: Connection, tree: Any, tables: Sequence[str], columns: Sequence[str]) -> str:
    """Return a note if a query mixes several backups of a cluster, and neither it nor its result tells them apart."""
    nodes = list(walk(tree))
    reads_records = any(node.get("table_name", "").lower() in tables for node in nodes)
    is_description = any(node.get("show_type", "SUMMARY") != "SUMMARY" for node in nodes)
    # `a.File = n.File` joins within each backup, but selects none.
    pairs = (operands(node) for node in nodes if node.get("type") == "COMPARE_EQUAL")
    joined = {id(side) for pair in pairs if all(each["class"] == "COLUMN_REF" for each in pair) for side in pair}
    named = [node["column_names"][-1] for node in nodes if node.get("column_names") and id(node) not in joined]
    if not reads_records or is_description or _OF_A_BACKUP.intersection(map(str.lower, [*named, *columns])):
        return ""
    [(backups, clusters)] = connection.execute('SELECT count(*), count(DISTINCT "Cluster") FROM selected').fetchall()
    if backups == clusters:
        return ""
    newest = "the newest" if clusters == 1 else "the newest of each cluster"
    return f"The query counts the rows of all {backups:,} backups. For only {newest}, add WHERE {NEWEST}"


def query_error(error: Exception, tables: Sequence[str]) -> SnapshotError:
    """Return DuckDB's error about a query on some tables, with advice."""
    reason = " ".join(str(error).split())
    if missing := re.search(r"Table with name (\S+) does not exist", reason):
        return SnapshotError(
            f"There is no table {missing[1]}", "", suggest(missing[1], ["snapshots", *EXTRACTED, *FLAT_TABLES])
        )
    advice = f"To list the columns, run {' or '.join(f'`DESCRIBE {table}`' for table in tables or ['snapshots'])}"
    if (column := _MISSING_COLUMN.search(reason)) and _MEANS_A_BACKUP.search(column[1]):
        advice = f"In each table, `File` is the backup of a row, and `Created` is the time of that backup. {advice}"
    elif _NEEDS_A_LIST.search(reason):
        advice = f"A nested field is JSON text. To make it a list, write `COLUMN::JSON::VARCHAR[]`. {advice}"
    elif _NEEDS_A_PATH.search(reason):
        advice = f"A nested field is JSON text. To read a part, write `Meta->>'owner'`. {advice}"
    return SnapshotError(f"DuckDB can't run the query ({reason:.500})", "", advice)
