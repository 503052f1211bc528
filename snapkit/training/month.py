"""Generates a month of nightly backups with typical problems from the sample week, for notebook 6.

Each night has the state of a day in `data/nightly/intrusion`. The writes of that day are moved, with their times and
Raft indexes, to the day before the first night that has them. So each write lies between the two backups around it.
"""

from __future__ import annotations

import io
import os
import uuid
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

from snapkit._internal.bundled import shared
from snapkit._internal.files import atomic, path_exists
from snapkit._internal.parameters import normalize_arguments
from snapkit._internal.schema.codec import moment_field
from snapkit._internal.schema.types import TYPES, RecordType
from snapkit._internal.time_units import DAY, HOUR, MILLISECOND, MINUTE, unix_nanoseconds
from snapkit.archive.model import created_milliseconds
from snapkit.archive.reading import read_meta
from snapkit.archive.writing import write_to
from snapkit.errors import SnapshotError
from snapkit.snapshot import open_snapshot
from snapkit.snapshot.edit import Edits, Record, edited
from snapkit.training.moved_times import as_go_time, with_times

FIRST = unix_nanoseconds(datetime(2026, 11, 1, 2, tzinfo=UTC))
#: The nights in which the cluster has the state of each sample.
STATES = {
    "monday": range(1, 10),
    "tuesday": range(10, 17),
    "wednesday": range(17, 20),
    "thursday": (20, *range(22, 31)),
    "friday": (21,),
}
MISSING = (13, 14)  # the backup host was down
TRUNCATED = (29, 30)  # its disk was full
LEAK = 12  # from this night on, evaluations are not garbage-collected
LEAKED_PER_NIGHT = 60
LOST = 21  # After this night, an operator restored the backup before it. The Raft index keeps rising.
ENTRIES_PER_DAY = 2_000  # With a leader, the Raft index rises every minute, even if nothing changes.
TOKEN_TTL = 90 * DAY  # Nomad would delete a token that expires during the month.
CLUSTER_ID = b"7c1d52a6-93e4-4b0f-8a57-20d6f3b9e114"  # With the sample's ID, `fleet` would take both for one cluster.


class _Sample(NamedTuple):
    """A day of the sample week."""

    path: Path
    meta: dict[str, Any]
    taken: int  # Unix nanoseconds, late in that day
    first_night: int
    last_night: int


@normalize_arguments
def write_month(folder: str | os.PathLike[str]) -> Path:
    """Write the backups of November 2026 into a directory, and return it.

    It replaces the backups that another release of snapkit has generated, and keeps all other files.
    """
    folder = Path(folder)
    folder.mkdir(exist_ok=True)
    for night in range(1, 31):
        path = folder / f"2026-11-{night:02d}.snap"
        is_outdated = _is_outdated(path, night)
        if night not in MISSING and (is_outdated or not path_exists(path)):
            content = _night_backup(night)
            with atomic(path, overwrite=is_outdated) as file:
                file.write(content[:20_000] if night in TRUNCATED else content)
    return folder


def _is_outdated(path: Path, night: int) -> bool:
    """Whether a file is a generated backup of this night, with another Raft index than it has today."""
    try:
        with path.open("rb") as file:
            found = read_meta(file)
    except (OSError, SnapshotError):
        return False
    meta = _night_meta(night)
    # Only a generated file has both the server IDs of the sample and this millisecond.
    has_servers = found.get("Configuration") == meta["Configuration"]
    has_time = created_milliseconds(str(found.get("ID"))) == created_milliseconds(meta["ID"])
    return has_servers and has_time and found.keys() == meta.keys() and found["ID"] != meta["ID"]


def _night_backup(night: int) -> bytes:
    """Return the backup of a night: one of the samples, with other times and indexes, and more evaluations."""
    edits = Edits()
    for evaluation in _leaked_evaluations(night):
        edits.put("evals", evaluation)
        edits.stamp(evaluation["ModifyIndex"], "evals")
    with open_snapshot(_moved_sample(_sample_of(night).path)) as snapshot:
        state = b"".join(edited(snapshot, edits=edits))
    return _archive_bytes(_night_meta(night), state)


