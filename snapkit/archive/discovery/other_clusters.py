"""Tells the backups of another cluster from those of servers that have replaced the ones whose backups are read.

A restore keeps the cluster ID. So a different ID proves another cluster, but a clone has the ID of its original. Only
the times show a clone: it is saved alongside its original, whereas new servers take over from the old ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from datetime import timedelta

import msgpack

from snapkit._internal.schema.types import BY_TABLE
from snapkit.archive.discovery.listing import ListedBackup, state_chunks
from snapkit.archive.format.records import Framer
from snapkit.archive.io.spool import Spool
from snapkit.errors import SnapshotError

OTHER_SERVERS = "These backups are from other servers. To read them, specify their directory."
_MAX_LEAD = timedelta(days=1)  # Servers that are further ahead have taken over, even if they overlapped at first.


class OtherClusters:
    """Judges some unread backups against those that are read."""

    def __init__(self, read: Iterable[ListedBackup], unread: Iterable[ListedBackup]) -> None:
        self._own = sorted((backup for backup in read if backup.servers), key=lambda backup: backup.time)
        servers = frozenset[str]().union(*(backup.servers for backup in self._own))
        #: The unread backups that share no server with those that are read
        self.strangers = [each for each in unread if servers and each.servers and each.servers.isdisjoint(servers)]
        self._verdicts: dict[frozenset[str], bool] = {}
        self._own_id: str | None = None

    def __contains__(self, backup: ListedBackup) -> bool:
        """Whether a backup is known to be of another cluster. If the times don't show that, this reads two files."""
        if backup.servers not in self._verdicts:
            related = sorted((each for each in self.strangers if each.servers & backup.servers), key=lambda b: b.time)
            is_stranger = any(each.servers == backup.servers for each in related)
            self._verdicts[backup.servers] = is_stranger and (self._ran_alongside(related) or self._differs(related))
        return self._verdicts[backup.servers]

    def _ran_alongside(self, backups: Sequence[ListedBackup]) -> bool:
        first, last = self._own[0].time, self._own[-1].time
        return backups[0].time < last and first < backups[-1].time <= last + _MAX_LEAD

    def _differs(self, backups: Sequence[ListedBackup]) -> bool:
        if self._own_id is None:
            self._own_id = _cluster_id(self._own)
        return bool(self._own_id) and _cluster_id(backups) not in ("", self._own_id)


def _cluster_id(backups: Sequence[ListedBackup]) -> str:
    """Return the cluster ID in the newest intact one of some backups, or "". A header lacks it."""
    for backup in reversed(backups):
        framer = Framer()
        with suppress(SnapshotError, ValueError), closing(Spool(spills=not backup.encrypted)) as state:
            for chunk in state_chunks(backup.location):
                framer.write(chunk)
                state.write(chunk)
            framer.close()
            place = next(framer.index.values_of_type(BY_TABLE["cluster_metadata"].byte), None)
            record = None if place is None else msgpack.unpackb(state.bytes[place])
            return str(record.get("ClusterID", "")) if isinstance(record, dict) else ""
    return ""
