"""The nightly check: verifies new backups, and checks that each cluster has a good backup."""

from __future__ import annotations

import os
import shlex
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import Any

from snapkit.errors import SnapshotError
from snapkit.fleet.backup import Backup, created_at, from_future
from snapkit.fleet.backup_reader import Task, read_backup
from snapkit.fleet.catalog import Catalog
from snapkit.fleet.check_result import LISTED, REPORTED, FleetCheck, Problem, reported_problems
from snapkit.fleet.clusters import SHORT_ID, clusters_of, misplaced, names_by_id, usually_sharing
from snapkit.fleet.keys import has_unlisted_keys, key_of, keys_in, missing_keys, needs_kms
from snapkit.fleet.protection import LAST_OF_DIRECTORY, MISDATED, TWIN, Cluster, Decision, decide
from snapkit.fleet.retention import Keep
from snapkit.fleet.safeguards import LAST_OF_SERVERS, PROOF, without_copies
from snapkit.parameters import normalize_arguments
from snapkit.progress import with_progress
from snapkit.remedies import remedy
from snapkit.report.findings import Severity, at_or_above
from snapkit.report.text import counted, duration_text, format_time, listed
from snapkit.version import __version__

FAST_GROWTH = 0.2  # weekly growth, as a fraction of the state, above which the report has a note
#: Why a backup stays -> the note about such files.
_KEPT = {
    TWIN: (
        "{files} have the same snapshot ID, but different content. One may be a redacted or salvaged copy, so none is "
        "pruned. Move the copy out of the backups."
    ),
    MISDATED: "Not pruned, because the timestamp contradicts the Raft index of other backups: {files}.",
    LAST_OF_SERVERS: "Not pruned, because each is the last good backup of its servers: {files}.",
    LAST_OF_DIRECTORY: "Not pruned, because each is the newest good backup in its directory: {files}.",
    PROOF: "Not pruned, because they show that this cluster ran at the same time as another: {files}.",
}


@with_progress("Checking backups")
@normalize_arguments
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
    keystore: str | os.PathLike[str] | None = None,
    progress: Any = None,
) -> FleetCheck:
    """Verify new backups, and evaluate all backups. Errors are returned in the result.

    Args:
        catalog: The backups.
        keep: The retention rule.
        prune: Remove the backups that the rule does not keep.
        max_age: The maximum age of the newest good backup. The default depends on the usual interval between backups.
        fail_on: The minimum severity of a finding that makes a backup a problem.
        only_new: Don't count problems that an earlier check reported.
        again: Read all backups again.
        now: The reference time. The default is the current time.
        keystore: A directory with copies of the servers' keystores, searched recursively. A backup is a problem if its
            variables need a root key that neither it nor the directory has. Without it, the result only has a note.
        progress: See `Catalog.refresh()`.
    """
    reported = reported_problems(catalog.folder / REPORTED)  # before any write: a newer snapkit may have written it
    keys = None if keystore is None else keys_in(keystore)
    now = now or datetime.now(UTC)
    if now.tzinfo is None:
        now = now.replace(tzinfo=UTC)
    try:
        catalog.refresh(again=again, progress=progress)
    except SnapshotError as error:  # for example, the bucket can't be listed. The report then uses cached metadata
        catalog.errors.append(str(error))
        catalog = catalog.as_known()
    clusters = catalog.clusters_at(now, keep)
    found = catalog._inventory.found
    errors = list(catalog.errors)
    is_complete = not errors
    if is_complete:  # otherwise the storage may have failed, which explains unread files
        unread = [backup.error for cluster in clusters for backup in _unread(cluster, catalog)]
        errors += unread[:LISTED]
        if len(unread) > LISTED:
            errors.append(f"{len(unread) - LISTED:,} more files could not be read.")
    by_content = {file.path for file in found.backups if file.found_by == "content"}
    copies = _copies(catalog, clusters)
    decisions = []
    if keep is not None:
        decisions = _decisions(catalog, clusters, keep, by_content, now)
        decisions += [Decision(copy, True, f"it is a {copy.copy}") for copy in copies]
    pruned: set[str] = set()  # the paths of the removed backups
    notes: list[str] = []
    if prune and is_complete:
        to_remove = {decision.backup.path for decision in decisions if not decision.keep}
        removed: dict[str, bool] = {}
        for series in (series for cluster in clusters for series in cluster.series):
            managed = replace(series, backups=tuple(b for b in series.backups if b.path not in by_content))
            removed |= _prune(managed, [b for b in managed.backups if b.path in to_remove], catalog, keys, errors)
        pruned = set(removed)
        if versions := sum(removed.values()):
            notes.append(
                f"The bucket has versioning, and keeps {counted(versions, 'removed backup')} as noncurrent versions, "
                "with all their secrets. To delete them, add a lifecycle rule that expires noncurrent versions."
            )
        clusters = [replace(c, backups=tuple(b for b in c.backups if b.path not in pruned)) for c in clusters]
    foreign = [backup.file for backup in catalog.mine if backup.is_foreign and not backup.gone]
    foreign += [file.file for file in found.foreign]
    if clusters and len(found.others) > len(found.foreign):
        notes.append(found.note)
    if keep is not None and by_content:
        notes.append(
            f"Retention does not apply to {counted(len(by_content), 'backup')} with another name than *.snap or "
            "*.snap.age. To include them, give a pattern that matches them, instead of the directory."
        )
    if not clusters and not errors:
        errors.append("None of the files is a Nomad snapshot." if foreign else "There are no backups.")
    problems = list(_misplaced(catalog))
    clones = {name for names in _clones(clusters).values() for name in names}
    for cluster in clusters:
        problems += _problems(cluster, max_age, fail_on, keys, is_clone=cluster.name in clones)
    problems.sort(key=lambda problem: (not problem.lasting, problem.cluster))
    read = {backup.path for backup in catalog.read_now if backup.verdict != "unread"}
    return FleetCheck(
        now=now,
        clusters=clusters,
        problems=problems,
        errors=errors,
        notes=[
            *_key_notes(clusters, keys),
            *notes,
            *_safeguard_notes(clusters, copies, decisions),
            *_archive_notes(clusters, catalog),
            *_notes(clusters, max_age, foreign),
        ],
        decisions=decisions,
        pruned=frozenset(pruned),
        read=sum(backup.path in read for cluster in clusters for backup in cluster.backups),
        known=reported if only_new else frozenset(),
        folder=catalog.folder,
        without_keys=[cluster.name for cluster in clusters if _lacks_keys(cluster, keys)],
        age_not_checked=_unscheduled(clusters) if max_age is None else [],
    )


