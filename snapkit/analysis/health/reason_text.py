"""Formats the reasons for a job's health, with the main fact first."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from snapkit._internal.display.dates import format_clock, format_time
from snapkit._internal.display.text import counted, duration_text
from snapkit._internal.time_units import HOUR, SECOND


def reason(*facts: str) -> str:
    """Join the facts of a reason with semicolons. Empty ones are skipped."""
    return "; ".join(filter(None, facts))


def clock_time(time: int, now: int) -> str:
    """Return a time in Unix nanoseconds such as `22:03 UTC`, with its date if that is not within a day of `now`."""
    try:
        moment = datetime.fromtimestamp(time / SECOND, UTC)
    except (OverflowError, OSError, ValueError):
        return "an unknown time"
    # With 24 hours, a time from yesterday could be mistaken for the current time.
    is_near = abs(time - now) < 20 * HOUR
    return f"{format_clock(moment, seconds=False)} UTC" if is_near else f"{format_time(moment, seconds=False)} UTC"


def waiting_time(nanoseconds: int) -> str:
    """Return a duration such as `40 s` or `12 min`."""
    seconds = nanoseconds // SECOND
    return f"{seconds} s" if seconds < 120 else duration_text(timedelta(seconds=seconds))


def name_or_count(names: list[str], noun: str) -> str:
    """Return a single name, or else their number, such as `3 nodes`."""
    return names[0] if len(names) == 1 else counted(len(names), noun)
