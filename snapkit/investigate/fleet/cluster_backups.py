"""Evaluates the backups of one cluster: the newest good one, gaps, growth and retention."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property
from itertools import combinations, dropwhile
from typing import NamedTuple

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import counted
from snapkit.investigate.fleet.backup import Backup, by_time, created_at, from_future
from snapkit.investigate.fleet.gaps import Gap, find_gaps
from snapkit.investigate.fleet.retention import Keep, reasons
from snapkit.investigate.fleet.safeguards import Safeguards
from snapkit.investigate.fleet.schedule import MIN_GAP, Schedule, find_schedule, usual_interval
from snapkit.investigate.fleet.set_aside import NAMED_BY_HAND
from snapkit.snapshot.lineages import words_of

WEEK = timedelta(days=7)
MIN_SERIES = 3  # backups that show a schedule
UNCERTAIN = "its timestamp or its cluster is uncertain"
TWIN = "another file has its snapshot ID, but other content"
LAST_OF_DIRECTORY = "newest good of its directory"
MISDATED = "its timestamp and its Raft index disagree"


@dataclass(frozen=True)
class Cluster:
    """The backups of one cluster."""

    name: str  # its name
    backups: tuple[Backup, ...]  # its backups, sorted by time; undated ones come first
    now: datetime  # the time of the check
    keep: Keep | None = None  # the retention rule: backups that it would have removed don't count as missing
    misplaced: bool = False  # whether all its backups are in the directories of other clusters. Then none is pruned
    safeguards: Safeguards = field(default_factory=Safeguards, compare=False)

    def __repr__(self) -> str:
        return plain_line(f"<Cluster {self.name}: {counted(len(self.backups), 'backup')}>")

    @property
    def listed(self) -> list[Backup]:
        """The backups that still exist."""
        return [backup for backup in self.backups if not backup.gone]

    def is_dated(self, backup: Backup) -> bool:
        """Whether a backup has a plausible time."""
        is_wrong = from_future(backup, self.now) or backup.path in self.safeguards.misdated
        return bool(backup.created) and not is_wrong

    @cached_property
    def dated(self) -> list[Backup]:
        """The backups with a plausible time, oldest first."""
        return list(filter(self.is_dated, self.backups))

    @cached_property
    def regular(self) -> list[Backup]:
        """The dated backups without those that have outlived the retention rule, and stay only as a safeguard."""
        if self.keep is None or not self.dated:
            return self.dated
        kept_by = _kept_by(self.dated[::-1], self.keep)
        # An archive of last year does not show that the schedule ran then.
        scheduled = [backup for backup in self.dated if backup.path not in self.safeguards.set_aside] or self.dated
        kept_of_schedule = _kept_by(scheduled[::-1], self.keep)
        oldest = next((backup for backup in scheduled if kept_of_schedule[backup.path]), scheduled[-1])
        regular = []
        for backup in self.dated[self.dated.index(oldest) :]:
            is_in_rule = kept_by[backup.path] or kept_of_schedule.get(backup.path)
            if is_in_rule or not self._is_safeguard(backup):
                regular.append(backup)
        return regular

    def _is_safeguard(self, backup: Backup) -> bool:
        return backup.path in self.safeguards.needed or backup.path in self.safeguards.set_aside

    @property
    def series(self) -> list[Cluster]:
        """A cluster for each ClusterID. There are several if a rebuilt cluster has the name of its predecessor."""
        by_id = defaultdict(list)
        for backup in self.backups:
            by_id[backup.cluster_id].append(backup)
        return [replace(self, backups=tuple(backups)) for backups in by_id.values()]

    @cached_property
    def directories(self) -> list[Cluster]:
        """A cluster for each directory. Those that differ only in a number or a date, as `s1` and `s2`, are one."""
        by_words = defaultdict(list)
        for backup in self.dated:
            by_words[words_of(backup.folder)].append(backup)
        return [replace(self, backups=tuple(backups)) for backups in by_words.values()]

    @property
    def mixed_folders(self) -> list[str]:
        """The directories, if two from the same period are not just two writers: `hourly` and `daily`, or a mirror."""
        pairs = combinations(self.directories, 2)
        if any(_overlap(one, other) and not _are_writers(one, other) for one, other in pairs):
            return sorted({backup.folder for backup in self.dated})
        return []

    def numbered_tiers(self, to_remove: Iterable[Backup]) -> list[str]:
        """Return two directories such as `7` and `365`, if pruning would remove the long-term backups of the second.

        Pruned writers have different intervals too, but they lose only a few old backups each night.
        """
        by_folder = defaultdict(list)
        for backup in self.dated:
            by_folder[backup.folder].append(backup)
        folders = [replace(self, backups=tuple(each)) for each in by_folder.values() if len(each) >= MIN_SERIES]
        if not folders:
            return []
        short = min(folders, key=_recent_interval)
        oldest = short.backups[0]
        losses = Counter(backup.folder for backup in to_remove if created_at(backup) < created_at(oldest))
        for long in folders:
            name = long.backups[0].folder
            if losses[name] >= MIN_SERIES and _overlap(short, long) and not _are_writers(short, long):
                return sorted([oldest.folder, name])
        return []

    @property
    def newest_good(self) -> Backup | None:
        """The newest backup that can be restored; it may be a deleted one if the cluster has no other."""
        newest = next((backup for backup in reversed(self.dated) if backup.verdict == "ok"), None)
        if newest is None:
            return None
        for backup in reversed(self.listed):
            if self._follows_index_reset(backup, newest):
                return backup
        return newest

    def _follows_index_reset(self, backup: Backup, newest: Backup) -> bool:
        """Whether a good backup is later than the newest dated one, and only its Raft index is lower."""
        if backup.path not in self.safeguards.misdated or backup.verdict != "ok":
            return False
        if not created_at(newest) < created_at(backup) <= self.now:
            return False
        # The storage has a clock of its own. An old backup from a server with a wrong clock was written earlier.
        return (backup.modified or 0) > (newest.modified or 0)

    @property
    def age(self) -> timedelta | None:
        """The age of the newest good backup."""
        if (newest := self.newest_good) is not None:
            return self.now - created_at(newest)
        return None

    @cached_property
    def schedule(self) -> Schedule | None:
        """The schedule of the backups, without the oldest ones if pruning may have left them as safeguards."""
        is_safeguard = self._is_safeguard
        # Backups that are not pruned yet count too: the rule may keep too few to show the schedule.
        regular = {backup.path for backup in self.regular}
        scheduled = [backup for backup in self.dated if backup.path in regular or not is_safeguard(backup)]
        backups = list(dropwhile(is_safeguard, scheduled))
        if len(backups) < MIN_SERIES:
            backups = scheduled
        times = [created_at(backup) for backup in backups]
        days = (self.keep or {}).get("daily", 0)
        if days >= MIN_SERIES:  # before these days, the rule has left only weekly or monthly backups
            recent_days = sorted({time.date() for time in times})[-days:]
            times = [time for time in times if time.date() >= recent_days[0]]
        return find_schedule(times) or find_schedule(map(created_at, dropwhile(is_safeguard, self.dated)))

    @property
    def interval(self) -> timedelta | None:
        """The usual time from one backup to the next; None if there is no schedule."""
        return None if self.schedule is None else self.schedule.interval

    @property
    def default_max_age(self) -> timedelta | None:
        """The age at which the newest good backup is overdue; None if there is no schedule."""
        return None if self.interval is None else MIN_GAP * self.interval

    @property
    def weekly_growth(self) -> int | None:
        """The growth of the state in bytes per week, or None if the backups span less than a day."""
        good = [backup for backup in self.dated if backup.verdict == "ok" and backup.state_bytes is not None]
        if not good:
            return None
        last = good[-1]
        # The newest one that is at least a week older, or else the oldest of all
        first = next((b for b in reversed(good) if created_at(last) - created_at(b) >= WEEK), good[0])
        elapsed = created_at(last) - created_at(first)
        if elapsed < timedelta(days=1):
            return None
        return round(((last.state_bytes or 0) - (first.state_bytes or 0)) * (WEEK / elapsed))

    @property
    def missing(self) -> int:
        """The number of backups missing between others. Those after the newest one are reflected in `age`."""
        return sum(gap.missing for gap in self.gaps if not gap.open)

    @cached_property
    def gaps(self) -> list[Gap]:
        """The periods without backups."""
        if self.schedule is None:
            return []
        undated = [backup for backup in self.listed if not self.is_dated(backup)]
        first, last = created_at(self.regular[0]), created_at(self.regular[-1])
        within = [backup for backup in undated if first < created_at(backup) < last]  # the index may be what is wrong
        undated = [backup for backup in undated if backup not in within]
        return find_gaps(sorted([*self.regular, *within], key=by_time), undated, self.schedule, self.now, self.keep)


def _overlap(one: Cluster, other: Cluster) -> bool:
    """Whether two directories have backups from the same period."""
    first = max(created_at(each.backups[0]) for each in (one, other))
    return first <= min(created_at(each.backups[-1]) for each in (one, other))


def _recent_interval(directory: Cluster) -> timedelta:
    return usual_interval(map(created_at, directory.backups), recent=3) or timedelta(0)


def _are_writers(one: Cluster, other: Cluster) -> bool:
    """Whether two directories get their own snapshots at the same interval, as far as they have enough to tell."""
    shared = {backup.snapshot for backup in one.backups} & {backup.snapshot for backup in other.backups}
    series = [each for each in (one, other) if len(each.backups) >= MIN_SERIES]
    intervals = [_recent_interval(each) for each in series]
    return len(shared) < 2 and (not intervals or max(intervals) < MIN_GAP * min(intervals))


class Decision(NamedTuple):
    """The retention decision for one backup."""

    backup: Backup  # the backup
    keep: bool  # whether it is retained
    reason: str  # the reason for the decision


def decide(cluster: Cluster, keep: Keep, links: Collection[str] = ()) -> list[Decision]:
    """Return the retention decision for each backup of a cluster.

    The rule applies to each ClusterID separately, and to the good backups as if there were no others. A damaged backup
    is removed if the rule would not keep it if it were good, unless the cluster has no good one. Backups that can't be
    evaluated are retained.

    A backup that was set aside stays, and takes no other one's place: a backup is removed only if the rule removes it
    both with and without those.
    """
    decisions: dict[str, Decision] = {}
    for series in cluster.series:
        for decision in _decide_series(series, keep, links):
            decisions[decision.backup.path] = decision
        scheduled = _without(series, series.safeguards.set_aside)
        if len(scheduled.backups) == len(series.backups):
            continue
        for part in (managed_part(series), scheduled):
            for decision in _decide_series(part, keep, links):
                if decision.keep:
                    decisions[decision.backup.path] = decision
        for backup in series.listed:
            reason = cluster.safeguards.set_aside.get(backup.path)
            is_kept_duplicate = decisions[backup.path].keep and _is_duplicate(backup, scheduled.newest_good)
            if reason and not is_kept_duplicate:  # `latest.snap` needs no note
                decisions[backup.path] = Decision(backup, True, reason)
    return [decisions[backup.path] for backup in cluster.listed]


def managed_part(series: Cluster) -> Cluster:
    """Return the backups whose directories can stop the pruning of a cluster: those that were not set aside.

    A file that only has an unusual name still counts. That guess must not cause the removal of any other file.
    """
    set_aside = series.safeguards.set_aside
    return _without(series, {path for path, reason in set_aside.items() if reason != NAMED_BY_HAND})


def _without(series: Cluster, paths: Collection[str]) -> Cluster:
    backups = tuple(backup for backup in series.backups if backup.path not in paths)
    return replace(series, backups=backups)


def _is_duplicate(backup: Backup, original: Backup | None) -> bool:
    return original is not None and backup.sha256 == original.sha256


def _decide_series(series: Cluster, keep: Keep, links: Collection[str]) -> Iterator[Decision]:
    """Yield the decisions about the backups of one ClusterID: those of the rule, overruled by the safeguards."""
    decisions, newest = _decide(series, keep, links), series.newest_good
    needed = dict(_needed_by_directories(series, keep, links)) | dict(series.safeguards.needed)
    folders_of = defaultdict(set)  # the hash of a retained file -> its directories
    for backup, is_kept, _ in decisions:
        if backup.sha256 and (is_kept or backup.path in needed):
            folders_of[backup.sha256].add(backup.folder)
    for backup, is_kept, reason in decisions:
        folders = folders_of.get(backup.sha256)
        if is_kept:
            yield Decision(backup, True, reason)
        elif backup.path in needed:
            yield Decision(backup, True, needed[backup.path])
        elif folders and backup.folder not in folders:
            yield Decision(backup, True, "it mirrors a retained backup in another directory")
        elif folders and _is_duplicate(backup, newest):  # such as `latest.snap`
            yield Decision(backup, True, "it is identical to the newest good backup")
        else:
            yield Decision(backup, False, reason)


def _needed_by_directories(series: Cluster, keep: Keep, links: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the paths that stay so that no directory displaces the backups of another, each with the reason."""
    for directory in series.directories:
        if directory.newest_good is not None:
            yield directory.newest_good.path, LAST_OF_DIRECTORY
        if any(other is not directory and _overlap(directory, other) for other in series.directories):
            for backup, is_kept, reason in _decide(directory, keep, links):
                if is_kept:
                    yield backup.path, f"{reason} of its directory"