def _copies(catalog: Catalog, clusters: Sequence[Cluster]) -> list[Backup]:
    """Return the copies that don't count as backups."""
    counting = {backup.path for cluster in clusters for backup in cluster.backups} | catalog.links
    return [backup for backup in catalog.mine if backup.copy and not backup.gone and backup.path not in counting]


def _unscheduled(clusters: Sequence[Cluster]) -> list[str]:
    """Return the names of the clusters that have a good backup, but no default age limit."""
    return [cluster.name for cluster in clusters if cluster.listed and cluster.newest_good and not cluster.interval]


def _decisions(
    catalog: Catalog, clusters: Sequence[Cluster], keep: Keep, by_content: Collection[str], now: datetime
) -> list[Decision]:
    """Return the retention decisions. Backups that only their content identifies can protect others, but replace none.

    So a backup is removed only if the rule removes it both with and without them.
    """
    links = catalog.links
    decisions = [decision for cluster in clusters for decision in decide(cluster, keep, links)]
    if not by_content:
        return decisions
    known = [backup for path, backup in catalog.known.backups.items() if path not in by_content]
    chosen = {backup.path for cluster in clusters for backup in cluster.backups}
    managed = clusters_of(known, catalog.known.names, chosen, now, keep)
    kept = {each.backup.path: each for cluster in managed for each in decide(cluster, keep, links) if each.keep}
    for backup, _, _ in decisions:
        if backup.path in by_content:
            kept[backup.path] = Decision(backup, True, "it was found by its content, and no pattern names it")
    return [kept.get(decision.backup.path, decision) for decision in decisions]


def _is_archived(backup: Backup, catalog: Catalog) -> bool:
    """Whether a backup is listed, and in an archive storage class."""
    try:
        return catalog.location(backup).archived
    except KeyError:  # it was deleted, or the listing failed
        return False


def _unread(cluster: Cluster, catalog: Catalog) -> list[Backup]:
    """Return the backups that should have been read. Some need not be, if the cluster has a good backup."""
    unread = [backup for backup in cluster.listed if backup.verdict == "unread"]
    if cluster.newest_good is None:
        return unread
    return [backup for backup in unread if not _is_archived(backup, catalog) and not _is_extra(backup, catalog)]


def _is_extra(backup: Backup, catalog: Catalog) -> bool:
    """Whether a file that can't be read only looks like a backup, such as a copy that is encrypted with GnuPG."""
    header = catalog._inventory.found.headers.get(backup.path)
    if header is None or header.kind != "opaque" or backup.path not in catalog._inventory.by_path:
        return False
    return catalog.location(backup).found_by == "content"


