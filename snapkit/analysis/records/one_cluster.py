"""Rejects inputs that belong to different clusters."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot


class ClusterSource(Protocol):
    """An input that may have a cluster ID, such as a Raft log."""

    @property
    def cluster_id(self) -> str | None: ...

    @property
    def source(self) -> str: ...


def require_one_cluster(snapshots: Iterable[Snapshot], log: ClusterSource | None = None) -> None:
    """Raise if two snapshots, or a snapshot and a log, have different cluster IDs."""
    clusters = {s.meta.cluster_id: s.meta.source for s in snapshots if s.meta.cluster_id is not None}
    if log is not None and log.cluster_id is not None:
        clusters.setdefault(log.cluster_id, log.source)
    if len(clusters) > 1:
        (id_a, source_a), (id_b, source_b), *_ = clusters.items()
        message = f"{source_a} and {source_b} are from different clusters ({id_a} and {id_b})."
        raise SnapshotError(message, "", "Use snapshots from the same cluster.")
