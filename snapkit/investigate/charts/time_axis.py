"""Adds a plot with a time axis to a canvas, and marks snapshots on it. Times are Unix nanoseconds, shown in UTC."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from snapkit._internal.display.time_ticks import chart_ticks
from snapkit._internal.time_units import DAY, EPOCH, SECOND
from snapkit.investigate.charts.canvas import GAP, PAINT, POINT, RIGHT, SMALL, Canvas

MIN_SPAN = 4 * SECOND  # so that a single moment has several ticks
MARGIN = 0.02  # of the span, on each side
AXIS_HEIGHT = 38  # pixels below a plot, for the labels of its ticks
NAMES_HEIGHT = 20  # pixels above a plot, for the names of snapshots
DOT_SLOT = 14  # pixels within which events share a dot


class TimePlot:
    """Axes whose x coordinate is a date, so that a user can mark a time of their own."""

    def __init__(self, canvas: Canvas, area: tuple[float, float, float, float], first: int, last: int) -> None:
        self._canvas = canvas
        self.left, self.right, self.top, self.bottom = area
        self.axes = canvas.plot(*area)
        span = max(last - first, MIN_SPAN)
        margin = int(span * MARGIN)
        self.start = last - span - margin
        self.end = last + margin
        labels = chart_ticks(self.start, self.end)
        self.axes.xaxis_date()
        self.axes.set_xticks(days(list(labels)), list(labels.values()))
        self.axes.set_xlim(*days([self.start, self.end]))
        self.axes.spines["bottom"].set_visible(True)
        self.axes.spines["bottom"].set_color(PAINT["rule"])

    def x(self, time: int) -> float:
        """Return the position of a time on the canvas."""
        return self.left + (self.right - self.left) * (time - self.start) / (self.end - self.start)

    def mark_snapshots(self, snapshots: Sequence[tuple[int, str]]) -> None:
        """Draw a line at the time of each snapshot. Its name is above it, unless a later name needs the space."""
        free_until = float(RIGHT + GAP)
        for time, name in sorted(snapshots, reverse=True):
            if not self.start <= time <= self.end:
                continue
            x = self.x(time)
            self._canvas.rule((x, self.top - 2), (x, self.bottom), "faint")
            label = SMALL.fit(name, 170)
            half = SMALL.width(label) / 2
            middle = min(x, self.right + 20 - half, RIGHT - half)
            if middle + half + 6 <= free_until:
                self._canvas.text(middle, self.top - 11, label, "ink", SMALL, "center")
                free_until = middle - half

    def periods(self, y: float, periods: Sequence[tuple[int, int]], colour: str, width: float = 3) -> None:
        """Draw a line for each period. Lines that overlap are merged, so that the image stays small."""
        pixel = (self.end - self.start) // int(self.right - self.left)
        merged: list[list[int]] = []
        for earliest, latest in sorted(periods):
            start = max(earliest, self.start)
            end = min(max(latest, start + 4 * pixel), self.end)  # a short period stays visible
            if merged and start <= merged[-1][1] + pixel:
                merged[-1][1] = max(merged[-1][1], end)
            else:
                merged.append([start, end])
        if merged:
            starts, ends = days(merged).T
            self.axes.hlines([y] * len(merged), starts, ends, color=PAINT[colour], linewidth=width * POINT)

    def dots(
        self, y: float, times: Sequence[int], colour: str, *, is_filled: bool = True, sizes: tuple[int, int] = (9, 20)
    ) -> None:
        """Draw a dot for each time. Times that are a few pixels apart share a larger dot, within `sizes` in pixels."""
        if not times:
            return
        positions = np.sort(days(times))
        start, end = self.axes.get_xlim()
        slots = ((positions - start) / (end - start) * (self.right - self.left)) // DOT_SLOT
        _, firsts, counts = np.unique(slots, return_index=True, return_counts=True)
        medians = positions[firsts + counts // 2]
        diameters = np.minimum(sizes[0] + 1.1 * np.log2(counts), sizes[1]) * POINT
        style: dict[str, Any] = {"color": PAINT[colour], "edgecolor": PAINT["paper"], "linewidth": POINT}
        if not is_filled:
            style = {"color": PAINT["paper"], "edgecolor": PAINT[colour], "linewidth": 1.5 * POINT}
        self.axes.scatter(medians, [y] * len(medians), diameters**2, zorder=3, clip_on=False, **style)


def days(times: Any) -> Any:
    """Return times as matplotlib's dates."""
    from matplotlib.dates import date2num

    epoch = date2num(EPOCH)  # type: ignore[no-untyped-call]
    return epoch + np.asarray(times, dtype=float) / DAY
