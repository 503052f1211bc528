"""Finds the nodes that suit a task group, without a check of each node for each job.

A constraint is tested once for each value that the nodes have, and equipment once for each kind of node.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import product
from operator import attrgetter
from typing import TypeAlias, TypeVar

from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job, JobGroup
from snapkit._internal.model.nodes import Node
from snapkit._internal.model.volumes import HostVolume
from snapkit.analysis.health.constraints import Constraint, is_in_datacenter, is_in_pool, resolve
from snapkit.analysis.health.node_requirements import equipment_kind, host_networks, lacking

#: A bit for each node, by its position. `&`, `|` and `bit_count()` take almost no time, even for thousands of nodes.
NodeSet: TypeAlias = int
Value = TypeVar("Value")

_MAP_TARGET = re.compile(r"\$\{(attr|meta)\.(.*)\}")


class NodeIndex:
    """Some nodes, by their attributes and their equipment."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self._nodes = nodes
        self._positions = {node.ID: position for position, node in enumerate(nodes)}
        self.all: NodeSet = (1 << len(nodes)) - 1
        self._by_value: dict[str, dict[str | None, NodeSet]] = {}
        self._by_constraint: dict[Constraint, NodeSet] = {}
        self._by_scope: dict[Hashable, NodeSet] = {}
        self._by_age: dict[int, NodeSet] = {}

    def nodes(self, chosen: NodeSet) -> Iterator[Node]:
        return (self._nodes[bit.start()] for bit in re.finditer("1", f"{chosen:b}"[::-1]))

    def first(self, chosen: NodeSet) -> Node:
        return self._nodes[(chosen & -chosen).bit_length() - 1]

    def with_ids(self, ids: Iterable[str]) -> NodeSet:
        return _node_set({self._positions[id] for id in ids if id in self._positions})

    def where(self, test: Callable[[Node], bool]) -> NodeSet:
        """Return the nodes that pass a test. This visits each node, so keep the result."""
        return _node_set(position for position, node in enumerate(self._nodes) if test(node))

    @cached_property
    def ready(self) -> NodeSet:
        return self.where(attrgetter("is_ready"))

    @cached_property
    def retired(self) -> NodeSet:
        """The nodes that have left the cluster for good: they were closed, and then shut down."""
        return self.where(lambda node: node.is_terminal and node.SchedulingEligibility == "ineligible")

    @cached_property
    def _create_indexes(self) -> list[int]:
        return sorted(node.CreateIndex for node in self._nodes)

    def joined_by(self, raft_index: int) -> NodeSet:
        """Return the nodes that had joined at a Raft index."""
        count = bisect_right(self._create_indexes, raft_index)
        if count not in self._by_age:
            self._by_age[count] = self.where(lambda node: node.CreateIndex <= raft_index)
        return self._by_age[count]

    def _kinds(self, kind_of: Callable[[Node], Hashable]) -> list[NodeSet]:
        kinds = defaultdict(list)
        for position, node in enumerate(self._nodes):
            kinds[kind_of(node)].append(position)
        return list(map(_node_set, kinds.values()))

    # -- constraints

    def allowed(self, job: Job, constraints: Iterable[Constraint] = ()) -> NodeSet:
        """Return the nodes in the node pool and datacenters of a job that meet some constraints."""
        scope = job.NodePool, *(job.Datacenters or ())
        if scope not in self._by_scope:
            samples = ((kind, self.first(kind)) for kind in self._scopes)
            inside = (kind for kind, node in samples if is_in_pool(job, node) and is_in_datacenter(job, node))
            self._by_scope[scope] = sum(inside)
        allowed = self._by_scope[scope]
        for constraint in constraints:
            allowed &= self._meeting(constraint)
        return allowed

    def sample(self, job: Job, constraints: Sequence[Constraint]) -> Iterator[Node]:
        """Yield the allowed nodes, and one of the others for each way in which they fail."""
        kinds = self._scopes
        for meeting in map(self._meeting, constraints):
            kinds = _split(kinds, (meeting, ~meeting))
        return self.nodes(self.allowed(job, constraints) | sum(kind & -kind for kind in kinds))

    @cached_property
    def _scopes(self) -> list[NodeSet]:
        return self._kinds(attrgetter("NodePool", "Datacenter"))

    def _meeting(self, constraint: Constraint) -> NodeSet:
        if constraint not in self._by_constraint:
            self._by_constraint[constraint] = self._test_values(constraint)
        return self._by_constraint[constraint]

    def _test_values(self, constraint: Constraint) -> NodeSet:
        lefts, rights = self.by_value(constraint.left), self.by_value(constraint.right)
        if len(lefts) > 1 and len(rights) > 1:  # There can be more pairs of values than nodes.
            return self.where(constraint.fits)
        if len(rights) == 1 and None not in rights:  # Each of thousands of jobs can name its own node.
            equal = lefts.get(next(iter(rights)), 0)
            if constraint.operand in ("=", "==", "is"):
                return equal
            if constraint.operand in ("!=", "not"):
                return self.all & ~equal
        return sum(
            lefts[left] & rights[right] for left, right in product(lefts, rights) if constraint.holds(left, right)
        )

    def by_value(self, target: str) -> Mapping[str | None, NodeSet]:
        """Return the nodes by the value to which a target such as `${meta.rack}` resolves. None: it is not set."""
        if not target.startswith("${"):
            return {target: self.all}
        if target not in self._by_value:
            sets: dict[str | None, NodeSet]
            if match := _MAP_TARGET.fullmatch(target):
                entries = self._attributes if match[1] == "attr" else self._meta
                sets = {value: _node_set(positions) for value, positions in entries.get(match[2], {}).items()}
                if unset := self.all - sum(sets.values()):
                    sets[None] = unset
            else:
                kinds = self._kinds(lambda node: resolve(target, node))
                sets = {resolve(target, self.first(kind)): kind for kind in kinds}
            self._by_value[target] = sets
        return self._by_value[target]

    @cached_property
    def _attributes(self) -> Mapping[str, Mapping[str, list[int]]]:
        return _inverted(node.attributes for node in self._nodes)

    @cached_property
    def _meta(self) -> Mapping[str, Mapping[str, list[int]]]:
        return _inverted(decoded(node.Meta, dict[str, str]) or {} for node in self._nodes)

    # -- equipment

    def equipped(self, group: JobGroup, volumes: Mapping[str, HostVolume] | None) -> NodeSet:
        """Return the nodes for which `lacking()` finds nothing."""
        kinds = self._equipment_kinds
        for request in group.volumes:
            if request.Type == "host":
                kinds = _split(kinds, list(map(_node_set, self._offers.get(request.first_source, {}).values())))
        for name in host_networks(group):  # A name can be a target, too.
            kinds = _split(kinds, list(self.by_value(name).values()))
        return sum(kind for kind in kinds if not lacking(group, self.first(kind), volumes))

    @cached_property
    def _equipment_kinds(self) -> list[NodeSet]:
        return self._kinds(equipment_kind)

    @cached_property
    def _offers(self) -> Mapping[str, Mapping[tuple[str, bool], list[int]]]:
        volumes = (node.host_volumes.items() for node in self._nodes)
        return _inverted({name: (volume.ID, volume.ReadOnly) for name, volume in each} for each in volumes)


def _node_set(positions: Iterable[int]) -> NodeSet:
    return sum(1 << position for position in positions)


def _split(kinds: Iterable[NodeSet], parts: Sequence[NodeSet]) -> list[NodeSet]:
    """Divide each kind of node further. A node that is in none of the parts is dropped."""
    return [common for kind in kinds for part in parts if (common := kind & part)]


def _inverted(maps: Iterable[Mapping[str, Value]]) -> Mapping[str, Mapping[Value, list[int]]]:
    """Return the positions of some maps, by each of their keys and its value."""
    positions: dict[str, dict[Value, list[int]]] = defaultdict(lambda: defaultdict(list))
    for position, entries in enumerate(maps):
        for key, value in entries.items():
            positions[key][value].append(position)
    return positions