def _lacks_keys(cluster: Cluster, keys: Collection[str] | None) -> bool:
    """Whether the variables of the newest good backup need a root key that is not known to exist."""
    good = cluster.newest_good
    return good is not None and not good.gone and bool(missing_keys(good, keys or ()))


def _prune(
    series: Cluster, to_remove: Sequence[Backup], catalog: Catalog, keys: Collection[str] | None, errors: list[str]
) -> dict[str, bool]:
    """Remove backups of one ClusterID, if its newest good one can still be restored. Append failures to `errors`.

    Return the paths of the removed backups, each with whether the storage retains a noncurrent version.
    """
    if directories := series.mixed_folders or series.numbered_tiers(to_remove):
        message = f"No backups of {series.name} were removed: {' and '.join(directories)} have the same ClusterID"
        errors.append(str(SnapshotError(message, "", remedy("separate_stores"))))
        return {}
    good = series.newest_good
    if not to_remove or good is None:
        return {}
    if error := _why_not_restorable(good, catalog, keys):
        errors.append(str(error))
        return {}
    removed = {}
    for backup in to_remove:
        try:
            removed[backup.path] = bool(catalog.location(backup).remove())
        except SnapshotError as error:
            errors.append(str(error))
    return removed


def _why_not_restorable(good: Backup, catalog: Catalog, keys: Collection[str] | None) -> SnapshotError | None:
    """Return why the newest good backup can't replace older ones now. It is read again, unless this check read it."""
    if keys is not None and missing_keys(good, keys):
        message = "A root key of the newest good backup is missing, so nothing was removed"
        return SnapshotError(message, good.file, "Copy server/keystore from a server again")
    if good in catalog.read_now:
        return None
    reread = read_backup(Task(catalog.location(good))).backup
    if reread.verdict == "unread":
        return SnapshotError("The newest good backup can't be read now, so nothing was removed", "", reread.error)
    if reread.verdict != "ok" or reread.cluster_id != good.cluster_id:
        message = "The newest good backup is damaged now, so nothing was removed"
        return SnapshotError(message, good.file, "Run the check with --again. In Python, pass again=True")
    return None


def _misplaced(catalog: Catalog) -> Iterator[Problem]:
    """Yield a problem for each backup in the directory of another cluster."""
    backups, names = without_copies(catalog.known.backups.values()), catalog.known.names
    clusters, sharing = names_by_id(backups, names), usually_sharing(backups)
    existing = {backup.path for backup in catalog.mine if not backup.gone} - catalog.links
    for backup, owner_id in misplaced(backups, names):
        if backup.path in existing:
            short_id, name, owner = backup.cluster_id[:SHORT_ID], clusters[backup.cluster_id], clusters[owner_id]
            if name == short_id:
                name = f"an unknown cluster ({short_id})"
            advice = "Move it to the directory of its cluster. If a test cluster saved it, move it out of the backups"
            if backup.cluster_id in sharing:
                advice = (
                    "If it belongs there, give its cluster a unique name: "
                    f"`--name {short_id}=cluster-{short_id}` (in Python: names=[…])"
                )
            yield Problem("wrong-folder", owner, f"{backup.file} is a backup of {name}", advice, backup.file)


def _problems(
    cluster: Cluster, max_age: timedelta | None, fail_on: Severity, keys: Collection[str] | None, *, is_clone: bool
) -> Iterator[Problem]:
    """Yield the problems of a cluster: its backups are too old, some are missing, or some are not good."""
    name, age, gaps = cluster.name, cluster.age, cluster.gaps
    if not cluster.listed:
        last = cluster.newest_good or cluster.backups[-1]
        advice = f"If the cluster was retired, run `snapkit fleet check … --forget {shlex.quote(name)}`"
        message = f"All backups were deleted. The last one was {last.file} from {created_at(last):%Y-%m-%d}"
        yield Problem("gone", name, message, advice, lasting=True)
        return
    limit = cluster.default_max_age if max_age is None else max_age
    if age is None:
        if all(backup.verdict != "unread" for backup in cluster.listed):  # an unread backup may be good
            yield Problem("too-old", name, "There is no good backup", "Take one now: `snapkit save`", lasting=True)
    elif limit is not None and age > limit:
        message = f"The newest good backup is {duration_text(age)} old"
        advice = "Check the job that takes the backups"
        if is_clone:
            advice += (
                ". If these servers were retired, move their backups elsewhere. "
                f"With a store, then run the check once with `--forget {shlex.quote(name)}`"
            )
        yield Problem("too-old", name, message, advice, lasting=True)
    for gap in gaps:
        if not gap.open:
            period = f"{format_time(gap.start, seconds=False)} and {format_time(gap.end, seconds=False)}"
            message = f"About {counted(gap.missing, 'backup')} missing between {period}"
            advice = "" if cluster.keep else remedy("give_retention")
            yield Problem("missing", name, message, advice, period=period)
    for backup in cluster.listed:
        yield from _problems_of_backup(backup, cluster, fail_on, keys)
    yield from _index_problems(cluster)


