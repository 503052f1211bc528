"""Detects routine activity in a cluster.

An activity is routine if it recurs in several intervals between snapshots. A burst within one interval is not.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable

RECURRING = 3  # intervals


class Routines:
    """The set of recurring activities."""

    def __init__(self, occurrences: Iterable[tuple[Hashable, int]]) -> None:
        """Each occurrence is an activity, with the Raft index at which its interval starts."""
        self._intervals: dict[Hashable, set[int]] = defaultdict(set)
        for activity, interval in occurrences:
            self._intervals[activity].add(interval)

    def __contains__(self, activity: Hashable) -> bool:
        return len(self._intervals.get(activity, ())) >= RECURRING
