"""Decides which unread backups make a check incomplete, and which need not be read."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit.investigate.fleet.backup_metadata import Backup
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.fleet.cluster_backups import Cluster
from snapkit.investigate.fleet.nightly_check_output import LISTED


def read_errors(clusters: Sequence[Cluster], catalog: Catalog) -> list[str]:
    """Return an error for each backup that should have been read."""
    errors = []
    for cluster in clusters:
        errors += [backup.error for backup in _unread_backups(cluster, catalog)]
    if len(errors) > LISTED:
        return [*errors[:LISTED], f"{len(errors) - LISTED:,} more files could not be read."]
    return errors


def _unread_backups(cluster: Cluster, catalog: Catalog) -> list[Backup]:
    """Return the backups that should have been read. Some need not be, if the cluster has a good backup."""
    unread = [backup for backup in cluster.listed if backup.verdict == "unread"]
    if cluster.newest_good is None:
        return unread
    return [backup for backup in unread if not is_archived(backup, catalog) and not is_extra(backup, catalog)]


def is_archived(backup: Backup, catalog: Catalog) -> bool:
    """Whether a backup is listed, and in an archive storage class."""
    try:
        return catalog.location(backup).archived
    except KeyError:  # it was deleted, or the listing failed
        return False


def is_extra(backup: Backup, catalog: Catalog) -> bool:
    """Whether a file that can't be read only looks like a backup, such as a copy that is encrypted with GnuPG."""
    header = catalog._inventory.found.headers.get(backup.path)
    if header is None or header.kind != "opaque" or backup.path not in catalog._inventory.by_path:
        return False
    return catalog.location(backup).found_by == "content"
