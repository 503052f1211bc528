"""Reads and applies a retention rule, which keeps the newest backup of each of the last hours, days, weeks and so on.

The rule works as restic's `forget`: in UTC, each part by itself, counting only hours (and so on) that have a backup.
While a part has not found as many as it asks for, it keeps the oldest backup, too.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, TypeAlias

from snapkit.errors import SnapshotError

#: A part of a rule -> the period that a moment belongs to. Moments in the same period have equal ones.
_PERIODS: dict[str, Callable[[datetime], Any]] = {
    "last": lambda moment: object(),  # equal to no other: `last` counts single backups
    "hourly": lambda moment: (moment.date(), moment.hour),
    "daily": lambda moment: moment.date(),
    "weekly": lambda moment: moment.isocalendar()[:2],
    "monthly": lambda moment: (moment.year, moment.month),
    "yearly": lambda moment: moment.year,
}

#: How many backups each part of a rule keeps: `last`, `hourly`, `daily`, `weekly`, `monthly`, `yearly`.
Keep: TypeAlias = Mapping[str, int]


def parse_rule(text: str) -> dict[str, int]:
    """Parse a rule such as `hourly=24,daily=14,monthly=12`."""
    rule: dict[str, int] = {}
    for part in text.split(","):
        match = re.fullmatch(r"\s*([a-z]+)\s*=\s*(\d{1,9})\s*", part.lower(), re.ASCII)
        if match is None or match[1] in rule or match[1] not in _PERIODS:
            advice = f"Example: hourly=24,daily=14,monthly=12. Known: {', '.join(_PERIODS)}"
            raise SnapshotError(f"The retention rule has a mistake at {part!r:.40}", "", advice)
        rule[match[1]] = int(match[2])
    if not any(rule.values()):
        raise SnapshotError("The retention rule keeps nothing", "", "Example: hourly=24,daily=14,monthly=12")
    return rule


def reasons(moments: Sequence[datetime], keep: Keep) -> list[list[str]]:
    """Return the parts of the rule that keep each moment, such as `daily 3`: the third day. The newest comes first."""
    kept: list[list[str]] = [[] for _ in moments]
    for part, period_of in _PERIODS.items():
        most, count, previous = keep.get(part, 0), 0, None
        for at, moment in enumerate(moments):
            period, is_oldest = period_of(moment), at == len(moments) - 1
            if count < most and (period != previous or is_oldest):
                count += 1
                reason = f"{part} {count}"
                if period == previous:
                    reason = f"oldest {part}"
                kept[at].append(reason)
            previous = period
    return kept
