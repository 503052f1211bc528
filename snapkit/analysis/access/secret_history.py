"""Puts the known versions of tokens, roles, policies, variables and jobs into the order in which they were written.

The Raft log has every version. Where it has none, the indexes in the next snapshot order the last version of each
object. A snapshot does not say when an object was deleted, so the object counts as present until that snapshot.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from operator import attrgetter
from typing import NamedTuple

import msgspec

from snapkit._internal.model.decoding import decoded
from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.codec import EMPTY_MAP, Buffer, Mask, pick, split_map, unpack
from snapkit._internal.schema.types import BY_TABLE
from snapkit._internal.time_units import unix_nanoseconds
from snapkit.analysis.access.token_search import TokenSearch
from snapkit.analysis.records.packed import Key, index_of, time_of
from snapkit.snapshot import Snapshot
from snapkit.snapshot.keyring import Keyring, VariableReader
from snapkit.snapshot.release import version_range

TOKENS, ROLES, POLICIES = ACL_TABLES = ("acl_tokens", "acl_roles", "acl_policies")
_TIMES = dict.fromkeys(("CreateTime", "ModifyTime", "SubmitTime"))


@hides_fields
class Version(NamedTuple):
    """A version of an object. All versions of a job have the table `jobs`, and the job's key."""

    table: str
    key: Key
    record: Buffer | None  # None if the object was deleted, and `EMPTY_MAP` if this version's content is unknown
    raft_index: int = 0
    time: int | None = None  # in Unix nanoseconds
    may_hide_others: bool = False  # whether it may have replaced versions that no snapshot and no log has


class Moment(NamedTuple):
    """A write, or a snapshot."""

    versions: Iterable[Version]
    time: int | None
    is_whole_state: bool = False  # whether all other objects are gone
    snapshot: Snapshot | None = None


