"""Tells whether a backup is from the cluster into which objects are recovered.

Only a snapshot has the cluster's ID. Its download is slow, displaces a snapshot on the leader, and would not tell a
wrong cluster from a rebuilt one. So servers and root keys decide. A clone has the same root keys, so the state is
downloaded after all if the backup of other servers would replace an object.
"""

from __future__ import annotations

import os

from snapkit._internal.display.html import plain_line
from snapkit._internal.time_units import unix_nanoseconds
from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError
from snapkit.client.served import is_served_snapshot
from snapkit.client.typed_reads import list_jobs
from snapkit.errors import SnapshotError
from snapkit.restore.objects.recovery_result import Origin
from snapkit.restore.planning.clone_check import FROM_CLONE, is_from_clone
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH
from snapkit.snapshot import Snapshot
from snapkit.snapshot.cluster_identity import server_ids

OTHER_SERVERS = "The backup was taken on other servers. That is expected if you have rebuilt or replaced them since."
UNKNOWN = "It could not be checked whether the backup is from this cluster. Check the address and the backup."
_ADVICE = "Unless you mean to copy its objects there, check the address and the backup."


def origin_of(
    client: Client, snapshot: Snapshot, replaces: bool = False, folder: str | os.PathLike[str] = "."
) -> Origin:
    """Return what to say about a backup from other servers. If the token may not read the servers, that is nothing.

    `replaces`: whether the recovery would replace a live object. `folder` may have the journals of earlier restores.
    """
    meta = snapshot.meta
    saved_servers = server_ids(meta.servers)
    origin = Origin()
    try:
        live_servers = server_ids(client.get("/v1/operator/raft/configuration", stale=True).value["Servers"])
        if live_servers & saved_servers or is_served_snapshot(client):  # Its server has a random ID.
            return origin
        origin = Origin(note=OTHER_SERVERS if saved_servers else "")
        if not _ran_side_by_side(client, snapshot):
            if replaces and saved_servers:
                with client.snapshot() as live:
                    if is_from_clone(client, live, snapshot, folder):
                        return Origin(f"{FROM_CLONE} {_ADVICE}")
            return origin
        if _is_standby(client, snapshot, replaces):
            return origin
    except PermissionDeniedError:  # A team's token would get the same doubt about each of its own backups.
        return origin
    except (SnapshotError, AttributeError, KeyError, TypeError):
        return Origin(note=UNKNOWN)
    cluster = f" ({meta.cluster_id[:CONFIRMATION_LENGTH]})" if meta.cluster_id else ""
    fact = f"The backup is from ANOTHER CLUSTER{cluster} than the one at {client.address}."
    return Origin(plain_line(f"{fact} {_ADVICE}"))


def _is_standby(client: Client, snapshot: Snapshot, replaces: bool) -> bool:
    """Whether the cluster has no jobs or variables, except those that an earlier recovery may have begun with."""
    written = {("jobs", job.key): job.SubmitTime for job in list_jobs(client) if not job.ParentID}
    for variable in client.get("/v1/vars", namespace="*").value or ():
        written["variables", (variable["Namespace"], variable["Path"])] = variable["CreateTime"]
    if not written:
        return True
    if replaces or snapshot.meta.taken is None:
        return False
    taken = unix_nanoseconds(snapshot.meta.taken)
    return all(time > taken and key in snapshot.records(table) for (table, key), time in written.items())


def _ran_side_by_side(client: Client, snapshot: Snapshot) -> bool:
    """Whether the cluster shares no root key with a backup, although it has one that is older than the backup.

    Its own backup would have that key, and a cluster that was rebuilt since has only newer ones.
    """
    meta = snapshot.meta
    saved = {key[0] for table in ("root_keys", "root_key_meta") for key in snapshot.records(table)}
    if not saved:
        return False
    # A bare state.bin has no time, so a rebuilt cluster can count too.
    field, limit = ("CreateTime", unix_nanoseconds(meta.taken)) if meta.taken else ("CreateIndex", meta.index or 0)
    created = {key["KeyID"]: key[field] for key in client.get("/v1/operator/keyring/keys", stale=True).value}
    return saved.isdisjoint(created) and any(each < limit for each in created.values())
