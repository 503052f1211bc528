"""Finds the periods in which a cluster has no backups, although its schedule expects some."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import date, datetime, timedelta
from itertools import dropwhile, pairwise

import pandas as pd

from snapkit.errors import SnapshotError
from snapkit.investigate.fleet.backup_metadata import Backup, created_at, day_in_name, day_of
from snapkit.investigate.fleet.retention import Keep, reasons
from snapkit.investigate.fleet.schedule import Schedule

MAX_TIMES = 10_000  # maximum expected times per gap, so that a wrong clock can't exhaust the memory


@dataclass(frozen=True, slots=True)
class Gap:
    """A period without backups."""

    start: datetime  # when the last backup before the gap was taken
    end: datetime  # when the next backup was taken; now, if the gap is open
    missing: int  # the estimated number of missing backups
    open: bool  # whether no backup was taken since
    times: tuple[datetime, ...] = ()  # the estimated times of the missing backups; empty if there are too many
    taken: tuple[datetime, ...] = ()  # the estimated times of the undated files in the gap


def parse_interval(text: str, name: str) -> timedelta:
    """Parse the value of the option `name`, such as `26h`."""
    units = text.replace("d", "D").replace("w", "W").replace("H", "h")  # pandas warns about the other case
    try:
        length = pd.Timedelta(units)
    except ValueError:
        length = pd.Timedelta(0)
    # pandas parses "1,5h" as 15 hours, and "5" as 5 nanoseconds.
    if "," in text or text.strip().isdigit() or not length > pd.Timedelta(0):
        raise SnapshotError(f"{name} {text!r:.40} is not a valid duration", "", f"Example: {name} 26h, or 3.5d")
    return length.to_pytimedelta()


def find_gaps(
    dated: Sequence[Backup], undated: Sequence[Backup], schedule: Schedule, now: datetime, keep: Keep | None
) -> list[Gap]:
    """Return the periods without backups. Backups that the retention rule has removed don't count as missing.

    `dated` are the backups, sorted by time. `undated` are files without a plausible timestamp, most of them damaged.
    They don't cause a gap, because they are reported separately.
    """
    pairs = list(pairwise(dated))
    if keep is None:  # the oldest backups may have been pruned, so start where the intervals become regular
        pairs = list(dropwhile(lambda pair: created_at(pair[1]) - created_at(pair[0]) > schedule.max_step, pairs))
    gaps = []
    for before, after in [*pairs, (dated[-1], None)]:
        end = now if after is None else created_at(after)
        if end - created_at(before) > schedule.max_step:
            inside = [backup for backup in undated if _is_between(backup, before, after)]
            gaps.append(_make_gap(created_at(before), end, schedule.interval, inside, is_open=after is None))
    if keep is not None:
        gaps = _without_removed(gaps, [created_at(backup) for backup in dated], keep)
    return [gap for gap in gaps if gap.missing > 0]


def _is_between(undated: Backup, before: Backup, after: Backup | None) -> bool:
    """Whether the name of a file puts it between two backups: by the day in it, or else in alphabetical order."""
    day, first = day_in_name(undated), day_in_name(before)
    last = date.max if after is None else day_in_name(after)
    if day is None or first is None or last is None:
        return before.path < undated.path and (after is None or undated.path < after.path)
    position = day, undated.path
    return (first, before.path) < position and (after is None or position < (last, after.path))


def _make_gap(start: datetime, end: datetime, interval: timedelta, inside: Sequence[Backup], *, is_open: bool) -> Gap:
    """Return the gap between two times. Each undated file in it accounts for one expected backup.

    Example: Monday's and Friday's backups are good, Wednesday's is damaged. Tuesday's and Thursday's are missing.
    """
    expected = max(round((end - start) / interval) - 1, 1)
    missing = max(expected - len(inside), 0)
    if expected > MAX_TIMES:
        return Gap(start, end, missing, is_open)
    times = [start + n * interval for n in range(1, expected + 1)]
    days = {day_of(backup) for backup in inside}  # from their filenames
    times.sort(key=lambda time: time.date() in days)  # Tuesday, Thursday, Wednesday
    return Gap(start, end, missing, is_open, tuple(times[:missing]), tuple(times[missing:]))


def _without_removed(gaps: Sequence[Gap], existing: Sequence[datetime], keep: Keep) -> list[Gap]:
    """Return the gaps with only those backups as missing that the retention rule would have kept.

    The rule is applied to a complete series: the existing backups, also the damaged ones, and the missing ones.

    Example: `weekly=4` keeps the last backup of each week, which is Sunday's. If Friday's is missing, the rule would
    have removed it anyway. If Sunday's is missing, the rule has kept Saturday's instead. So neither is missing.
    """
    complete = sorted({*existing, *(time for gap in gaps for time in gap.times + gap.taken)}, reverse=True)
    kept = {time for time, rules in zip(complete, reasons(complete, keep), strict=True) if rules}
    remaining = []
    for gap in gaps:
        if gap.times and not gap.open:
            times = [time for time in gap.times if time in kept]
            if gap.start not in kept:  # this is Saturday's backup, and the first missing one is Sunday's
                times = times[1:]
            gap = replace(gap, missing=len(times), times=tuple(times))
        remaining.append(gap)
    return remaining
