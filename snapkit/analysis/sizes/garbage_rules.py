"""Applies the rules of Nomad's garbage collection to the records of a snapshot.

A server periodically checks whether an object is old enough. Here each object gets the time at which it becomes
eligible, in Unix nanoseconds. If it depends on others, as a job does on its evaluations, the latest time applies.

Source: nomad/core_sched.go, nomad/state/schema.go (jobIsGCable) and state_store.go (DeleteJobTxn, DeleteEval) of Nomad
2.0.5. Before 1.9.2, Nomad measured age by Raft indexes and the time table.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.model.statuses import ACTIVE_DEPLOYMENT, CLIENT_TERMINAL, SERVER_TERMINAL, TERMINAL_EVAL
from snapkit._internal.schema.codec import Buffer, as_list, moment_field, number_field, text, text_field
from snapkit._internal.schema.types import BY_TABLE
from snapkit._internal.time_units import HOUR, SECOND
from snapkit.analysis.sizes.fields import records_by_type, table_in_errors, unpacked
from snapkit.analysis.sizes.parts import labels_of

if TYPE_CHECKING:
    from snapkit.snapshot import Snapshot

NEVER = 2**63 - 1
MAX_TOKENS = 4_096  # local or global ones that one collection removes
#: The tables whose records are removed with their job.
JOB_TABLES = (
    "jobs", "job_versions", "job_summaries", "job_submissions", "periodic_launches", "scaling_policies",
    "scaling_events", "deployments", "evals", "allocs",
)  # fmt: skip
#: The fields that the rules read, besides the key.
FIELDS = {
    "jobs": ("Status", "Stop", "SubmitTime", "CreateIndex", "JobModifyIndex"),
    "job_versions": ("VersionTag",),
    "allocs": (
        "EvalID", "NodeID", "DeploymentID", "ClientStatus", "DesiredStatus", "TaskGroup", "NextAllocation",
        "RescheduleTracker", "ModifyTime", "ModifyIndex", "CreateIndex",
    ),
    "evals": ("Namespace", "JobID", "Status", "Type", "ModifyTime", "ModifyIndex"),
    "deployments": ("Status", "CreateTime", "ModifyTime", "ModifyIndex"),
    "nodes": ("Status", "StatusUpdatedAt", "ModifyIndex"),
    "services": ("AllocID",),
    "acl_tokens": ("ExpirationTime", "CreateTime", "CreateIndex"),
}  # fmt: skip

Row: TypeAlias = dict[str, Any]  # the unpacked `FIELDS` of a record


@dataclass(frozen=True, slots=True)
class Thresholds:
    """The server settings of the same names, with Nomad's defaults: how old objects must be, in nanoseconds."""

    job_gc_threshold: int = 4 * HOUR
    eval_gc_threshold: int = HOUR
    batch_eval_gc_threshold: int = 24 * HOUR
    deployment_gc_threshold: int = HOUR
    node_gc_threshold: int = 24 * HOUR
    acl_token_gc_threshold: int = HOUR  # counts from the creation of a token, which also has to have expired


class Garbage(NamedTuple):
    """A record that will be removed."""

    table: str
    key: tuple[Any, ...]
    namespace: str | None
    job: str | None
    collector: str  # job, eval, deployment, node or token
    due: int
    size: int  # in bytes


def find_garbage(snapshot: Snapshot, thresholds: Thresholds, now: int) -> Iterator[Garbage]:
    """Yield all records that will be removed at some time, except for the tokens that are still valid `now`."""
    return _Collector(snapshot, thresholds).garbage(now)


