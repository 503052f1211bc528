"""Finds the interval at which a cluster is backed up, also if several servers do that."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from statistics import median_high, median_low
from typing import NamedTuple

RECENT_INTERVALS = 10  # the usual interval between backups is the median of this many
MIN_INTERVAL = timedelta(minutes=5)  # backups at shorter intervals count as one
MIN_GAP = 1.5  # in intervals; a longer time without a backup is a gap
MIN_GAP_OF_ROUNDS = 1.15  # the same for writers at offsets, whose backups are less than an interval apart
MAX_WRITERS = 7  # the largest number of servers that Nomad recommends
MIN_PAUSE = 1.4  # in steps within a round. With a shorter pause between rounds, several writers look like one
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
#: The periods that cron can repeat.
_PERIODS = (*(HOUR / n for n in (4, 3, 2)), *(HOUR * n for n in (1, 2, 3, 4, 6, 8, 12, 24)))


class Schedule(NamedTuple):
    interval: timedelta  # from one backup, or one round of all writers, to the next
    max_step: timedelta  # if two backups are further apart, one is missing


def usual_interval(times: Iterable[datetime], recent: int = RECENT_INTERVALS) -> timedelta | None:
    """Return the interval of `find_schedule()`."""
    schedule = find_schedule(times, recent)
    return None if schedule is None else schedule.interval


def find_schedule(times: Iterable[datetime], recent: int = RECENT_INTERVALS) -> Schedule | None:
    """Return the schedule of the most recent backups. None if there are too few."""
    ordered = sorted(times)
    distinct = ordered[:1] + [after for before, after in pairwise(ordered) if after - before >= MIN_INTERVAL]
    steps = [after - before for before, after in pairwise(distinct)][-recent:]
    if len(steps) < 2:
        return None
    pauses = {period: _pause_between_rounds(distinct[-4 * MAX_WRITERS :], period) for period in _PERIODS}
    longest = max(pauses.values())
    if not longest:
        return Schedule(median_high(steps), MIN_GAP * median_high(steps))
    period = next(period for period, pause in pauses.items() if pause > 0.9 * longest)  # its multiples have it too
    return Schedule(period, MIN_GAP_OF_ROUNDS * period)


def _pause_between_rounds(times: Sequence[datetime], period: timedelta) -> timedelta:
    """Return the longest pause that recurs in each period, or zero if several writers don't save once per period.

    Example: writers save at :05, :08 and :48. For the period of an hour, the pause is from :08 to :48.
    """
    offsets = sorted((time - times[0]) % period for time in times)
    pause, begin = max((after - before, before) for before, after in pairwise([*offsets, period]))
    middle = times[0] + begin + pause / 2
    rounds = Counter((time - middle) // period for time in times)  # the number of a round -> its backups
    if len(rounds) < (2 if period in (HOUR, DAY) else 3):  # otherwise, one missing backup would look like a pause
        return timedelta(0)
    is_each_period = median_low(later - earlier for earlier, later in pairwise(rounds)) == 1
    writers, most = sorted(rounds.values())[-2:]  # the largest round may include backups that were taken by hand
    if not is_each_period or not 2 <= writers <= MAX_WRITERS or most > writers + 2:
        return timedelta(0)
    step = (period - pause) / (writers - 1)
    return pause if pause >= MIN_PAUSE * step else timedelta(0)
