"""Draws which job runs on which node, and how healthy it is."""

from __future__ import annotations

import textwrap
from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import ExitStack
from itertools import accumulate, groupby
from typing import TYPE_CHECKING, Any, NamedTuple

from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.workload import NOT_FINE, ClusterHealth, rank
from snapkit.archive import Source
from snapkit.charts.chart import (
    BAD,
    FILLS,
    GOOD,
    INK,
    PALE,
    PAPER,
    QUIET,
    ROW,
    STRONG,
    WARN,
    Chart,
    empty_chart,
    label_rows,
    require_rows,
    short,
)
from snapkit.charts.node_groups import MAX_NODES, group_nodes
from snapkit.report.frames import typed_frame
from snapkit.report.text import counted, listed
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes

TITLE = "Jobs on nodes, by health"
MAX_GROUPS = 9  # columns of a large cluster
MAX_UNPLACED = 8  # names below the map
LINE = 0.6  # the height that each further line of a reason adds to its row
COLUMNS = {**dict.fromkeys(("Job", "State", "Why", "Nodes", "NodeState"), "str"), "Running": "Int64", "Failed": "Int64"}
COLOURS = {
    **dict.fromkeys((*NOT_FINE, "unhealthy"), WARN),
    **dict.fromkeys(("healthy", "deploying", "scheduled", "fine"), GOOD),
}
Cells = Counter[tuple[int, int]]  # allocations by row and column


class Label(NamedTuple):
    """The label of a row or a column."""

    name: str
    state: str = ""
    why: str = ""  # of a job: its reason. Of a group of nodes: how many there are, and in which states
    is_critical: bool = False  # of a job, as in `JobHealth`

    @property
    def colour(self) -> str:
        """The colour of a job's reason."""
        return BAD if self.is_critical else COLOURS.get(self.state, QUIET)


def placement_chart(snapshot: Source | Snapshot, *, most: int = 25) -> Chart:
    """Return a map with a row for each job and a column for each node. The worst jobs are first.

    A cell has the number of running allocations, in the colour of the job's health. A cross marks where allocations of
    an unhealthy job failed or were lost. Runs of periodic and dispatched jobs count for their parent. Jobs without
    problems or running allocations, such as finished ones, are omitted. Unhealthy jobs that are on no node are named
    below the map. A large cluster has a column for each pool or datacenter.

    Args:
        snapshot: Any source that `open()` accepts, or an open Snapshot (which stays open).
        most: The maximum number of jobs to show individually. Two more rows aggregate the rest by health.
    """
    require_rows(most)
    with ExitStack() as stack:
        return chart_of_workload(ClusterHealth(enter_snapshot(stack, snapshot)), most)


def chart_of_workload(workload: ClusterHealth, limit: int) -> Chart:
    """Return `placement_chart()` for a ClusterHealth, whose health may be cached."""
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
    placed = {job for job, _ in (*running, *failed)}
    row_of, rows = _rows(workload, unhealthy & placed, running, limit)
    _, unplaced = _rows(workload, unhealthy - placed, {}, len(unhealthy))
    note = _note_on_unplaced(unplaced)
    if not rows:
        reason = "\n".join(note) or "No jobs are running or unhealthy."
        return empty_chart(TITLE, reason, _data(unplaced, [], Counter(), Counter()))
    column_of, columns = _columns(workload, {node for _, node in (*running, *failed)})
    cells: Cells = Counter()
    crosses: Cells = Counter()
    for counts, by_node in ((cells, running), (crosses, failed)):
        for (job, node), count in by_node.items():
            counts[row_of[job], column_of[node]] += count
    headings = list(map(_heading, columns))
    widest = max((len(line) for heading in headings for line in heading), default=0)
    is_upright = len(columns) * (widest + 1) <= 62  # whether the headings fit side by side
    room = 56 if len(columns) <= 2 else 54 - len(columns)  # characters in a line of a reason
    reasons = [_wrapped_reason(row, room) for row in rows]
    heights = [1 + LINE * (len(lines) - 1) for lines in reasons]
    positions = [end - height / 2 for end, height in zip(accumulate(heights), heights, strict=True)]

    def draw(axes: Axes) -> None:
        _draw_cells(axes, rows, positions, cells, crosses)
        texts = [("\n".join(lines), row.colour) for lines, row in zip(reasons, rows, strict=True)]
        label_rows(axes, [short(row.name, 30) for row in rows], texts, positions)
        axes.set_ylim(sum(heights), 0)
        _label_columns(axes, columns, is_upright)
        axes.set_xlabel("\n".join(note), loc="left", color=BAD, fontsize=8)

    if is_upright:
        margin = 0.7 + 0.13 * max(map(len, headings), default=0)
    else:
        margin = 0.9 + 0.045 * max(len(line) for column in columns for line in _heading(column, is_upright=False))
    height = ROW * (sum(heights) + LINE * len(note)) + margin
    return Chart(draw, height, TITLE, _data([*rows, *unplaced], columns, cells, crosses))


def _note_on_unplaced(jobs: list[Label]) -> list[str]:
    """Return the lines that name the unhealthy jobs without a cell."""
    if not jobs:
        return []
    names = listed([short(job.name, 30) for job in jobs], MAX_UNPLACED)
    return textwrap.wrap(f"{counted(len(jobs), 'unhealthy job')} on no node: {names}", 85, break_on_hyphens=False)


def _wrapped_reason(row: Label, width: int) -> list[str]:
    """Return the lines of a job's state and its whole reason. Only an overlong word is shortened."""
    words = ": ".join(filter(None, (row.state, row.why))).split()
    text = " ".join(short(word, 2 * width) for word in words)
    return textwrap.wrap(text, width, break_on_hyphens=False) or [""]