@dataclass(frozen=True)
class SecretHistory:
    """All that is known of a cluster's past."""

    snapshots: Sequence[Snapshot]  # the oldest first
    mask: Mask
    discarded: Sequence[Snapshot] = ()  # the backups whose state a restore onto new servers discarded
    writes: Sequence[Version] = ()  # of the Raft log, in order
    logged: range = range(0)  # the indexes of which the log lacks none
    keyrings: Sequence[Keyring] = ()  # besides those of the snapshots

    def records(self, table: str) -> Iterator[tuple[Key, Buffer]]:
        """Yield all versions in a table, some of them repeatedly. The newest snapshot is first, and the log last."""
        for snapshot in reversed([*self.discarded, *self.snapshots]):
            yield from _job_versions(snapshot) if table == "jobs" else snapshot.records(table).items()
        yield from ((each.key, each.record) for each in self.writes if each.table == table and each.record is not None)

    def newest(self, *tables: str) -> dict[Key, Buffer]:
        """Return the objects that exist at the end. Several tables must have the same kind of key."""
        records: dict[Key, Buffer | None] = {}
        index = 0
        for last in self.snapshots[-1:]:
            index = last.meta.index or 0
            for table in tables:
                records.update(last.records(table))
        records.update(
            (each.key, each.record) for each in self.writes if each.table in tables and each.raft_index > index
        )
        return {key: record for key, record in records.items() if record is not None}

    def releases(self) -> list[tuple[str, Snapshot | None]]:
        """Return each snapshot after its range of releases. A job that was logged after the last one adds its range."""
        ranges: list[tuple[str, Snapshot | None]] = [(each.meta.version_range, each) for each in self.snapshots]
        for last in self.snapshots[-1:]:
            later = (each for each in reversed(self.writes) if each.raft_index > (last.meta.index or 0))
            if job := next((each.record for each in later if each.table == "jobs" and each.record), None):
                ranges.append((version_range((), [(unpack(job), BY_TABLE["jobs"].type)]), None))
        return ranges

    @cached_property
    def search(self) -> TokenSearch:
        """The search for all tokens that the cluster ever had."""
        snapshots = [*self.discarded, *self.snapshots]
        # A variable without a key would be tried with the keys of every snapshot.
        by_keys = {frozenset(map(bytes, each.records("root_keys").values())): each for each in snapshots}
        tokens = dict.fromkeys(bytes(record) for _, record in self.records(TOKENS))
        return TokenSearch(tokens, VariableReader(list(by_keys.values()), self.keyrings))

    def moments(self) -> Iterator[Moment]:
        """Yield the writes and the snapshots, in order."""
        writes, discarded = deque(self.writes), deque(self.discarded)
        logged_indexes = {write.raft_index for write in self.writes}
        previous = None
        for snapshot in self.snapshots:
            if discarded and _time_of(discarded[0]) < _time_of(snapshot):
                while discarded and _time_of(discarded[0]) < _time_of(snapshot):
                    yield _state_moment(discarded.popleft())
                yield Moment((), None, is_whole_state=True) if previous is None else _state_moment(previous)
            versions = list(_versions_in(snapshot))
            between = [
                each for each in self._inferred_writes(previous, versions) if each.raft_index not in logged_indexes
            ]
            while writes and writes[0].raft_index <= (snapshot.meta.index or 0):
                between.append(writes.popleft())
            yield from (Moment([each], each.time) for each in sorted(between, key=attrgetter("raft_index")))
            yield _state_moment(snapshot, versions)
            previous = snapshot
        yield from (Moment([each], each.time) for each in writes)
        yield from map(_state_moment, discarded)

    def _inferred_writes(self, previous: Snapshot | None, versions: Sequence[Version]) -> Iterator[Version]:
        """Yield the writes since the previous snapshot that the versions in the next one show."""
        since = -1 if previous is None else previous.meta.index or 0
        for version in versions:
            record = version.record or EMPTY_MAP
            is_job = version.table in ("jobs", "job_submissions")
            written = index_of(record, "JobModifyIndex" if is_job else "ModifyIndex")
            if written <= since:
                continue
            times = pick(record, _TIMES)
            created = written if is_job else index_of(record, "CreateIndex")
            if previous is None and version.table in (ROLES, POLICIES) and created not in self.logged:
                yield version  # One by one, they would grant what a later `deny` takes away.
                continue
            is_logged = since + 1 in self.logged and written in self.logged
            version = version._replace(may_hide_others=previous is not None and created < written and not is_logged)
            if since < created < written:
                first = record if version.table in ACL_TABLES else EMPTY_MAP
                yield version._replace(record=first, raft_index=created, time=time_of(times, "CreateTime"))
            time = time_of(times, "SubmitTime") or time_of(times, "ModifyTime") or time_of(times, "CreateTime")
            yield version._replace(raft_index=written, time=time)


def _time_of(snapshot: Snapshot) -> int:
    taken = snapshot.meta.taken
    return 0 if taken is None else unix_nanoseconds(taken)


def _state_moment(snapshot: Snapshot, versions: Sequence[Version] = ()) -> Moment:
    return Moment(versions or _versions_in(snapshot), _time_of(snapshot), not snapshot._lacks_records, snapshot)


def _versions_in(snapshot: Snapshot) -> Iterator[Version]:
    for table in (*ACL_TABLES, "variables"):
        yield from (Version(table, key, record) for key, record in snapshot.records(table).items())
    yield from (Version("jobs", key, record) for key, record in _job_versions(snapshot))
    for key, record in snapshot.records("job_submissions").items():
        yield Version("job_submissions", key[:2], record)


class _JobVersion(msgspec.Struct, frozen=True, gc=False):
    Namespace: str = ""
    ID: str = ""
    JobModifyIndex: int = 0


class _Allocation(msgspec.Struct, gc=False):
    Job: _JobVersion | None = None


def _job_versions(snapshot: Snapshot) -> Iterator[tuple[Key, Buffer]]:
    """Yield each version of each job. An allocation keeps its version after the job's history has dropped it."""
    known = set()
    for table in ("jobs", "job_versions"):
        for key, record in snapshot.records(table).items():
            known.add(decoded(record, _JobVersion))
            yield key[:2], record
    for _, record in snapshot.raw("allocs"):
        job = (decoded(record, _Allocation) or _Allocation()).Job
        if job is not None and job not in known:
            known.add(job)
            yield (job.Namespace, job.ID), split_map(record)["Job"]
