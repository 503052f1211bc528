"""Rebuilds the state of a day from a recorded Raft log."""

from __future__ import annotations

from pathlib import Path

import snapkit
from tests._internal.raftlog.servers import data_directory, snapshot_path
from tests.conftest import ORACLES

RECORDED = ORACLES / "rebuilt"
KEPT = [("v2.0.5", "tuesday", None), ("v2.0.5-wal", "wednesday", None), ("v2.0.5-wal-short", "thursday", "monday")]


def rebuild_day(server: str, day: str, base: str | None, target: Path) -> None:
    with snapkit.open(snapshot_path(server, day)) as saved:
        index = saved.meta.index
    start = None if base is None else snapshot_path(server, base)
    result = snapkit.rebuild(data_directory(server), target, index=index, base=start, overwrite=True)
    assert result.index == index