def _data(rows: list[Label], columns: list[Label], cells: Cells, crosses: Cells) -> pd.DataFrame:
    """Return a row for each cell, and for each job that has none."""
    data: list[tuple[Any, ...]] = []
    for row, job in enumerate(rows):
        counts = [(nodes, cells[row, column], crosses[row, column]) for column, nodes in enumerate(columns)]
        filled = [(nodes.name, nodes.why or nodes.state, *numbers) for nodes, *numbers in counts if any(numbers)]
        data += [(job.name, job.state, job.why, *cell) for cell in filled or [(None, None, 0, 0)]]
    return typed_frame(COLUMNS, data)


def _rows(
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
        labels.append(Label("/".join(job), health[job].state, why, health[job].is_critical))
    if len(jobs) <= limit + 2:
        return {job: row for row, job in enumerate(jobs)}, labels
    row_of, labels = {job: row for row, job in enumerate(jobs[:limit])}, labels[:limit]
    for state, group in groupby(jobs[limit:], key=lambda job: "unhealthy" if job in unhealthy else "fine"):
        others = dict.fromkeys(group, len(labels))
        row_of |= others
        critical = sum(health[job].is_critical for job in others)
        why = f"{critical:,} down or failed" if critical else ""
        labels.append(Label(counted(len(others), "other job"), state, why, critical > 0))
    return row_of, labels


def _columns(workload: ClusterHealth, used: set[str]) -> tuple[dict[str, int], list[Label]]:
    """Return the column of each node by its ID, and the labels of the columns. `used` nodes have allocations."""
    nodes = {id: Label(id[:8], "removed") for id in used}  # unless the snapshot has the node
    nodes |= {id: Label(node.name or id, node.state) for id, node in workload.nodes.items()}
    if len(nodes) <= MAX_NODES:
        ids = sorted(nodes, key=lambda id: (nodes[id].name, id))
        return {id: column for column, id in enumerate(ids)}, [nodes[id] for id in ids]
    groups = group_nodes(workload.snapshot.table("nodes", ["NodePool", "Datacenter"]), MAX_GROUPS)
    group_of = groups.to_dict()
    is_uniform = groups.nunique() == 1  # then only their states tell the nodes apart
    members = defaultdict(list)
    for id, node in nodes.items():
        members[node.state if is_uniform else group_of.get(id, "removed")].append(id)
    names = sorted(members)
    labels = [_group_label(name, Counter(nodes[id].state for id in members[name])) for name in names]
    return {id: column for column, name in enumerate(names) for id in members[name]}, labels


def _group_label(name: str, states: Counter[str]) -> Label:
    """Return the label of a group of nodes, such as `500 nodes, 3 down`. Its state is the worst of theirs."""
    worst = min(states, key=lambda state: [BAD, WARN, INK].index(_node_colour(state)))
    others = [f"{count:,} {state}" for state, count in states.most_common() if state not in ("ready", name)]
    return Label(name, worst, ", ".join([counted(states.total(), "node"), *others]))


def _heading(column: Label, is_upright: bool = True) -> list[str]:
    """Return the lines above a column. A slanted heading has fewer and longer ones."""
    if column.why:
        details = column.why.split(", ")[:4] if is_upright else [column.why]
        return [short(line, 44) for line in (column.name, *details)]
    parts = [short(column.name, 20)]
    if column.state != "ready":
        parts.append(short(column.state, 12))
    return parts if is_upright else [", ".join(parts)]


def _node_colour(state: str) -> str:
    return {"ready": INK, "draining": WARN, "ineligible": WARN}.get(state, BAD)


def _draw_cells(axes: Axes, rows: list[Label], positions: list[float], cells: Cells, crosses: Cells) -> None:
    from matplotlib.lines import Line2D
    from matplotlib.patches import Rectangle

    for (row, column), count in cells.items():
        fill = FILLS[COLOURS.get(rows[row].state, QUIET)]
        axes.add_artist(Rectangle((column - 0.46, positions[row] - 0.43), 0.92, 0.86, facecolor=fill))
        text = str(count) if count < 10_000 else f"{count // 1000}k"
        axes.text(column, positions[row], text, color=STRONG, ha="center", va="center_baseline", fontsize=7.5)
    # A cross is beside the number, if there is one.
    points = [(column + 0.36 * ((row, column) in cells), positions[row]) for row, column in sorted(crosses)]
    cross: Any = {"marker": "X", "linestyle": "", "color": BAD, "markeredgecolor": PAPER, "markersize": 8}
    axes.plot([x for x, _ in points], [y for _, y in points], **cross)
    keys = {
        "running allocations of a healthy job": Rectangle((0, 0), 1, 1, facecolor=FILLS[GOOD]),
        "of an unhealthy job": Rectangle((0, 0), 1, 1, facecolor=FILLS[WARN]),
        "failed, lost or unreachable allocations": Line2D([], [], **cross),
    }
    axes.figure.legend(keys.values(), keys, loc="outside lower left", ncols=3, handlelength=1.2)


def _label_columns(axes: Axes, columns: list[Label], is_upright: bool) -> None:
    axes.xaxis.tick_top()
    names = ["\n".join(_heading(column, is_upright)) for column in columns]
    slant: Any = {} if is_upright else {"rotation": 45, "ha": "left", "rotation_mode": "anchor"}
    axes.set_xticks(range(len(columns)), names, fontsize=8, **slant)
    for text, column in zip(axes.get_xticklabels(), columns, strict=True):
        text.set_color(_node_colour(column.state))
    axes.set_xlim(-0.5, max(len(columns), 1) - 0.5)
    axes.tick_params(length=0)
    axes.spines["bottom"].set_visible(False)
    axes.grid(color=PALE)
    axes.set_axisbelow(True)
