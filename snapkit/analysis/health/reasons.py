"""Formats the reasons for a job's health: short, and with the main fact first."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from snapkit._internal.display.dates import format_clock, format_time
from snapkit._internal.display.text import counted, duration_text
from snapkit._internal.shortening import shorten_words
from snapkit._internal.time_units import HOUR, SECOND

MAX_WORDS = 12  # the maximum length of a reason


def reason(*parts: str, lead: str = "") -> str:
    """Join the parts of a reason with semicolons, most important first. Parts beyond the word limit are omitted.

    `lead` is an optional prefix, added only if it fits.
    """
    first, *others = list(filter(None, "; ".join(parts).split("; "))) or [""]  # a part can be a whole reason itself
    text = shorten_words(first, MAX_WORDS)
    if lead and len(f"{lead} {text}".split()) > MAX_WORDS:
        return text
    text = "; ".join(filter(None, (lead, text)))
    for part in others:
        if len(f"{text} {part}".split()) > MAX_WORDS:
            break
        text = f"{text}; {part}"
    return text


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
