"""Reports the disk usage of a server's data directory: log entries, free pages and Raft snapshots."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import pandas as pd

from snapkit._internal.display.frames import typed_frame
from snapkit._internal.display.text import key_text
from snapkit._internal.files import open_regular, path_exists, path_is_dir, path_is_file, read_errors
from snapkit._internal.raftlog.boltdb import BoltFile
from snapkit._internal.raftlog.entries import Entry, LogScan
from snapkit._internal.raftlog.requests import RequestType, fields_of, request_type_of
from snapkit.analysis.log.written_objects import DELETIONS, ObjectWrite, objects_of
from snapkit.archive import copies
from snapkit.archive.data_directory import DataDirectory
from snapkit.errors import SnapshotError

#: What determines the size of each part.
REMEDIES = {
    "log: entries in a snapshot": "raft_trailing_logs sets how many Nomad retains.",
    "log: newer entries": "raft_snapshot_threshold sets how many trigger the next snapshot.",
    "log: free pages": "BoltDB reuses this space but never releases it.",
    "log: preallocated": "BoltDB grows in steps, and uses this space next.",
    "log: page overhead": "It shrinks with the entries.",
    "log: preallocated or deleted": "A WAL has segments of 64 MiB, and deletes only whole ones.",
    "snapshots": "Nomad retains the two newest snapshots.",
    "unfinished snapshots": "Nomad never loads the directories raft/snapshots/*.tmp.",
    "other files": "A raft.db.migrated.* is the log from before a migration to the WAL.",
}


class DiskUsage(NamedTuple):
    """The disk usage of a data directory. Each frame is sorted by size, and Share is a fraction of its total."""

    parts: pd.DataFrame  # by Part: Bytes, Share, Remedy. They add up to the size of the server's files
    types: pd.DataFrame  # the log's entries by Type: Entries, Bytes, Share
    objects: pd.DataFrame  # the same by Table and Key, and Deleted: whether the log's last write deleted the object
    notes: tuple[str, ...]  # warnings about data that could not be read


@dataclass
class _Totals:
    """The bytes and the number of entries of each group."""

    sizes: Counter[tuple[str, ...]] = field(default_factory=Counter)
    counts: Counter[tuple[str, ...]] = field(default_factory=Counter)

    def add(self, group: tuple[str, ...], size: int) -> None:
        self.sizes[group] += size
        self.counts[group] += 1

    def frame(self, *names: str) -> pd.DataFrame:
        total = self.sizes.total() or 1
        rows = [(*group, self.counts[group], size, size / total) for group, size in self.sizes.most_common()]
        columns = dict.fromkeys(names, "str") | {"Entries": "Int64", "Bytes": "Int64", "Share": "Float64"}
        return typed_frame(columns, rows).set_index(list(names))


def disk_usage(directory: DataDirectory) -> DiskUsage:
    """Read a data directory once, and return its disk usage."""
    states = directory.raft / "snapshots"
    saved_index = max(copies(states), default=0)
    parts: Counter[str] = Counter()
    types, objects, scan = _Totals(), _Totals(), LogScan()
    deleted: dict[tuple[str, ...], bool] = {}
    for log in directory.logs[:1]:
        for entry in scan.entries(log):
            size, request = len(entry.data), request_type_of(entry)
            parts["log: newer entries" if entry.index > saved_index else "log: entries in a snapshot"] += size
            types.add((request.name if request else entry.log_type,), size)
            writes = _object_writes(entry, request)
            for number, write in enumerate(writes):
                group = write.table, key_text(write.key)
                objects.add(group, size // len(writes) + (number < size % len(writes)))
                if request is None or request.name != "ApplyPlanResults":
                    deleted[group] = write.action in DELETIONS
        parts.update(_unused_bytes(log, parts.total()))
    unfinished = sum(map(_size_on_disk, states.glob("*.tmp")))
    parts.update({"snapshots": _size_on_disk(states) - unfinished, "unfinished snapshots": unfinished})
    is_complete = directory.raft.name == "raft" and path_exists(directory.server / "node-id")
    parts["other files"] = _size_on_disk(directory.server if is_complete else directory.raft) - parts.total()
    rows = [(part, size, size / parts.total(), REMEDIES[part]) for part, size in parts.most_common() if size > 0]
    by_part = typed_frame({"Part": "str", "Bytes": "Int64", "Share": "Float64", "Remedy": "str"}, rows)
    by_object = objects.frame("Table", "Key")
    by_object["Deleted"] = pd.array([deleted.get(group, False) for group in by_object.index], dtype="boolean")
    notes = tuple(each.message for each in scan.damage)
    return DiskUsage(by_part.set_index("Part"), types.frame("Type"), by_object, notes)


def _object_writes(entry: Entry, request: RequestType | None) -> list[ObjectWrite]:
    """Return the objects among which the bytes of an entry are divided."""
    if request is not None:
        with suppress(SnapshotError, KeyError, TypeError, ValueError):
            fields = fields_of(entry)
            if request.name == "ApplyPlanResults" and "Job" in fields:  # most of a plan is a copy of its job
                request = request._replace(table="jobs", field="Job")
            return list(objects_of(request, fields))
    return [ObjectWrite("", (), "")]


def _unused_bytes(log: Path, in_entries: int) -> dict[str, int]:
    """Return the bytes of a log that are not in entries."""
    rest = _size_on_disk(log) - in_entries
    if path_is_dir(log):
        return {"log: preallocated or deleted": rest}
    with read_errors(log), open_regular(log) as stream:
        file = BoltFile(stream)
        free = file.free
    if free is None:
        return {"log: page overhead": rest}
    pages = file.metas[0].pages
    unused = {
        "log: free pages": free.count(1, 0, pages) * file.page_size,
        "log: preallocated": max(0, file.size - pages * file.page_size),
    }
    return unused | {"log: page overhead": rest - sum(unused.values())}


def _size_on_disk(path: Path) -> int:
    """Return the size in bytes of a file, or of all files in a directory."""
    total = 0
    for each in [path, *path.rglob("*")]:
        with suppress(OSError):  # a running server has just deleted it
            if path_is_file(each) and not each.is_symlink():
                total += each.stat().st_size
    return total
