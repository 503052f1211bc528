"""Draws a timeline as inline SVG that needs no library, script or font.

The output is small for any number of events. Events within a few pixels merge into one marker, and the rarest kinds
share a line.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
import pandas as pd

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.html import render
from snapkit._internal.display.text import key_text
from snapkit._internal.display.time_ticks import report_ticks
from snapkit._internal.shortening import shorten
from snapkit.analysis.actions.clock import NAT, nanoseconds

if TYPE_CHECKING:
    from snapkit.analysis.actions.clock import Flags, Integers

LINES = 50  # one for each kind of event
LEFT, WIDTH, RIGHT = 170, 640, 120  # pixels: the names of kinds, the time axis, and the space for later events
LINE = 16  # pixels: the height of a line
CHARACTER_WIDTH = 5.5  # pixels, on average
MAX_NAME_LENGTH = 30  # characters in the name of a snapshot
BEYOND = 48  # pixels from the end of the axis to the markers of later events
STEP = 2  # pixels: events within a step merge into one marker
DOTS = ((100, 10), (10, 8), (2, 6), (1, 4))  # a number of events, and the pixels of a dot for as many or more
MEASURES = {"LEFT": LEFT, "WIDTH": WIDTH, "RIGHT": RIGHT, "LINE": LINE, "BEYOND": BEYOND}


def timeline_svg(events: pd.DataFrame, end: pd.Timestamp | None = None) -> str:
    """Return an SVG with a line for each kind of event.

    A dot is an exact time, and a larger dot represents more events. A bar spans from the earliest to the latest
    possible time of an event.
    """
    time, first, last = (nanoseconds(events[name]) for name in ("Time", "TimeEarliest", "TimeLatest"))
    dated = (first != NAT) & (last != NAT)
    if not dated.any():
        return ""
    axis = _Axis(*_axis_range(first[dated], last[dated], end))
    lines = []
    for name, kinds in _masks_by_kind(events["Kind"], dated):
        selected = dated & kinds
        known = selected & (time != NAT)
        uncertain = selected & ~known
        lines.append((name, int(selected.sum()), axis.bars(first[uncertain], last[uncertain]), axis.dots(time[known])))
    return render(
        "timeline.html",
        at=MEASURES,
        height=len(lines) * LINE,
        count=int(dated.sum()),
        span=(utc(axis.begin), utc(axis.end)),
        ticks=list(axis.ticks()),
        has_later=bool((first[dated] > axis.end).any()),
        lines=lines,
        taken=list(_snapshot_labels(events, axis)),
    )


def _snapshot_labels(events: pd.DataFrame, axis: _Axis) -> Iterator[tuple[int, float, str]]:
    """Yield the x coordinate of each snapshot and of its label, and the label. One that does not fit is empty."""
    free = float(LEFT)  # the end of the last name
    taken = events[(events["Kind"] == "snapshot.taken") & events["Time"].notna()]
    keys = taken["Key"] if "Key" in taken else [()] * len(taken)
    for time, key in zip(nanoseconds(taken["Time"]).tolist(), keys, strict=True):
        if axis.begin <= time <= axis.end:
            x = axis.position(time)
            name = shorten(key_text(key), MAX_NAME_LENGTH)
            width = len(name) * CHARACTER_WIDTH
            before, after = x - 3 - width, x + 3  # 3 pixels from the line of the snapshot
            left = next((start for start in (before, after) if start > free), None)
            if left is not None:
                free = left + width
            yield x, left or 0, name if left is not None else ""


def _masks_by_kind(column: pd.Series[Any], dated: Flags) -> Iterator[tuple[str, Flags]]:
    """Yield each kind of event, with a boolean mask. If there are too many kinds, the rarest are merged."""
    kinds = column.astype("category")  # these are faster to compare
    counts = column[dated].value_counts()
    rare = counts.index[LINES - 1 :] if len(counts) > LINES else ()  # the last line is for these
    for kind in column[dated].unique():
        if kind not in rare:
            yield str(kind), (kinds == kind).to_numpy()
    if len(rare):
        yield f"{len(rare)} other kinds", kinds.isin(rare).to_numpy()


class _Axis(NamedTuple):
    """The time axis, which maps Unix nanoseconds to x coordinates."""

    begin: int
    end: int

    def position(self, time: int) -> int:
        """Return the exact x coordinate of a time on the axis."""
        return LEFT + round((time - self.begin) / max(self.end - self.begin, 1) * WIDTH)

    def _steps(self, times: Integers) -> Integers:
        """Return the x coordinate of each time, in steps. Times outside the axis range are placed beside it."""
        share = (times.astype(np.float64) - self.begin) / max(self.end - self.begin, 1)
        pixels = LEFT + np.floor(np.clip(share, 0, 1) * WIDTH / STEP).astype(np.int64) * STEP
        return np.where(times > self.end, LEFT + WIDTH + BEYOND, np.where(times < self.begin, LEFT - 2, pixels))

    def dots(self, times: Integers) -> list[tuple[int, list[int]]]:
        """Return the sizes of the dots for events with an exact time, each with its x coordinates."""
        pixels, counts = np.unique(self._steps(times), return_counts=True)
        sizes = np.select([counts >= least for least, _ in DOTS], [size for _, size in DOTS])
        return [(size, pixels[sizes == size].tolist()) for size in np.unique(sizes).tolist()]

    def bars(self, first: Integers, last: Integers) -> list[tuple[int, int]]:
        """Return the bars of events with only an earliest and a latest time."""
        merged = _merge(zip(self._steps(first).tolist(), self._steps(last).tolist(), strict=True))
        return [(begin, max(end, begin + STEP)) for begin, end in merged]

    def ticks(self) -> Iterator[tuple[int, str]]:
        """Yield the x coordinate and the label of each tick."""
        for time, label in report_ticks(self.begin, self.end).items():
            yield self.position(time), label


def _merge(ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge the ranges that overlap."""
    merged: list[tuple[int, int]] = []
    for begin, end in sorted(ranges):
        if merged and begin <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], end)
        else:
            merged.append((begin, end))
    return merged


def _axis_range(first: Integers, last: Integers, end: pd.Timestamp | None) -> tuple[int, int]:
    """Return the start and the end of the time axis.

    A few very old events would squeeze all others into the right end. So if up to 5% of the events take more than 90%
    of the time, the axis begins after them.
    """
    until = int(last.max()) if end is None else int(end.as_unit("ns").value)
    begin = min(int(first.min()), until)
    percentile_5 = min(int(np.quantile(first, 0.05, method="lower")), until)
    if 0 < until - percentile_5 < (until - begin) / 10:
        return max(begin, percentile_5 - (until - percentile_5) // 10), until  # 10% margin
    return begin, until


def utc(time: int) -> str:
    """Format Unix nanoseconds as UTC, without the time zone."""
    return format_time(pd.Timestamp(time, unit="ns"))
