"""Puts open snapshots into the order in which a directory lists their files."""

from __future__ import annotations

from collections.abc import Iterable

from snapkit.archive.discovery.listing import Dated, oldest_first
from snapkit.snapshot.snapshot import Snapshot


def in_order_of_time(snapshots: Iterable[Snapshot]) -> list[Snapshot]:
    """Sort snapshots, the oldest first. Unlike the Raft index, this also orders those around a restore."""
    return oldest_first(snapshots, dated)


def dated(snapshot: Snapshot) -> Dated:
    return Dated(snapshot.meta.source, {**snapshot.archive.meta, "Index": snapshot.meta.index})
