"""Determines how far a log extends a state without a gap, and which entries are lost."""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from itertools import zip_longest
from typing import NamedTuple, TypeAlias

Run: TypeAlias = tuple[int, int]  # the first and the last index of consecutive entries
MAX_LISTED = 5  # gaps listed in a message
#: A raised index is at least the time in milliseconds. No cluster gets there by writing: see
#: restore/upload/before/raised_index.py.
RAISED_INDEX = 10**12
MIN_RAISE = 10**6  # for a backup whose index is ahead of the clock


def is_jump(first: int, last: int) -> bool:
    """Whether a range of indexes without entries contains a raise of the index, so that they were never used."""
    return last >= RAISED_INDEX and last - first >= MIN_RAISE // 2  # there are writes between the two restores


def describe_gaps(gaps: Sequence[Run], restores: Container[Run] = ()) -> list[str]:
    """Return a sentence for each range of indexes between two entries of a log. `restores` are some of these gaps."""
    sentences = []
    for (first, last), following in zip_longest(gaps, gaps[1:]):
        if is_jump(first, last):
            sentences.append(f"A restore raised the index from {first - 1:,} to {last:,}. No entry had those between.")
        elif (first, last) in restores:
            sentences.append(f"A snapshot was restored at index {last:,}. That may have reverted earlier writes.")
        elif following and is_jump(*following):
            sentences.append(f"The log skips {first:,} to {last:,}, as it does at the restore before a raise.")
        else:
            sentences.append(f"Entries {first:,} to {last:,} are missing.")
    return sentences


def add_to_runs(runs: list[Run], index: int) -> None:
    """Add an index that is higher than all earlier ones."""
    if runs and runs[-1][1] == index - 1:
        runs[-1] = runs[-1][0], index
    else:
        runs.append((index, index))


def runs_of(indexes: Iterable[int]) -> list[Run]:
    """Return ascending indexes as runs."""
    runs: list[Run] = []
    for index in indexes:
        add_to_runs(runs, index)
    return runs


class Continuity(NamedTuple):
    """The range of entries that a state and the log after it cover."""

    reached: int  # the last index up to which no entry is missing
    lost: tuple[Run, ...]  # the entries after it that are known to be missing
    stranded: int  # the number of intact entries after a gap
    last: int  # the highest index that is known to have existed
    is_open: bool  # whether entries after `last` may be lost too

    @property
    def is_complete(self) -> bool:
        return not self.lost and not self.is_open

    def loss(self, restores: Container[Run] = ()) -> str:
        """Describe the lost entries, or return "" if there are none. `restores`: as in `Entries`."""
        sentences = []
        lost = [run for run in self.lost if not is_jump(*run) and run not in restores]
        if lost:
            spans = [f"{first:,}" if first == last else f"{first:,} to {last:,}" for first, last in lost]
            listed = ", ".join(spans[:MAX_LISTED])
            if len(spans) > MAX_LISTED:
                listed += f" and {len(spans) - MAX_LISTED:,} more ranges"
            is_one = len(spans) == 1 and lost[0][0] == lost[0][1]
            sentences.append(f"Entry {listed} is lost." if is_one else f"Entries {listed} are lost.")
        for first, last in self.lost:
            if (first, last) not in lost:
                event = "A restore raised the index" if is_jump(first, last) else "A snapshot was restored"
                sentences.append(
                    f"{event} after entry {first - 1:,}. "
                    f"To continue, a state with the index {last:,} or later is needed."
                )
        if self.is_open:
            sentences.append(f"If there were entries after {self.last:,}, they are lost{' too' if self.lost else ''}.")
        if self.stranded:
            entries = "1 intact entry" if self.stranded == 1 else f"{self.stranded:,} intact entries"
            sentences.append(f"{entries} after the gap can't be replayed.")
        return " ".join(sentences)


def continuity(runs: Iterable[Run], start: int, lost_end: int | None = None, newest_state: int = 0) -> Continuity:
    """Return how far runs of entries extend a state.

    Args:
        runs: The intact entries, in ascending order.
        start: The index of the state; 0 for an empty cluster.
        lost_end: As in `Entries`.
        newest_state: The index of the newest Raft snapshot, even if it is damaged. All entries up to it existed.
    """
    reached = last = start
    lost: list[Run] = []
    stranded = 0
    for first, end in runs:
        if end <= start:
            continue
        if first > last + 1:
            lost.append((last + 1, first - 1))
        if lost:
            stranded += end - first + 1
        else:
            reached = end
        last = end
    highest = max(lost_end or 0, newest_state)
    if highest > last:
        lost.append((last + 1, highest))
    return Continuity(reached, tuple(lost), stranded, max(last, highest), lost_end is not None)
