"""Finds earlier states for `recover()`: a server's older Raft snapshots, and the entries of a Raft log."""

from __future__ import annotations

import io
from collections.abc import Sequence
from pathlib import Path

from snapkit import archive
from snapkit._internal.files import path_exists
from snapkit._internal.schema.codec import unpack
from snapkit._internal.time_units import MILLISECOND
from snapkit.analysis.log import Log
from snapkit.analysis.records.preserved_values import unknown_values
from snapkit.archive import copies
from snapkit.archive.discovery.listing import list_named
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.snapshot.edit import Edits, edited

EMPTY_STATE = b"\x80"  # a state.bin without records: its header is an empty msgpack map
#: Tables that other objects depend on: root keys for variables, and roles for tokens.
DEPENDENCIES = ("root_keys", "acl_roles")


def older_copies(snapshot: Snapshot) -> list[Path]:
    """Return the older Raft snapshots in the same data directory, newest first. Other snapshots have none."""
    source = Path(snapshot.meta.source)
    states = copies(source.parent).values() if snapshot.archive.kind == "raft directory" else ()
    if source not in states:
        return []
    in_order = [Path(state.source) for state in list_named(map(str, states))]
    return in_order[: in_order.index(source)][::-1]


def file_of(snapshot: Snapshot) -> str:
    """Return the path or URL by which a command can open a snapshot. A state from a log or a stream has none: ""."""
    source = snapshot.meta.source
    return source if "://" in source or path_exists(source) else ""


def open_from_log(log: Log, objects: Sequence[tuple[str, ...]], index: int, *, for_files: bool = False) -> Snapshot:
    """Open the newest state next to a log, with some objects as they were right after an entry.

    A job with unknown values is refused, unless it is written to a file, in which a person fills them in.
    """
    edits = Edits()
    for table in DEPENDENCIES:
        records = log.records(table, index)
        edits.records[table] = {tuple(map(str, key)): unpack(record) for key, record in records.items()}
    for table, *key in objects:
        record = log.record(table, *key, index=index)
        if table == "jobs" and not for_files and (unknown := unknown_values(record)):
            message = (
                f"The {' and '.join(unknown)} of job {'/'.join(key)} at index {index:,} are unknown. "
                "It kept those of its previous version, which the log lacks."
            )
            raise SnapshotError(message, "", "Write the job to a file with --to DIR, fill them in, and run that file.")
        edits.records.setdefault(table, {})[tuple(key)] = unpack(record)
    if log.snapshots:  # the last one is the newest
        base = log.snapshots[-1]
    else:
        base = open_snapshot(EMPTY_STATE)
    state = b"".join(edited(base, edits=edits))
    time = max((entry.time or 0 for entry in log._entries.values() if entry.index <= index), default=0)
    meta = {**archive.BARE_META, "ID": f"0-{index}-{time // MILLISECOND}", "Index": index}
    file = io.BytesIO()
    archive.write_to(file, meta, [state], len(state))
    return open_snapshot(file.getvalue())