def _index_problems(cluster: Cluster) -> Iterator[Problem]:
    """Yield a problem for each decrease of the Raft index, until the retention rule has moved past it."""
    misdated = [backup for backup in cluster.listed if backup.path in cluster.safeguards.misdated]
    if cluster.keep and cluster.regular:
        lowest = min(backup.index or 0 for backup in cluster.regular)
        oldest = created_at(cluster.regular[0])
        misdated = [backup for backup in misdated if (backup.index or 0) >= lowest or created_at(backup) >= oldest]
    backups = sorted([*cluster.regular, *misdated], key=lambda backup: (created_at(backup), backup.index or 0))
    for old, new in pairwise(backup for backup in backups if backup.index is not None):
        if (new.index or 0) < (old.index or 0) and not _have_different_cluster_ids(old, new):
            message = f"The Raft index decreased from {old.index:,} in {old.name} to {new.index:,} in {new.name}"
            advice = "Was an older state restored? If not, a clock was wrong"
            yield Problem("index", cluster.name, message, advice, new.file)


def _have_different_cluster_ids(one: Backup, other: Backup) -> bool:
    return len({one.cluster_id, other.cluster_id} - {""}) == 2


def _problems_of_backup(
    backup: Backup, cluster: Cluster, fail_on: Severity, keys: Collection[str] | None
) -> Iterator[Problem]:
    failing = [
        each for each in backup.findings if at_or_above(each.severity, fail_on) and key_of(each) not in (keys or ())
    ]
    errors = [finding for finding in backup.findings if finding.severity == "error"]
    if [error.check for error in errors] == ["state.redacted"]:
        yield Problem("damaged", cluster.name, f"{backup.file}: {errors[0].message}", errors[0].advice, backup.file)
    elif [error.check for error in errors] == ["archive.wrapped"]:
        message = f"{backup.file} can't be restored, because Nomad rejects it: {errors[0].message}"
        yield Problem("damaged", cluster.name, message, errors[0].advice, backup.file)
    elif backup.verdict == "damaged":
        advice = "Keep it until a newer backup is good. To salvage its records: `snapkit verify FILE --salvage OUT`"
        if backup.is_only_wrong_for_target:
            advice = errors[0].advice
        yield Problem("damaged", cluster.name, f"{backup.file} is damaged: {backup.error}", advice, backup.file)
    elif keys is not None and (missing := missing_keys(backup, keys)):
        message = f"The variables of {backup.file} can't be decrypted. Missing root keys: {listed(missing, 2)}"
        advice = remedy("copy_keystore")
        yield Problem("keys", cluster.name, message, advice, backup.file, lasting=backup is cluster.newest_good)
    elif failing and backup.verdict == "ok":
        yield Problem("finding", cluster.name, f"{backup.file}: {failing[0].message}", failing[0].advice, backup.file)
    if from_future(backup, cluster.now):
        message = f"{backup.file} has a timestamp in the future: {created_at(backup):%Y-%m-%d}"
        yield Problem("clock", cluster.name, message, "Check the clocks of the servers", backup.file)


def _key_notes(clusters: Sequence[Cluster], keys: Collection[str] | None) -> Iterator[str]:
    """Yield notes about the unverified root keys of the newest good backups."""
    for cluster in clusters:
        if (good := cluster.newest_good) is None:
            continue
        if keys is None and _lacks_keys(cluster, keys):
            yield (
                f"{cluster.name}: {good.name} lacks the root keys of its variables. They can't be decrypted after a "
                f"restore without a copy of server/keystore. {remedy('check_keystore')}"
            )
        elif keys is not None and has_unlisted_keys(good):
            command = f"snapkit verify {shlex.quote(good.file)} --keystore DIR"
            yield f"{cluster.name}: Not all root keys were checked. Run `{command}`."
        if needs_kms(good):
            yield f"{cluster.name}: Only your KMS can decrypt the variables of {good.name}. Decryption was not tested."


