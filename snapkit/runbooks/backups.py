"""Lists the backups in a file, directory or URL by creation time, and groups them by cluster."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from snapkit.archive import created_time, describe, open_decrypted, read_meta
from snapkit.archive.age import Identity, IdentityError, IdentityMissingError
from snapkit.archive.locations import BackupAccess, Location, list_backups
from snapkit.errors import SnapshotError, SourceError
from snapkit.snapshot import open_snapshot

MAX_REMOTE = 50  # headers are read for this many of a bucket's newest objects; each takes a request


@dataclass(frozen=True, slots=True)
class Backup:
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


def newest_first(source: str, identity: Identity | None) -> list[Backup]:
    """Return the backups in a source, damaged ones included.

    Raises:
        SourceError: There is no backup.
        IdentityMissingError: A backup is encrypted, and there is no identity.
    """
    if "://" not in source:
        source = str(Path(source).expanduser())
    locations = list_backups([source], BackupAccess(os.urandom(32), identity))
    if not locations:
        raise SourceError(
            "There is no backup (*.snap or *.snap.age).", describe(source), "Check the parameter `backup`."
        )
    locations.sort(key=lambda location: location.modified or 0, reverse=True)
    if locations[0].remote:
        del locations[MAX_REMOTE:]
    return sorted((_read_header(location, identity) for location in locations), key=lambda b: b.time, reverse=True)


def _read_header(location: Location, identity: Identity | None) -> Backup:
    modified = datetime.fromtimestamp((location.modified or 0) / 10**9, UTC)
    layers: list[bool] = []
    try:
        with open_decrypted(location.address, identity, on_encrypted=lambda: layers.append(True)) as stream:
            meta = read_meta(stream)
    except (
        IdentityMissingError,
        IdentityError,
    ):  # Otherwise an older unencrypted backup would silently count as the newest.
        raise
    except (OSError, SnapshotError):  # `verify` reports the reason
        return Backup(location, modified, encrypted=bool(layers))
    servers = frozenset(str(server.get("ID")) for server in (meta.get("Configuration") or {}).get("Servers") or ())
    return Backup(location, created_time(str(meta.get("ID", ""))) or modified, servers, bool(layers))


def filter_by_cluster(backups: list[Backup], identity: Identity | None, live_id: str) -> list[Backup]:
    """Return the backups of the live cluster, or all if they are from one cluster. Otherwise raise an error.

    Backups with the same servers are from the same cluster, so only one of them is opened.
    """
    if len({backup.servers for backup in backups if backup.servers}) < 2:
        return backups
    cluster_of: dict[frozenset[str], str] = {}
    newest: dict[str, Backup] = {}
    in_use = set()
    for backup in backups:
        if backup.servers and backup.servers not in cluster_of:
            with suppress(SnapshotError), open_snapshot(backup.source, identity=identity) as snapshot:
                cluster = cluster_of[backup.servers] = snapshot.meta.cluster_id or "unknown"
                newest.setdefault(cluster, backup)
                if snapshot.records("jobs") or snapshot.records("variables"):
                    in_use.add(cluster)
    # After a total loss, the backup job may already have saved the new, empty cluster.
    candidates = in_use or set(newest)
    if live_id in candidates:
        candidates = {live_id}
    if len(candidates) > 1:
        files = "; ".join(f"{newest[cluster].name} of cluster {cluster[:8]}" for cluster in sorted(candidates))
        message = f"The backups are from several clusters. The newest are: {files}."
        raise SnapshotError(message, "", "Set `backup` to one file, or to a pattern such as `/backups/prod-*`.")
    others = {servers for servers, cluster in cluster_of.items() if cluster not in candidates}
    return [backup for backup in backups if backup.servers not in others]
