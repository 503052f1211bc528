"""Tells a clone's backup from one that the cluster took before its servers were replaced.

Both have the cluster's ID, and none of its servers. But the cluster once had the state of its own backup. It got that
state through the Raft log, if its servers were replaced one at a time, or else through a restore.

A clone's backup passes if its servers' history can't be told from that: the cluster has overwritten all that the clone
has changed, and has also changed a server or reloaded its state since it passed the backup's index.
"""

from __future__ import annotations

import os
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from snapkit._internal.files import path_is_file
from snapkit.analysis.actions.discarded_backups import went_back
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.served import is_served_snapshot
from snapkit.errors import SnapshotError
from snapkit.restore.journal import newest_restore, read, state_of
from snapkit.restore.planning.journal_files import journal_files
from snapkit.restore.planning.preflight_inputs import AUTOPILOT, live_release, release
from snapkit.snapshot import Snapshot
from snapkit.snapshot.cluster_identity import server_ids
from snapkit.snapshot.release import is_newer_than_known

FROM_CLONE = (
    "The backup may be from a CLONE: it has this cluster's ID, but other servers, "
    "and the cluster's history does not lead through it."
)


def is_empty(live: Snapshot) -> bool:
    """Whether a cluster has nothing that a restore could destroy, as new servers after a total loss."""
    return not live.records("jobs") and not live.records("variables")


def has_id_but_other_servers(live: Snapshot, backup: Snapshot) -> bool:
    """Whether a backup is from a clone or from a predecessor. A restore copies the cluster's ID, but no server's."""
    saved, current = server_ids(backup.meta.servers), server_ids(live.meta.servers)
    has_same_id = bool(live.meta.cluster_id) and live.meta.cluster_id == backup.meta.cluster_id
    return has_same_id and bool(saved and current) and saved.isdisjoint(current)


def is_from_clone(client: Client, live: Snapshot, backup: Snapshot, folder: str | os.PathLike[str]) -> bool:
    """Whether a cluster in use never had the state of a backup with its ID. `folder` may have earlier journals."""
    if not has_id_but_other_servers(live, backup) or is_empty(live) or is_served_snapshot(client):
        return False
    has_other_history = _passed_index_on_own_servers(client, live, backup) or went_back(backup, live)
    return has_other_history and not _is_from_predecessor(live, backup, Path(folder))


def _passed_index_on_own_servers(client: Client, live: Snapshot, backup: Snapshot) -> bool:
    """Whether the cluster has neither changed a server nor been restored since it had the index of a backup.

    Snapshots lack Autopilot's settings, so the leader creates them again after each restore (establishLeadership in
    Nomad's nomad/leader.go). A later release may keep them.
    """
    index = backup.meta.index or 0
    if not 0 < (live.meta.configuration_index or 0) <= index or is_newer_than_known(release(live_release(client))):
        return False
    with suppress(ClusterError, KeyError, TypeError):
        return bool(0 < client.get(AUTOPILOT).value["CreateIndex"] <= index)
    return False


def _is_from_predecessor(live: Snapshot, backup: Snapshot, folder: Path) -> bool:
    """Whether a journal shows that the cluster was restored from the same servers, after they had taken this backup.

    The operator has then tried too early a backup first. A source that went on to save is no predecessor.
    """
    taken = backup.meta.taken
    for path in journal_files(folder):
        with suppress(SnapshotError, OSError, KeyError, TypeError):  # not a journal, or one without the servers
            entries = newest_restore(read(path)) if path_is_file(path) else ()
            if taken is None or state_of(entries) not in ("uploaded", "restored"):
                continue
            plan = entries[0].details["plan"]
            is_of_cluster = server_ids(live.meta.servers).intersection(plan["live"]["server_ids"])
            has_same_source = server_ids(backup.meta.servers).intersection(plan["archive"]["server_ids"])
            if is_of_cluster and has_same_source and taken < datetime.fromisoformat(entries[0].time):
                return True
    return False
