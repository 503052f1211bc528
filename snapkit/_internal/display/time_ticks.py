"""Chooses the ticks of a time axis and their labels. Times are Unix nanoseconds, shown in UTC."""

from collections.abc import Sequence
from datetime import datetime, timedelta

from snapkit._internal.display.dates import format_clock, format_date
from snapkit._internal.time_units import DAY, EPOCH, HOUR, MINUTE, SECOND

MAX_INTERVALS = 6  # between ticks
_SHORT_STEPS = tuple(count * unit for unit in (SECOND, MINUTE) for count in (1, 2, 5, 10, 15, 30))
_CHART_STEPS = (
    *_SHORT_STEPS,
    *(hours * HOUR for hours in (1, 2, 3, 6, 12)),
    *(days * DAY for days in (1, 2, 4, 7, 14, 30, 61, 91, 182, 365, 730, 1461, 3652, 7305, 18262, 36524, 73048)),
)
_REPORT_STEPS = (
    *_SHORT_STEPS,
    *(hours * HOUR for hours in (1, 2, 4, 6, 12)),
    *(days * DAY for days in (1, 2, 7, 14, 30, 60, 91, 182, 365, 730, 1826, 3652, 36524, 365242)),
)


def chart_ticks(start: int, end: int) -> dict[int, str]:
    """Return round times with labels of up to two lines. The first tick of each day has the date."""
    times = _round_times(start, end, _CHART_STEPS)
    labels = {}
    previous_date = ""
    for time in times:
        moment = _to_datetime(time)
        date = format_date(moment)
        label = format_clock(moment, seconds=times.step < MINUTE)
        if times.step >= DAY:
            label = date if previous_date else f"{date}\nUTC"
        elif date != previous_date:
            label += f"\n{date}" if previous_date else f"\n{date} UTC"
        labels[time] = label
        previous_date = date
    return labels


def report_ticks(start: int, end: int) -> dict[int, str]:
    """Return round times with labels of one line."""
    times = _round_times(start, end, _REPORT_STEPS)
    labels = {}
    for time in times:
        moment = _to_datetime(time)
        if times.step < MINUTE:
            labels[time] = format_clock(moment)
        elif times.step < DAY:
            labels[time] = f"{moment:%m-%d} {format_clock(moment, seconds=False)}"
        else:
            labels[time] = format_date(moment)
    return labels


def _round_times(start: int, end: int, steps: Sequence[int]) -> range:
    """Return the multiples of the smallest step that divides the axis into at most `MAX_INTERVALS`."""
    fitting = (step for step in steps if (end - start) / step <= MAX_INTERVALS)
    step = next(fitting, steps[-1])
    first = start + -start % step
    return range(first, end + 1, step)


def _to_datetime(time: int) -> datetime:
    return EPOCH + timedelta(seconds=time // SECOND)
