"""Draws the charts of the overview: job placement and node capacity."""

from __future__ import annotations

from contextlib import suppress
from importlib.util import find_spec

from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.errors import SnapshotError
from snapkit.investigate.charts.capacity import capacity_chart
from snapkit.investigate.charts.chart import Chart
from snapkit.investigate.charts.placement import chart_of_workload

JOBS, NODES = 10, 6  # rows, so that both charts fit on the first screen


def overview_charts(workload: ClusterHealth) -> list[Chart]:
    """Return the charts. There are none without matplotlib, or for a cluster without nodes."""
    charts = []
    with suppress(SnapshotError):  # the overview's tables report the damaged record
        if find_spec("matplotlib") and workload.nodes:
            charts.append(chart_of_workload(workload, JOBS))
            charts.append(capacity_chart(workload.snapshot, most=NODES))
    return charts
