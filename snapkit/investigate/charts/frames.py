"""The charts of a Series or a DataFrame: bars, lines, and events on a time axis."""

from snapkit.investigate.charts.bars import bar_chart
from snapkit.investigate.charts.growth import growth_chart
from snapkit.investigate.charts.timeline import timeline_chart

__all__ = ["bar_chart", "growth_chart", "timeline_chart"]
