"""Browses a calendar of backups, and compares the backups of two days.

A row is a week of a cluster, and a cell is a `Night`. A click on it lists its backups, and prepares the button.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, date, datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.dates import format_clock, format_date
from snapkit._internal.display.html import COLOURS, RED, escaped, label, plain_line, table
from snapkit._internal.shortening import shorten
from snapkit.investigate.case import Examined, Mark
from snapkit.investigate.default_case import Subject
from snapkit.investigate.fleet.backup_metadata import Backup, created_at, day_of
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.fleet.cluster_grouping import cluster_names
from snapkit.investigate.fleet.retention import Keep
from snapkit.jupyter.base_browser import Browser
from snapkit.jupyter.grid import Grid, omitted_rows_note
from snapkit.jupyter.widgets import prose

DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
STATES = ("ok", "unread", "missing", "damaged")  # of backups, the worst last. `unread`: the file can't be read
MAX_STATIC = 26  # weeks in the static HTML
MAX_LISTED = 24  # backups in a list


class Night(NamedTuple):
    """A day of one cluster. Most clusters are backed up at night."""

    cluster: str
    day: date


class BackupCalendar(Browser):
    """Shows for each cluster and day whether its backups are `ok`, `unread`, `missing` or `damaged`."""

    def __init__(self, catalog: Catalog, keep: Keep | None = None) -> None:
        """Show the backups of a catalog. Those that the retention rule `keep` pruned do not count as missing."""
        self._backups, self._undated = _by_night(catalog)
        if len({night.cluster for night in self._backups}) == 1:
            self.subject = Subject(self._backups[max(self._backups)][-1].file)
        # Nights after the newest backup (an open gap) are not missing here: its date shows how old it is.
        clusters = catalog.clusters_at(datetime.now(UTC), keep)
        gaps = [(cluster.name, gap) for cluster in clusters for gap in cluster.gaps if not gap.open]
        self._missing = Counter(Night(name, time.date()) for name, gap in gaps for time in gap.times)
        self._missing_total = sum(gap.missing for _, gap in gaps)  # a long gap has no `times`
        self._night: Night | None = None  # the selected one
        self._good_night: Night | None = None  # the one with a good backup that was selected last
        self._pair: Sequence[Night] = ()  # the two good nights that the button compares
        self._calendar = pd.DataFrame(self._week_rows(), columns=["Cluster", "Week of", *DAYS], dtype=STR)
        self._calendar = self._calendar.set_index(["Cluster", "Week of"])
        self.grid = Grid(self._calendar, on_select=self._on_select, label="Backups by day", by_cell=True)
        self._lay_out([prose(self._header_html())], [self.grid.widget], {"Compare": self._compare})
        self.widget.add_class("snapkit-calendar")
        (self.compare_button,) = self.object_buttons

    def _week_rows(self) -> Iterator[list[str]]:
        """Yield the rows: a cluster, a Monday, and the state of each night."""
        for cluster in sorted({night.cluster for night in self._backups}):
            for monday in _mondays_spanning(night.day for night in self._backups if night.cluster == cluster):
                nights = [Night(cluster, monday + timedelta(days=n)) for n in range(7)]
                yield [cluster, monday.isoformat(), *map(self._state, nights)]

    def _state(self, night: Night) -> str:
        """Return the worst state of the backups of a night: `damaged 1 of 2`. It is empty if no backup was due."""
        counts = Counter(each.verdict for each in self._backups.get(night, ())) + Counter(missing=self._missing[night])
        worst = next((state for state in reversed(STATES) if counts[state]), "")
        if counts.total() < 2:
            return worst
        return f"{worst} {counts[worst]:,} of {counts.total():,}"

    def _on_select(self, position: int) -> None:
        """Show the backups of the clicked night. If one is good, let the button compare it."""
        cluster, monday = self._calendar.index[position]
        day = date.fromisoformat(monday) + timedelta(days=max(self.grid.column - 2, 0))  # after the columns of the key
        self._night = night = Night(cluster, day)
        title = f"<p><b>{escaped(f'{cluster}, {day:%A} {format_date(day)}')}</b>"
        if night not in self._backups:
            self.tell(f"{title}: {self._state(night) or 'no backup'}</p>", leads_on=False)
            return
        other = None
        if self._good_file(night):
            other = self._night_to_compare(night)
            self._good_night = night
        if other is not None:
            self._pair = first, last = sorted([night, other])
            self.compare_button.description = f"Compare {first.day} with {last.day}"
        self.tell(f"{title}</p>{_backups_table(self._backups[night])}", leads_on=other is not None)

    def _good_file(self, night: Night) -> str:
        """Return the last good backup of a night. Empty if there is none."""
        return next((backup.file for backup in reversed(self._backups[night]) if backup.verdict == "ok"), "")

    def _night_to_compare(self, night: Night) -> Night | None:
        """Return the night to compare with, if any: the one selected before, or the previous one with a good backup."""
        before = self._good_night
        if before is not None and before.cluster == night.cluster and before != night:
            return before
        earlier = [other for other in self._backups if other.cluster == night.cluster and other < night]
        return max(filter(self._good_file, earlier), default=None)

    def _compare(self) -> Browser:
        return self.browse(*map(self._good_file, self._pair))

    def mark(self) -> Mark | None:
        if self._night is None or self._night not in self._backups:
            return None
        backups = self._backups[self._night]
        facts = {each.file: f"{each.verdict} {shorten(each.error)}" for each in backups}
        title = f"Backups of {self._night.cluster} on {self._night.day}"
        return Mark(title, facts, [Examined(each.file, "") for each in backups])

    def _header_html(self) -> str:
        """Return how many backups have each state, and those whose time is unknown, as HTML."""
        backups = [*self._undated, *(backup for night in self._backups.values() for backup in night)]
        counts = Counter(each.verdict for each in backups) + Counter(missing=self._missing_total)
        parts = [f"{counts[state]:,} {state}" for state in STATES if counts[state]]
        undated = [f"<br>{escaped(_undated_line(each))}" for each in self._undated]
        more = omitted_rows_note(len(undated), MAX_LISTED, " whose time is unknown")
        return f"<p><b>Backups: {', '.join(parts) or 'none'}</b>{''.join(undated[:MAX_LISTED])}</p>{more}"

    def __repr__(self) -> str:
        return plain_line(f"<BackupCalendar of {len(self._calendar):,} weeks>")

    def to_html(self) -> str:
        rows = []
        for index, *states in self._calendar.head(MAX_STATIC).itertuples():
            labels = [label(state, COLOURS.get(state.partition(" ")[0], RED)) if state else "" for state in states]
            rows.append([*map(escaped, index), *labels])
        more = omitted_rows_note(len(self._calendar), MAX_STATIC, " weeks")
        return self._header_html() + table(rows, ("Cluster", "Week of", *DAYS)) + more


def _by_night(catalog: Catalog) -> tuple[dict[Night, list[Backup]], list[Backup]]:
    """Return the backups of each night, the earliest first, and those whose time is unknown."""
    names, links = cluster_names(catalog.known.backups.values(), catalog.known.names), catalog.links
    # Omit deleted files, and symlinks such as `latest.snap`.
    backups = [each for each in sorted(catalog.mine, key=created_at) if not each.gone and each.path not in links]
    dated: dict[Night, list[Backup]] = {}
    for backup in backups:
        if day := day_of(backup):
            dated.setdefault(Night(names[backup.path], day), []).append(backup)
    return dated, [backup for backup in backups if day_of(backup) is None]


def _undated_line(backup: Backup) -> str:
    if backup.verdict == "unread" and backup.error:
        return f"{backup.file}: {shorten(backup.error.removeprefix(f'{backup.file}: '))}"
    return f"{backup.file}: {backup.verdict}, its time is unknown"


def _mondays_spanning(days: Iterable[date]) -> list[date]:
    """Return the Mondays from the first day to the last, the newest first. Gaps of more than a year are omitted."""
    mondays = {day - timedelta(days=day.weekday()) for day in days}
    for before, after in pairwise(sorted(mondays)):
        if after - before <= timedelta(days=366):
            mondays.update(before + timedelta(weeks=n) for n in range((after - before).days // 7))
    return sorted(mondays, reverse=True)


def _backups_table(backups: list[Backup]) -> str:
    """Return the backups of a night as an HTML table."""
    rows = []
    for each in backups[:MAX_LISTED]:
        taken = format_clock(created_at(each)) if each.created else ""
        file = f'<span title="{escaped(each.file)}">{escaped(each.name)}</span>'
        rows.append([taken, escaped(each.verdict), file, escaped(shorten(each.error))])
    return table(rows, ("Time (UTC)", "State", "File", "Problem")) + omitted_rows_note(len(backups), MAX_LISTED)
