"""Summarizes a job, an allocation or a node for the explorer, as `nomad job status` and its relatives do."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeAlias

import pandas as pd

from snapkit.overview.health import TONES
from snapkit.report.html import brief, plain
from snapkit.snapshot import Snapshot

MAX_ROWS = 30  # of one section
MAX_EVENTS = 10
MAX_LENGTH = 300  # characters of a cell

#: A table for tree.js: its `title`, its `columns`, and its `rows` of cells. A cell has a `text`, and perhaps a `tone`,
#: a `link` as in the tree, or `is_number`.
Section: TypeAlias = dict[str, Any]


class Summaries:
    """Reads the summaries of the records of one snapshot from its flat tables."""

    def __init__(self, snapshot: Snapshot, reveal: bool) -> None:
        self._snapshot = snapshot
        self._reveal = reveal
        self._tables: dict[str, pd.DataFrame] = {}

    def read(self, table: str, key: tuple[str, ...]) -> list[Section]:
        """Return the sections of a record that have rows. Most tables have no summary."""
        readers: dict[str, Any] = {"jobs": self._job, "allocs": self._alloc, "nodes": self._node}
        if table not in readers:
            return []
        return [section for section in readers[table](*key) if section["rows"]]

    def _rows(self, table: str, **values: str) -> pd.DataFrame:
        if table not in self._tables:
            self._tables[table] = self._snapshot.table(table, reveal=self._reveal)
        rows = self._tables[table]
        for name, value in values.items():
            rows = rows[rows[name] == value]
        return rows

    def _job(self, namespace: str, job: str) -> list[Section]:
        counts = self._rows("job_counts", Namespace=namespace, JobID=job).rename(columns={"TaskGroup": "Group"})
        tasks = self._rows("tasks", Namespace=namespace, JobID=job)
        names = tasks["Task"]
        if len(counts) > 1:
            names = tasks["TaskGroup"] + "/" + names
        cores = tasks["Cores"].fillna(0)
        cpu = [f"{count} cores" if count else mhz for count, mhz in zip(cores, tasks["CPU"], strict=True)]
        runs = tasks["Image"].fillna(tasks["Command"]).fillna(tasks["Driver"])
        columns = {"Task": names, "Image or command": runs, "MHz": cpu, "MB": tasks["MemoryMB"]}
        return [
            _section("Allocations", counts[["Group", "Desired", "Running", "Starting", "Failed", "Queued"]]),
            _section("Tasks", pd.DataFrame(columns)),
        ]

    def _alloc(self, id_: str) -> list[Section]:
        alloc = self._rows("alloc_resources", AllocID=id_)
        names = {"JobID": "Job", "JobVersion": "Version", "NodeName": "Node", "ClientStatus": "Status"}
        names |= {"CPU": "MHz", "MemoryMB": "MB"}
        jobs = [("jobs", *key) for key in zip(alloc["Namespace"], alloc["JobID"], strict=True)]
        states = self._rows("task_states", AllocID=id_)
        runs = states["AllocImage"].fillna(states["AllocCommand"])
        tasks = states[["Task", "State", "Restarts"]].assign(**{"Image or command": runs})
        events = self._rows("task_events", AllocID=id_).sort_values("Time", kind="stable")[::-1]
        events = events.assign(UTC=events["Time"].dt.strftime("%m-%d %H:%M:%S"))
        event_columns = ["UTC", "Task", "Type", "Message"] if len(states) > 1 else ["UTC", "Type", "Message"]
        return [
            _section("Placement", alloc[list(names)].rename(columns=names), jobs),
            _section("Tasks", tasks),
            _section("Recent events", events[event_columns], limit=MAX_EVENTS),
        ]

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
        columns = {"Job": allocs["Namespace"] + "/" + allocs["JobID"], "Group": allocs["TaskGroup"]}
        columns |= {"Status": allocs["ClientStatus"], "MHz": allocs["CPU"], "MB": allocs["MemoryMB"]}
        return [
            _section(title, pd.DataFrame(amounts, columns=["Resource", *kinds])),
            _section("Allocations", pd.DataFrame(columns), [("allocs", each) for each in allocs["AllocID"]]),
        ]


def _section(title: str, frame: pd.DataFrame, links: Sequence[tuple[Any, ...]] = (), limit: int = MAX_ROWS) -> Section:
    """Return the first rows of a frame. `links` has the record that the first cell of each row opens."""
    if len(frame) > limit:
        title = f"{title}: {limit} of {len(frame):,}"
    rows = [[_cell(*item) for item in row.items()] for row in frame.head(limit).to_dict("records")]
    for row, link in zip(rows, links, strict=False):
        if all(isinstance(part, str) for part in link):  # a damaged record may lack one
            row[0]["link"] = link
    return {"title": title, "columns": list(frame), "rows": rows}


def _cell(column: object, value: Any) -> dict[str, Any]:
    if pd.isna(value):
        return {"text": "-"}
    if not isinstance(value, str):
        return {"text": f"{value:,.0f}", "is_number": True}
    cell = {"text": plain(brief(value, MAX_LENGTH))}
    if column in ("Status", "State") and value in TONES:
        cell["tone"] = TONES[value]
    return cell
