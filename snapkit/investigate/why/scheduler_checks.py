"""Repeats the checks of the scheduler for one task group, on any version of the job and of a node.

Source: scheduler/feasible/stack.go in Nomad.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from functools import cached_property
from typing import NamedTuple

from snapkit.analysis.health.constraints import Constraint, constraints_of, is_in_datacenter, is_in_pool, resolve
from snapkit.analysis.health.node_requirements import lacking
from snapkit.analysis.health.records import CsiVolume, Job, JobGroup, Node, Plugin, decoded
from snapkit.investigate.why.capacity import Capacity
from snapkit.investigate.why.outage import Outage


class Check(Enum):
    CONSTRAINT = auto()
    EQUIPMENT = auto()
    DISTINCT = auto()
    RESOURCE = auto()


class Obstacle(NamedTuple):
    """A check of the scheduler that a node fails."""

    check: Check
    name: str  # such as `meta.rack`, `host volume data`, `distinct_hosts` or `memory`


class Obstacles:
    """The checks for one task group. `job` is the job or run that lacks a node."""

    def __init__(self, outage: Outage, job: Job, group: JobGroup) -> None:
        self._evidence = outage.evidence
        self._job = job
        self._group = group
        self._volumes = outage.evidence.placement.host_volumes.get(job.Namespace, {})
        self.capacity = Capacity(outage, job)

    def group_in(self, job: Job) -> JobGroup:
        """Return the task group in another version of the job, where it may have another name."""
        groups = job.TaskGroups or ()
        return job.group(self._group.Name) or (groups[0] if len(groups) == 1 else JobGroup())

    def of(self, job: Job, node: Node) -> Iterator[Obstacle]:
        """Yield the obstacles of a node for a version of the job. Those that are quick to check come first."""
        group = self.group_in(job)
        if not is_in_pool(job, node):
            yield Obstacle(Check.CONSTRAINT, "node.pool")
        if not is_in_datacenter(job, node):
            yield Obstacle(Check.CONSTRAINT, "node.datacenter")
        constraints = constraints_of(job, group)
        for constraint in constraints:
            if not constraint.fits(node):
                yield Obstacle(Check.CONSTRAINT, constraint.attribute)
        for name in (*lacking(group, node, self._volumes), *self._lacking_for_csi(group, node)):
            yield Obstacle(Check.EQUIPMENT, name)
        for constraint in constraints:
            if self._is_crowded(constraint, node):
                yield Obstacle(Check.DISTINCT, constraint.operand)
        for name in self.capacity.shortages(group, node):
            yield Obstacle(Check.RESOURCE, name)

    def need(self, obstacle: Obstacle, node: Node) -> str:
        """Describe what the job needs, such as `meta.rack=r1` or `the host volume data`."""
        if obstacle == (Check.CONSTRAINT, "node.pool") and not is_in_pool(self._job, node):
            return f"the node pool {self._job.NodePool}"
        if obstacle == (Check.CONSTRAINT, "node.datacenter") and not is_in_datacenter(self._job, node):
            return f"the datacenter {' or '.join(self._job.Datacenters or ())}"
        if obstacle.check == Check.CONSTRAINT:
            for constraint in constraints_of(self._job, self._group):
                if constraint.attribute == obstacle.name and not constraint.fits(node):
                    return str(constraint)
        return f"the {obstacle.name}" if obstacle.check == Check.EQUIPMENT else obstacle.name

    def _lacking_for_csi(self, group: JobGroup, node: Node) -> Iterator[str]:
        for request in group.volumes:
            if request.Type != "csi":
                continue
            record = self._evidence.snapshot.records("csi_volumes").get((self._job.Namespace, request.first_source))
            volume: CsiVolume | None = decoded(record or b"", CsiVolume)
            plugins = decoded(node.CSINodePlugins, dict[str, Plugin]) or {}
            if volume is None:
                yield f"CSI volume {request.Source}"
            elif not plugins.get(volume.PluginID, Plugin()).Healthy:
                yield f"CSI plugin {volume.PluginID}"

    @cached_property
    def occupied(self) -> list[Node]:
        """The node of each live allocation of the task group's current version."""
        nodes = []
        for alloc in self._evidence.allocs_of.get(self._job.key, ()):
            node = self._evidence.nodes.get(alloc.NodeID)
            is_current = alloc.is_live and alloc.TaskGroup == self._group.Name and alloc.version == self._job.version
            if is_current and node is not None and not node.is_unreachable:
                nodes.append(node)
        return nodes

    def _is_crowded(self, constraint: Constraint, node: Node) -> bool:
        """Whether `distinct_hosts` or `distinct_property` allows no further allocation on a node."""
        if constraint.operand == "distinct_hosts":
            return constraint.right != "false" and node.ID in self._taken_hosts(constraint)
        if constraint.operand != "distinct_property":
            return False
        value = resolve(constraint.left, node)
        limit = int(constraint.right) if constraint.right.isdecimal() and len(constraint.right) < 10 else 1
        peers = [node if other.ID == node.ID else other for other in self.occupied]
        return value is None or sum(resolve(constraint.left, other) == value for other in peers) >= limit

    def _taken_hosts(self, constraint: Constraint) -> set[str]:
        """Return the IDs of the nodes that `distinct_hosts` excludes. On the job, it applies across task groups."""
        hosts = {node.ID for node in self.occupied}
        if constraint in (decoded(self._job.Constraints, list[Constraint]) or ()):
            for alloc in self._evidence.allocs_of.get(self._job.key, ()):
                if alloc.is_live and alloc.TaskGroup != self._group.Name:
                    hosts.add(alloc.NodeID)
        return hosts
