"""Creates data/nightly from recordings that lasted a minute: `python -m tests.tools.nightly_samples data/nightly`.

A time belongs to the day of the first snapshot that contains it. Comparing it with the times of the snapshots would not
do: deadlines are in the future, and some times are rounded down to seconds. data/README.md lists what changes.
"""

from __future__ import annotations

import argparse
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import snapkit
from snapkit._internal.bundled import shared
from snapkit._internal.schema.codec import moment_field, unpack
from snapkit._internal.schema.types import TYPES, RecordType
from snapkit.archive.model import created_milliseconds
from snapkit.archive.writing import write
from snapkit.snapshot.edit import Record, edited
from snapkit.training.moved_times import as_go_time, with_times

MILLISECOND = 10**6
SECOND = 10**9
MINUTE = 60 * SECOND
DAYS = ("monday", "tuesday", "wednesday", "thursday", "friday")
BACKUP_TIME = time(23)  # before midnight, so that Tuesday's changes are in tuesday.snap
TOKEN_TTL = 7 * 24 * 60 * MINUTE  # no token expired during a recording, so none may expire during its week
NODE_NAME_FIELDS = {"nodes": b"Name", "allocs": b"NodeName"}
#: The status of a record whose deadline the leader still waits for.
WAITING = {"evals": b"pending", "deployments": b"running"}


@dataclass(frozen=True)
class Week:
    recording: str  # its directory in data/
    monday: date
    changes_at: tuple[time, ...]  # the minute in which each day's changes begin
    node_names: Mapping[bytes, bytes]
    constraints: Mapping[bytes, bytes] = field(default_factory=dict)  # those that name nodes

    def moment(self, day: int, clock: time) -> int:
        """Return a time of this week in Unix nanoseconds. Monday is day 0."""
        moment = datetime.combine(self.monday + timedelta(days=day), clock, UTC)
        return int(moment.timestamp()) * SECOND


WEEKS = {
    "outage": Week(
        recording="outage",
        monday=date(2026, 12, 7),
        changes_at=(time(9, 12), time(11, 26), time(14, 3), time(10, 41), time(16, 18)),
        node_names={b"a": b"worker-1", b"b": b"worker-2"},
        constraints={b"^[a]$": b"^worker-1$", b"^[b]$": b"^worker-2$", b"^[ab]$": b"^worker-[12]$"},
    ),
    "intrusion": Week(
        recording="v2.0.5",
        monday=date(2026, 11, 9),
        changes_at=(time(9, 5), time(10, 32), time(17, 47), time(8, 21), time(15, 9)),
        node_names={b"client0": b"app-1", b"client1": b"gpu-1", b"client2": b"app-2"},
    ),
}


def times_in(record: Record, kind: RecordType) -> list[int]:
    found = []

    def collect(moment: int) -> int:
        found.append(moment)
        return moment

    with_times(record, kind.type, collect)
    return found


def records_of(snapshot: snapkit.Snapshot) -> Iterator[tuple[RecordType, Record]]:
    for kind in TYPES:
        for _, packed in snapshot.raw(kind.table):
            yield kind, unpack(packed)


def new_times(week: Week, snapshots: Sequence[snapkit.Snapshot]) -> dict[int, int]:
    """Return the new value of each time. It is the same in all snapshots, so unchanged records stay unchanged."""
    moved: dict[int, int] = {}
    for day, snapshot in enumerate(snapshots):
        taken = created_milliseconds(snapshot.archive.meta["ID"]) * MILLISECOND
        times, deadlines = set(), set()
        for kind, record in records_of(snapshot):
            found = times_in(record, kind)
            times.update(found)
            if kind.table in WAITING and record[b"Status"] == WAITING[kind.table]:
                deadlines.update(moment for moment in found if moment > taken)

        todays = times - moved.keys()
        # Whole minutes, so that the runs of a periodic job still fit its schedule.
        first_minute = min(todays) // MINUTE * MINUTE
        shift = week.moment(day, week.changes_at[day]) - first_minute
        moved |= {moment: moment + shift for moment in todays}

        # Otherwise these would be hours overdue at night, as in a cluster whose schedulers hang.
        backup_shift = week.moment(day, BACKUP_TIME) - taken
        moved |= {moment: moment + backup_shift for moment in deadlines}
    return moved


def _with_constraints(value: Any, constraints: Mapping[bytes, bytes]) -> Any:
    """Replace constraints in jobs, and in the placement metrics whose keys end with them."""
    replace = partial(_with_constraints, constraints=constraints)
    if isinstance(value, dict):
        return {replace(key): replace(item) for key, item in value.items()}
    if isinstance(value, list):
        return [replace(item) for item in value]
    for old, new in constraints.items():
        if isinstance(value, bytes) and value.endswith(old):
            return value.removesuffix(old) + new
    return value


def _change(week: Week, moved: Mapping[int, int], kind: RecordType, record: Record) -> bool:
    record.update(with_times(record, kind.type, moved.__getitem__))
    record.update(_with_constraints(record, week.constraints))
    if name_field := NODE_NAME_FIELDS.get(kind.table):
        record[name_field] = week.node_names[record[name_field]]
    if kind.table == "acl_tokens" and record[b"ExpirationTTL"]:
        record[b"ExpirationTTL"] = TOKEN_TTL
        record[b"ExpirationTime"] = as_go_time(moment_field(record[b"CreateTime"]) + TOKEN_TTL)
    if kind.table == "cluster_metadata":
        # With one ID, `snapkit fleet` would take the recording and its copy for one cluster.
        recorded_id = uuid.UUID(record[b"ClusterID"].decode())
        record[b"ClusterID"] = str(uuid.uuid5(recorded_id, "nightly")).encode()
    return True


def write_week(week: Week, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    recording = shared("data") / week.recording
    with ExitStack() as stack:
        snapshots = [stack.enter_context(snapkit.open(recording / f"{day}.snap")) for day in DAYS]
        moved = new_times(week, snapshots)
        changes = {kind.table: partial(_change, week, moved, kind) for kind in TYPES}
        for day, snapshot in enumerate(snapshots):
            meta = dict(snapshot.archive.meta)
            milliseconds = week.moment(day, BACKUP_TIME) // MILLISECOND
            meta["ID"] = f"{meta['Term']}-{meta['Index']}-{milliseconds}"
            write(folder / f"{DAYS[day]}.snap", meta, edited(snapshot, changes), overwrite=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="gets one directory for each week")
    target = parser.parse_args().folder
    for name, each_week in WEEKS.items():
        write_week(each_week, target / name)
