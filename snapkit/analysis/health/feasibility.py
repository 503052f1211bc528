"""Repeats the checks of the scheduler that don't depend on what else runs on a node.

Source: scheduler/feasible/stack.go in Nomad.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum, auto
from typing import NamedTuple

from snapkit._internal.model.jobs import Job, JobGroup
from snapkit._internal.model.nodes import Node
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.constraints import constraints_of, is_in_datacenter, is_in_pool
from snapkit.analysis.health.node_requirements import lacking, with_article


class Check(IntEnum):
    """The kinds of checks, in the scheduler's order."""

    CONSTRAINT = auto()
    EQUIPMENT = auto()
    DISTINCT = auto()
    RESOURCE = auto()


class Need(NamedTuple):
    """Something that a task group needs of a node."""

    check: Check
    name: str  # without a value, such as `meta.rack` or `host volume data`
    text: str  # continues `it needs`, such as `meta.rack=r1`. It is not masked
    is_scope: bool = False  # whether it is the job's node pool or datacenter


class Feasibility:
    """What one task group needs of a node. `cluster` has its volumes."""

    def __init__(self, cluster: ClusterState, job: Job, group: JobGroup) -> None:
        self._cluster = cluster
        self.job = job
        self.group = group
        self.constraints = constraints_of(job, group)

    def unmet(self, node: Node, *, with_csi_plugins: bool = True) -> Iterator[Need]:
        """Yield the needs that a node does not meet. Those that are quick to check come first."""
        job = self.job
        if not is_in_pool(job, node):
            yield Need(Check.CONSTRAINT, "node.pool", f"the node pool {job.NodePool}", is_scope=True)
        if not is_in_datacenter(job, node):
            datacenters = " or ".join(job.Datacenters or ())
            yield Need(Check.CONSTRAINT, "node.datacenter", f"the datacenter {datacenters}", is_scope=True)
        for constraint in self.constraints:
            if not constraint.fits(node):
                text = f"the {constraint}" if constraint.driver else str(constraint)
                yield Need(Check.CONSTRAINT, constraint.attribute, text)
        host_volumes = self._cluster.placement.host_volumes.get(job.Namespace, {})
        for name in lacking(self.group, node, host_volumes):
            yield _equipment_need(name)
        for request in self.group.volumes:
            if request.Type != "csi":
                continue
            volume = self._cluster.csi_volumes.get((job.Namespace, request.first_source))
            if volume is None:
                yield _equipment_need(f"CSI volume {request.Source}")
            elif with_csi_plugins and not node.has_healthy_plugin(volume.PluginID):
                yield _equipment_need(f"CSI plugin {volume.PluginID}")


def _equipment_need(name: str) -> Need:
    return Need(Check.EQUIPMENT, name, with_article(name))
