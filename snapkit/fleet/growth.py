"""Computes the growth of the state: the sizes of jobs and tables over time, the largest growth first."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal, TypeAlias

import pandas as pd

from snapkit.analysis.sizes.parts import job_field
from snapkit.fleet.backup import Backup, created_at
from snapkit.report.frames import own_frame, typed_frame
from snapkit.schema.types import TYPES
from snapkit.snapshot.ids import RUN

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

By: TypeAlias = Literal["job", "run", "table"]
Measure: TypeAlias = Literal["bytes", "count"]

#: The tables whose records belong to a job, and the field with its ID.
JOB_TABLES = {kind.table: field for kind in TYPES if (field := job_field(kind))}


def table_sizes(backups: Iterable[tuple[Backup, str]], measure: Measure) -> pd.DataFrame:
    """Return the sizes of the tables in backups, given with the names of their clusters."""
    rows = [
        (cluster, created_at(backup), table.name, getattr(table, measure))
        for backup, cluster in backups
        for table in backup.tables
    ]
    return own_frame(pd.DataFrame(rows, columns=["Cluster", "Created", "Name", "Size"]))


def job_sizes(connection: Connection, measure: Measure, *, with_runs: bool = True) -> pd.DataFrame:
    """Return the sizes of all records of each job in the selected snapshots: Cluster, Created, Name, Size.

    `with_runs`: dispatched and periodic runs count towards their parent job. Each is short-lived and small.
    """
    size = {"bytes": "sum(r.record_bytes)", "count": "count(*)"}[measure]
    # `first` and `until` number the snapshots of a cluster that have the records: see the table `spans` of the store.
    connection.execute("CREATE TEMP TABLE sizes (series INT, first INT, until INT, job VARCHAR, size BIGINT)")
    for table, id_ in JOB_TABLES.items():  # one after the other, which takes less memory than a UNION
        name = f"""regexp_replace(r."{id_}", '{RUN.pattern}.*', '')""" if with_runs else f'r."{id_}"'
        job = f"""r."Namespace" || '/' || {name}"""
        connection.execute(
            f"INSERT INTO sizes SELECT p.series, p.first, p.until, {job} AS job, {size} "
            f'FROM spans p JOIN records."{table}" r USING (record_id) WHERE p."table" = \'{table}\' GROUP BY ALL'
        )
    result = connection.execute(
        'SELECT s."Cluster", s."Created", j.job AS "Name", sum(j.size)::BIGINT AS "Size" '
        "FROM sizes j JOIN selected s ON s.series = j.series AND s.number >= j.first AND s.number < j.until "
        "WHERE j.job IS NOT NULL GROUP BY ALL"
    )
    return own_frame(result.df())


def growth(sizes: pd.DataFrame) -> pd.DataFrame:
    """Return a row for each job or table, largest growth first: see `Catalog.growth()`."""
    rows = []
    for cluster, group in sizes.groupby("Cluster"):
        over_time = chart_data(group)
        weeks = (over_time.index[-1] - over_time.index[0]) / pd.Timedelta(weeks=1)
        for name, first, last in zip(over_time, over_time.iloc[0], over_time.iloc[-1], strict=True):
            per_week = (
                round((last - first) / weeks) if weeks > 1 / 7 else None
            )  # less than a day is too short to extrapolate
            rows.append((cluster, name, first, last, last - first, per_week))
    types = {"Cluster": "str", "Name": "str", "First": "Int64", "Last": "Int64", "Growth": "Int64", "PerWeek": "Int64"}
    order = ["Growth", "Last", "Name"]
    return typed_frame(types, rows).sort_values(order, ascending=[False, False, True], ignore_index=True)


def chart_data(sizes: pd.DataFrame, top: int | None = None) -> pd.DataFrame:
    """Return sizes over time for `growth_chart()`: a column for each name, the largest growth first."""
    table = sizes.pivot_table(index="Created", columns="Name", values="Size", aggfunc="sum", fill_value=0)
    if not len(table):
        return table
    grown = (table.iloc[-1] - table.iloc[0]).sort_values(ascending=False, kind="stable")
    table.columns.name = None
    return table[grown.index[:top]].astype("int64")
