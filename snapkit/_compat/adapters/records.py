"""The queries of `Catalog` on the records in backups, with the arguments and columns of the first release."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, fields
from functools import partial
from typing import Any, cast

import pandas as pd

from snapkit._compat.adapters.backups import VERDICTS, ordered
from snapkit._compat.library import warn
from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.frames import typed_frame
from snapkit._internal.workers import run as run_in_workers
from snapkit.archive import Progress
from snapkit.archive.io.file_listing import Location
from snapkit.errors import SnapshotError
from snapkit.investigate.fleet.backup_metadata import Backup
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.fleet.growth import By, Measure, chart_data
from snapkit.investigate.fleet.history import History, _full_key
from snapkit.investigate.fleet.schema import require_table
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.snapshot.fleet_store_tables import EXTRACTED

CHANGES = {"existed": "there", "deleted": "gone"}  # how a state began -> its name in the first release

level = property(lambda catalog: "verify")  # a catalog verifies each backup
store = property(lambda catalog: catalog.folder if catalog._has_store else None)
target = property(lambda catalog: catalog._target or None)


def table(catalog: Catalog, table: str) -> pd.DataFrame:
    """Return the records of a table in all backups, by cluster and time."""
    return catalog.sql(f'SELECT * FROM "{require_table(table).table}" ORDER BY "ClusterID", "Created", record_id')


def find(catalog: Catalog, table: str, *key: Any) -> tuple[str, ...]:
    """Return the key of an object with complete IDs."""
    with catalog._query_connection(table) as connection:
        return _full_key(connection, require_table(table), key)


#: For each selected snapshot: its records of the tables `$t`, and how many of them no earlier snapshot has.
_COUNTS = """
WITH ours AS (
    SELECT series, first, until, first = min(first) OVER (PARTITION BY series, "table", record_id) AS is_first
    FROM spans WHERE list_contains($t, "table")
), counted AS (SELECT *, count(*) AS records FROM ours GROUP BY ALL)
SELECT s."File", coalesce(sum(records), 0), coalesce(sum(records) FILTER (is_first AND first = s.number), 0)
FROM selected s LEFT JOIN counted c ON c.series = s.series AND s.number >= first AND s.number < until GROUP BY ALL
"""


def extract(catalog: Catalog, tables: Sequence[str] | None = None, *, progress: Progress | None = None) -> pd.DataFrame:
    """Store the records of all backups now, not at the first query. Return the Status of each backup."""
    names = list(tables or EXTRACTED)
    before = catalog._store.load()
    catalog._tables |= {require_table(name).table for name in names}
    catalog.refresh(progress=progress)
    with catalog._query_connection(*names) as connection:
        counts = {file: numbers for file, *numbers in connection.execute(_COUNTS, {"t": names}).fetchall()}
    rows: list[tuple[Any, ...]] = []
    for backup in ordered(catalog.mine):
        if backup.skipped or not catalog.known.has_records(backup, names):
            rows.append(
                (backup.file, "left out", None, None, backup.skipped or backup.error or " ".join(catalog.errors))
            )
        elif backup.file not in counts:  # it is a copy of another file
            rows.append((backup.file, "there already", None, 0, ""))
        elif before.has_records(backup, names):
            rows.append((backup.file, "there already", counts[backup.file][0], 0, ""))
        else:
            rows.append((backup.file, "extracted", *counts[backup.file], ""))
    return typed_frame({"Source": "str", "Status": "str", "Records": "Int64", "New": "Int64", "Message": "str"}, rows)


# -- results with more columns


def _of_files(files: pd.Series[str], backups: Mapping[str, Backup], field: str, dtype: Any) -> pd.Series[Any]:
    """Return a field of the backup in each file."""
    values: pd.Series[Any] = pd.Series([getattr(backups[file], field) for file in files], files.index, dtype)
    return values


def _with_ends(frame: pd.DataFrame, backups: Mapping[str, Backup], first: str, last: str) -> pd.DataFrame:
    """Add ClusterID, and for each end of a period the index and file: FromIndex and FromSnapshot for FromFile."""
    columns = {"ClusterID": _of_files(frame[f"{first}File"], backups, "cluster_id", STR)}
    for end in (first, last):
        columns[f"{end}Index"] = _of_files(frame[f"{end}File"], backups, "index", "UInt64")
        columns[f"{end}Snapshot"] = frame[f"{end}File"]
    return frame.assign(**columns)


def when(call: Callable[..., pd.DataFrame], /, catalog: Catalog, *args: Any, **kwargs: Any) -> pd.DataFrame:
    periods = call(catalog, *args, **kwargs)
    return _with_ends(periods, {backup.file: backup for backup in catalog.mine}, "Since", "Until")


class _History(History):
    """A history that also has the columns and keys of the first release."""

    _backups: Mapping[str, Backup]  # by file

    @property
    def states(self) -> pd.DataFrame:
        return _with_ends(super().states, self._backups, "From", "To")

    @property
    def changes(self) -> pd.DataFrame:
        changes = super().changes
        files = changes["State"].map(lambda number: self.state_list[number].points[0].file)
        return changes.assign(ClusterID=_of_files(files, self._backups, "cluster_id", STR))

    def to_json(self) -> dict[str, Any]:
        document = super().to_json()
        for state in document["states"]:
            state["FormerChange"] = CHANGES.get(state["Change"], state["Change"])
        return document


def history(call: Callable[..., History], /, catalog: Catalog, *args: Any, **kwargs: Any) -> History:
    result = _History.__new__(_History)
    vars(result).update(vars(call(catalog, *args, **kwargs)), _backups={each.file: each for each in catalog.mine})
    return result


def sizes(call: Callable[..., pd.DataFrame], /, catalog: Catalog, *args: Any, **kwargs: Any) -> pd.DataFrame:
    """Accept a ClusterID prefix instead of a cluster name."""
    if given := kwargs.get("cluster"):
        backups = catalog.backups
        names = set(backups.loc[backups["ClusterID"].str.startswith(given), "Cluster"])
        if len(names) == 1 and given not in set(backups["Cluster"]):
            kwargs["cluster"] = names.pop()
    return call(catalog, *args, **kwargs)


def growth(call: Callable[..., pd.DataFrame], /, catalog: Catalog, by: By = "table", **kwargs: Any) -> pd.DataFrame:
    """Return a column for each job or table if the arguments are those of the first release: `top` or `Count`."""
    if "top" not in kwargs and kwargs.get("measure") not in ("Bytes", "Count"):
        return call(catalog, by, **kwargs)
    warn("Catalog.growth() with a column for each name", "Catalog.sizes()")
    top, measure = kwargs.pop("top", None), cast("Measure", kwargs.pop("measure", "Bytes").lower())
    over_time = catalog.sizes("run" if by == "job" else by, measure=measure, **kwargs)
    if over_time["Cluster"].nunique() > 1:
        raise SnapshotError("The backups are of several clusters.", advice="Choose one with cluster=.")
    wide = chart_data(over_time).sort_index(axis="columns")
    if wide.empty:
        return wide
    wide.index = pd.DatetimeIndex(wide.index).as_unit("ns")
    return wide[wide.iloc[-1].sort_values(ascending=False, kind="stable").index[:top]]


# -- single backups


@dataclass(frozen=True, slots=True)
class Entry(Backup):
    """A backup, also with the field names of the first release."""

    source = property(lambda self: self.file)
    location = property(lambda self: self.path)
    found = property(lambda self: self.findings)


def entries(catalog: Catalog) -> list[Entry]:
    """Return the metadata of each backup, by cluster and time."""
    values: list[dict[str, Any]] = [{f.name: getattr(b, f.name) for f in fields(b)} for b in ordered(catalog.mine)]
    for each in values:
        each["verdict"] = VERDICTS[each["verdict"]]
    return [Entry(**each) for each in values]


@dataclass(frozen=True, slots=True)
class Place:
    """A backup that any worker can open."""

    source: str  # the path or URL as the user gave it
    _location: Location

    def open(self) -> Snapshot:
        """Open the snapshot. The key of the catalog masks its secrets."""
        access = self._location.access
        with self._location.stream() as stream:
            return open_snapshot(stream, key=access.key, identity=access.identity, limits=access.limits)


def places(catalog: Catalog) -> list[Place]:
    """Return the good backups, by cluster and time."""
    return [Place(b.file, catalog.location(b)) for b in ordered(catalog.mine) if b.verdict == "ok"]


def _apply(function: Callable[..., Any], args: Sequence[Any], place: Place) -> Any:
    return function(place, *args)


def _raise(place: Place, reason: str) -> None:
    raise SnapshotError(reason, place.source)


def run(
    catalog: Catalog, function: Callable[..., Any], *args: Any, failed: Callable[[Place, str], Any] | None = None
) -> Iterator[tuple[Place, Any]]:
    """Yield each of `places()` with the result of `function(place, *args)`, which the catalog's workers compute."""
    good = places(catalog)
    results = run_in_workers(partial(_apply, function, args), good, failed=failed or _raise, workers=catalog._workers)
    with closing(results):
        yield from zip(good, results, strict=True)
