"""Evaluations and deployments, and the configuration of the scheduler."""

from __future__ import annotations

import re
from typing import Annotated

import msgspec

from snapkit._internal.model.decoding import NIL, decoded, nanoseconds
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.statuses import (
    ACTIVE_DEPLOYMENT,
)

_ATTEMPTS = re.compile(r"maximum attempts reached \((\d+)\)")


class Metric(msgspec.Struct, gc=False):
    """Why the scheduler found no node for a task group."""

    ConstraintFiltered: dict[str, int] | None = None
    DimensionExhausted: dict[str, int] | None = None
    QuotaExhausted: list[str] | None = None
    NodesEvaluated: int | None = None


class Eval(msgspec.Struct, gc=False):
    ID: str = ""
    Namespace: str = ""
    JobID: str = ""
    Status: str = ""
    StatusDescription: str = ""
    TriggeredBy: str = ""
    CreateIndex: int = 0
    JobModifyIndex: int = 0
    CreateTime: int = 0
    WaitUntil: msgspec.Raw = NIL
    FailedTGAllocs: Annotated[msgspec.Raw, dict[str, Metric | None]] = NIL
    QueuedAllocations: Annotated[msgspec.Raw, dict[str, int]] = NIL

    @property
    def job_key(self) -> JobKey:
        return self.Namespace, self.JobID

    @property
    def is_pending_registration(self) -> bool:
        """Whether it is from `job run`, `job dispatch` or `job eval`, and no scheduler has processed it."""
        return self.TriggeredBy == "job-register" and self.Status == "pending"

    @property
    def wait_until(self) -> int:
        """The time until which it is deliberately delayed, in Unix nanoseconds; 0 if it is not."""
        return nanoseconds(self.WaitUntil)

    @property
    def due_time(self) -> int:
        """The time from which a scheduler may process it, in Unix nanoseconds."""
        return self.CreateTime if self.WaitUntil == NIL else max(self.CreateTime, self.wait_until)

    @property
    def failed(self) -> dict[str, Metric]:
        """The task groups that the scheduler could not place completely."""
        metrics = decoded(self.FailedTGAllocs, dict[str, Metric | None]) or {}
        return {name: metric for name, metric in metrics.items() if metric is not None}

    @property
    def exhausted_attempts(self) -> str:
        """The number of attempts after which the scheduler gave up, or "" if it did not."""
        match = _ATTEMPTS.search(self.StatusDescription)
        return match[1] if match else ""

    @property
    def queued(self) -> dict[str, int] | None:
        """The number of queued allocations per task group, or None if the scheduler did not record it."""
        return decoded(self.QueuedAllocations, dict[str, int])


class SchedulerConfig(msgspec.Struct, gc=False):
    PauseEvalBroker: bool = False


class Rollout(msgspec.Struct, gc=False):
    """The progress of a task group in a deployment."""

    AutoPromote: bool = False
    Promoted: bool = False
    RequireProgressBy: msgspec.Raw = NIL
    DesiredCanaries: int = 0
    DesiredTotal: int = 0
    HealthyAllocs: int = 0
    AutoRevert: bool = False


class Deployment(msgspec.Struct, gc=False):
    ID: str = ""
    Namespace: str = ""
    JobID: str = ""
    JobVersion: int = 0
    JobCreateIndex: int = 0
    CreateIndex: int = 0
    Status: str = ""
    StatusDescription: str = ""
    TaskGroups: Annotated[msgspec.Raw, dict[str, Rollout | None]] = NIL

    @property
    def job_key(self) -> JobKey:
        return self.Namespace, self.JobID

    @property
    def is_active(self) -> bool:
        """Whether it has not ended yet (Deployment.Active)."""
        return self.Status in ACTIVE_DEPLOYMENT

    @property
    def groups(self) -> list[Rollout]:
        groups = decoded(self.TaskGroups, dict[str, Rollout | None]) or {}
        return [group for group in groups.values() if group is not None]

    def is_promoted(self, group: str) -> bool:
        rollout = (decoded(self.TaskGroups, dict[str, Rollout | None]) or {}).get(group)
        return rollout is not None and rollout.Promoted

    @property
    def total(self) -> int:
        """The desired number of allocations."""
        return sum(group.DesiredTotal for group in self.groups)

    @property
    def progress(self) -> str:
        """How many of its allocations are healthy, such as `1 of 3 healthy`."""
        return f"{sum(group.HealthyAllocs for group in self.groups):,} of {self.total:,} healthy"
