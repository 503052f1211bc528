"""Splits a task group with `per_alloc` host volumes, whose allocations each fit on different nodes."""

from __future__ import annotations

import msgspec

from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import JobGroup
from snapkit._internal.model.tasks import VolumeRequest


def has_own_host_volumes(group: JobGroup) -> bool:
    return any(request.PerAlloc and request.Type == "host" for request in group.volumes)


def single_allocation(group: JobGroup, suffix: str) -> JobGroup:
    """Return a group that stands for one allocation. `suffix` ends its name and those of its volumes, such as `[2]`."""
    requests: dict[str, VolumeRequest] = decoded(group.Volumes, dict[str, VolumeRequest]) or {}
    resolved = {
        name: msgspec.structs.replace(request, Source=request.Source + suffix, PerAlloc=False)
        for name, request in requests.items()
        if request.PerAlloc
    }
    volumes = msgspec.Raw(msgspec.msgpack.encode(requests | resolved))
    return msgspec.structs.replace(group, Count=1, Volumes=volumes)
