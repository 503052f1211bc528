"""Finds the launches of the periodic runs that only a Raft log has. Nomad deletes a finished run after four hours."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache

from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import EMPTY_MAP, pick
from snapkit.analysis.actions.jobs import launch_time_of, with_reason
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.actions.periods import indexes_around, log_covers
from snapkit.analysis.log import Log, LogWrite
from snapkit.analysis.log.write_verdicts import text_of
from snapkit.analysis.records.packed import Key, index_of, time_of
from snapkit.snapshot import Snapshot


def runs_only_in_log(actions: Sequence[Action], log: Log, snapshots: Sequence[Snapshot]) -> Iterator[Action]:
    """Yield the launches that are not among some actions. A forced run has no token either, so its time decides."""
    known = {action.index for action in actions if action.table == "jobs" and not action.is_upper_bound}
    indexes = [snapshot.meta.index or 0 for snapshot in snapshots]
    jobs = _PeriodicJobs(log)
    for row in log.rows(people=False, table="jobs"):
        if row.write.record is None:
            continue
        namespace, name = row.write.key
        parent, separator, seconds = str(name).rpartition("/periodic-")
        if row.is_by_user or not separator or text_of(row.write.record, "ParentID") != parent:
            jobs.add_version(row)
            continue
        job, index, launched = (namespace, parent), row.entry.index, launch_time_of(separator + seconds)
        if index not in known:
            launch = Action(Verb.LAUNCHED, "jobs", job, indexes_around(indexes, index), "", index, row.entry.time)
            yield with_reason(launch, launched, jobs.version(job, index), jobs.previous_launch(job, index))
        jobs.add_launch(job, index, launched)


class _PeriodicJobs:
    """The version and the last launch of each job, while a log is read in order. A gap makes them unknown."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._snapshots = [(snapshot.meta.index or 0, snapshot) for snapshot in log.snapshots]
        self._records = cache(Snapshot.records)
        self._versions: dict[Key, tuple[int, bytes | None]] = {}  # each with the index of its entry
        self._launches: dict[Key, tuple[int, int]] = {}  # the index and the time

    def add_version(self, row: LogWrite) -> None:
        self._versions[row.write.key] = row.entry.index, row.write.record
        if row.write.version == 0 and row.entry.time:  # No run was due before the job existed.
            self.add_launch(row.write.key, row.entry.index, row.entry.time)

    def add_launch(self, job: Key, index: int, time: int) -> None:
        self._launches[job] = index, time

    def version(self, job: Key, index: int) -> bytes | None:
        """Return a job as it was at an index; None if that is unknown."""
        written, record = self._versions.get(job, (0, None))
        if record is not None and log_covers(self._log, written, index):
            return record
        for at, snapshot in self._snapshots:
            if log_covers(self._log, min(at + 1, index), index):  # It is later, or the log has all writes since.
                stored = self._records(snapshot, "jobs").get(job)
                is_restored = self._log._last_restore(at) > index
                if stored is not None and index_of(stored, "JobModifyIndex") < index and not is_restored:
                    return bytes(stored)
        return None

    def previous_launch(self, job: Key, index: int) -> int:
        """Return when the last run before an index started, or else when the job was created; 0 if that is unknown."""
        written, time = self._launches.get(job, (0, 0))
        if time and log_covers(self._log, written, index):
            return time
        for at, snapshot in reversed(self._snapshots):
            if at < index and log_covers(self._log, at + 1, index):
                launch = self._records(snapshot, "periodic_launches").get(job, EMPTY_MAP)
                return time_of(pick(launch, {"Launch": None}), "Launch") or 0
        return 0
