"""Repeats the checks of the scheduler for one task group, on any version of the job and of a node.

Source: scheduler/feasible/stack.go in Nomad.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job, JobGroup
from snapkit._internal.model.nodes import Node
from snapkit.analysis.health.constraints import Constraint, resolve
from snapkit.analysis.health.feasibility import Check, Feasibility
from snapkit.analysis.health.resources import CORES, UNITS
from snapkit.investigate.why.capacity import Capacity
from snapkit.investigate.why.outage import Outage


class Obstacle(NamedTuple):
    """A check of the scheduler that a node fails."""

    check: Check
    name: str  # such as `meta.rack`, `host volume data`, `distinct_hosts` or `memory`


class Obstacles:
    """The checks for one task group. `job` is the job or run that lacks a node. Its groups share `capacity`."""

    def __init__(self, outage: Outage, job: Job, group: JobGroup, capacity: Capacity) -> None:
        self._outage = outage
        self._cluster = outage.cluster
        self._job = job
        self._group = group
        self.capacity = capacity
        self._values: dict[str, Counter[str | None]] = {}  # for each property: the allocations by their node's value

    def group_in(self, job: Job) -> JobGroup:
        """Return the task group in another version of the job, where it may have another name."""
        groups = job.TaskGroups or ()
        return self._outage.groups_of(job).get(self._group.Name) or (groups[0] if len(groups) == 1 else JobGroup())

    def of(self, job: Job, node: Node) -> Iterator[Obstacle]:
        """Yield the obstacles of a node for a version of the job. Those that are quick to check come first."""
        group = self.group_in(job)
        feasibility = Feasibility(self._cluster, job, group)
        for need in feasibility.unmet(node):
            yield Obstacle(need.check, need.name)
        for constraint in feasibility.constraints:
            if self._is_crowded(constraint, node):
                yield Obstacle(Check.DISTINCT, constraint.operand)
        for name in self.capacity.shortages(group, node):
            yield Obstacle(Check.RESOURCE, name)

    def need(self, obstacle: Obstacle, node: Node) -> str:
        """Describe what the job needs, such as `a node with meta.rack=r1` or `1,000 MB of memory`."""
        for need in Feasibility(self._cluster, self._job, self._group).unmet(node):
            if obstacle == (need.check, need.name):
                preposition = "in" if need.is_scope else "with"
                return f"a node {preposition} {need.text}"
        if obstacle.check == Check.DISTINCT:
            return f"another node that its {obstacle.name} constraint allows"
        if obstacle.name not in UNITS:
            return obstacle.name
        amount = self._cluster.resources.ask(self._group, node)[obstacle.name]
        unit = CORES if obstacle.name == CORES else f"{UNITS[obstacle.name]} of {obstacle.name}"
        return f"{amount:,} {unit}"

    @cached_property
    def occupied(self) -> list[Node]:
        """The node of each live allocation of the task group's current version."""
        nodes = []
        for alloc in self._cluster.allocs_of.get(self._job.key, ()):
            node = self._cluster.nodes.get(alloc.NodeID)
            is_current = alloc.is_live and alloc.TaskGroup == self._group.Name and alloc.version == self._job.version
            if is_current and node is not None and not node.is_unresponsive:
                nodes.append(node)
        return nodes

    def _is_crowded(self, constraint: Constraint, node: Node) -> bool:
        """Whether `distinct_hosts` or `distinct_property` allows no further allocation on a node."""
        limit = constraint.distinct_limit
        if not limit:
            return False
        if constraint.operand == "distinct_hosts":
            spans_groups = constraint in (decoded(self._job.Constraints, list[Constraint]) or ())
            return node.ID in self._allocs_by_host or (spans_groups and node.ID in self._hosts_of_other_groups)
        value = resolve(constraint.left, node)
        if constraint.left not in self._values:
            self._values[constraint.left] = Counter(resolve(constraint.left, other) for other in self.occupied)
        peers = self._values[constraint.left][value]
        own = self._allocs_by_host[node.ID]
        if own and resolve(constraint.left, self._cluster.nodes[node.ID]) != value:  # `node` is an earlier version
            peers += own
        return value is None or peers >= limit

    @cached_property
    def _allocs_by_host(self) -> Counter[str]:
        return Counter(node.ID for node in self.occupied)

    @cached_property
    def _hosts_of_other_groups(self) -> set[str]:
        allocs = self._cluster.allocs_of.get(self._job.key, ())
        return {alloc.NodeID for alloc in allocs if alloc.is_live and alloc.TaskGroup != self._group.Name}
