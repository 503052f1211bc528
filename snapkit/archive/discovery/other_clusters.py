"""Tells the backups of another cluster from those of servers that have replaced the ones whose backups are read.

A restore keeps the cluster ID. So a different ID proves another cluster, but a clone has the ID of its original. Only
the times show a clone: it is saved alongside its original, whereas new servers take over from the old ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from datetime import timedelta
from functools import cache, cached_property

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
        self._related = cache(self._find_related)
        self._is_other = cache(self._judge)

    def __contains__(self, backup: ListedBackup) -> bool:
        """Whether a backup is known to be of another cluster. If the times don't show that, this reads two files."""
        return self._is_other(backup.servers)

    def can_ignore(self, backup: ListedBackup) -> bool:
        """Whether it is of another cluster, and not of one that has taken over, as after a rebuild without a backup."""
        if not (related := self._related(backup.servers)):
            return False
        last = self._own[-1].time
        has_taken_over = related[0].time > last and related[-1].time > last + _MAX_LEAD
        return not has_taken_over and backup in self

    def _find_related(self, servers: frozenset[str]) -> list[ListedBackup]:
        """Return the backups that share one of a stranger's servers, the oldest first. Empty for other servers."""
        related = [each for each in self.strangers if each.servers & servers]
        return sorted(related, key=lambda each: each.time) if any(each.servers == servers for each in related) else []

    def _judge(self, servers: frozenset[str]) -> bool:
        if not (related := self._related(servers)):
            return False
        first, last = self._own[0].time, self._own[-1].time
        if related[0].time < last and first < related[-1].time <= last + _MAX_LEAD:  # They ran alongside.
            return True
        return bool(self._own_id) and _cluster_id(related) not in ("", self._own_id)

    @cached_property
    def _own_id(self) -> str:
        return _cluster_id(self._own)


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
