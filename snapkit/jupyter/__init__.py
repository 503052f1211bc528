"""Widgets and charts for Jupyter. Jupyter's packages are imported only when they are needed."""

from functools import partial
from typing import TYPE_CHECKING

from snapkit._compat import moved_submodule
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


if not TYPE_CHECKING:  # A type checker that sees it accepts every name, also a misspelled one.
    __getattr__ = partial(moved_submodule, __name__)
