"""Tells the work of Nomad's garbage collector from records that a restore has lost.

The collector runs every 5 minutes, and most that had ended in a backup is past its threshold by the time of a restore.
Nomad 1.11 stores no ModifyTime in a successful deployment, so that one is collected as soon as its allocations end.
Source: nomad/core_sched.go.
"""

from __future__ import annotations

from functools import cached_property
from typing import Any

from snapkit._internal.model.decoding import decoded, read_intact
from snapkit._internal.model.jobs import Job, JobKey, ScalingPolicy
from snapkit._internal.model.nodes import Node
from snapkit._internal.schema.types import index_row
from snapkit.client.upload_result import last_writes
from snapkit.snapshot import Snapshot
from snapkit.snapshot.key_uses import key_uses

_OF_SCHEDULER = ("allocs", "deployments", "evals")
_DELETED_WITH_JOB = ("job_summaries", "job_versions", "job_submissions", "periodic_launches", "scaling_events")


class Collected:
    """What the collector may have deleted between a restored state and the live one."""

    def __init__(self, live: Snapshot, restored: Snapshot) -> None:
        self._live = live
        self._restored = restored
        self._indexes = last_writes(live, "indexes", "Value")

    def may_have_shrunk(self, table: str) -> bool:
        """Whether the collector deletes from a table, and the table was written since the restore."""
        if table in _DELETED_WITH_JOB:
            return self._was_written("jobs")
        return table in _OF_SCHEDULER and self._was_written(table)

    def includes(self, table: str, key: tuple[Any, ...]) -> bool:
        """Whether an object is gone that had ended in the restored state, a batch job, or an unneeded root key."""
        packed = self._restored.records(table).get(key)
        if packed is None or key in self._live.records(table) or not self._was_written(table):
            return False
        if table == "root_keys":  # Nomad also replaces an overdue active key, and can then delete it
            return key[0] not in self._needed_keys
        if table == "scaling_policies":
            policy = decoded(packed, ScalingPolicy) or ScalingPolicy()
            return self.includes("jobs", policy.job_key)
        if table == "jobs":
            job = decoded(packed, Job) or Job()
            # A batch job may have ended since, and the outcome advises a purge if it has.
            return job.can_complete or (job.is_gcable and job.key not in self._tagged_jobs)
        if table == "nodes":
            node = decoded(packed, Node) or Node()
            return node.is_terminal
        return False

    @cached_property
    def _needed_keys(self) -> set[str]:
        return set(key_uses(self._live))

    @cached_property
    def _tagged_jobs(self) -> set[JobKey]:
        versions = read_intact(self._restored, "job_versions", Job)
        return {version.key for version in versions if version.VersionTag is not None}

    def _was_written(self, table: str) -> bool:
        return self._indexes.get((index_row(table),), 0) > (self._restored.meta.index or 0)
