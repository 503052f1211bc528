"""Draws the values of a Series or a DataFrame: bars, events on a time axis, and lines."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from snapkit.charts.chart import FILL, INK, WARN, Chart, date_axis, empty_chart, short
from snapkit.report.text import key_text

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes

TIMES = ("Time", "TimeEarliest", "TimeLatest")  # columns of a timeline
LINES = ("-", "--", "-.", ":")  # line styles, for color-blind readers


def bar_chart(values: pd.Series[Any], title: str) -> Chart:
    """Return a chart with horizontal bars. The first one is on top.

    Args:
        values: The numbers, by label.
        title: The title, with the unit of the numbers.
    """
    labels = [_label(label) for label in values.index][::-1]
    numbers = values.to_numpy(dtype=float)[::-1]

    def draw(axes: Axes) -> None:
        bars = axes.barh(range(len(labels)), numbers, color=FILL, tick_label=labels)
        axes.bar_label(bars, [f"{value:,.0f}" for value in numbers], padding=3)
        axes.spines[["bottom"]].set_visible(False)
        axes.xaxis.set_visible(False)
        axes.margins(x=0.12)

    return Chart(
        draw, 0.28 * len(values) + 0.7, title, values.to_frame("Value" if values.name is None else values.name)
    )


def _label(label: Any) -> str:
    """Return a label as text. The parts of a tuple are joined. A missing value becomes `no job`."""
    parts = label if isinstance(label, tuple) else (label,)
    known = [str(part) for part in parts if part is not None and part == part]  # NaN is not equal to itself
    return short("/".join(known), 60) or "no job"


def timeline_chart(events: pd.DataFrame, title: str = "Events by kind, UTC") -> Chart:
    """Return a chart with a line for each kind of event.

    A dot is an event with an exact time. A bar spans from the earliest to the latest possible time of an event. For
    several snapshots, the chart has only the events between the first and the last one.

    Args:
        events: The result of `timeline()`, or a frame with its columns Kind, Time, TimeEarliest and TimeLatest.
        title: The title.
    """
    events = events.reset_index(drop=True)
    # All times are UTC. NumPy datetimes are timezone-naive.
    naive = events.assign(**{name: events[name].dt.tz_localize(None) for name in TIMES})
    dated = naive[naive["TimeEarliest"].notna() & naive["TimeLatest"].notna() | naive["Time"].notna()]
    snapshots = dated[(dated["Kind"] == "snapshot.taken") & dated["Time"].notna()]
    taken = []  # the time and the name of each snapshot, which gets a vertical line
    if "Key" in dated:
        taken = list(zip(snapshots["Time"], snapshots["Key"], strict=True))
    if len(snapshots) > 1:
        begin, end = snapshots["Time"].min(), snapshots["Time"].max()
        dated = dated[(dated["TimeLatest"] >= begin) & (dated["TimeEarliest"] <= end)]
    shown = events.loc[dated.index]
    kinds = list(dict.fromkeys(dated["Kind"]))
    known = dated[dated["Time"].notna()]
    windows = dated[dated["Time"].isna()]

    def draw(axes: Axes) -> None:
        row_of = {kind: row for row, kind in enumerate(reversed(kinds))}
        axes.scatter(known["Time"].to_numpy(), known["Kind"].map(row_of).to_numpy(), s=14, color=FILL)
        starts, ends = windows["TimeEarliest"].to_numpy(), windows["TimeLatest"].to_numpy()
        axes.hlines(windows["Kind"].map(row_of).to_numpy(), starts, ends, color=WARN, linewidth=4, alpha=0.6)
        for moment, key in taken:
            axes.axvline(moment, color=INK, linewidth=0.8)
            axes.text(moment, len(kinds) - 0.4, short(key_text(key)), rotation=90, fontsize=7, ha="right", va="top")
        axes.set_yticks(list(row_of.values()), list(row_of))
        axes.set_ylim(-0.7, max(len(kinds), 1) - 0.3)
        axes.grid(axis="y", color=INK, alpha=0.2)
        date_axis(axes)

    return Chart(draw, 0.22 * len(kinds) + 1.0, title, shown)


def growth_chart(values: pd.DataFrame, title: str) -> Chart:
    """Return a chart with a line for each column.

    Args:
        values: The numbers. The index has their times.
        title: The title, with the unit of the numbers.
    """
    import pandas as pd

    if values.columns.empty:
        return empty_chart(title, "There is no data.", values)

    def draw(axes: Axes) -> None:
        times = pd.DatetimeIndex(values.index).tz_localize(None)
        for i, name in enumerate(values.columns):
            numbers = values[name].to_numpy(dtype=float)
            axes.plot(times.to_numpy(), numbers, LINES[i % len(LINES)], marker="o", markersize=3, label=str(name))
        axes.yaxis.set_major_formatter("{x:,.0f}")
        axes.locator_params(axis="y", integer=True)  # else small counts have labels twice
        axes.legend(frameon=False, loc="center left", bbox_to_anchor=(1.0, 0.5))
        axes.set_ylim(bottom=0)
        axes.grid(axis="y", color=INK, alpha=0.2)
        date_axis(axes)

    return Chart(draw, 3.2, title, values)
