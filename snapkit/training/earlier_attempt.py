"""Moves the journals and snapshots of an earlier attempt at the drill out of the way of the next attempt.

A restore never overwrites its journal or its safety snapshot, and the cluster of that attempt no longer exists. Only
files of the course's own cluster are moved, so the journal of a real restore stays where its commands look for it.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from snapkit._internal.files import path_is_file
from snapkit.errors import SnapshotError
from snapkit.restore.journal import read
from snapkit.snapshot import open_snapshot


def files_of_attempt(backups: Collection[Path], cluster_id: str, folder: Path, notebooks: Path) -> list[Path]:
    """Return the files that an attempt has left in the drill's `folder`, or in the directory of the `notebooks`."""
    journals = [
        path
        for path in {*folder.rglob("*"), *notebooks.iterdir()}
        if path.suffix not in (".snap", ".ipynb") and path_is_file(path) and _cluster_of_journal(path) == cluster_id
    ]
    saves = set(folder.rglob("*.snap"))
    for journal in journals:
        saves.update(path for path in journal.parent.glob("*.snap") if path.name.startswith(f"{journal.stem}-"))
    return journals + [path for path in saves.difference(backups) if cluster_of_snapshot(path) == cluster_id]


def _cluster_of_journal(path: Path) -> object:
    with suppress(SnapshotError, OSError):  # not a journal
        return read(path)[0].details.get("cluster")
    return None


def cluster_of_snapshot(path: Path) -> str | None:
    with suppress(SnapshotError), open_snapshot(path) as snapshot:
        return snapshot.meta.cluster_id
    return None
