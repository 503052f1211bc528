"""The import path of the charts in earlier releases. They are in `snapkit.investigate.charts`."""

from snapkit.investigate.charts.chart import Chart
from snapkit.investigate.charts.frames import bar_chart, growth_chart, timeline_chart

__all__ = ["Chart", "bar_chart", "growth_chart", "timeline_chart"]
