"""Draws how much of each node's CPU and memory is allocated."""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, NamedTuple

import pandas as pd

from snapkit.archive import Source
from snapkit.charts.chart import BAD, FILL, INK, PALE, QUIET, ROW, Chart, empty_chart, label_rows, require_rows, short
from snapkit.charts.node_groups import MAX_NODES, group_nodes
from snapkit.report.dataframe import STR
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    from matplotlib.axes import Axes

TITLE = "Allocated and available CPU and memory, by node"
FULL = 0.9  # the utilization at which a bar turns red
MAX_GROUPS = 6  # rows for the other nodes of a large cluster
PANEL = 2.05  # the distance between the bars of CPU and memory. A full bar is 1 long


class Resource(NamedTuple):
    heading: str
    column: str  # the suffix of its column names in `node_resources`
    units: tuple[str, str]  # for a node, and for a large group
    divisor: int  # from MHz or MB to the first unit, and from this to the second


RESOURCES = (Resource("CPU", "CPU", ("GHz", "THz"), 1000), Resource("Memory", "MemoryMB", ("GiB", "TiB"), 1024))


def capacity_chart(snapshot: Source | Snapshot, *, most: int = 20) -> Chart:
    """Return a chart of each node's allocated CPU and memory, as a share of its capacity. The fullest is first.

    A node that accepts no work, such as a draining one, is grey, and has its state in its label.

    Args:
        snapshot: Any source that `open()` accepts, or an open Snapshot (which stays open).
        most: The maximum number of nodes to show individually. The rest are summed, by pool or datacenter in a large
            cluster.
    """
    require_rows(most)
    with ExitStack() as stack:
        nodes = _nodes(enter_snapshot(stack, snapshot))
    is_down = nodes["Status"] == "down"  # a down node has no capacity
    title = f"{TITLE} (without {int(is_down.sum()):,} down)" if is_down.any() else TITLE
    rows = _rows(nodes[~is_down], most)
    if rows.empty:
        return empty_chart(title, "All nodes are down." if len(nodes) else "The cluster has no nodes.", rows)

    def draw(axes: Axes) -> None:
        for panel, resource in enumerate(RESOURCES):
            _draw_bars(axes, rows, resource, panel * PANEL)
        label_rows(axes, list(rows["Name"]))
        axes.set_xlim(0, 2 * PANEL)
        axes.xaxis.set_visible(False)
        axes.spines["bottom"].set_visible(False)

    return Chart(draw, ROW * len(rows) + 0.6, title, rows)


def _nodes(snapshot: Snapshot) -> pd.DataFrame:
    """Return `node_resources` with the label and the total amounts of each node, the fullest node first."""
    nodes = snapshot.table("node_resources")
    is_draining = snapshot.table("nodes", ["DrainStrategy"])["DrainStrategy"].notna().to_numpy()
    states = nodes["Status"].fillna("unknown").replace("ready", "ineligible").mask(is_draining, "draining")
    names = nodes["Name"].fillna(nodes["NodeID"]).fillna("")
    labels = [
        short(name) if is_schedulable else f"{short(name)} ({short(state)})"
        for name, state, is_schedulable in zip(names, states, nodes["Schedulable"], strict=True)
    ]
    nodes = nodes.assign(Name=pd.array(labels, dtype=STR), Nodes=1)
    shares = []
    for resource in RESOURCES:
        allocated = nodes[f"Allocated{resource.column}"]
        total = nodes[f"Total{resource.column}"] = allocated + nodes[f"Free{resource.column}"].fillna(0)
        shares.append((allocated.astype(float) / total.astype(float)).fillna(0))
    fullest = pd.concat(shares, axis=1).max(axis=1)
    return nodes.assign(Share=fullest).sort_values(["Share", "Name"], ascending=[False, True])


def _rows(nodes: pd.DataFrame, most: int) -> pd.DataFrame:
    """Return a row for each of the first nodes, and sums of the others. Those that accept no work have their own."""
    summed = ["Nodes", *(kind + resource.column for resource in RESOURCES for kind in ("Allocated", "Total"))]
    rows, others = [nodes.iloc[:most]], nodes.iloc[most:]
    usable = others[others["Schedulable"]]
    groups = {"other nodes": usable}
    if len(nodes) > MAX_NODES and len(usable):
        groups = {f"more in {name}": group for name, group in usable.groupby(group_nodes(usable, MAX_GROUPS))}
    groups["more, not schedulable"] = others[~others["Schedulable"]]
    for name, group in groups.items():
        row = group.head(1)
        if len(group) > 1:
            row = row.assign(Name=f"{len(group):,} {name}", **{column: group[column].sum() for column in summed})
        rows.append(row)
    types: dict[str, Any] = {"Name": STR, "Schedulable": "boolean", **dict.fromkeys(summed, "Int64")}
    return pd.concat([row[list(types)].astype(types) for row in rows], ignore_index=True)


def _draw_bars(axes: Axes, rows: pd.DataFrame, resource: Resource, left: float) -> None:
    axes.text(left, -0.65, resource.heading, va="bottom")
    amounts = rows[[f"Allocated{resource.column}", f"Total{resource.column}"]].to_numpy(float) / resource.divisor
    for row, (allocated, total) in enumerate(amounts):
        share = allocated / total if total > 0 else 0
        bar, ink = (BAD, BAD) if share >= FULL else (FILL, INK)
        if rows["Schedulable"][row]:
            axes.barh(row, 1, left=left, height=0.7, color=PALE)
        else:  # nothing is available
            bar = ink = QUIET
        axes.barh(row, min(max(share, 0), 1), left=left, height=0.7, color=bar)
        style = {"color": ink, "va": "center", "fontsize": 8}
        axes.text(left + 1.22, row, f"{share:.0%}", style, ha="right", fontweight="bold")
        axes.text(left + 1.27, row, _amount_text(allocated, total, resource), style)


def _amount_text(allocated: float, total: float, resource: Resource) -> str:
    """Return `8.4 of 15.5 GHz`, with about three digits."""
    unit = resource.units[0]
    if total >= resource.divisor:
        allocated, total, unit = allocated / resource.divisor, total / resource.divisor, resource.units[1]
    digits = 0 if total >= 100 else 1
    return f"{allocated:,.{digits}f} of {total:,.{digits}f} {unit}"
