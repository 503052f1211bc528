"""Draws how much of each node's CPU and memory is allocated."""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING, NamedTuple

import pandas as pd

from snapkit.archive import Source
from snapkit.charts.chart import BAD, FILL, INK, PALE, ROW, Chart, empty_chart, label_rows, require_rows, short
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    from matplotlib.axes import Axes

TITLE = "Allocated and available CPU and memory, by node"
FULL = 0.9  # the utilization at which a bar turns red
PANEL = 2.05  # the distance between the bars of CPU and memory. A full bar is 1 long


class Resource(NamedTuple):
    heading: str
    column: str  # the suffix of its column names in `node_resources`
    unit: str
    divisor: int  # from MHz or MB to `unit`


RESOURCES = (Resource("CPU", "CPU", "GHz", 1000), Resource("Memory", "MemoryMB", "GiB", 1024))


def capacity_chart(snapshot: Source | Snapshot, *, most: int = 20) -> Chart:
    """Return a chart of each node's allocated CPU and memory, as a share of its capacity. The fullest is first.

    Args:
        snapshot: Any source that `open()` accepts, or an open Snapshot (which stays open).
        most: The maximum number of nodes to show individually. The rest are aggregated in one row.
    """
    require_rows(most)
    with ExitStack() as stack:
        nodes = enter_snapshot(stack, snapshot).table("node_resources")
    is_down = nodes["Status"] == "down"  # a down node has no capacity
    title = f"{TITLE} (without {int(is_down.sum()):,} down)" if is_down.any() else TITLE
    if is_down.all():
        return empty_chart(title, "All nodes are down." if len(nodes) else "The cluster has no nodes.")
    amounts = _amounts(nodes[~is_down])
    if len(amounts) > most + 1:
        others = amounts.iloc[most:].sum().to_frame(f"{len(amounts) - most:,} other nodes").T
        amounts = pd.concat([amounts.iloc[:most], others])

    def draw(axes: Axes) -> None:
        for panel, resource in enumerate(RESOURCES):
            _draw_bars(axes, amounts[resource.column], resource, panel * PANEL)
        label_rows(axes, list(amounts.index))
        axes.set_xlim(0, 2 * PANEL)
        axes.xaxis.set_visible(False)
        axes.spines["bottom"].set_visible(False)

    return Chart(draw, ROW * len(amounts) + 0.6, title)


def _amounts(nodes: pd.DataFrame) -> pd.DataFrame:
    """Return the allocated and the total amount of each resource by the node's label, the fullest node first."""
    columns, shares = {}, []
    for resource in RESOURCES:
        allocated, free = (nodes[kind + resource.column].fillna(0).astype(float) for kind in ("Allocated", "Free"))
        columns[resource.column, "allocated"], columns[resource.column, "total"] = allocated, allocated + free
        shares.append((allocated / (allocated + free)).fillna(0))
    names = nodes["Name"].fillna(nodes["NodeID"]).fillna("").map(short)
    labels = names.where(nodes["Status"] == "ready", names + " (" + nodes["Status"].fillna("unknown").map(short) + ")")
    fullest = pd.concat(shares, axis=1).max(axis=1)
    order = pd.DataFrame({"share": -fullest, "name": names}).sort_values(["share", "name"])
    return pd.DataFrame(columns).loc[order.index].set_axis(labels[order.index].tolist())


def _draw_bars(axes: Axes, amounts: pd.DataFrame | pd.Series[float], resource: Resource, left: float) -> None:
    axes.text(left, -0.65, resource.heading, va="bottom")
    for row, (allocated, total) in enumerate(amounts.to_numpy() / resource.divisor):
        share = allocated / total if total > 0 else 0
        is_full = share >= FULL
        axes.barh(row, 1, left=left, height=0.7, color=PALE)
        axes.barh(row, min(max(share, 0), 1), left=left, height=0.7, color=BAD if is_full else FILL)
        style = {"color": BAD if is_full else INK, "va": "center", "fontsize": 8}
        axes.text(left + 1.22, row, f"{share:.0%}", style, ha="right", fontweight="bold")
        axes.text(left + 1.27, row, f"{allocated:,.1f} of {total:,.1f} {resource.unit}", style)
