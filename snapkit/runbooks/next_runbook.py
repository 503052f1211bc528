"""Advice for errors that point to another kind of incident."""

from __future__ import annotations

from snapkit.client.cluster_errors import ClusterTimeoutError, NoLeaderError, NoRouteError
from snapkit.errors import SnapshotError

NO_LEADER = (
    "An election takes less than a minute. If half of the servers or more are permanently lost, use the runbook "
    "lost-quorum. If the servers are new, start all of them."
)
NO_SERVER = (
    "Check `address`, or try another server. If Nomad exits at startup, use the runbook server-will-not-start. "
    "If all servers have lost their disks, start new ones as the runbook restore-cluster describes."
)


def with_next_runbook(error: SnapshotError) -> str:
    """Return the text of an error. If it points to another kind of incident, the advice names that runbook."""
    if isinstance(error, NoLeaderError):
        return str(SnapshotError(error.message, error.place, NO_LEADER))
    if isinstance(error, NoRouteError):
        return str(SnapshotError(error.message, error.place, NO_SERVER))
    if isinstance(error, ClusterTimeoutError):
        return f"{error} If the server is down, use the runbook lost-quorum, or restore-cluster if all disks are lost."
    return str(error)