class _Collector:
    """Finds the time from which each record can be removed. Lists of times are in the order of the records."""

    def __init__(self, snapshot: Snapshot, thresholds: Thresholds) -> None:
        self._thresholds = thresholds
        by_type = records_by_type(snapshot)
        self._records = {table: by_type.get(BY_TABLE[table].byte, []) for table in (*JOB_TABLES, *FIELDS)}
        self._rows = {table: _read(table, records) for table, records in self._records.items()}
        self._time_of_index = _time_table(snapshot)
        self._jobs = {_job_of(job, "ID"): job for job in self._rows["jobs"]}
        self._allocs_of_eval: dict[str, list[Row]] = defaultdict(list)
        for alloc in self._rows["allocs"]:
            self._allocs_of_eval[text_field(alloc["EvalID"])].append(alloc)

    def garbage(self, now: int) -> Iterator[Garbage]:
        evals_due = []
        by_eval: dict[str, int] = {}  # by allocation ID. One without an evaluation is only collected with its job
        for evaluation in self._rows["evals"]:
            is_batch = evaluation["Type"] == b"batch"
            threshold = self._thresholds.batch_eval_gc_threshold if is_batch else self._thresholds.eval_gc_threshold
            due, allocs_due = self._eval_due(evaluation, threshold, with_job=False)
            evals_due.append(due)
            by_eval |= allocs_due
        jobs_due = self._jobs_due(evals_due)
        own = [by_eval.get(text_field(alloc["ID"]), NEVER) for alloc in self._rows["allocs"]]
        allocs = self._garbage_with_due_times("allocs", "eval", own, jobs_due)
        by_alloc = {text_field(alloc["ID"]): each.due for alloc, each in zip(self._rows["allocs"], allocs, strict=True)}
        services_due = [by_alloc.get(text_field(service["AllocID"]), NEVER) for service in self._rows["services"]]
        by_table = {
            "allocs": allocs,
            "evals": self._garbage_with_due_times("evals", "eval", evals_due, jobs_due),
            "deployments": self._garbage_with_due_times(
                "deployments", "deployment", self._deployments_due(by_alloc), jobs_due
            ),
            "nodes": self._garbage_with_due_times("nodes", "node", self._nodes_due(by_alloc), {}),
            "services": self._garbage_with_due_times("services", "eval", services_due, {}),
            "acl_tokens": self._garbage_with_due_times("acl_tokens", "token", self._tokens_due(now), {}),
        }
        for table, rows in self._rows.items():
            dated = by_table.get(table) or self._garbage_with_due_times(table, "job", [NEVER] * len(rows), jobs_due)
            yield from (each for each in dated if each.due < NEVER)

    def _garbage_with_due_times(
        self, table: str, collector: str, own: Sequence[int], jobs_due: Mapping[JobKey, int]
    ) -> list[Garbage]:
        """Return all records of a table. Each is due at its own time, or with its job if that is earlier."""
        kind, records = BY_TABLE[table], self._records[table]
        with table_in_errors(kind):
            labels = labels_of(kind, records, "job")
        namespaces, jobs = (map(text_field, labels.get(name, [""] * len(records))) for name in ("Namespace", "Job"))
        dated = []
        for record, row, due, namespace, job in zip(records, self._rows[table], own, namespaces, jobs, strict=True):
            key = tuple(text(row[name]) if isinstance(row[name], bytes) else row[name] for name in kind.key)
            with_job = jobs_due.get((namespace, job), NEVER)
            removed = (collector, due) if due <= with_job else ("job", with_job)
            dated.append(Garbage(table, key, namespace or None, job or None, *removed, len(record) + 1))  # type byte
        return dated

    def _age_origin(self, time: Any, index: Any) -> int:
        """Return the time from which Nomad measures the age of an object."""
        if self._time_of_index is not None:
            return self._time_of_index(number_field(index) or 0)
        return number_field(time) or 0

    def _modify_time(self, row: Row) -> int:
        return self._age_origin(row["ModifyTime"], row["ModifyIndex"])

    def _eval_due(self, evaluation: Row, threshold: int, *, with_job: bool) -> tuple[int, dict[str, int]]:
        """Return when an evaluation is due, and each of its allocations by ID (Nomad's gcEval)."""
        if text_field(evaluation["Status"]) not in TERMINAL_EVAL:
            return NEVER, {}
        old_enough = self._modify_time(evaluation) + threshold
        job = self._jobs.get(_job_of(evaluation, "JobID"))
        allocs_due = {}
        for alloc in self._allocs_of_eval.get(text_field(evaluation["ID"]), ()):
            if (
                evaluation["Type"] != b"batch"
                or job is None
                or (job["Status"] == b"dead" and (job["Stop"] or with_job))
            ):
                due = self._alloc_due(alloc, job, threshold)
            else:  # without its allocations, a batch job would run again. So only older ones are collected
                is_older = (number_field(alloc["CreateIndex"]) or 0) < (number_field(job["JobModifyIndex"]) or 0)
                due = self._modify_time(alloc) + threshold + 1 if is_older and _is_terminal(alloc) else NEVER
            allocs_due[text_field(alloc["ID"])] = max(old_enough, due)
        return max([old_enough, *allocs_due.values()]), allocs_due

    def _alloc_due(self, alloc: Row, job: Row | None, threshold: int) -> int:
        """Return when an allocation is due, apart from its evaluation (Nomad's allocGCEligible)."""
        if not _is_terminal(alloc) or alloc["ClientStatus"] == b"running":
            return NEVER
        due = self._modify_time(alloc) + threshold
        if job is None or job["Stop"] or job["Status"] == b"dead":
            return due
        if alloc["DesiredStatus"] == b"stop" or alloc["ClientStatus"] != b"failed" or alloc["NextAllocation"]:
            return due
        # It has failed, and has no replacement. Nomad keeps it while it may still reschedule it.
        groups = map(_map_or_empty, as_list(unpacked([job["record"]], ["TaskGroups"])["TaskGroups"][0]))
        policy = next(
            (_map_or_empty(g.get(b"ReschedulePolicy")) for g in groups if g.get(b"Name") == alloc["TaskGroup"]), {}
        )
        if not (policy.get(b"Unlimited") or policy.get(b"Attempts")):
            return due
        attempts = as_list(_map_or_empty(alloc["RescheduleTracker"]).get(b"Events"))
        if policy.get(b"Unlimited") or not attempts:
            return NEVER
        last_attempt = number_field(_map_or_empty(attempts[-1]).get(b"RescheduleTime")) or 0
        return max(due, last_attempt + (number_field(policy.get(b"Interval")) or 0) + 1)

    def _jobs_due(self, evals_due: Sequence[int]) -> dict[JobKey, int]:
        """Return when each terminal job is due. A job waits for all its evaluations (Nomad's jobGC)."""
        threshold = self._thresholds.job_gc_threshold
        versions = self._rows["job_versions"]
        tagged = {_job_of(version, "ID") for version in versions if version["VersionTag"] is not None}
        due = {
            key: self._age_origin(job["SubmitTime"], job["CreateIndex"]) + threshold
            for key, job in self._jobs.items()
            if key not in tagged and (decoded(job["record"], Job) or Job()).is_gcable
        }
        for evaluation, own in zip(self._rows["evals"], evals_due, strict=True):
            if (key := _job_of(evaluation, "JobID")) in due:
                with_job, _ = self._eval_due(evaluation, threshold, with_job=True)
                due[key] = max(due[key], min(own, with_job))
        return due

    def _deployments_due(self, allocs_due: Mapping[str, int]) -> list[int]:
        """Return when each deployment is due (Nomad's deploymentGC)."""
        blocked, threshold = self._blocked_until("DeploymentID", allocs_due), self._thresholds.deployment_gc_threshold
        due = []
        for deployment in self._rows["deployments"]:
            # Some writes of Nomad set ModifyTime to 0. Such a deployment is old enough from its creation on.
            old_enough = max(self._modify_time(deployment) + threshold, number_field(deployment["CreateTime"]) or 0)
            is_active = text_field(deployment["Status"]) in ACTIVE_DEPLOYMENT
            due.append(NEVER if is_active else max(old_enough, blocked[text_field(deployment["ID"])]))
        return due

    def _nodes_due(self, allocs_due: Mapping[str, int]) -> list[int]:
        """Return when each node is due (Nomad's nodeGC)."""
        blocked, due = self._blocked_until("NodeID", allocs_due), []
        for node in self._rows["nodes"]:
            since = self._age_origin((number_field(node["StatusUpdatedAt"]) or 0) * SECOND, node["ModifyIndex"])
            old_enough = since + self._thresholds.node_gc_threshold if node["Status"] == b"down" else NEVER
            due.append(max(old_enough, blocked[text_field(node["ID"])]))
        return due

    def _tokens_due(self, now: int) -> list[int]:
        """Return when each expired token is due (Nomad's expiredACLTokenGC)."""
        due = []
        for token in self._rows["acl_tokens"]:
            expiry = moment_field(token["ExpirationTime"]) or NEVER
            created = self._age_origin(moment_field(token["CreateTime"]), token["CreateIndex"])
            due.append(max(expiry, created + self._thresholds.acl_token_gc_threshold) if expiry < now else NEVER)
        return due

    def _blocked_until(self, field: str, allocs_due: Mapping[str, int]) -> dict[str, int]:
        """Return, for each ID in an allocation field, until when a non-terminal allocation refers to it."""
        blocked: dict[str, int] = defaultdict(int)
        for alloc in (alloc for alloc in self._rows["allocs"] if not _is_terminal(alloc)):
            owner = text_field(alloc[field])
            blocked[owner] = max(blocked[owner], allocs_due[text_field(alloc["ID"])])
        return blocked


