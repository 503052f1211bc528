"""Takes the versions of jobs from the allocations that still run them.

Each allocation has a copy of its version. That copy outlasts the entry in `job_versions`, and even a purged job.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import decode_record, decoded
from snapkit._internal.model.jobs import JobGroup
from snapkit._internal.schema.codec import Buffer


class VersionsInUse:
    """Finds each task group of each version once, also if its allocations arrive in several batches."""

    def __init__(self) -> None:
        self._seen: set[object] = set()

    def take(self, allocs: Iterable[Buffer], snapshot: int) -> Iterator[bytes]:
        """Yield a record of a job for each new group whose tasks have not ended. The record has only that group."""
        for record in allocs:
            alloc = decode_record(record, "allocs", Alloc)
            if alloc.is_client_terminal:
                continue
            key = snapshot, alloc.job_key, alloc.TaskGroup, alloc.version
            if key not in self._seen:
                self._seen.add(key)
                yield _job_with_one_group(alloc)


class _PackedGroups(msgspec.Struct, gc=False):
    TaskGroups: list[msgspec.Raw] | None = None


def _job_with_one_group(alloc: Alloc) -> bytes:
    groups = (decoded(alloc.Job, _PackedGroups) or _PackedGroups()).TaskGroups or ()
    own = [group for group in groups if (decoded(group, JobGroup) or JobGroup()).Name == alloc.TaskGroup]
    return msgspec.msgpack.encode({"Namespace": alloc.Namespace, "ID": alloc.JobID, "TaskGroups": own})
