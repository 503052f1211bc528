"""Deletes the backups that `retention_decisions.py` does not keep, unless that is unsafe."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime

from snapkit._internal.display.text import counted
from snapkit._internal.remedies import remedy
from snapkit.errors import SnapshotError
from snapkit.investigate.fleet.backup_metadata import Backup
from snapkit.investigate.fleet.backup_reader import Task, read_backup
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.fleet.cluster_backups import Cluster
from snapkit.investigate.fleet.cluster_grouping import clusters_of
from snapkit.investigate.fleet.exempt_files import bundles, exempt_files
from snapkit.investigate.fleet.missing_root_keys import missing_keys
from snapkit.investigate.fleet.retention import Keep
from snapkit.investigate.fleet.retention_decisions import Decision, decide, managed_part


@dataclass
class Pruning:
    """What was deleted, or would be."""

    removed: list[Backup] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)  # why other backups stay, although the rule does not keep them
    notes: list[str] = field(default_factory=list)


def decide_all(catalog: Catalog, clusters: Sequence[Cluster], keep: Keep, now: datetime) -> list[Decision]:
    """Return the retention decisions. Exempt files can protect others, but replace none.

    So a backup is removed only if the rule removes it both with and without them.
    """
    links = catalog.links
    decisions: list[Decision] = []
    for cluster in clusters:
        decisions += decide(cluster, keep, links)
    exempt = exempt_files(catalog)
    if not exempt:
        return decisions

    chosen: set[str] = set()
    for cluster in clusters:
        chosen.update(backup.path for backup in cluster.backups)
    kept: dict[str, Decision] = {}
    for left_out in dict.fromkeys([bundles(catalog), frozenset(exempt)]):
        if not left_out:
            continue
        others = [backup for path, backup in catalog.known.backups.items() if path not in left_out]
        for cluster in clusters_of(others, catalog.known.names, chosen, now, keep):
            for decision in decide(cluster, keep, links):
                if decision.keep:
                    kept[decision.backup.path] = decision
    for backup, _, _ in decisions:
        if backup.path in exempt:
            kept[backup.path] = Decision(backup, True, exempt[backup.path])
    return [kept.get(decision.backup.path, decision) for decision in decisions]


def prune_all(
    catalog: Catalog,
    clusters: Sequence[Cluster],
    decisions: Sequence[Decision],
    keys: Collection[str] | None,
    *,
    dry_run: bool,
) -> Pruning:
    """Delete the backups that the decisions don't keep. A dry run stops at the same refusals, and reads no file."""
    unwanted = {decision.backup.path for decision in decisions if not decision.keep}
    pruning = Pruning()
    versions = 0  # removed backups that the storage retains
    for series in _managed_series(catalog, clusters):
        to_remove = [backup for backup in series.backups if backup.path in unwanted]
        refusal = _refusal_error(series, to_remove, keys)
        if refusal is not None:
            pruning.errors.append(str(refusal))
            continue
        good = series.newest_good
        if good is None or not to_remove:
            continue
        if not dry_run and (failure := _why_not_restorable(good, catalog)):
            pruning.errors.append(str(failure))
            continue
        for backup in to_remove:
            try:
                if not dry_run and catalog.location(backup).remove():
                    versions += 1
            except SnapshotError as error:
                pruning.errors.append(str(error))
            else:
                pruning.removed.append(backup)
    if versions:
        pruning.notes.append(
            f"The bucket has versioning, and keeps {counted(versions, 'removed backup')} as noncurrent versions, "
            "with all their secrets. To delete them, add a lifecycle rule that expires noncurrent versions."
        )
    return pruning


def _managed_series(catalog: Catalog, clusters: Sequence[Cluster]) -> list[Cluster]:
    """Return the backups to which the rule applies, for each ClusterID."""
    exempt = exempt_files(catalog)
    managed = []
    for cluster in clusters:
        for series in cluster.series:
            part = managed_part(series)
            backups = tuple(backup for backup in part.backups if backup.path not in exempt)
            managed.append(replace(part, backups=backups))
    return managed


def _refusal_error(series: Cluster, to_remove: Sequence[Backup], keys: Collection[str] | None) -> SnapshotError | None:
    """Return why no backup of a ClusterID may be removed, as far as the metadata shows."""
    if directories := series.mixed_folders or series.numbered_tiers(to_remove):
        message = f"No backups of {series.name} were removed: {' and '.join(directories)} have the same ClusterID"
        return SnapshotError(message, "", remedy("separate_stores"))
    good = series.newest_good
    if to_remove and good is not None and keys is not None and missing_keys(good, keys):
        message = "A root key of the newest good backup is missing, so nothing was removed"
        return SnapshotError(message, good.file, "Copy server/keystore from a server again")
    return None


def _why_not_restorable(good: Backup, catalog: Catalog) -> SnapshotError | None:
    """Return why the newest good backup can't replace older ones now. It is read again, unless this check read it."""
    if good in catalog.read_now:
        return None
    reread = read_backup(Task(catalog.location(good))).backup
    if reread.verdict == "unread":
        return SnapshotError("The newest good backup can't be read now, so nothing was removed", "", reread.error)
    if reread.verdict != "ok" or reread.cluster_id != good.cluster_id:
        message = "The newest good backup is damaged now, so nothing was removed"
        return SnapshotError(message, good.file, "Run the check with --again. In Python, pass again=True")
    return None
