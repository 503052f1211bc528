"""Names who can read the secrets of a task while its sticky disk is saved.

The script makes the allocation's directory a link. Newer clients resolve that link in the path that a request asks
for, but not in the paths that they protect, so `read-fs` then includes TASK/secrets and TASK/private.

The link has no safe replacement. Nomad renders templates and checks Docker's volumes within the directory that it
serves, so a further link that hides the secrets also fails the task at its next template. With mounts, Nomad could not
hand the disk over, which it does by renaming.
Source: sanitizePath and Move in Nomad's client/allocdir/alloc_dir.go.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from snapkit._internal.display.text import listed
from snapkit._internal.model.nodes import Node
from snapkit.analysis.access.readers import file_readers
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.errors import SnapshotError
from snapkit.findings import Finding
from snapkit.restore.messages import CHECKS
from snapkit.restore.planning.job_effect_prediction import MAX_LISTED
from snapkit.restore.planning.job_effect_types import JobEffect
from snapkit.restore.planning.preflight_inputs import release
from snapkit.snapshot import Snapshot

_EXPOSES_SINCE = (2, 0, 6)
_BACKPORTS = ((1, 10, 16), (1, 11, 10))


def exposure_findings(
    live: Snapshot, backup: Snapshot, jobs: Sequence[JobEffect], server_release: str = ""
) -> Iterator[Finding]:
    """Yield a warning for each namespace in which a save lets somebody read secrets."""
    at_risk = [job for job in jobs if job.disks or job.possible_disks]
    if not at_risk:
        return
    now = ClusterState(live)
    exposing = {node.ID for node in now.nodes.values() if _exposes(_version_of(node))}
    # A client that new servers have not seen may have been upgraded since the backup, as far as the servers.
    has_exposing_client = any(
        node.ID in exposing if node.ID in now.nodes else _exposes(_version_of(node)) or _exposes(server_release)
        for node in (*now.nodes.values(), *ClusterState(backup).nodes.values())
        if not node.is_terminal
    )
    by_namespace = defaultdict(list)
    for job in at_risk:
        holders = [now.allocs_by_id.get(disk.allocation) for disk in job.disks if disk.save != "gone"]
        may_have_moved = job.possible_disks and has_exposing_client
        if may_have_moved or any(alloc and alloc.NodeID in exposing for alloc in holders):
            by_namespace[job.namespace].append(job.id)
    for namespace, names in by_namespace.items():
        try:  # The backup's tokens work from the upload until the client has removed the allocation.
            readers = file_readers((live, backup), namespace, live.meta.taken)
        except SnapshotError:  # A corrupt record may be the reason for the restore.
            readers = ["each token with read-fs"]
        if readers:
            message = (
                "From the save until `cancel` or the removal of the allocations, the SECRETS of "
                f"{listed(names, MAX_LISTED)} can be read with read-fs by: {listed(readers, MAX_LISTED)}."
            )
            yield CHECKS["preflight.secrets-exposed"].finding(f"namespace {namespace}", message)


def _version_of(node: Node) -> str:
    return node.attributes.get("nomad.version", "")


def _exposes(version: str) -> bool:
    """Whether a client of this version serves the secrets behind a link. One of an unknown version may."""
    number = release(version)
    first = next((backport for backport in _BACKPORTS if backport[:2] == number[:2]), _EXPOSES_SINCE)
    return not number or number >= first
