"""Draws which job runs on which node, and how healthy it is."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack
from itertools import groupby
from typing import TYPE_CHECKING, Any, NamedTuple

from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.workload import NOT_FINE, STATES, Workload
from snapkit.archive import Source
from snapkit.charts.chart import (
    BAD,
    GOOD,
    INK,
    PALE,
    QUIET,
    ROW,
    WARN,
    Chart,
    empty_chart,
    label_rows,
    require_rows,
    short,
)
from snapkit.report.html import brief, plain
from snapkit.report.text import counted
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    from matplotlib.axes import Axes

TITLE = "Jobs on nodes, by health"
MAX_NODES = 14  # shown individually
COLOURS = {
    **dict.fromkeys((*NOT_FINE, "unhealthy"), WARN),
    **dict.fromkeys(("healthy", "deploying", "scheduled", "fine"), GOOD),
    "failed": BAD,
}
FILLS = {BAD: "#f3a6a8", WARN: "#f7cf7c", GOOD: "#a8dab5", QUIET: "#d5d5d5"}  # by the colour of the text


class Label(NamedTuple):
    """The label of a row or a column."""

    name: str
    state: str = ""
    why: str = ""


def placement_chart(snapshot: Source | Snapshot, *, most: int = 25) -> Chart:
    """Return a map with a row for each job and a column for each node. The worst jobs and nodes are first.

    A cell has the number of running allocations, in the colour of the job's health. A cross marks where allocations of
    an unhealthy job failed or were lost. Runs of periodic and dispatched jobs count for their parent. Jobs without
    problems or running allocations, such as finished ones, are omitted.

    Args:
        snapshot: Any source that `open()` accepts, or an open Snapshot (which stays open).
        most: The maximum number of jobs to show individually. Two more rows aggregate the rest by health.
    """
    require_rows(most)
    with ExitStack() as stack:
        return chart_of_workload(Workload(enter_snapshot(stack, snapshot)), most)


def chart_of_workload(workload: Workload, limit: int) -> Chart:
    """Return `placement_chart()` for a Workload, whose health may be cached."""
    health = workload.jobs
    parents = {key: (key[0], job.parent) for key, job in health.items() if (key[0], job.parent) in health}
    unhealthy = {key for key, job in health.items() if job.state in NOT_FINE and key not in parents}
    running: Counter[tuple[JobKey, str]] = Counter()  # by job and node ID
    failed: Counter[tuple[JobKey, str]] = Counter()
    for alloc in workload.allocs:
        job = parents.get((alloc.Namespace, alloc.JobID), (alloc.Namespace, alloc.JobID))
        if alloc.ClientStatus == "running":
            running[job, alloc.NodeID] += 1
        elif alloc.ClientStatus in ("failed", "lost", "unknown") and job in unhealthy:
            failed[job, alloc.NodeID] += 1
    row_of, rows = _rows(workload, unhealthy, running, limit)
    if not rows:
        return empty_chart(TITLE, "No jobs are running or unhealthy.")
    column_of, columns = _columns(workload, running, failed)
    cells: Counter[tuple[int, int]] = Counter()
    for (job, node), count in running.items():
        cells[row_of[job], column_of[node]] += count
    crosses = {(row_of[job], column_of[node]) for job, node in failed}
    longest = max((len(column.name) for column in columns), default=0)
    is_upright = len(columns) * max(longest, len("disconnected")) <= 40  # whether the names fit side by side
    room = 62 if len(columns) <= 4 else 72 - 2 * max(len(columns), 7)  # characters for the reason

    def draw(axes: Axes) -> None:
        _draw_cells(axes, rows, cells, crosses)
        reasons = [brief(plain(": ".join(filter(None, (row.state, row.why)))), room) for row in rows]
        colours = [COLOURS.get(row.state, QUIET) for row in rows]
        label_rows(axes, [row.name for row in rows], list(zip(reasons, colours, strict=True)))
        _label_columns(axes, columns, is_upright)

    return Chart(draw, ROW * len(rows) + (0.95 if is_upright else 1.25 + 0.04 * longest), TITLE)


def _rows(
    workload: Workload, unhealthy: set[JobKey], running: Mapping[tuple[JobKey, str], int], limit: int
) -> tuple[dict[JobKey, int], list[Label]]:
    """Return the row of each job, and the labels of the rows."""
    sizes: Counter[JobKey] = Counter()
    for (job, _), count in running.items():
        sizes[job] += count
    health = workload.jobs
    jobs = sorted(unhealthy | set(sizes), key=lambda job: (STATES.index(health[job].state), -sizes[job], job))
    labels = [Label(short("/".join(job), 30), health[job].state, health[job].why * (job in unhealthy)) for job in jobs]
    if len(jobs) <= limit + 2:
        return {job: row for row, job in enumerate(jobs)}, labels
    row_of, labels = {job: row for row, job in enumerate(jobs[:limit])}, labels[:limit]
    for state, group in groupby(jobs[limit:], key=lambda job: "unhealthy" if job in unhealthy else "fine"):
        others = dict.fromkeys(group, len(labels))
        row_of |= others
        labels.append(Label(counted(len(others), "other job"), state))
    return row_of, labels


def _columns(
    workload: Workload, running: Mapping[tuple[JobKey, str], int], failed: Mapping[tuple[JobKey, str], int]
) -> tuple[dict[str, int], list[Label]]:
    """Return the column of each node by its ID, and the labels of the columns."""
    nodes = {id: Label(short(id[:8]), "removed") for _, id in (*running, *failed)}  # unless the snapshot has the node
    nodes |= {id: Label(short(node.name or id, 20), short(node.state, 12)) for id, node in workload.nodes.items()}
    ids = sorted(nodes, key=lambda id: (nodes[id].name, id))
    labels = [nodes[id] for id in ids]
    if len(ids) > MAX_NODES + 1:
        failures, jobs = (Counter(id for _, id in cells) for cells in (failed, running))
        ids.sort(key=lambda id: (-failures[id], nodes[id].state == "ready", -jobs[id]))
        labels = [*(nodes[id] for id in ids[:MAX_NODES]), Label(f"{len(ids) - MAX_NODES:,} other nodes", "ready")]
    return {id: min(column, len(labels) - 1) for column, id in enumerate(ids)}, labels


def _draw_cells(
    axes: Axes, rows: list[Label], cells: Mapping[tuple[int, int], int], crosses: set[tuple[int, int]]
) -> None:
    from matplotlib.lines import Line2D
    from matplotlib.patches import Rectangle

    for (row, column), count in cells.items():
        fill = FILLS[COLOURS.get(rows[row].state, QUIET)]
        axes.add_artist(Rectangle((column - 0.46, row - 0.43), 0.92, 0.86, facecolor=fill))
        text = str(count) if count < 1000 else f"{count // 1000}k"
        axes.text(column, row, text, color="black", ha="center", va="center_baseline", fontsize=7.5)
    points = [(column + 0.36 * ((row, column) in cells), row) for row, column in sorted(crosses)]  # beside a number
    cross: Any = {"marker": "X", "linestyle": "", "color": BAD, "markeredgecolor": "white", "markersize": 8}
    axes.plot([x for x, _ in points], [y for _, y in points], **cross)
    keys = {
        "running allocations of a healthy job": Rectangle((0, 0), 1, 1, facecolor=FILLS[GOOD]),
        "of an unhealthy job": Rectangle((0, 0), 1, 1, facecolor=FILLS[WARN]),
        "failed, lost or unreachable allocations": Line2D([], [], **cross),
    }
    axes.figure.legend(keys.values(), keys, loc="outside lower left", ncols=3, handlelength=1.2)


def _label_columns(axes: Axes, columns: list[Label], is_upright: bool) -> None:
    axes.xaxis.tick_top()
    separator = "\n" if is_upright else ", "
    names = [name if state == "ready" else f"{name}{separator}{state}" for name, state, _ in columns]
    slant: Any = {} if is_upright else {"rotation": 45, "ha": "left", "rotation_mode": "anchor"}
    axes.set_xticks(range(len(columns)), names, fontsize=8, **slant)
    for text, column in zip(axes.get_xticklabels(), columns, strict=True):
        text.set_color({"ready": INK, "draining": WARN, "ineligible": WARN}.get(column.state, BAD))
    axes.set_xlim(-0.5, max(len(columns), 1) - 0.5)
    axes.tick_params(length=0)
    axes.spines["bottom"].set_visible(False)
    axes.grid(color=PALE)
    axes.set_axisbelow(True)
