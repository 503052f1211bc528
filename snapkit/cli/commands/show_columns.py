"""Decides which columns of a table `show` prints, and in which order."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from snapkit._internal.schema.types import table_type
from snapkit.cli.output import footer, is_screen, print_json
from snapkit.cli.tables import show_frame

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.snapshot import Snapshot

ADDED = ("Health", "Why", "Claims", "Items")  # the columns that `show` adds to a table


def json_names(snapshot: Snapshot, table: str) -> list[str]:
    """Return the columns of `--json`: all fields of a row, apart from an allocation's copy of its job."""
    from snapkit.snapshot.flat_tables import FLAT_TABLES

    names = snapshot.columns(table)
    if table_type(table) is None:
        names += FLAT_TABLES[table].fields_of_item
    return [name for name in dict.fromkeys(names) if name != "Job"]


def show_json(table: str, frame: pd.DataFrame, *, is_whole: bool) -> None:
    """Print rows as JSON. A whole row of `jobs` is a job that Nomad would run, so one with masks has to be refused."""
    from snapkit.snapshot.export import records
    from snapkit.snapshot.masked_jobs import refuse_masked_job

    rows = list(records(_without_row_numbers(frame)))
    for row in rows if is_whole else ():
        refuse_masked_job(table, row)
    print_json(rows)


def with_durations(frame: pd.DataFrame, table: str) -> pd.DataFrame:
    """Give the durations in lists their type, as in `TaskGroups.RestartPolicy.Interval`. A list has nanoseconds."""
    import pandas as pd

    from snapkit.snapshot.field_paths import is_path, resolve
    from snapkit.snapshot.flat_tables import FLAT_TABLES
    from snapkit.snapshot.nested_columns import type_of_item

    def converted(value: Any) -> Any:
        if isinstance(value, list):
            return [converted(item) for item in value]
        return pd.Timedelta(value) if type(value) is int and abs(value) < 2**63 else value

    kind = table_type(table)
    for name in filter(is_path, frame.columns):
        type_ = resolve(kind.type if kind else type_of_item(*FLAT_TABLES[table]._items), name).type
        if type_.kind == "list" and type_.element is not None and type_.element.kind == "duration":
            frame = frame.assign(**{name: frame[name].map(converted)})
    return frame


def show_table(snapshot: Snapshot, table: str, frame: pd.DataFrame, limit: int | None) -> list[str]:
    """Print a table in the order of a notebook, after the health of its rows. Return the columns that show masks."""
    from snapkit.analysis.health.cluster_health import ClusterHealth, label_counts
    from snapkit.analysis.health.health_tables import with_health
    from snapkit.snapshot.table_layouts import COLUMNS, HINTS

    workload = ClusterHealth(snapshot)
    frame = with_health(snapshot, table, frame, workload)
    main, secondary = (names.split() for names in COLUMNS.get(table, ("", "")))
    order = [name for name in dict.fromkeys([*ADDED, *main, *secondary, *frame.columns]) if name in frame]
    wanted = [*_identifying_columns(frame), *(name for name in (*ADDED, *main) if name in frame)]
    masked = _show(frame[order], limit, main=wanted, others="for --columns")
    if table == "jobs" and "Health" in frame and len(frame):
        shown = [workload.jobs[key] for key in frame.index if key in workload.jobs]
        footer(f"Jobs: {label_counts(shown)}")
    if table in HINTS:
        footer("To see the content of these rows, add --json.")
    return masked


def show_named_columns(snapshot: Snapshot, table: str, frame: pd.DataFrame, limit: int | None) -> list[str]:
    """Print the columns that the user has named. Return those that show masks.

    A flat table has no key, so a screen gets the job or the node of each row in its place.
    """
    named = list(frame.columns)
    if table_type(table) is not None or not is_screen():
        return _show(frame, limit, named=named)
    whole = snapshot._text_table(table)
    added = [name for name in _identifying_columns(whole) or ["Name"] if name not in named]
    return _show(whole[added].join(frame, how="right"), limit, named=named, main=added)


def _identifying_columns(frame: pd.DataFrame) -> list[str]:
    """Return the column with the job of each row. Before it is the namespace, if two jobs have the same ID."""
    if not {"Namespace", "JobID"} <= set(frame.columns):
        return []
    has_namesakes = frame[["Namespace", "JobID"]].drop_duplicates()["JobID"].duplicated().any()
    return ["Namespace", "JobID"] if has_namesakes else ["JobID"]


def _show(frame: pd.DataFrame, limit: int | None, **more: Any) -> list[str]:
    return show_frame(_without_row_numbers(frame), False, limit, is_data=True, **more)


def _without_row_numbers(frame: pd.DataFrame) -> pd.DataFrame:
    """After a filter, the row numbers of a table without a key would be printed as a column."""
    return frame.reset_index(drop=True) if frame.index.names == [None] else frame
