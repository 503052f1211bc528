"""Evaluates the backups of one cluster: the newest good one, gaps, growth and retention."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

from snapkit.fleet.backup import Backup, created_at, from_future
from snapkit.fleet.gaps import Gap, find_gaps, usual_interval
from snapkit.fleet.retention import Keep, reasons
from snapkit.snapshot.cluster_identity import lineages

WEEK = timedelta(days=7)
UNCERTAIN = "its timestamp or its cluster is uncertain"


@dataclass(frozen=True, slots=True)
class Cluster:
    """The backups of one cluster."""

    name: str  # its name
    backups: tuple[Backup, ...]  # its backups, sorted by time; undated ones come first
    now: datetime  # the time of the check
    keep: Keep | None = None  # the retention rule: backups that it would have removed don't count as missing
    misplaced: bool = False  # whether all its backups are in the directories of other clusters. Then none is pruned

    @property
    def listed(self) -> list[Backup]:
        """The backups that still exist."""
        return [backup for backup in self.backups if not backup.gone]

    @property
    def dated(self) -> list[Backup]:
        """The backups with a plausible time, oldest first."""
        return [backup for backup in self.backups if backup.created and not from_future(backup, self.now)]

    @property
    def series(self) -> list[Cluster]:
        """A cluster for each ClusterID. There are several if a rebuilt cluster has the name of its predecessor."""
        by_id = defaultdict(list)
        for backup in self.backups:
            by_id[backup.cluster_id].append(backup)
        return [replace(self, backups=tuple(backups)) for backups in by_id.values()]

    @property
    def mixed_folders(self) -> list[str]:
        """The directories, if their backups overlap in time: copies, or a cluster that was restored from another."""
        times = defaultdict(list)
        for backup in self.dated:
            times[backup.folder].append(created_at(backup))
        spans = sorted((created[0], created[-1]) for created in times.values())
        if any(later_start <= earlier_end for (_, earlier_end), (later_start, _) in pairwise(spans)):
            return sorted(times)
        return []

    @property
    def newest_good(self) -> Backup | None:
        """The newest backup that can be restored; it may be a deleted one if the cluster has no other."""
        return next((backup for backup in reversed(self.dated) if backup.verdict == "ok"), None)

    @property
    def age(self) -> timedelta | None:
        """The age of the newest good backup."""
        if (newest := self.newest_good) is not None:
            return self.now - created_at(newest)
        return None

    @property
    def interval(self) -> timedelta | None:
        """The usual time from one backup to the next; None if there is no schedule."""
        return usual_interval(self.dated)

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

    @property
    def gaps(self) -> list[Gap]:
        """The periods without backups."""
        undated = [backup for backup in self.listed if not backup.created or from_future(backup, self.now)]
        return find_gaps(self.dated, undated, self.now, self.keep)


class Decision(NamedTuple):
    """The retention decision for one backup."""

    backup: Backup  # the backup
    keep: bool  # whether it is retained
    reason: str  # the reason for the decision


def decide(cluster: Cluster, keep: Keep, links: Collection[str] = ()) -> list[Decision]:
    """Return the retention decision for each backup of a cluster.

    The rule applies to each ClusterID and to each clone separately, and to the good backups as if there were no others.
    A damaged backup is removed if the rule would not keep it if it were good, unless the cluster has no good one.
    Backups that can't be evaluated are retained.
    """
    decisions = {each.backup.path: each for series in cluster.series for each in _decide_series(series, keep, links)}
    return [decisions[backup.path] for backup in cluster.listed]


def _decide_series(series: Cluster, keep: Keep, links: Collection[str]) -> Iterator[Decision]:
    """Yield the decisions about the backups of one ClusterID."""
    by_path = {backup.path: backup for backup in series.listed}
    clusters = lineages({path: backup.identity for path, backup in by_path.items()})
    if not clusters:  # no backup names its servers
        yield from _decide(series, keep, links)
        return
    for lineage in clusters:
        last_of_servers = set()
        for generation in lineage.maybe_running:
            good = [path for path in generation.keys if by_path[path].verdict == "ok" and path not in links]
            last_of_servers.update(good[-1:])
        members = tuple(by_path.pop(path) for path in lineage.keys)
        for decision in _decide(replace(series, backups=members), keep, links):
            if not decision.keep and decision.backup.path in last_of_servers:
                decision = Decision(decision.backup, True, "newest good of servers that may still run")
            yield decision
    for backup in by_path.values():
        yield Decision(backup, True, UNCERTAIN)


def _decide(cluster: Cluster, keep: Keep, links: Collection[str]) -> list[Decision]:
    """Return the decisions about the backups of one cluster."""
    exemptions = {backup.path: _exemption(backup, cluster, links) for backup in cluster.listed}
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


def _exemption(backup: Backup, cluster: Cluster, links: Collection[str]) -> str:
    """Return why a backup is exempt from the rule, or ""."""
    if backup.path in links:
        return "it is a link to another backup"
    if cluster.misplaced:
        return "it is in the directory of another cluster"
    if backup.verdict == "unread":
        return "it could not be read"
    if not backup.created or not backup.cluster_id or from_future(backup, cluster.now):
        return UNCERTAIN
    if backup.is_only_wrong_for_target:
        return "only the target release can't restore it"
    return ""


def _kept_by(backups: Sequence[Backup], keep: Keep) -> dict[str, list[str]]:
    """Return the parts of the rule that keep each backup, by path. The newest backup comes first."""
    parts = reasons([created_at(backup) for backup in backups], keep)
    return {backup.path: matched for backup, matched in zip(backups, parts, strict=True)}
