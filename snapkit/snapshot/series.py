"""Opens many snapshots of a cluster together, without keeping all their states in memory or in temporary files."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import ExitStack
from typing import Any

from snapkit.archive import Source
from snapkit.parameters import check_arguments
from snapkit.snapshot.compressed import RecentTables
from snapkit.snapshot.opening import open_snapshot
from snapkit.snapshot.snapshot import Snapshot

MAX_WHOLE_BYTES = 512 << 20  # of all states of a series. A larger series keeps only its last state uncompressed


@check_arguments(open_snapshot)
def enter_series(stack: ExitStack, sources: Iterable[Source | Snapshot], **options: Any) -> list[Snapshot]:
    """Open sources until the stack closes, each as `enter_snapshot()` does.

    In a large series, reading a table decompresses it, and only the most recent tables stay in memory. So go through
    the snapshots once for each question, and do not keep the tables of all of them.
    """
    series = SeriesOpener()
    return [
        source if isinstance(source, Snapshot) else series.add(stack.enter_context(open_snapshot(source, **options)))
        for source in sources
    ]


class SeriesOpener:
    """Compresses the earlier snapshots of a series while the later ones are opened."""

    def __init__(self) -> None:
        self._whole: list[Snapshot] = []
        self._bytes = 0
        self._recent = RecentTables()

    def add(self, snapshot: Snapshot) -> Snapshot:
        """Add a snapshot that was just opened, and return it."""
        self._bytes += snapshot.meta.size
        while self._whole and self._bytes > MAX_WHOLE_BYTES:
            self._whole.pop()._compress(self._recent)
        self._whole.append(snapshot)
        return snapshot
