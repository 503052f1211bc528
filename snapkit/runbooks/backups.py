"""Lists the backups in a file, directory or URL by creation time, and selects those of one cluster."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import NamedTuple

from snapkit.archive import created_time, describe
from snapkit.archive.age import Identity, IdentityError, IdentityMissingError
from snapkit.archive.finding import find_backups, read_headers
from snapkit.archive.locations import BackupAccess, Location
from snapkit.archive.sniffing import Header
from snapkit.errors import SnapshotError, SourceError
from snapkit.parameters import expand_home
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH
from snapkit.snapshot import open_snapshot
from snapkit.snapshot.cluster_identity import ClusterIdentity, compare, lineages, server_ids


@dataclass(frozen=True, slots=True)
class ListedBackup:
    """A backup file, with the metadata from its header."""

    location: Location
    time: datetime  # when it was taken; if its header is damaged, when the file was modified
    servers: frozenset[str] = frozenset()  # the IDs of the servers at that time
    encrypted: bool = False

    @property
    def name(self) -> str:
        """The path or URL, without credentials."""
        return self.location.file

    @property
    def source(self) -> str:
        """The path or URL that opens it."""
        return self.location.address


def newest_first(
    source: str, identity: Identity | None, on_note: Callable[[str], object] = lambda note: None
) -> list[ListedBackup]:
    """Return the backups in a source, damaged ones included. `on_note` receives a sentence about the other files.

    Raises:
        SourceError: There is no backup.
        IdentityMissingError: A backup is encrypted, and there is no identity.
    """
    found = find_backups([expand_home(source)], BackupAccess(os.urandom(32), identity))
    on_note(found.note)
    headers = found.headers | read_headers([file for file in found.backups if file.path not in found.headers])
    files = [file for file in found.backups if headers[file.path].kind != "foreign"] or found.backups
    if not files:
        raise SourceError(f"There is no backup. {found.note}", describe(source), "Check the parameter `backup`.")
    files.sort(key=lambda file: file.modified or 0, reverse=True)
    backups = [_listed(file, headers[file.path]) for file in files]
    return sorted(backups, key=lambda backup: backup.time, reverse=True)


def _listed(file: Location, header: Header) -> ListedBackup:
    if isinstance(header.error, IdentityMissingError | IdentityError):
        raise header.error  # otherwise an older unencrypted backup would silently count as the newest
    modified = datetime.fromtimestamp((file.modified or 0) / 10**9, UTC)
    taken = created_time(str(header.meta.get("ID", "")))
    servers = server_ids(header.meta.get("Configuration", {}).get("Servers"))
    return ListedBackup(file, taken or modified, servers, header.is_age)


class _Content(NamedTuple):
    """What the newest backup of some servers shows about their cluster."""

    cluster_id: str
    is_in_use: bool  # whether it has jobs or variables


class _Cluster(NamedTuple):
    """The backups of one cluster."""

    backups: list[ListedBackup]  # the newest first
    identity: ClusterIdentity  # with all servers that it has had
    is_in_use: bool


def filter_by_cluster(
    backups: list[ListedBackup], identity: Identity | None, live_id: str, live_servers: frozenset[str] = frozenset()
) -> list[ListedBackup]:
    """Return the backups of the live cluster, or all if they are from one cluster. Otherwise raise an error.

    Backups whose cluster is unknown stay in the list, so that a damaged newest one is reported.
    """
    if len({backup.servers for backup in backups if backup.servers}) < 2:
        return backups
    live = ClusterIdentity(live_id, servers=live_servers, time=datetime.max.replace(tzinfo=UTC).timestamp())
    clusters = _clusters(backups, identity, live)
    # After a total loss, the backup job may already have saved the new, empty cluster.
    candidates = [cluster for cluster in clusters if cluster.is_in_use] or clusters
    # The servers decide, then the ID: the same servers have another ID after the restore of a foreign backup.
    candidates = [cluster for cluster in candidates if compare(cluster.identity, live) == "same"] or candidates
    candidates = [cluster for cluster in candidates if cluster.identity.cluster_id == live_id] or candidates
    if len(candidates) > 1:
        newest = [
            f"{cluster.backups[0].name} of cluster {cluster.identity.cluster_id[:CONFIRMATION_LENGTH]}"
            for cluster in candidates
        ]
        message = f"The backups are from several clusters. The newest are: {'; '.join(sorted(newest))}."
        raise SnapshotError(message, "", "Set `backup` to one file, or to a pattern such as `/backups/prod-*`.")
    others = {backup.source for cluster in clusters if cluster not in candidates for backup in cluster.backups}
    return [backup for backup in backups if backup.source not in others]


def _clusters(backups: list[ListedBackup], identity: Identity | None, live: ClusterIdentity) -> list[_Cluster]:
    """Group backups by cluster. The live cluster counts as one more moment: its servers have not been replaced."""
    contents: dict[frozenset[str], _Content] = {}  # only one backup of the same servers is opened
    for backup in backups:
        if backup.servers and backup.servers not in contents:
            with suppress(SnapshotError), open_snapshot(backup.source, identity=identity) as snapshot:
                is_in_use = bool(snapshot.records("jobs") or snapshot.records("variables"))
                contents[backup.servers] = _Content(snapshot.meta.cluster_id or "unknown", is_in_use)
    moments = {
        number: ClusterIdentity(contents[each.servers].cluster_id, servers=each.servers, time=each.time.timestamp())
        for number, each in enumerate(backups)
        if each.servers in contents
    }
    own = next((moment for moment in moments.values() if compare(moment, live) == "same"), None)
    if own is not None:
        moments[-1] = replace(live, cluster_id=own.cluster_id)
    clusters = []
    for lineage in lineages(moments):
        members = [backups[number] for number in reversed(lineage.keys) if number >= 0]
        servers = frozenset[str]().union(*(backup.servers for backup in members))
        cluster_id = contents[members[0].servers].cluster_id
        is_in_use = any(contents[backup.servers].is_in_use for backup in members)
        clusters.append(_Cluster(members, ClusterIdentity(cluster_id, servers=servers), is_in_use))
    return clusters
