"""Summarizes a job, an allocation or a node for the viewer, as `nomad job status` and its relatives do."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TypeAlias

import pandas as pd

from snapkit._internal.display.dates import TIME_WITHOUT_YEAR
from snapkit._internal.display.frame_export import with_text_masks
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.masked import as_masks
from snapkit._internal.shortening import shorten
from snapkit.analysis.health.health_tables import TONES
from snapkit.errors import NotInSnapshotError
from snapkit.snapshot import Snapshot

MAX_ROWS = 30  # of one section
MAX_EVENTS = 10
MAX_LENGTH = 300  # characters of a cell
SHORT_ID = 8  # characters, as the nomad command prints them
#: The columns that are read from stored tables.
_STORED = {
    "allocs": [
        *("Namespace", "JobID", "TaskGroup", "NodeID", "NodeName"),
        *("Job.Version", "DesiredStatus", "ClientStatus", "ModifyIndex"),
    ],
    "deployments": ["Namespace", "JobID", "CreateIndex"],
}
#: The columns of a deployment's progress, and their fields.
_PROGRESS = {
    "Desired": "DesiredTotal",
    "Canaries": "DesiredCanaries",
    "Placed": "PlacedAllocs",
    "Healthy": "HealthyAllocs",
    "Unhealthy": "UnhealthyAllocs",
}

#: A table for tree.js: its `title`, its `columns`, and its `rows` of cells. A cell has a `text`, and perhaps a `tone`,
#: a `link` as in the tree, or `is_number`.
Section: TypeAlias = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Link:
    """A cell that opens a record."""

    text: str
    target: tuple[str, ...]  # the table and the key


class Summaries:
    """Reads the summaries of the records of one snapshot."""

    def __init__(self, snapshot: Snapshot, reveal: bool) -> None:
        self._snapshot = snapshot
        self._reveal = reveal
        self._tables: dict[str, pd.DataFrame] = {}

    def read(self, table: str, key: tuple[str, ...]) -> list[Section]:
        """Return the sections of a record that have rows. Most tables have no summary."""
        readers: dict[str, Any] = {"jobs": self._job_sections, "allocs": self._alloc_sections, "nodes": self._node}
        if table not in readers:
            return []
        return [section for section in readers[table](*key) if section["rows"]]

    def _rows(self, table: str, **values: str) -> pd.DataFrame:
        if table not in self._tables:
            self._tables[table] = with_text_masks(self._snapshot.table(table, reveal=self._reveal))
        return _filter_rows(self._tables[table], **values)

    def _stored(self, table: str) -> pd.DataFrame:
        """Return the columns of a stored table that summaries need, with its key as columns."""
        if table not in self._tables:
            frame = self._snapshot.table(table, _STORED[table], reveal=self._reveal)
            self._tables[table] = with_text_masks(frame).reset_index()
        return self._tables[table]

    def _get(self, table: str, *key: str) -> dict[str, Any]:
        """Return a record, or an empty one if it is missing."""
        with suppress(NotInSnapshotError):
            return _map_or_empty(as_masks(self._snapshot.get(table, *key, reveal=self._reveal)))
        return {}

    def _record_link(self, table: str, text: Any, *key: Any) -> Any:
        """Return a link to a record, or only the text if the snapshot lacks the record."""
        if isinstance(text, str) and key in self._snapshot.records(table):
            return Link(text, (table, *key))
        return text

    def _alloc_link(self, id_: Any) -> Any:
        return self._record_link("allocs", id_[:SHORT_ID], id_) if isinstance(id_, str) else None

    def _node_link(self, alloc: Any) -> Any:
        name = alloc.NodeName if isinstance(alloc.NodeName, str) and alloc.NodeName else alloc.NodeID
        return self._record_link("nodes", name, alloc.NodeID)

    def _job_link(self, alloc: Any) -> Any:
        return self._record_link("jobs", f"{alloc.Namespace}/{alloc.JobID}", alloc.Namespace, alloc.JobID)

    # -- a job

    def _job_sections(self, namespace: str, job: str) -> list[Section]:
        counts = self._counts(namespace, job)
        has_groups = len(counts) > 1
        tasks = self._rows("tasks", Namespace=namespace, JobID=job)
        names = tasks["TaskGroup"] + "/" + tasks["Task"] if has_groups else tasks["Task"]
        cores = tasks["Cores"].fillna(0)
        cpu = [f"{count} cores" if count else mhz for count, mhz in zip(cores, tasks["CPU"], strict=True)]
        runs = tasks["Image"].fillna(tasks["Command"]).fillna(tasks["Driver"])
        columns = {"Task": names, "Image or command": runs, "MHz": cpu, "MB": tasks["MemoryMB"]}
        return [
            _make_section("Summary", counts),
            *self._deployment_sections(namespace, job),
            self._allocs_of_job(namespace, job, has_groups),
            _make_section("Tasks", pd.DataFrame(columns)),
        ]

    def _counts(self, namespace: str, job: str) -> pd.DataFrame:
        """Return the numbers of allocations by group. The rarer states have a column only if they occur."""
        counts = self._rows("job_counts", Namespace=namespace, JobID=job).rename(columns={"TaskGroup": "Group"})
        counts = counts[["Group", "Desired", "Running", "Starting", "Failed", "Queued"]]
        groups = _map_or_empty(self._get("job_summaries", namespace, job).get("Summary"))
        for state in ("Complete", "Lost", "Unknown"):
            numbers = [_map_or_empty(groups.get(group)).get(state) for group in counts["Group"]]
            if any(numbers):
                counts = counts.assign(**{state: pd.Series(numbers, counts.index)})
        return counts

    def _deployment_sections(self, namespace: str, job: str) -> list[Section]:
        """Return the status of a job's latest deployment, and its progress by group."""
        own = _filter_rows(self._stored("deployments"), Namespace=namespace, JobID=job)
        if own.empty:
            return []
        id_ = own.sort_values("CreateIndex", na_position="first")["ID"].iloc[-1]
        deployment = self._get("deployments", id_)
        status = {
            "ID": self._record_link("deployments", str(id_)[:SHORT_ID], id_),
            "Version": deployment.get("JobVersion"),
            "Status": deployment.get("Status"),
            "Description": deployment.get("StatusDescription"),
        }
        groups = []
        for name, state in _map_or_empty(deployment.get("TaskGroups")).items():
            groups.append(
                {"Group": name} | {column: _map_or_empty(state).get(field) for column, field in _PROGRESS.items()}
            )
        return [
            _make_section("Latest deployment", _object_frame([status])),
            _make_section("Deployed", _object_frame(groups)),
        ]

    def _allocs_of_job(self, namespace: str, job: str, has_groups: bool) -> Section:
        """Return the allocations of a job, the most recently changed first."""
        allocs = _filter_rows(self._stored("allocs"), Namespace=namespace, JobID=job)
        allocs = allocs.sort_values("ModifyIndex", ascending=False, kind="stable")
        allocs = allocs.rename(columns={"Job.Version": "Version"})
        rows = []
        for alloc in allocs.head(MAX_ROWS).itertuples():
            row = {"ID": self._alloc_link(alloc.ID), "Node": self._node_link(alloc)}
            if has_groups:
                row["Group"] = alloc.TaskGroup
            rows.append(row | {"Version": alloc.Version, "Desired": alloc.DesiredStatus, "Status": alloc.ClientStatus})
        return _make_section("Allocations", _object_frame(rows), count=len(allocs))

    # -- an allocation

    def _alloc_sections(self, id_: str) -> list[Section]:
        record = self._get("allocs", id_)
        placement, status = [], []
        for alloc in self._rows("alloc_resources", AllocID=id_).tail(1).itertuples():
            links = {"Job": self._job_link(alloc), "Node": self._node_link(alloc)}
            placement.append(links | {"Version": alloc.JobVersion, "MHz": alloc.CPU, "MB": alloc.MemoryMB})
            row = {"Status": alloc.ClientStatus, "Desired": record.get("DesiredStatus")}
            for column, field in (("Replaces", "PreviousAllocation"), ("Replaced by", "NextAllocation")):
                if record.get(field):
                    row[column] = self._alloc_link(record[field])
            if record.get("DesiredDescription"):
                row["Reason"] = record["DesiredDescription"]
            status.append(row)
        states = self._rows("task_states", AllocID=id_)
        runs = states["AllocImage"].fillna(states["AllocCommand"])
        tasks = states[["Task", "State", "Restarts"]].assign(**{"Image or command": runs})
        events = self._rows("task_events", AllocID=id_).sort_values("Time", kind="stable")[::-1]
        events = events.assign(UTC=events["Time"].dt.strftime(TIME_WITHOUT_YEAR))
        event_columns = ["UTC", "Task", "Type", "Message"] if len(states) > 1 else ["UTC", "Type", "Message"]
        return [
            _make_section("Placement", _object_frame(placement)),
            _make_section("Status", _object_frame(status)),
            _make_section("Tasks", tasks),
            _make_section("Recent events", events[event_columns], limit=MAX_EVENTS),
        ]

    # -- a node

    def _node(self, id_: str) -> list[Section]:
        nodes = self._rows("node_resources", NodeID=id_).tail(1)
        kinds = ["Capacity", "Reserved", "Allocated", "Free"]
        amounts = [
            (name, *(node[kind + suffix] for kind in kinds))
            for _, node in nodes.iterrows()
            for name, suffix in (("CPU, MHz", "CPU"), ("Memory, MB", "MemoryMB"))
        ]
        title = "Capacity" if nodes["Schedulable"].all() else "Capacity (not schedulable)"
        allocs = self._rows("alloc_resources", NodeID=id_)
        allocs = allocs[allocs["HoldsResources"]].sort_values("MemoryMB", ascending=False, kind="stable")
        rows = []
        for alloc in allocs.head(MAX_ROWS).itertuples():
            links = {"ID": self._alloc_link(alloc.AllocID), "Job": self._job_link(alloc)}
            rows.append(links | {"Status": alloc.ClientStatus, "MHz": alloc.CPU, "MB": alloc.MemoryMB})
        return [
            _make_section(title, pd.DataFrame(amounts, columns=["Resource", *kinds])),
            _make_section("Allocations", _object_frame(rows), count=len(allocs)),
            _make_section("Recent events", self._node_events(id_), limit=MAX_EVENTS),
        ]

    def _node_events(self, id_: str) -> pd.DataFrame:
        events = self._get("nodes", id_).get("Events")
        rows = []
        for event in map(_map_or_empty, reversed(events) if isinstance(events, list) else ()):
            time = pd.to_datetime(str(event.get("Timestamp")), utc=True, errors="coerce", format="ISO8601")
            utc = None if pd.isna(time) else time.strftime(TIME_WITHOUT_YEAR)
            rows.append({"UTC": utc, "Subsystem": event.get("Subsystem"), "Message": event.get("Message")})
        return _object_frame(rows)


