"""Widgets and charts for Jupyter. Jupyter's packages are imported only when they are needed."""

from snapkit._internal.bundled import shared
from snapkit.investigate.charts.chart import Chart
from snapkit.investigate.charts.frames import bar_chart, growth_chart, timeline_chart
from snapkit.jupyter.lab import lab_command, lab_environment, prepare_lab

__all__ = [
    "Chart",
    "bar_chart",
    "growth_chart",
    "lab_command",
    "lab_environment",
    "prepare_lab",
    "shared",
    "timeline_chart",
]
