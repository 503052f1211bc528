"""Advice for errors that point to another kind of incident."""

from __future__ import annotations

from snapkit._internal.procedures import START_EMPTY_SERVER
from snapkit.client.cluster_errors import ClusterTimeoutError, NoLeaderError, NoRouteError
from snapkit.errors import SnapshotError


def without_leader(current: str) -> str:
    """Return the advice for a cluster without a leader. `current` is the name of the runbook that shows it."""
    sentences = ["An election takes less than a minute."]
    if current != "lost-quorum":
        sentences.append("If half of the servers or more are permanently lost, use the runbook lost-quorum.")
    sentences.append("If the servers are new, start all of them.")
    return " ".join(sentences)


def _without_server(current: str) -> str:
    sentences = ["Check `address`, or try another server."]
    if current != "server-will-not-start":
        sentences.append("If Nomad exits at startup, use the runbook server-will-not-start.")
    sentences.append(_without_disks(current))
    return " ".join(sentences)


def _without_disks(current: str) -> str:
    if current == "restore-cluster":
        return f"If all servers have lost their disks, first start empty ones. {START_EMPTY_SERVER.reference}"
    return "If all servers have lost their disks, start new ones as the runbook restore-cluster describes."


def with_next_runbook(error: SnapshotError, current: str) -> str:
    """Return the text of an error. If it points to another kind of incident, the advice names that runbook."""
    if isinstance(error, NoLeaderError):
        return str(SnapshotError(error.message, error.place, without_leader(current)))
    if isinstance(error, NoRouteError):
        return str(SnapshotError(error.message, error.place, _without_server(current)))
    if not isinstance(error, ClusterTimeoutError):
        return str(error)
    sentences = [str(error)]
    if current != "lost-quorum":
        sentences.append("If the server is down, use the runbook lost-quorum.")
    sentences.append(_without_disks(current))
    return " ".join(sentences)
