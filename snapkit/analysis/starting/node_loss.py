"""Finds what keeps Nomad from replacing a service that runs on only one node, if that node fails.

Unlike `StartCheck`, it counts only the nodes that accept work, and only their free capacity. Preemption is ignored.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate

from snapkit._internal.display.text import joined
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import decoded, read
from snapkit._internal.model.jobs import Job, JobGroup
from snapkit._internal.model.nodes import Node
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.constraints import Constraint, resolve
from snapkit.analysis.health.feasibility import Check, Need
from snapkit.analysis.health.resources import CORES, PORT, UNITS, capacity, device_shortages
from snapkit.analysis.starting.obstacles import Demand, Obstacle, ObstacleKind, StartCheck
from snapkit.analysis.starting.per_alloc import single_allocation


def single_node_groups(cluster: ClusterState) -> Iterator[tuple[Job, JobGroup, list[Alloc]]]:
    """Yield each task group of a service whose running allocations are all on one node, with these allocations."""
    for job in sorted(read(cluster.snapshot, "jobs", Job), key=lambda job: job.key):
        running = defaultdict(list)
        for alloc in cluster.allocs_of.get(job.key, ()) if job.Type == "service" else ():
            if alloc.is_live and alloc.ClientStatus == "running":
                running[alloc.TaskGroup].append(alloc)
        for name, allocs in running.items():
            if len({alloc.NodeID for alloc in allocs}) == 1:
                yield job, job.group(name) or allocs[0].group, allocs


class NodeLossCheck(StartCheck):
    """Checks whether an allocation could move to another node."""

    _no_candidate, _no_match = "no other ready node", "no other matching node"

    def __init__(self, cluster: ClusterState) -> None:
        super().__init__(cluster, (node for node in cluster.nodes.values() if node.is_ready))
        self._used: dict[str, Counter[str]] = {}
        self._displaced: dict[str, list[_Replacement]] = {}

    def obstacle(self, job: Job, group: JobGroup, allocs: Sequence[Alloc]) -> Obstacle | None:
        """Return why none of some allocations on one node would be replaced. None: one has no known obstacle."""
        job, group = self.version_to_start(job, group)
        if obstacle := _binding(group) or next(self._variable_obstacles(job, group), None):
            return self._masked(obstacle)
        found = []
        for alloc in allocs:
            obstacle = self._lack_of_room(self._replacement(job, group, alloc)) or _unchecked_volume(group)
            if obstacle is None:
                return None
            found.append(obstacle)
        return self._masked(found[0])

    def _used_on(self, node: Node) -> Counter[str]:
        if node.ID not in self._used:
            resources = self._cluster.resources
            self._used[node.ID] = sum(map(resources.held, resources.holders(node)), Counter())
        return self._used[node.ID]

    def _replacement(self, job: Job, group: JobGroup, alloc: Alloc) -> _Replacement:
        single = single_allocation(group, "[" + alloc.Name.rpartition("[")[2])
        return _Replacement(self._cluster, job, single, alloc.NodeID, self._used_on)

    def _displaced_with(self, node_id: str) -> list[_Replacement]:
        """Return the replacements of all allocations that would need another node."""
        if node_id not in self._displaced:
            allocs = [each for each in self._cluster.resources.holders(Node(ID=node_id)) if each.is_live]
            replacements = (self._replacement(alloc.job, alloc.group, alloc) for alloc in allocs)
            self._displaced[node_id] = [each for each in replacements if not each.feasibility.job.is_system]
        return self._displaced[node_id]

    def _lack_of_room(self, demand: _Replacement) -> Obstacle | None:
        others = [each for each in self._displaced_with(demand.lost_node) if each.group_key != demand.group_key]
        nodes: list[Node] = []
        rejected: dict[Need, Node] = {}  # one node for each first need that is unmet
        may_fit = False
        for node in self._nodes_to_check(demand):
            if demand.lost_node == node.ID:
                continue
            if need := next(demand.unmet(node), None):
                rejected[need] = node
                may_fit |= need.name.startswith(f"{PORT} ") and demand.may_use_other_address(node)
                continue
            nodes.append(node)
            if len(nodes) > len(others):  # each of them can fill only one node
                return None
        if not nodes:
            obstacle = self._no_node(demand, list(rejected.values()))
            return obstacle._replace(kind=ObstacleKind.UNCERTAIN) if may_fit else obstacle
        rivals = [each for each in others if any(map(each.fits, nodes))]
        if len(rivals) >= len(nodes) and (contested := _contested(demand, nodes, rivals)):
            reason = f"it competes with its node's other allocations for {joined(contested, 'and')}"
            return Obstacle(ObstacleKind.UNCERTAIN, reason, "")
        return None


def _contested(demand: _Replacement, nodes: Sequence[Node], rivals: Sequence[_Replacement]) -> list[str]:
    """Return the resources with which rivals could fill all of some nodes, if Nomad happens to place them first."""
    spare = [demand.spare(node) for node in nodes]
    filled: Counter[str] = Counter()
    for resource in demand.ask:
        taken = sum(rival.ask[resource] for rival in rivals)
        too_much = sorted(each[resource] + 1 for each in spare)
        filled[resource] = sum(total <= taken for total in accumulate(too_much))
    return list(+filled) if filled.total() >= len(nodes) else []


def _unchecked_volume(group: JobGroup) -> Obstacle | None:
    """Return a doubt about a CSI volume. Its topology and its claims are not checked."""
    for volume in group.volumes:
        if volume.Type == "csi":
            return Obstacle(ObstacleKind.UNCERTAIN, f"another node has to attach the CSI volume {volume.Source}", "")
    return None


def _binding(group: JobGroup) -> Obstacle | None:
    """Return the setting that makes a task group wait for its node."""
    if not group.replaces or group.PreventRescheduleOnLost:
        return Obstacle(ObstacleKind.NO_NODE, "its job forbids the replacement of a lost allocation", "")
    for volume in group.volumes:
        if volume.Type == "host" and volume.Sticky:
            return Obstacle(ObstacleKind.NO_NODE, f"the sticky host volume {volume.Source} binds it to its node", "")
    return None


class _Replacement(Demand):
    """What the replacement of a lost allocation needs of a node, beside the allocations that are already there."""

    def __init__(
        self, cluster: ClusterState, job: Job, group: JobGroup, lost_node: str, used_on: Callable[[Node], Counter[str]]
    ) -> None:
        super().__init__(cluster, job, group)
        self._cluster = cluster
        self._used_on = used_on
        self.lost_node = lost_node
        self.group_key = job.key, group.Name
        self.ask = cluster.resources.ask(group)

    def _ask_on(self, node: Node) -> Counter[str]:
        """Return what it takes of a node. Only reserved cores make that depend on the node."""
        return self._cluster.resources.ask(self.feasibility.group, node) if self.ask[CORES] else self.ask

    def spare(self, node: Node) -> dict[str, int]:
        """Return how much of each resource that it needs a node would have left."""
        used = self._used_on(node)
        ask = self._ask_on(node)
        return {name: capacity(node, name) - used[name] - amount for name, amount in ask.items()}

    def unmet(self, node: Node) -> Iterator[Need]:
        group = self.feasibility.group
        yield from self.feasibility.unmet(node)
        for constraint in self.distinct:
            if self._is_crowded(constraint, node):
                yield Need(Check.DISTINCT, constraint.operand, f"a place that {constraint.operand} allows")
        short = [name for name, amount in self.spare(node).items() if amount < 0]
        for name in (*short, *device_shortages(group, node, self._used_on(node).__getitem__)):
            unit = name if name == CORES else f"{UNITS.get(name)} of {name}"
            amount = f"{self._ask_on(node)[name]:,} {unit}" if name in UNITS else name
            yield Need(Check.RESOURCE, name, f"{amount} free")

    def may_use_other_address(self, node: Node) -> bool:
        """Whether a node lacks only ports that are in use. Nomad can assign them again on a further address."""
        in_use = (need.name.startswith(f"{PORT} ") and capacity(node, need.name) for need in self.unmet(node))
        return len(node.addresses) > 1 and all(in_use)

    def _is_crowded(self, constraint: Constraint, node: Node) -> bool:
        """Whether the job's allocations on other nodes have used up a `distinct_hosts` or `distinct_property`."""
        job, nodes = self.feasibility.job, self._cluster.nodes
        target = "${node.unique.id}" if constraint.operand == "distinct_hosts" else constraint.left
        spans_groups = constraint in (decoded(job.Constraints, list[Constraint]) or ())
        value, peers = resolve(target, node), 0
        for alloc in self._cluster.allocs_of.get(job.key, ()):
            counts = alloc.is_live and (spans_groups or alloc.TaskGroup == self.feasibility.group.Name)
            if counts and alloc.NodeID != self.lost_node and alloc.NodeID in nodes:
                peers += resolve(target, nodes[alloc.NodeID]) == value
        return value is None or peers >= constraint.distinct_limit
