"""Compares the disks of surviving servers with the newest backup. A server may have failed long before the others."""

from __future__ import annotations

from typing import NamedTuple

from snapkit.archive.discovery.listing import ListedBackup
from snapkit.errors import SnapshotError
from snapkit.restore.newest_backup_of_cluster import filter_by_cluster
from snapkit.runbooks.runbook import Runbook
from snapkit.snapshot.cluster_identity import ClusterIdentity, compare


class BackupComparison(NamedTuple):
    """Whether a backup has entries that the servers lack."""

    text: str
    backup: ListedBackup | None = None  # the newest intact one of this cluster
    is_newer: bool | None = None  # None if there is no such backup, or if a later one was skipped


def compare_with_backups(run: Runbook, index: int, servers: frozenset[str]) -> BackupComparison:
    """Compare the last Raft index of some servers, given by their IDs, with the parameter `backup`."""
    if run.practice or not run.backup:
        return BackupComparison("To check whether a backup is newer, set `backup`, and run all cells again.")
    try:
        backups = filter_by_cluster(run.list_backups(), run.identity, run.cluster_id, servers)
        backup, _, _ = run.newest_good(backups)
        with run.open_backup(backup) as state:
            origin = ClusterIdentity(state.meta.cluster_id or "", servers=backup.servers)
            backup_index = state.meta.index or 0
    except SnapshotError as error:  # The servers can be recovered without a backup.
        return BackupComparison(f"No backup was compared. {error}")
    has_same_id = origin.cluster_id == run.cluster_id != ""
    if not has_same_id and compare(origin, ClusterIdentity(servers=servers)) != "same":
        return BackupComparison(f"`{backup.name}` was not compared, because nothing shows that it is of this cluster.")
    skipped = "".join(f" {each} It may be newer." for each in run._skipped_backups[:1])
    if backup_index > index:
        text = f"`{backup.name}` is newer: it has entry {backup_index:,}.{skipped}"
        return BackupComparison(text, backup, is_newer=True)
    if skipped:
        return BackupComparison(f"`{backup.name}` has no later entry.{skipped}", backup)
    return BackupComparison(f"`{backup.name}` is not newer.", backup, is_newer=False)
