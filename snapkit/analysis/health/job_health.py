"""Formats the reasons for a job's health: short, and with the main fact first."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from snapkit._internal.display.dates import format_clock, format_time
from snapkit._internal.display.text import counted, duration_text
from snapkit._internal.shortening import shorten_words
from snapkit._internal.time_units import HOUR, SECOND
from snapkit.analysis.health.faults import Fault

MAX_WORDS = 12  # the maximum length of a reason


class JobHealth(NamedTuple):
    state: str  # one of `STATES` in `cluster_health.py`, such as `degraded`
    why: str  # the reason, in at most 12 words
    proof: tuple[str, ...] = ()  # the supporting records, such as `allocs/8f3c12ab-…`
    type: str = ""  # service, batch, system or sysbatch
    parent: str = ""  # the ID of its periodic or parameterized parent job, or ""
    #: Whether its current version does its work. None: the snapshot can't tell, for example during a deployment.
    works: bool | None = False
    faults: tuple[Fault, ...] = ()  # why it does not work, the worst first
    notes: tuple[Fault, ...] = ()  # restarts and rollbacks, which a job that works can have, too
    missing: float = 0  # the share of its desired allocations that does not work
    is_down: bool = False  # whether it should run all the time, and no allocation does
    awaits_promotion: bool = False  # whether all its allocations run, and only healthy canaries have the new version

    @property
    def is_critical(self) -> bool:
        """Whether it is shown in red, and raises an alert."""
        return self.is_down or self.state == "failed"

    @property
    def detail(self) -> str:
        """The reason in full sentences, or "" if `why` says everything."""
        return " ".join(dict.fromkeys(fault.detail for fault in self.faults if fault.detail))

    @property
    def note(self) -> str:
        """The notes in full sentences, or ""."""
        return " ".join(note.detail for note in self.notes)


def state_word(state: str) -> str:
    """Return a state for a sentence. A job can be `recovering` forever, although that sounds like progress."""
    return "failing" if state == "recovering" else state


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