def _decide(cluster: Cluster, keep: Keep, links: Collection[str]) -> list[Decision]:
    """Return the decisions of the rule."""
    has_servers = any(backup.servers for backup in cluster.listed)
    exemptions = {backup.path: _exemption(backup, cluster, links, has_servers) for backup in cluster.listed}
    candidates = [backup for backup in reversed(cluster.listed) if not exemptions[backup.path]]  # the newest first
    good = [backup for backup in candidates if backup.verdict == "ok"]
    kept_by = _kept_by(candidates, keep) | _kept_by(good, keep)
    decisions = []
    for backup in cluster.listed:
        if exemptions[backup.path]:
            decisions.append(Decision(backup, True, exemptions[backup.path]))
            continue
        parts = kept_by[backup.path]
        if not good:
            parts = ["the cluster has no good backup"]
        elif backup is good[0]:
            parts = ["newest good", *parts]
        reason = ", ".join(parts) or "not in the rule"
        if backup.verdict != "ok":
            reason = f"damaged; {reason}"
        decisions.append(Decision(backup, bool(parts), reason))
    return decisions


def _exemption(backup: Backup, cluster: Cluster, links: Collection[str], others_have_servers: bool) -> str:
    """Return why a backup is exempt from the rule, or ""."""
    if backup.path in links:
        return "it is a link to another backup"
    if cluster.misplaced:
        return "it is in the directory of another cluster"
    if backup.verdict == "unread":
        return "it could not be read"
    if backup.path in cluster.safeguards.twins:
        return TWIN
    if backup.path in cluster.safeguards.misdated:
        return MISDATED
    if not cluster.is_dated(backup) or not backup.cluster_id or (others_have_servers and not backup.servers):
        return UNCERTAIN
    if backup.is_only_wrong_for_target:
        return "only the target release can't restore it"
    return ""


def _kept_by(backups: Sequence[Backup], keep: Keep) -> dict[str, list[str]]:
    """Return the parts of the rule that keep each backup, by path. The newest backup comes first."""
    parts = reasons([created_at(backup) for backup in backups], keep)
    return {backup.path: matched for backup, matched in zip(backups, parts, strict=True)}