def _map_or_empty(value: Any) -> dict[str, Any]:
    """Return a map of a record. In a damaged record, it can be anything else."""
    return value if isinstance(value, dict) else {}


def _filter_rows(rows: pd.DataFrame, **values: str) -> pd.DataFrame:
    for name, value in values.items():
        rows = rows[rows[name] == value]
    return rows


def _object_frame(rows: Sequence[Mapping[str, Any]]) -> pd.DataFrame:
    return pd.DataFrame(rows, dtype=object)


def _make_section(title: str, frame: pd.DataFrame, limit: int = MAX_ROWS, count: int = 0) -> Section:
    """Return the first rows of a frame. `count` is the number of all rows, if the frame has only the first."""
    count = max(count, len(frame))
    if count > limit:
        title = f"{title}: {limit} of {count:,}"
    rows = [[_summary_cell(*item) for item in row.items()] for row in frame.head(limit).to_dict("records")]
    return {"title": title, "columns": list(frame), "rows": rows}


def _summary_cell(column: object, value: Any) -> dict[str, Any]:
    if isinstance(value, Link):
        return {"text": plain_line(shorten(value.text, MAX_LENGTH)), "link": value.target}
    if not pd.api.types.is_scalar(value) or pd.isna(value):
        return {"text": "-"}
    if not isinstance(value, str):
        return {"text": f"{value:,.0f}", "is_number": True}
    cell = {"text": plain_line(shorten(value, MAX_LENGTH))}
    if column in ("Status", "State") and value in TONES:
        cell["tone"] = TONES[value]
    return cell
