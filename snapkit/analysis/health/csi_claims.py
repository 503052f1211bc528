"""Finds the claim on a CSI volume for which a pending allocation waits.

The client reports no event while the servers refuse its claim, so only the volume shows the reason.
Source: `CSIVolume.claimWrite` in nomad/structs/csi.go, and client/allocrunner/csi_hook.go, in Nomad.
"""

from __future__ import annotations

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.tasks import VolumeRequest
from snapkit._internal.model.volumes import CsiVolume
from snapkit._internal.time_units import SECOND
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.faults import Fault, Kind

HANDOVER = 15 * SECOND  # the time in which an allocation usually gets the volume of the one that it replaces


def blocking_claim(cluster: ClusterState, alloc: Alloc) -> Fault | None:
    """Return the claim of another allocation on a volume that only one may write to. None if there is none."""
    if alloc.ClientStatus != "pending" or alloc.CreateTime > cluster.now - HANDOVER or not cluster.csi_volumes:
        return None
    for request in alloc.group.volumes:
        if request.Type != "csi" or request.ReadOnly:
            continue
        name = _volume_id(request, alloc)
        volume = cluster.csi_volumes.get((alloc.Namespace, name), CsiVolume())
        writers = volume.WriteAllocs or {}
        if volume.has_single_writer and writers and alloc.ID not in writers:
            return _claim_fault(cluster, name, min(writers))
    return None


def _volume_id(request: VolumeRequest, alloc: Alloc) -> str:
    """Return the ID of the volume that an allocation mounts. With `per_alloc`, it ends like the allocation's name."""
    if not request.PerAlloc:
        return request.Source
    return f"{request.Source}[{alloc.Name.rpartition('[')[2]}"


def _claim_fault(cluster: ClusterState, volume: str, holder_id: str) -> Fault:
    holder = cluster.allocs_by_id.get(holder_id)
    name = f"allocation {holder_id[:8]}"
    if holder is None:
        absence = "is not among the intact records" if cluster.snapshot._lacks_records else "no longer exists"
        status = f"That allocation {absence}."
    else:
        node = cluster.nodes.get(holder.NodeID)
        name += f" on {node.Name}" if node is not None else ""
        status = f"Its desired status is {holder.DesiredStatus}, and its node last reported {holder.ClientStatus}."
    summary = f"CSI volume {volume} is claimed by {name}"
    detail = f"Only one allocation may write to the CSI volume {volume}, and {name} has that claim. {status}"
    return Fault(Kind.VOLUME_CLAIMED, summary, detail, volume=volume, has_full_detail=True)