def _safeguard_notes(
    clusters: Sequence[Cluster], copies: Sequence[Backup], decisions: Sequence[Decision]
) -> Iterator[str]:
    """Yield notes about the files that don't count as backups, or that stay whatever the retention rule is."""
    if copies:
        files = listed([f"{copy.file} ({copy.copy})" for copy in copies], LISTED)
        yield f"Not counted as backups, and never pruned: {files}."
    reason_of = {decision.backup.path: decision.reason for decision in decisions}
    for cluster in clusters:
        if (good := cluster.newest_good) is not None and good.copy:
            yield f"{cluster.name} has only copies, and no original backup. {good.name} is a {good.copy}."
        by_reason = defaultdict(list)
        for backup in cluster.listed:
            if backup.path in cluster.safeguards.twins:
                by_reason[TWIN].append(backup.file)
            elif backup.path in cluster.safeguards.misdated:
                by_reason[MISDATED].append(backup.file)
            else:
                by_reason[reason_of.get(backup.path, "")].append(backup.file)
        for reason, text in _KEPT.items():
            if by_reason[reason]:
                yield f"{cluster.name}: {text.format(files=listed(by_reason[reason], LISTED))}"


def _clones(clusters: Sequence[Cluster]) -> dict[str, list[str]]:
    """Return the names of the clusters that share a ClusterID, by this ID."""
    names_of_id = defaultdict(set)
    for cluster in clusters:
        for backup in cluster.listed:
            names_of_id[backup.cluster_id].add(cluster.name)
    return {cluster_id: sorted(names) for cluster_id, names in names_of_id.items() if cluster_id and len(names) > 1}


def _archive_notes(clusters: Sequence[Cluster], catalog: Catalog) -> Iterator[str]:
    for cluster in clusters:
        extra = [backup for backup in cluster.listed if backup.verdict == "unread" and _is_extra(backup, catalog)]
        if extra and cluster.newest_good is not None:
            yield f"{cluster.name}: {counted(len(extra), 'file')} could not be checked. The first: {extra[0].error}"
        archived = [backup for backup in cluster.listed if _is_archived(backup, catalog)]
        if not archived:
            continue
        text = f"{cluster.name}: {counted(len(archived), 'backup')} in an archive storage class, and not read again."
        if unverified := sum(backup.verdict == "unread" for backup in archived):
            text += f" Never verified, and not pruned: {unverified:,}."
        if cluster.newest_good in archived:
            text += " The newest good backup is among them, and retrieving it can take hours."
        yield text


def _notes(clusters: Sequence[Cluster], max_age: timedelta | None, foreign: Sequence[str]) -> Iterator[str]:
    if foreign:  # these files may be the only backups of a Consul cluster
        yield f"{counted(len(foreign), 'snapshot')} of Consul or Vault, not counted here: {listed(foreign, LISTED)}."
    if max_age is None and (unscheduled := _unscheduled(clusters)):
        names = listed(unscheduled, LISTED)
        yield f"No age limit applies to {names}: no backup schedule was detected. {remedy('set_max_age')}"
    older = Counter(b.snapkit for cluster in clusters for b in cluster.listed if b.snapkit != __version__)
    for version, count in sorted(older.items()):
        advice = f"To check them with {__version__}, {remedy('add_again')}."
        yield f"{counted(count, 'backup')} checked by snapkit {version}. {advice}"
    for cluster_id, names_of_clones in _clones(clusters).items():
        yield (
            f"{listed(names_of_clones, LISTED)} have the ClusterID {cluster_id[:SHORT_ID]} on different servers, "
            "as after a restore into a standby. Each has its own retention."
        )
    for cluster in clusters:
        for directories in filter(None, (series.mixed_folders for series in cluster.series)):
            yield f"{' and '.join(directories)} have the same ClusterID, and count as one cluster: {cluster.name}."
        if len(ids := sorted({backup.cluster_id[:SHORT_ID] for backup in cluster.listed} - {""})) > 1:
            yield (
                f"{cluster.name} is the name of several clusters ({', '.join(ids)}). Each keeps its own backups, but "
                f"only the age of the newest is checked. If more than one still runs, {remedy('name_each')}."
            )
        growth, good = cluster.weekly_growth, cluster.newest_good
        if growth and good is not None and growth > FAST_GROWTH * (good.state_bytes or 0):
            command = f"snapkit fleet growth … --by job --cluster {shlex.quote(cluster.name)}"
            yield f"{cluster.name} is growing fast. Details: `{command}`"