def _night_meta(night: int) -> dict[str, Any]:
    meta = _sample_of(night).meta
    index = _backup_index(night)
    return meta | {"ID": f"{meta['Term']}-{index}-{_backup_time(night) // MILLISECOND}", "Index": index}


def _backup_time(night: int) -> int:
    return FIRST + (night - 1) * DAY


def _backup_index(night: int) -> int:
    """Return the Raft index of a night's backup. It is half a day's entries above the writes of the day before."""
    return int(_sample_of(night).meta["Index"]) + night * ENTRIES_PER_DAY - ENTRIES_PER_DAY // 2


def _leaked_evaluations(last_night: int) -> Iterator[dict[str, Any]]:
    """Yield the evaluations that have piled up. Each night adds one a minute, from midnight on."""
    for night in range(LEAK, last_night + 1):
        if night == LOST < last_night:
            continue
        for number in range(LEAKED_PER_NIGHT):
            minutes_left = 120 - number  # until the backup
            created = _backup_time(night) - minutes_left * MINUTE
            index = _backup_index(night) - 3 * minutes_left
            yield {
                "ID": str(uuid.uuid5(uuid.NAMESPACE_OID, str(created))),
                "Namespace": "default",
                "JobID": "node-exporter",
                "Type": "system",
                "Priority": 80,
                "TriggeredBy": "node-update",
                "Status": "complete",
                "SnapshotIndex": index,
                "CreateIndex": index,
                "ModifyIndex": index + 1,
                "CreateTime": created,
                "ModifyTime": created + 20 * MILLISECOND,
            }


@cache
def _samples() -> list[_Sample]:
    """Return the days of the sample week, in order."""
    samples = []
    for day, nights in STATES.items():
        path = shared("data") / "nightly" / "intrusion" / f"{day}.snap"
        with path.open("rb") as file:
            meta = read_meta(file)
        samples.append(_Sample(path, meta, created_milliseconds(meta["ID"]) * MILLISECOND, nights[0], nights[-1]))
    return samples


def _sample_of(night: int) -> _Sample:
    return next(sample for sample in _samples() if night in STATES[sample.path.stem])


@cache
def _moved_sample(path: Path) -> bytes:
    """Return a sample whose records have the times and indexes of the month."""
    with open_snapshot(path) as snapshot:
        changes = {kind.table: partial(_move_record, kind) for kind in TYPES}
        return _archive_bytes(dict(snapshot.archive.meta), b"".join(edited(snapshot, changes)))


def _move_record(kind: RecordType, record: Record) -> bool:
    expires = kind.table == "acl_tokens" and record[b"ExpirationTTL"]
    if expires:
        record[b"ExpirationTime"] = None  # It is after the sample week, so it belongs to none of its days.
    record.update(_with_indexes(with_times(record, kind.type, _moved_time)))
    if expires:
        record[b"ExpirationTTL"] = TOKEN_TTL
        record[b"ExpirationTime"] = as_go_time((moment_field(record[b"CreateTime"]) or 0) + TOKEN_TTL)
    if kind.table == "indexes":
        record[b"Value"] = _moved_index(record[b"Value"])
    if kind.table == "cluster_metadata":
        record[b"ClusterID"] = CLUSTER_ID
    return True


def _moved_time(moment: int) -> int:
    sample = next(sample for sample in _samples() if moment < sample.taken + HOUR)
    if moment > sample.taken:  # a deadline, which must not pass while the cluster has this state
        return _backup_time(sample.last_night) + moment - sample.taken
    return moment + (_backup_time(sample.first_night) - sample.taken) // DAY * DAY


def _with_indexes(value: Any) -> Any:
    """Return a copy of an unpacked value with each Raft index moved."""
    if isinstance(value, list):
        return [_with_indexes(item) for item in value]
    if isinstance(value, dict):
        return {
            key: _moved_index(item) if key.endswith(b"Index") else _with_indexes(item) for key, item in value.items()
        }
    return value


def _moved_index(index: int) -> int:
    sample = next(sample for sample in _samples() if index <= sample.meta["Index"])
    return index + (sample.first_night - 1) * ENTRIES_PER_DAY


def _archive_bytes(meta: dict[str, Any], state: bytes) -> bytes:
    file = io.BytesIO()
    write_to(file, meta, [state], len(state))
    return file.getvalue()
