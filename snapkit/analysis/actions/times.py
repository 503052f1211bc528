"""Finds and formats the time of an action: exact, or the earliest and the latest possible time."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from functools import cached_property
from typing import TYPE_CHECKING

from snapkit._internal.display.dates import format_time
from snapkit._internal.time_units import SECOND
from snapkit.analysis.actions.objects import Action
from snapkit.snapshot import Snapshot

if TYPE_CHECKING:
    from snapkit.analysis.actions.clock import Clock


class ActionTimes:
    """Finds the time of each action: exact, or the earliest and latest possible time."""

    def __init__(self, snapshots: Sequence[Snapshot]) -> None:
        self._snapshots = snapshots

    @cached_property
    def _clock(self) -> Clock:
        from snapkit.analysis.actions.clock import Clock

        return Clock.of(*self._snapshots)

    def windows(self, actions: Sequence[Action]) -> list[tuple[int | None, int | None]]:
        """Return the earliest and latest possible time of each action, in Unix nanoseconds; None if it is unknown."""
        undated = [action for action in actions if action.time is None]
        since, until = ([action.limits[side] for action in undated] for side in (0, 1))
        limits = iter(self._clock.limits(since, until) if undated else ())  # building the clock is slow
        return [next(limits) if action.time is None else (action.time, action.time) for action in actions]

    def describe(self, actions: Sequence[Action]) -> Iterator[str]:
        """Yield the time or time range of each action, to the second."""
        return (time_text(first, last) for first, last in self.windows(actions))


def time_text(first: int | None, last: int | None) -> str:
    """Format a time or a time range, given in Unix nanoseconds: `2026-12-24 09:00:00 to 10:00:00`."""
    earliest, latest = _format_time_pair(first, last)
    if earliest == latest:
        return earliest or "unknown"
    if not latest:
        return f"after {earliest}"
    if not earliest:
        return f"before {latest}"
    return f"{earliest} to {latest.removeprefix(earliest[:11])}"  # the same day is not repeated


def time_phrase(first: int | None, last: int | None) -> str:
    """Like `time_text()`, for the beginning of a line: `Between 2026-12-24 09:00:00 and 10:00:00`."""
    earliest, latest = _format_time_pair(first, last)
    if not earliest and not latest:
        return "Time unknown"
    if earliest and latest and earliest != latest:
        return f"Between {earliest} and {latest.removeprefix(earliest[:11])}"
    return time_text(first, last).capitalize()


def _format_time_pair(first: int | None, last: int | None) -> tuple[str, str]:
    if last is not None and last != first:
        last += SECOND - 1  # round up, because the action may have happened within this second
    seconds = (None if time is None else datetime.fromtimestamp(time // SECOND, UTC) for time in (first, last))
    earliest, latest = ("" if time is None else format_time(time) for time in seconds)
    return earliest, latest
