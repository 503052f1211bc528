"""Reads what a task group wants Nomad to do when its client stops responding."""

from __future__ import annotations

import msgspec

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import decoded


class _Disconnect(msgspec.Struct, gc=False):
    Replace: bool | None = None
    LostAfter: int | None = None


class GroupPolicy(msgspec.Struct, gc=False):
    Name: str = ""
    Disconnect: _Disconnect | None = None
    PreventRescheduleOnLost: bool = False  # the older spelling of `replace = false`
    MaxClientDisconnect: int | None = None  # the older spelling of `lost_after`

    @property
    def replaces(self) -> bool:
        return not self.PreventRescheduleOnLost and (self.Disconnect is None or self.Disconnect.Replace is not False)

    @property
    def has_timeout(self) -> bool:
        return bool(self.MaxClientDisconnect or (self.Disconnect and self.Disconnect.LostAfter))


class JobPolicy(msgspec.Struct, gc=False):
    Status: str = ""
    TaskGroups: list[GroupPolicy] | None = None


def has_disconnect_timeout(alloc: Alloc) -> bool:
    """Whether an allocation can make its node `disconnected` instead of `down`: see nomad/heartbeat.go."""
    policy: JobPolicy = decoded(alloc.Job, JobPolicy) or JobPolicy()
    return any(group.Name == alloc.TaskGroup and group.has_timeout for group in policy.TaskGroups or ())
