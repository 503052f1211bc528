"""Draws the columns of a DataFrame as lines over time."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from snapkit._internal.display.text import counted
from snapkit.errors import SnapshotError
from snapkit.investigate.charts.bars import as_numbers, label_text
from snapkit.investigate.charts.canvas import LABEL, LEFT, PAINT, POINT, RIGHT, SMALL, Canvas
from snapkit.investigate.charts.chart import Chart, canvas_chart, empty_chart
from snapkit.investigate.charts.labels import number_text
from snapkit.investigate.charts.time_axis import AXIS_HEIGHT, TimePlot, days

if TYPE_CHECKING:  # Jupyter's server imports this module, and pandas would delay its start
    import pandas as pd

HEIGHT = 260  # pixels of the plot
LABEL_HEIGHT = 17
MAX_LABELS = 15  # as many as fit beside the plot
MAX_DOTS = 15  # on a line. With more points and no gap, it has none
_ADVICE = (
    "Pass a DataFrame with times as its index, and a column of numbers for each line, such as "
    '`snapkit.Catalog("backups").sizes().pivot_table("Size", index="Created", columns="Name")`.'
)


class Curve(NamedTuple):
    name: str
    numbers: Any  # one for each time, or NaN
    first: float
    last: float
    last_time: int

    @property
    def change(self) -> float:
        return self.last - self.first

    @property
    def label(self) -> str:
        return f"{self.name}: {number_text(self.last)}"


def growth_chart(values: pd.DataFrame, title: str = "") -> Chart:
    """Return a chart with a line for each column. The line that changed most is highlighted.

    Args:
        values: The numbers. The index has their times. Without a title, `values.columns.name` is the subtitle.
        title: The title, with the unit of the numbers. The finding is then the subtitle. Default: the finding.
    """
    import pandas as pd

    if not isinstance(values, pd.DataFrame):
        message = f"growth_chart() does not support the type {type(values).__name__}."
        raise SnapshotError(message, advice=_ADVICE)
    times, lines = _times_and_curves(values)
    if not lines:
        return empty_chart(title or "No lines", "There is no data.", values)
    labelled = lines[:MAX_LABELS]

    def draw(canvas: Canvas) -> float:
        top = canvas.top + 8
        bottom = top + HEIGHT
        ticks = _value_ticks(lines)
        left = LEFT + SMALL.widest(ticks.values(), 160) + 8
        right = RIGHT - LABEL.bold.widest([line.label for line in labelled], 300) - 16
        plot = TimePlot(canvas, (left, right, top, bottom), int(times[0]), int(times[-1]))
        plot.axes.set_yticks(list(ticks), list(ticks.values()))
        plot.axes.set_ylim(min(ticks), max(ticks))
        plot.axes.tick_params(axis="y", length=0)
        plot.axes.grid(axis="y", color=PAINT["rule"], linewidth=POINT)
        for line in reversed(lines):
            colour, width = ("ink", 2.5 * POINT) if line is lines[0] else ("faint", 1.5 * POINT)
            is_known = np.isfinite(line.numbers)
            # A value between two gaps is part of no line, so it needs a dot.
            marker = "o" if len(times) <= MAX_DOTS or not is_known.all() else ""
            style: dict[str, Any] = {"color": PAINT[colour], "linewidth": width, "markersize": 2.4 * width}
            plot.axes.plot(days(times), line.numbers, marker=marker, label=line.name, clip_on=False, **style)
        _label_lines(canvas, plot, labelled)
        return bottom + AXIS_HEIGHT

    finding = _chart_title(lines, len(times))
    notes = [finding] if title else []
    if not title and values.columns.name is not None:
        notes.append(label_text(values.columns.name))
    if len(lines) > len(labelled):
        notes.append(f"No label: {counted(len(lines) - len(labelled), 'line')} with less change")
    return canvas_chart(draw, title or finding, ". ".join(notes), values)


def _times_and_curves(values: pd.DataFrame) -> tuple[Any, list[Curve]]:
    """Return the times in order, and a line for each column that has a number. The largest change is first."""
    import pandas as pd

    if values.empty:
        return [], []
    try:
        index = pd.to_datetime(values.index, utc=True).as_unit("ns")
    except (TypeError, ValueError) as error:
        raise SnapshotError("The index of the values has no times.", advice=_ADVICE) from error
    dated = values.set_axis(index)[index.notna()].sort_index(kind="stable")
    times = dated.index.astype("int64").to_numpy()
    lines = []
    for name, column in dated.items():
        numbers = as_numbers(column)
        is_known = np.isfinite(numbers)
        known = numbers[is_known]
        if len(known):
            last_time = int(times[is_known][-1])
            lines.append(Curve(label_text(name), np.where(is_known, numbers, np.nan), known[0], known[-1], last_time))
    return times, sorted(lines, key=lambda line: -abs(line.change))


def _chart_title(lines: Sequence[Curve], times: int) -> str:
    line = lines[0]
    if times == 1:
        return "One point in time shows no growth"
    if not line.change:
        return "Each line ends where it began"
    verb = "grew" if line.change > 0 else "shrank"
    if len(lines) > 1 and abs(lines[1].change) < abs(line.change):
        verb += " most"
    first, last = number_text(line.first), number_text(line.last)
    if first == last:  # rounding hides the change
        return f"{line.name} {verb}: by {number_text(abs(line.change))}, to {last}"
    return f"{line.name} {verb}: from {first} to {last}"


def _value_ticks(lines: Sequence[Curve]) -> dict[float, str]:
    """Return round values that enclose zero and all lines, with their labels."""
    from matplotlib.ticker import MaxNLocator

    numbers = np.concatenate([line.numbers for line in lines])
    numbers = numbers[np.isfinite(numbers)]
    low, high = min(numbers.min(), 0), max(numbers.max(), 0)
    locator = MaxNLocator(6, steps=[1, 2, 5, 10], integer=bool((numbers % 1 == 0).all()))
    ticks = locator.tick_values(low, high if high > low else 1)
    return {tick: number_text(tick) for tick in ticks}


def _label_lines(canvas: Canvas, plot: TimePlot, lines: Sequence[Curve]) -> None:
    """Write the last value and the name of each line at its end. Labels that would overlap move apart."""
    low, high = plot.axes.get_ylim()
    lowest_first = sorted(lines, key=lambda line: line.last)
    below = plot.bottom + LABEL_HEIGHT
    for number, line in enumerate(lowest_first):
        end = plot.bottom - HEIGHT * (line.last - low) / (high - low)
        highest = plot.top + LABEL_HEIGHT * (len(lines) - 1 - number)  # the remaining labels must fit above it
        y = max(min(end, below - LABEL_HEIGHT), highest)
        below = y
        colour, font = ("ink", LABEL.bold) if line is lines[0] else ("soft", LABEL)
        canvas.rule((plot.x(line.last_time), end), (plot.right + 12, y))
        canvas.text(plot.right + 16, y, font.fit(line.label, RIGHT - plot.right - 16), colour, font)
