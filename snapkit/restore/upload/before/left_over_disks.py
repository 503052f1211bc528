"""Gives a second restore the saved disks that an earlier one could give to no allocation.

A restore of too early a backup removes the replicas that are newer, and their disks stay in `ID.keep`. A later backup
has these replicas again, but no state has their disks.
"""

from __future__ import annotations

from collections.abc import Iterator

from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.client.typed_reads import list_allocations
from snapkit.restore import journal
from snapkit.restore.planning.job_effect_prediction import node_name
from snapkit.restore.sticky_disks.disk_list import SavedDisk, merged
from snapkit.restore.upload.after.removed_allocations import wait_for_sticky_tasks
from snapkit.restore.upload.before.interrupted_restores import restores_with_disks
from snapkit.restore.upload.session import RestoreSession


def wait_for_left_over_disks(session: RestoreSession) -> list[SavedDisk]:
    """Return these disks, each with the backup's allocation that gets it, once their tasks have stopped."""
    run = session.run
    taken = session.sent.meta.taken
    found: list[SavedDisk] = []
    seen: set[tuple[str, str]] = set()  # the replicas of which a later restore has a newer disk
    for restore in restores_with_disks(run.find_client(), run.journal.path):
        if taken is None or restore.uploaded < taken or restore.journal.resolve() == run.journal.path.resolve():
            continue
        left_over = [disk for disk in restore.saved if not disk.target and disk.replica not in seen]
        disks = list(_with_targets(session, left_over))
        wait_for_sticky_tasks(session, disks, journal.read(restore.journal))
        found = merged(found, disks)
        seen.update(disk.replica for disk in restore.saved)
    return [disk for disk in found if disk.target]


def _with_targets(session: RestoreSession, disks: list[SavedDisk]) -> Iterator[SavedDisk]:
    """Yield the disks whose replicas run in the backup. A replica that the cluster has now has a newer disk."""
    if not disks:
        return
    current = [stub for stub in list_allocations(session.run.find_client()) if not stub.is_terminal]
    restored = ClusterState(session.sent)
    for target in restored.allocs:
        if not target.is_live or not target.has_sticky_disk or target.is_canary:
            continue
        replica = target.Namespace, target.Name
        node = node_name(target, restored)
        candidates = [disk for disk in disks if disk.replica == replica]
        running = [stub for stub in current if (stub.Namespace, stub.Name) == replica]
        if target.job.is_system:  # It has the same name on each node.
            candidates = [disk for disk in candidates if disk.node == node]
            running = [stub for stub in running if stub.NodeID == target.NodeID]
        # A further disk is that of a canary, or the source of a migration.
        candidates = [disk for disk in candidates if disk.source == target.ID] or candidates
        if len(candidates) == 1 and not running:
            yield candidates[0]._replace(to_node=node, target=target.ID)
