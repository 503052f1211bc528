"""Reads the rows that the browser of a snapshot shows, and writes the Python code that returns them.

These are the records of a table, search results, or a table that snapkit computes: `Jobs by node` or `Permissions`.
The answer of "Why?" takes their place.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any, NamedTuple

import pandas as pd

from snapkit._internal.display.frames import KEY_TEXT, typed_frame
from snapkit._internal.display.text import counted
from snapkit._internal.schema.types import fields, table_type
from snapkit.analysis.access.who import permissions
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.analysis.health.health_tables import add_health, placements, worst_first
from snapkit.errors import RecordError, SnapshotError
from snapkit.investigate.case import opening_code
from snapkit.investigate.earlier_backups import EarlierBackups
from snapkit.investigate.why import why
from snapkit.jupyter.grid_code import keys_code, selection_code, sorting_code
from snapkit.jupyter.grid_columns import Column, Positions, top_field
from snapkit.jupyter.record_tree import Record
from snapkit.jupyter.snapshot_browser_links import with_links
from snapkit.jupyter.widgets import sentences
from snapkit.snapshot import Snapshot
from snapkit.snapshot.field_paths import is_path
from snapkit.snapshot.flat_tables import FLAT_TABLES
from snapkit.snapshot.search import HIT_COLUMNS
from snapkit.snapshot.search_patterns import compile_query
from snapkit.snapshot.search_variables import describe_undecrypted
from snapkit.snapshot.table_layouts import COLUMNS

PLACEMENTS, PERMISSIONS = "Jobs by node", "Permissions"  # the computed tables
COMPUTED = {PLACEMENTS: "placements", PERMISSIONS: "permissions"}  # with the function that returns each
WITH_HEALTH = ("jobs", "nodes")  # tables with the columns Health and Why
#: The code that adds these columns to `rows`. Users keep copied code, so it may use only top-level names and pandas.
HEALTH_CODE = {
    "jobs": (
        "health = snapkit.health(snap)",
        "rows.insert(0, 'Health', health.Label)",
        "rows.insert(1, 'Why', health.Why.mask(health.Why == ''))",
    ),
    "nodes": (
        "view = snapkit.browse(snap)",
        "view.show('nodes')",  # it omits Why if all nodes are healthy
        "health = view.shown.reindex(columns=['Health', 'Why']).astype(view.shown.Health.dtype)",
        "rows.insert(0, 'Health', health.Health)",
        "rows.insert(1, 'Why', health.Why)",
    ),
}
FIRST = ("Name", "Status", "ClientStatus")  # the first columns, which are in view even beside an open record
MAX_NODES = 50  # columns of `Jobs by node`
MAX_CACHED = 2  # tables in memory


@dataclass(frozen=True)
class Place:
    """The navigation state of the browser: the visible rows, and the open record."""

    table: str = ""  # empty for the overview, and for search results
    query: str = ""  # the search string
    filter: str = ""
    everything: bool = False  # whether all non-nested columns are shown
    more: tuple[str, ...] = ()  # columns in addition to the defaults
    record: Record | None = None
    path: str = ""  # the field of the record to show first
    trail: tuple[Record, ...] = ()  # the records whose links led to it
    why: tuple[str, ...] = ()  # the key of the job whose explanation is shown in place of rows

    @property
    def unfiltered(self) -> Place:
        """The same place without its filter and record. Two places for which this is equal show the same table."""
        return replace(self, filter="", record=None, path="", trail=())


class ShownRows(NamedTuple):
    """All rows of a place."""

    frame: pd.DataFrame
    note: str = ""  # explains omitted data
    by_health: Positions | None = None  # of jobs: the positions of the rows, the worst first
    explanation: str = ""  # the answer of "Why?", as HTML


class RowReader:
    """Reads the rows of a snapshot. It caches the most recent tables."""

    def __init__(self, snapshot: Snapshot, workload: ClusterHealth, reveal: bool) -> None:
        self._snapshot = snapshot
        self._workload = workload
        self._reveal = reveal
        self._earlier = EarlierBackups(snapshot)
        self._read_cached = lru_cache(MAX_CACHED)(self._read)

    def read(self, place: Place) -> ShownRows:
        """Return the rows of an unfiltered place."""
        if place.why and self._earlier.is_outdated:
            self.close()
        return self._read_cached(place)

    def close(self) -> None:
        """Close the backups that "Why?" has opened, and forget its answers."""
        self._earlier.close()
        self._read_cached.cache_clear()

    def columns_named(self, table: str, names: Sequence[str]) -> tuple[str, ...]:
        """Return the fields and paths of a stored or flat table that these names stand for, in any letter case.

        Raises:
            SnapshotError: A name begins with a field of the table, but is no valid path in it, or can't be read.
        """
        known = self._snapshot.columns(table)
        if table in FLAT_TABLES:
            known += FLAT_TABLES[table].fields_of_item
        spellings = {name.casefold(): name for name in known}
        found = []
        for name in names:
            first = top_field(name)
            if first.casefold() in spellings:
                found.append(spellings[first.casefold()] + name.removeprefix(first))
        if paths := list(filter(is_path, found)):
            self._snapshot.table(table, paths, reveal=self._reveal)
        return tuple(dict.fromkeys(found))

    def _read(self, place: Place) -> ShownRows:
        if place.why:
            return ShownRows(pd.DataFrame(), explanation=self._why_html(*place.why))
        if place.query:
            return self._search_rows(place.query)
        if place.table == PLACEMENTS:
            return self._placement_rows()
        if place.table == PERMISSIONS:
            return ShownRows(permissions(self._snapshot)[["Kind", "Name", "May", "Through", "Valid", "ID"]])
        if place.table in FLAT_TABLES:
            frame = self._with_columns(self._snapshot.table(place.table, reveal=self._reveal), place)
            ids = [name for name in frame if name in ("AllocID", "NodeID", "EvalID")]  # long and rarely needed, so last
            return ShownRows(frame[[*frame.columns.drop(ids), *ids]])
        if place.table:
            return self._table_rows(place)
        return ShownRows(pd.DataFrame())  # the overview

    def _why_html(self, namespace: str, job: str) -> str:
        """Return `why()` for a job as HTML, from this snapshot and the earlier ones in its directory."""
        backups = self._earlier.read()
        explanation = why((namespace, job), backups.series, reveal=self._reveal)
        notes = backups.notes
        html = explanation._repr_html_() + "".join(f"<p>{sentences(note, len(note))}</p>" for note in notes)
        subjects = [f"jobs/{explanation.job}", *(change.place for change in explanation.changes)]
        return with_links(html, self._workload, subjects)

    def _search_rows(self, text: str) -> ShownRows:
        """Return the hits with the note on what was not searched. `Snapshot.search()` would warn below the widget."""
        query = compile_query(text, ignore_case=True)
        [hits], undecrypted = self._snapshot._search([query], self._snapshot._mask_unless(self._reveal))
        count = sum(map(len, undecrypted.values()))
        note = describe_undecrypted(counted(count, "variable")) if count else ""
        return ShownRows(typed_frame(HIT_COLUMNS, hits).drop(columns=KEY_TEXT), note)

    def _placement_rows(self) -> ShownRows:
        """Return how many allocations of each job run on each node."""
        counts = placements(self._snapshot, self._workload)
        note = ""
        if len(counts.columns) > MAX_NODES:
            note = f"The {MAX_NODES} busiest of {len(counts.columns):,} nodes are shown."
            counts = counts[counts.sum().nlargest(MAX_NODES).index]
        return ShownRows(counts.astype("Int64").mask(counts == 0), note)

    def _table_rows(self, place: Place) -> ShownRows:
        """Return the default columns of a table, with those that the place adds, or all that are not nested."""
        usual = " ".join(COLUMNS.get(place.table, ())).split() if table_type(place.table) else []
        usual.sort(key=lambda name: name not in FIRST)
        columns: tuple[str, ...] | None = None  # all that are not nested
        if usual and not place.everything:
            columns = tuple(dict.fromkeys([*usual, *place.more]))
        note, by_health = "", None
        try:
            frame = self._with_columns(self._snapshot.table(place.table, columns, reveal=self._reveal), place)
        except RecordError as error:
            note = str(error)
            frame = self._readable_columns(place.table, columns)
        if place.table in WITH_HEALTH:
            with suppress(SnapshotError):  # the overview reports the damage
                frame = add_health(frame, getattr(self._workload, place.table), down=True)
                if place.table == "jobs":
                    numbered = pd.DataFrame({"position": range(len(frame))}, index=frame.index)
                    by_health = worst_first(numbered, self._workload.jobs)["position"].to_numpy()
            if place.table == "nodes" and "Name" in frame:  # an open record leaves room for three columns
                frame.insert(0, "Name", frame.pop("Name"))
        if columns is not None and len(frame):  # omit columns that this release of Nomad did not have yet
            frame = frame.loc[:, [name in place.more or bool(frame[name].notna().any()) for name in frame.columns]]
        return ShownRows(frame, note, by_health)

    def _with_columns(self, frame: pd.DataFrame, place: Place) -> pd.DataFrame:
        """Return a table with the additional columns of a place that it lacks."""
        missing = [name for name in place.more if name not in frame and name not in frame.index.names]
        if not missing:
            return frame
        more = self._snapshot.table(place.table, missing, reveal=self._reveal)
        return frame.assign(**{name: more[name] for name in missing})

    def _readable_columns(self, name: str, columns: Sequence[str] | None) -> pd.DataFrame:
        """Return the columns of a damaged table that can be read. Each is decoded separately."""
        if columns is None:
            known = fields(getattr(table_type(name), "struct", ""))
            nested = {field.name for field in known.values() if field.type.nested}
            columns = [each for each in self._snapshot.columns(name) if each not in nested]
        frame = self._snapshot.table(name, [], reveal=self._reveal)
        for column in columns:
            if column not in frame.index.names:
                with suppress(RecordError):
                    frame[column] = self._snapshot.table(name, [column], reveal=self._reveal)[column].array
        return frame

    def code(
        self, place: Place, columns: Sequence[str], sorting: tuple[Column, bool] | None, keys: pd.Index[Any] | None
    ) -> str:
        """Return the Python code that returns these columns of the sorted rows of a place that match its filter.

        With `keys`, the code selects these rows, and does not have the filter.
        """
        call = self._call_code(place, columns)
        steps = list(HEALTH_CODE.get(place.table, ())) if "Health" in columns else []
        if place.table == PLACEMENTS and (sorting is not None or place.filter.strip()):
            steps.append("rows = rows.astype('Int64').mask(rows == 0)")  # The grid sorts and filters 0 as a blank.
        if sorting is not None:
            steps.append(self._sorting_code(place, *sorting))
        lines = ["import snapkit", f"snap = {opening_code(self._snapshot)}"]
        if keys is not None:
            lines += [f"rows = {call}", *steps, keys_code(keys)]
        elif place.filter.strip():
            lines += [f"rows = {call}", *steps, *self._filter_code(place)]
        elif steps:
            lines += [f"rows = {call}", *steps, "rows"]
        else:
            lines.append(call)
        return "\n".join([*lines, ""])

    def _call_code(self, place: Place, columns: Sequence[str]) -> str:
        """Return the call that reads all rows of a place, without their health."""
        reveal = ", reveal=True" if self._reveal else ""
        if not place.table:
            return f"snap.search({place.query!r}, ignore_case=True{reveal})"
        if place.table in COMPUTED:
            return f"snapkit.{COMPUTED[place.table]}(snap)"
        names = [name for name in columns if place.table not in WITH_HEALTH or name not in ("Health", "Why")]
        return f"snap.table({place.table!r}, {names!r}{reveal})"

    def _sorting_code(self, place: Place, column: Column, descending: bool) -> str:
        if (place.table, column.name) != ("jobs", "Health"):
            return sorting_code(column, descending)
        worst_first = "rows = rows.loc[health.index.union(rows.index, sort=False)]"
        return f"{worst_first}[::-1]" if descending else worst_first

    def _filter_code(self, place: Place) -> list[str]:
        """Return the lines that filter `rows`: with pandas if it has a short way, and otherwise with a browser."""
        if selection := selection_code(self.read(place.unfiltered).frame, place.filter):
            return [selection]
        return ["view = snapkit.browse(rows)", f"view.filter({place.filter!r})", "view.shown"]
