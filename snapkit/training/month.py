"""Generates a month of nightly backups with typical problems from the sample week, for notebook 6."""

from __future__ import annotations

import io
import os
import uuid
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path

from snapkit._internal.bundled import shared
from snapkit._internal.files import atomic, path_exists
from snapkit._internal.parameters import normalize_arguments
from snapkit._internal.time_units import SECOND
from snapkit.archive.writing import write_to
from snapkit.snapshot import open_snapshot
from snapkit.snapshot.edit import Edits, Record, edited

FIRST = datetime(2026, 11, 1, 2, tzinfo=UTC)
#: The night from which the cluster has the state of a sample.
STATES = {1: "monday", 10: "tuesday", 17: "wednesday", 20: "thursday", 25: "friday"}
MISSING = (13, 14)  # the backup host was down
TRUNCATED = (29, 30)  # its disk was full
LEAK = 12  # from this night on, evaluations are not garbage-collected
ROLLED_BACK = (20, 21)  # then an operator restored an older state, so the Raft index falls


@normalize_arguments
def write_month(folder: str | os.PathLike[str]) -> Path:
    """Write the backups of November 2026 into a directory, and return it. Existing files are kept."""
    folder = Path(folder)
    folder.mkdir(exist_ok=True)
    for night in range(1, 31):
        path = folder / f"2026-11-{night:02d}.snap"
        if night not in MISSING and not path_exists(path):
            content = _night_backup(night)
            with atomic(path) as file:
                file.write(content[:20_000] if night in TRUNCATED else content)
    return folder


def _night_backup(night: int) -> bytes:
    """Return the backup of a night: one of the samples, with another time and more evaluations."""
    sample = STATES[max(first for first in STATES if first <= night)]
    with open_snapshot(_path_of(sample)) as snapshot:
        edits = Edits()
        evaluation = next(snapshot.objects("evals"))
        for number in range(60 * max(night - LEAK + 1, 0)):
            edits.put("evals", evaluation | {"ID": str(uuid.UUID(int=number))})
        changes = dict.fromkeys(("jobs", "job_versions"), _move_submit_time)
        state = list(edited(snapshot, changes, edits))
        index = (snapshot.meta.index or 0) + _idle_entries(night)
        milliseconds = int((FIRST + timedelta(days=night - 1)).timestamp() * 1000)
        meta = {**snapshot.archive.meta, "ID": f"2-{index}-{milliseconds}", "Index": index}
    file = io.BytesIO()
    write_to(file, meta, state, sum(map(len, state)))
    return file.getvalue()


def _idle_entries(night: int) -> int:
    """Return by how much a night's Raft index exceeds its sample's. With a leader, it rises even if nothing changes."""
    if night in ROLLED_BACK:
        return 9 - (ROLLED_BACK[-1] - night)
    firsts = (*STATES, ROLLED_BACK[-1] + 1)
    return night - max(first for first in firsts if first <= night)


def _path_of(sample: str) -> Path:
    return shared("data") / "v2.0.5" / f"{sample}.snap"


def _move_submit_time(job: Record) -> bool:
    """Move a job's SubmitTime to the day before the first night that has this version."""
    for night, sample in STATES.items():
        taken = _creation_time(sample)
        if job[b"SubmitTime"] <= taken.timestamp() * SECOND:
            afternoon = FIRST + timedelta(days=night - 1, hours=-12)
            job[b"SubmitTime"] += int((afternoon - taken).total_seconds()) * SECOND
            return True
    return False


@cache
def _creation_time(sample: str) -> datetime:
    with open_snapshot(_path_of(sample)) as snapshot:
        return snapshot.meta.created or FIRST