def _read(table: str, records: Sequence[Buffer]) -> list[Row]:
    """Return the key and the `FIELDS` of each record, and as `record` the packed record."""
    kind = BY_TABLE[table]
    with table_in_errors(kind):
        columns = unpacked(records, list(dict.fromkeys((*kind.key, *FIELDS.get(table, ())))))
    names = ["record", *columns]
    return [dict(zip(names, values, strict=True)) for values in zip(records, *columns.values(), strict=True)]


def _job_of(row: Row, field: str) -> JobKey:
    return text_field(row["Namespace"]), text_field(row[field])


def _is_terminal(alloc: Row) -> bool:
    return text_field(alloc["DesiredStatus"]) in SERVER_TERMINAL or text_field(alloc["ClientStatus"]) in CLIENT_TERMINAL


def _time_table(snapshot: Snapshot) -> Callable[[int], int] | None:
    """Return a function from a Raft index to the time of the first entry that covers it. None without a time table.

    An index that no entry covers yet gets the time of the snapshot.
    """
    table = snapshot.table("time_table", ["Index", "Time"]).dropna().sort_values("Time")
    if table.empty:
        return None
    times: list[int] = table["Time"].astype("int64").tolist()
    indexes = list(accumulate(table["Index"].tolist(), max))
    created = snapshot.meta.created
    times.append(times[-1] if created is None else max(times[-1], created.value))
    return lambda index: times[bisect_left(indexes, index)]


def _map_or_empty(value: Any) -> dict[bytes, Any]:
    return value if isinstance(value, dict) else {}
