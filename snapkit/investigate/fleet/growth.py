"""Computes the growth of the state: the sizes of jobs and tables over time, the largest growth first."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal, TypeAlias

import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.frames import own_frame, typed_frame
from snapkit.investigate.fleet.backup_metadata import Backup, created_at
from snapkit.investigate.fleet.flat_rows import JOB_SIZES, JOB_TABLES
from snapkit.snapshot.ids import RUN

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

By: TypeAlias = Literal["job", "run", "table"]
Measure: TypeAlias = Literal["bytes", "count"]


def table_sizes(backups: Iterable[tuple[Backup, str]], measure: Measure) -> pd.DataFrame:
    """Return the sizes of the tables in backups, given with the names of their clusters."""
    rows = [
        (cluster, created_at(backup), table.name, getattr(table, measure))
        for backup, cluster in backups
        for table in backup.tables
    ]
    return _sizes_frame(pd.DataFrame(rows, columns=["Cluster", "Created", "Name", "Size"]))


def job_sizes(
    connection: Connection, tables: Iterable[str], measure: Measure, *, with_runs: bool = True
) -> pd.DataFrame:
    """Return the sizes of all records of each job in the selected snapshots: Cluster, Created, Name, Size.

    `tables` are `JOB_TABLES`, or `JOB_SIZES` with their sums.
    `with_runs`: dispatched and periodic runs count towards their parent job. Each is short-lived and small.
    """
    # `first` and `until` number the snapshots of a cluster that have the records: see the table `spans` of the store.
    connection.execute("CREATE TEMP TABLE sizes (series INT, first INT, until INT, job VARCHAR, size BIGINT)")
    for table in tables:  # one after the other, which takes less memory than a UNION
        id_, count = ("JobID", "sum(r.records)") if table == JOB_SIZES else (JOB_TABLES[table], "count(*)")
        size = count if measure == "count" else "sum(r.record_bytes)"
        name = f"""regexp_replace(r."{id_}", '{RUN.pattern}.*', '')""" if with_runs else f'r."{id_}"'
        job = f"""r."Namespace" || '/' || {name}"""
        connection.execute(
            f"INSERT INTO sizes SELECT p.series, p.first, p.until, {job} AS job, {size} "
            f'FROM spans p JOIN records."{table}" r USING (record_id) WHERE p."table" = \'{table}\' GROUP BY ALL'
        )
    result = connection.execute(
        'SELECT s."Cluster", s."Created", j.job AS "Name", sum(j.size)::BIGINT AS "Size" '
        "FROM sizes j JOIN selected s ON s.series = j.series AND s.number >= j.first AND s.number < j.until "
        "WHERE j.job IS NOT NULL GROUP BY ALL ORDER BY ALL"
    )
    return _sizes_frame(result.df())


def _sizes_frame(sizes: pd.DataFrame) -> pd.DataFrame:
    return own_frame(sizes.astype({"Cluster": STR, "Name": STR}))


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
