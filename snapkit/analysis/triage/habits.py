"""Counts what is routine in a cluster, over the whole period that its snapshots cover.

Something is routine if it recurs in several intervals between snapshots. A burst within one interval is not.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable

RECURRING = 3  # intervals


class Habits:
    """The things that recur."""

    def __init__(self, occurrences: Iterable[tuple[Hashable, int]]) -> None:
        """Each occurrence is a thing, and the Raft index at which its interval starts."""
        self._intervals: dict[Hashable, set[int]] = defaultdict(set)
        for thing, interval in occurrences:
            self._intervals[thing].add(interval)

    def __contains__(self, thing: Hashable) -> bool:
        return len(self._intervals.get(thing, ())) >= RECURRING
