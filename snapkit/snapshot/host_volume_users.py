"""Finds the allocations that use a dynamic host volume. Nomad computes them for each request, and stores none."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from snapkit._internal.model.statuses import CLIENT_TERMINAL

if TYPE_CHECKING:
    from snapkit.snapshot.snapshot import Snapshot

_FIELDS = ("ID", "Name", "Namespace", "JobID", "TaskGroup", "NodeID", "DesiredStatus", "ClientStatus")


def allocations_of_volume(snapshot: Snapshot, volume: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the allocations on a volume's client that request it, unless the client has ended them."""
    users = []
    for alloc in snapshot.objects("allocs", dict.fromkeys(_FIELDS)):
        if alloc.get("NodeID") != volume.get("NodeID") or alloc.get("ClientStatus") in CLIENT_TERMINAL:
            continue
        job = snapshot.get("allocs", alloc["ID"]).get("Job") or {}
        groups = [group for group in job.get("TaskGroups") or () if group and group.get("Name") == alloc["TaskGroup"]]
        requests = [request for group in groups for request in (group.get("Volumes") or {}).values() if request]
        if any((request.get("Type"), request.get("Source")) == ("host", volume.get("Name")) for request in requests):
            users.append(alloc)
    return users
