"""The nightly check: reads what is new, and finds out whether each cluster has a good backup."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import Any

from snapkit.errors import SnapshotError
from snapkit.fleet.backup import Backup, from_future, moment
from snapkit.fleet.backup_reader import Task, read_backup
from snapkit.fleet.catalog import Catalog
from snapkit.fleet.check_result import LISTED, REPORTED, FleetCheck, Problem, reported_problems
from snapkit.fleet.clusters import SHORT_ID, misplaced, names_by_id
from snapkit.fleet.protection import Cluster, decide
from snapkit.fleet.retention import Keep
from snapkit.progress import with_progress
from snapkit.report.findings import Severity, at_or_above
from snapkit.report.text import counted, duration_text, format_time, listed
from snapkit.version import __version__

FAST_GROWTH = 0.2  # of the state in a week, which is worth a hint


@with_progress("Checking backups")
def check(
    catalog: Catalog,
    *,
    keep: Keep | None = None,
    prune: bool = False,
    max_age: timedelta | None = None,
    fail_on: Severity = "error",
    only_new: bool = False,
    again: bool = False,
    now: datetime | None = None,
    progress: Any = None,
) -> FleetCheck:
    """Read what is new, and judge all backups. Whatever goes wrong on the way is in the result.

    Args:
        catalog: The backups.
        keep: The retention rule.
        prune: Remove the backups that the rule does not keep.
        max_age: The highest age of the newest good backup. By default it depends on the usual time between backups.
        fail_on: The lowest severity of a finding that makes a backup a problem.
        only_new: Don't count problems that an earlier check reported.
        again: Read all backups again.
        now: The time for which to judge them.
        progress: See `Catalog.refresh()`.
    """
    reported = reported_problems(catalog.folder / REPORTED)  # before anything is changed: it can be of a newer snapkit
    now = now or datetime.now(UTC)
    if now.tzinfo is None:
        now = now.replace(tzinfo=UTC)
    try:
        catalog.refresh(again=again, progress=progress)
    except SnapshotError as error:  # the bucket can't be listed, say: the mail then has what the store knows
        catalog.errors.append(str(error))
        catalog = catalog.as_known()
    clusters = catalog.clusters_at(now, keep)
    errors = list(catalog.errors)
    is_complete = not errors
    if is_complete:  # else the storage may have failed, which explains unread files
        unread = [backup.error for cluster in clusters for backup in cluster.listed if backup.verdict == "unread"]
        errors += unread[:LISTED]
        if len(unread) > LISTED:
            errors.append(f"{len(unread) - LISTED:,} more files could not be read.")
    decisions = []
    if keep is not None:
        decisions = [decision for cluster in clusters for decision in decide(cluster, keep, catalog.links)]
    pruned: set[str] = set()  # the paths of the removed backups
    if prune and is_complete:
        going = {decision.backup.path for decision in decisions if not decision.keep}
        for cluster in clusters:
            pruned |= _prune(cluster, [b for b in cluster.backups if b.path in going], catalog, errors)
        clusters = [replace(c, backups=tuple(b for b in c.backups if b.path not in pruned)) for c in clusters]
    foreign = [backup.file for backup in catalog.mine if backup.is_foreign and not backup.gone]
    if not clusters and (foreign or not errors):
        errors.append("None of the files is a backup of Nomad." if foreign else "There are no backups.")
    problems = [*_misplaced(catalog), *(p for cluster in clusters for p in _problems(cluster, max_age, fail_on))]
    problems.sort(key=lambda problem: (not problem.lasting, problem.cluster))
    read = {backup.path for backup in catalog.read_now if backup.verdict != "unread"}
    return FleetCheck(
        now=now,
        clusters=clusters,
        problems=problems,
        errors=errors,
        notes=list(_notes(clusters, max_age, foreign)),
        decisions=decisions,
        pruned=frozenset(pruned),
        read=sum(backup.path in read for cluster in clusters for backup in cluster.backups),
        known=reported if only_new else frozenset(),
        folder=catalog.folder,
    )


def _prune(cluster: Cluster, going: Sequence[Backup], catalog: Catalog, errors: list[str]) -> set[str]:
    """Remove backups, if the newest good one can still be restored. Return the paths of those that are gone.

    What went wrong is added to `errors`.
    """
    if folders := cluster.mixed_folders:
        message = f"Nothing of {cluster.name} was removed: {' and '.join(folders)} have the same ClusterID"
        errors.append(str(SnapshotError(message, "", "Check each folder with its own command and its own --store")))
        return set()
    good = cluster.newest_good
    if not going or good is None:
        return set()
    if good not in catalog.read_now and read_backup(Task(catalog.location(good))).backup.verdict != "ok":
        message = "The newest good backup is damaged now, so nothing was removed"
        errors.append(str(SnapshotError(message, good.file, "Run the check with --again")))
        return set()
    gone = set()
    for backup in going:
        try:
            catalog.location(backup).remove()
            gone.add(backup.path)
        except SnapshotError as error:
            errors.append(str(error))
    return gone


def _misplaced(catalog: Catalog) -> Iterator[Problem]:
    """Yield a problem for each backup that lies in the folder of another cluster."""
    backups, names = catalog.known.backups.values(), catalog.known.names
    clusters = names_by_id(backups, names)
    existing = {backup.path for backup in catalog.mine if not backup.gone} - catalog.links
    for backup, owner_id in misplaced(backups, names):
        if backup.path in existing:
            short, name, owner = backup.cluster_id[:SHORT_ID], clusters[backup.cluster_id], clusters[owner_id]
            if name == short:
                name = f"an unknown cluster ({short})"
            advice = f"Move it. If it belongs there, add `--name {short}={owner}`"
            yield Problem("wrong-folder", owner, f"{backup.file} is a backup of {name}", advice, backup.file)


def _problems(cluster: Cluster, max_age: timedelta | None, fail_on: Severity) -> Iterator[Problem]:
    """Yield the problems of a cluster: its backups are too old, some are missing, or some are not good."""
    name, age, gaps = cluster.name, cluster.age, cluster.gaps
    if not cluster.listed:
        last = cluster.newest_good or cluster.backups[-1]
        advice = f"If the cluster was retired, run `snapkit fleet check … --forget {name}`"
        message = f"All backups are gone. The last one was {last.file} of {moment(last):%Y-%m-%d}"
        yield Problem("gone", name, message, advice, lasting=True)
        return
    is_late = any(gap.open for gap in gaps)
    if age is not None and max_age is not None:
        is_late = age > max_age
    if age is None:
        if all(backup.verdict != "unread" for backup in cluster.listed):  # which may be good
            yield Problem("too-old", name, "There is no good backup", "Take one now: `snapkit save`", lasting=True)
    elif is_late:
        message = f"The newest good backup is {duration_text(age)} old"
        yield Problem("too-old", name, message, "Check the job that takes the backups", lasting=True)
    for gap in gaps:
        if not gap.open:
            between = f"between {format_time(gap.start, seconds=False)} and {format_time(gap.end, seconds=False)}"
            advice = "If retention removed them, add its rule: --keep daily=14,monthly=12"
            if cluster.keep:
                advice = ""
            yield Problem("missing", name, f"About {counted(gap.missing, 'backup')} missing {between}", advice)
    for backup in cluster.listed:
        yield from _problems_of_backup(backup, cluster, fail_on)
    for old, new in pairwise(backup for backup in cluster.dated if backup.index is not None):
        if (new.index or 0) < (old.index or 0):
            message = f"Raft's index went back from {old.index:,} in {old.name} to {new.index:,} in {new.name}"
            yield Problem("index", name, message, "Was an older state restored? If not, a clock was wrong", new.file)


def _problems_of_backup(backup: Backup, cluster: Cluster, fail_on: Severity) -> Iterator[Problem]:
    bad = [finding for finding in backup.findings if at_or_above(finding.severity, fail_on)]
    errors = [finding for finding in backup.findings if finding.severity == "error"]
    if [error.check for error in errors] == ["archive.wrapped"]:
        message = f"{backup.file} is no good backup, because Nomad refuses it: {errors[0].message}"
        yield Problem("damaged", cluster.name, message, errors[0].advice, backup.file)
    elif backup.verdict == "damaged":
        advice = "Delete damaged files, or save what is left: `snapkit verify FILE --salvage OUT`"
        yield Problem("damaged", cluster.name, f"{backup.file} is damaged: {backup.error}", advice, backup.file)
    elif bad and backup.verdict == "ok":
        yield Problem("finding", cluster.name, f"{backup.file}: {bad[0].message}", bad[0].advice, backup.file)
    if from_future(backup, cluster.now):
        message = f"{backup.file} says that it was taken on {moment(backup):%Y-%m-%d}"
        yield Problem("clock", cluster.name, message, "Check the clocks of the servers", backup.file)


def _notes(clusters: Sequence[Cluster], max_age: timedelta | None, foreign: Sequence[str]) -> Iterator[str]:
    if foreign:  # these files may be the only backups of a cluster of Consul
        yield f"{counted(len(foreign), 'snapshot')} of Consul or Vault, not counted here: {listed(foreign, LISTED)}."
    unknown = [c.name for c in clusters if max_age is None and c.listed and c.newest_good and c.interval is None]
    if unknown:
        names = ", ".join(unknown[:LISTED])
        yield f"No age is too old for {names}, as there is no schedule to compare with. To set one, add --max-age 26h."
    older = Counter(b.snapkit for cluster in clusters for b in cluster.listed if b.snapkit != __version__)
    for version, count in sorted(older.items()):
        yield f"{counted(count, 'backup')} checked by snapkit {version}. To check them by {__version__}, add --again."
    for cluster in clusters:
        if folders := cluster.mixed_folders:
            yield f"{' and '.join(folders)} have the same ClusterID, and count as one cluster: {cluster.name}."
        growth, good = cluster.weekly_growth, cluster.newest_good
        if growth and good is not None and growth > FAST_GROWTH * (good.state_bytes or 0):
            yield f"{cluster.name} grows fast. To see why: `snapkit fleet growth … --by job --cluster {cluster.name}`"
