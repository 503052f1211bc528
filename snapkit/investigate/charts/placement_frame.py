"""Builds the DataFrame of the placement chart.

Runs always count for their parent, pending allocations do not count, and unhealthy jobs without a running or failed
allocation come last.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from itertools import groupby
from typing import TYPE_CHECKING, Any, NamedTuple

from snapkit._internal.display.frames import typed_frame
from snapkit._internal.display.text import counted
from snapkit._internal.model.jobs import JobKey
from snapkit.analysis.health.cluster_health import ClusterHealth, rank
from snapkit.analysis.health.job_states import NOT_FINE
from snapkit.investigate.charts.node_columns import Column, node_columns

if TYPE_CHECKING:
    import pandas as pd

COLUMNS = {**dict.fromkeys(("Job", "State", "Why", "Nodes", "NodeState"), "str"), "Running": "Int64", "Failed": "Int64"}
Cells = Counter[tuple[int, int]]  # allocations by row and column


class Label(NamedTuple):
    """A job, or the sum of several."""

    name: str
    state: str
    why: str


def placement_frame(workload: ClusterHealth, limit: int) -> pd.DataFrame:
    """Return the running and failed allocations by job and node. Jobs beyond `limit` are summed."""
    health = workload.jobs
    parents = {key: (key[0], job.parent) for key, job in health.items() if (key[0], job.parent) in health}
    unhealthy = {key for key, job in health.items() if job.state in NOT_FINE and key not in parents}
    running: Counter[tuple[JobKey, str]] = Counter()  # by job and node ID
    failed: Counter[tuple[JobKey, str]] = Counter()
    for alloc in workload.allocs:
        job = parents.get(alloc.job_key, alloc.job_key)
        if alloc.ClientStatus == "running":
            running[job, alloc.NodeID] += 1
        elif alloc.ClientStatus in ("failed", "lost", "unknown") and job in unhealthy:
            failed[job, alloc.NodeID] += 1
    placed = {job for job, _ in (*running, *failed)}
    row_of, rows = _assign_job_rows(workload, unhealthy & placed, running, limit)
    _, unplaced = _assign_job_rows(workload, unhealthy - placed, {}, len(unhealthy))
    if not rows:
        return _cells_frame(unplaced, [], Counter(), Counter())
    column_of, columns = node_columns(workload, {node for _, node in (*running, *failed)})
    cells: Cells = Counter()
    crosses: Cells = Counter()
    for counts, by_node in ((cells, running), (crosses, failed)):
        for (job, node), count in by_node.items():
            counts[row_of[job], column_of[node]] += count
    return _cells_frame([*rows, *unplaced], columns, cells, crosses)


def _cells_frame(rows: list[Label], columns: list[Column], running: Cells, failed: Cells) -> pd.DataFrame:
    """Return a row for each cell, and for each job that has none."""
    data: list[tuple[Any, ...]] = []
    for row, job in enumerate(rows):
        cells: list[tuple[Any, ...]] = []
        for column, nodes in enumerate(columns):
            counts = running[row, column], failed[row, column]
            if any(counts):
                cells.append((nodes.name, ", ".join(nodes.members) or nodes.state, *counts))
        data += [(*job, *cell) for cell in cells or [(None, None, 0, 0)]]
    return typed_frame(COLUMNS, data)


def _assign_job_rows(
    workload: ClusterHealth, unhealthy: set[JobKey], running: Mapping[tuple[JobKey, str], int], limit: int
) -> tuple[dict[JobKey, int], list[Label]]:
    """Return the row of each job, and the labels of the rows."""
    sizes: Counter[JobKey] = Counter()
    for (job, _), count in running.items():
        sizes[job] += count
    health = workload.jobs
    # Nothing needs attention among the healthy jobs, so their size decides.
    jobs = sorted(
        unhealthy | set(sizes), key=lambda job: (rank(health[job]), 0 if job in unhealthy else -sizes[job], job)
    )
    labels = []
    for job in jobs:
        why = health[job].why if job in unhealthy else ""
        labels.append(Label("/".join(job), health[job].state, why))
    if len(jobs) <= limit + 2:
        return {job: row for row, job in enumerate(jobs)}, labels
    row_of, labels = {job: row for row, job in enumerate(jobs[:limit])}, labels[:limit]
    for state, group in groupby(jobs[limit:], key=lambda job: "unhealthy" if job in unhealthy else "fine"):
        others = dict.fromkeys(group, len(labels))
        row_of |= others
        critical = sum(health[job].is_critical for job in others)
        why = f"{critical:,} down or failed" if critical else ""
        labels.append(Label(counted(len(others), "other job"), state, why))
    return row_of, labels
