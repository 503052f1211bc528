"""Finds the changes that left a task group without a node.

Each node has obstacles: the scheduler's checks that it fails. A change is to blame for an obstacle if the node passes
the check without it. A node counts only if a change is to blame for each of its obstacles: the job could never have
used any other node.
Source: scheduler/feasible/stack.go in Nomad.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import takewhile
from typing import NamedTuple

from snapkit.analysis.actions import Action
from snapkit.analysis.health.constraints import Constraint, constraints_of, is_in_datacenter, is_in_pool, resolve
from snapkit.analysis.health.equipment import lacking
from snapkit.analysis.health.records import CsiVolume, HostVolume, Job, JobGroup, Node, Plugin, decoded
from snapkit.analysis.why.capacity import EVACUATIONS, Capacity, Taker, ask_of
from snapkit.analysis.why.inquiry import Inquiry, Suspect, Weight
from snapkit.report.text import key_text

DOWN, CLOSED = "down", "closed"
#: An obstacle of a node -> the actions that create it, and those that remove it.
_AVAILABILITY = {
    DOWN: (("lost contact with", "removed"), ("regained contact with",)),
    CLOSED: (("drained", "made ineligible"), ("made eligible",)),
}


class Obstacle(NamedTuple):
    """A check of the scheduler that a node fails."""

    kind: str  # `DOWN`, `CLOSED`, `constraint`, `equipment`, `resource` or `spread`
    name: str = ""  # such as `meta.rack`, `host volume data` or `memory`


class Nodes:
    """The nodes of the last snapshot and those that were removed, as places for one task group."""

    def __init__(self, inquiry: Inquiry, job: Job, group: JobGroup) -> None:
        self._inquiry = inquiry
        self._job = job
        self._group = group
        self._capacity = Capacity(inquiry, job)
        self._volumes = inquiry.evidence.placement.host_volumes.get(job.Namespace, {})

    def suspects(self, missing: int) -> list[Suspect]:
        """Return the changes without which a node would fit. `missing`: the number of allocations that have none."""
        ways = self._ways()
        ran_on = self._inquiry.course.nodes
        evacuations = [each for node in ways if node in ran_on for each in ways[node] if _is_evacuation(each, node)]
        evacuations.sort(key=lambda each: each.action.latest_index, reverse=True)
        others = {node: [each for each in way if each not in evacuations] for node, way in ways.items()}
        # A node that was lost only after the outage began does not explain it.
        late = [node for node, way in others.items() if way and all(self._is_late(each) for each in way)]
        further = _minimal([others.pop(node) for node in late])
        # The best way back is the node that it ran on, and otherwise one that needs few changes undone.
        order = sorted(filter(others.__getitem__, others), key=lambda node: (node not in ran_on, len(ways[node])))
        causes = self._with_creation(_minimal([others[node] for node in order]))
        triggers = [*evacuations, *filter(None, [self._growth()])]
        if self._job.is_system or not causes:  # a system job needs each of its nodes
            return [*causes, *triggers, *further]
        if evacuations and not self._inquiry.course.baseline:  # the other nodes may never have had room
            return [*triggers, *(each._replace(weight=Weight.LIKELY) for each in causes)]
        if not evacuations and missing > len(order):  # with its new count, it would lack nodes anyway
            return [*triggers, *causes, *further]
        return [*causes, *(each._replace(weight=Weight.TRIGGER) for each in triggers), *further]

    def _ways(self) -> dict[str, list[Suspect]]:
        """Return, by node ID, the changes that have to be undone for the node to fit."""
        served = {node.ID for node in self._own_nodes} if self._job.is_system else set()
        blamed = {node.ID: self._blame(node) for node in self._nodes() if node.ID not in served}
        ways = {node: suspects for node, suspects in blamed.items() if suspects}
        if [] in blamed.values():  # a node is free, so it only matters what happened to those that it ran on
            return {node: suspects for node, suspects in ways.items() if node in self._inquiry.course.nodes}
        return ways

    def _with_creation(self, causes: list[Suspect]) -> list[Suspect]:
        """Add the registration of a job that has never had a node. What was gone before that was never its own."""
        creation = self._inquiry.introduced(lambda job: True)
        if creation is None:
            return causes
        later = [each for each in causes if each.action.latest_index > creation.written]
        earlier = [each._replace(weight=Weight.LIKELY) for each in causes if each not in later]
        return [*later, Suspect(creation.action, Weight.CAUSE, "no snapshot shows it on a node since then"), *earlier]

    def _is_late(self, suspect: Suspect) -> bool:
        return bool(self._inquiry.course.baseline) and self._inquiry.is_late(suspect.action)

    def departures(self) -> Iterator[Suspect]:
        """Yield the changes after which a system job no longer runs on some nodes."""
        course = self._inquiry.course
        left = {node for day in course.days for node in day.nodes} - {node.ID for node in self._own_nodes}
        for node in self._nodes():
            if node.ID in left:
                yield from (each._replace(weight=Weight.FITS) for each in self._blame(node) or ())

    def _nodes(self) -> Iterator[Node]:
        nodes = self._inquiry.evidence.nodes
        yield from nodes.values()
        yield from self._inquiry.record.removed_nodes

    def _growth(self) -> Suspect | None:
        """Return the change that raised the count above the number of allocations that run."""
        allocs = self._inquiry.evidence.allocs_of.get(self._job.key, ())
        running = sum(alloc.is_live and alloc.TaskGroup == self._group.Name for alloc in allocs)
        edit = self._inquiry.introduced(lambda job: self._group_in(job).Count > running) if running else None
        return edit and Suspect(edit.action, Weight.CAUSE, "its count is higher than its nodes have room for")

    def _group_in(self, job: Job) -> JobGroup:
        """Return the task group in another version of the job, where it may have another name."""
        groups = job.TaskGroups or ()
        return job.group(self._group.Name) or (groups[0] if len(groups) == 1 else JobGroup())

    # -- obstacles

    def _obstacles(self, job: Job, node: Node) -> Iterator[Obstacle]:
        """Yield the obstacles of a node for a version of the job. Those that are quick to check come first."""
        group = self._group_in(job)
        if not is_in_pool(job, node):
            yield Obstacle("constraint", "node.pool")
        if not is_in_datacenter(job, node):
            yield Obstacle("constraint", "node.datacenter")
        constraints = constraints_of(job, group)
        for constraint in constraints:
            if not constraint.fits(node):
                yield Obstacle("constraint", _attribute(constraint))
        yield from (Obstacle("equipment", text) for text in lacking(group, node, self._volumes))
        yield from (Obstacle("equipment", text) for text in self._lacking_for_csi(group, node))
        if node.is_unreachable:
            yield Obstacle(DOWN)
        if node.is_draining or node.SchedulingEligibility == "ineligible":
            yield Obstacle(CLOSED)
        yield from (Obstacle("spread", each.operand) for each in constraints if self._is_crowded(each, node))
        yield from (Obstacle("resource", name) for name in self._capacity.shortages(ask_of(group), node))

    def _lacking_for_csi(self, group: JobGroup, node: Node) -> Iterator[str]:
        for request in (each for each in group.volumes if each.Type == "csi"):
            volumes = self._inquiry.evidence.snapshot.records("csi_volumes")
            volume: CsiVolume | None = decoded(volumes.get((self._job.Namespace, request.first_source), b""), CsiVolume)
            plugins = decoded(node.CSINodePlugins, dict[str, Plugin]) or {}
            if volume is None:
                yield f"CSI volume {request.Source}"
            elif not plugins.get(volume.PluginID, Plugin()).Healthy:
                yield f"CSI plugin {volume.PluginID}"

    @cached_property
    def _own_nodes(self) -> list[Node]:
        """The node of each live allocation of the task group's current version."""
        evidence = self._inquiry.evidence
        allocs = evidence.allocs_of.get(self._job.key, ())
        own = [each for each in allocs if each.is_live and each.TaskGroup == self._group.Name]
        ids = [each.NodeID for each in own if each.version == self._job.version]
        return [evidence.nodes[id] for id in ids if id in evidence.nodes and not evidence.nodes[id].is_unreachable]

    def _is_crowded(self, constraint: Constraint, node: Node) -> bool:
        """Whether `distinct_hosts` or `distinct_property` allows no further allocation on a node."""
        if constraint.operand == "distinct_hosts":
            return constraint.right != "false" and any(other.ID == node.ID for other in self._own_nodes)
        if constraint.operand != "distinct_property":
            return False
        value = resolve(constraint.left, node)
        limit = int(constraint.right) if constraint.right.isdecimal() and len(constraint.right) < 10 else 1
        peers = [node if other.ID == node.ID else other for other in self._own_nodes]
        return value is None or sum(resolve(constraint.left, other) == value for other in peers) >= limit

    # -- the changes behind them

    def _blame(self, node: Node) -> list[Suspect] | None:
        """Return the changes behind all obstacles of a node. None if one of them has none."""
        suspects: dict[Action, Suspect] = {}
        for obstacle in self._obstacles(self._job, node):
            behind = self._behind(obstacle, node)
            if not behind:
                return None
            for suspect in behind:
                suspects.setdefault(suspect.action, suspect)
        return list(suspects.values())

    def _behind(self, obstacle: Obstacle, node: Node) -> list[Suspect]:
        """Return the changes that created an obstacle."""
        has_run_there = any(node.ID in day.nodes for day in self._inquiry.course.days)
        relation = "it ran on this node" if has_run_there else "it could use this node"
        if obstacle.kind in _AVAILABILITY:
            action = _made_unavailable(self._inquiry.actions("nodes", (node.ID,)), obstacle.kind)
            return [Suspect(action, Weight.CAUSE, relation)] if action else []
        need = _need(obstacle)
        suspects = []
        if obstacle.kind == "equipment" and (deletion := self._deleted_volume(obstacle, node)):
            return [Suspect(deletion, Weight.CAUSE, "it mounts this volume")]
        edit = self._inquiry.introduced(lambda job: obstacle in self._obstacles(job, node))
        if edit is not None and not edit.is_first:
            suspects.append(Suspect(edit.action, Weight.CAUSE, f"this version of it {need}, and no node fits"))
        if change := self._node_change(obstacle, node):
            suspects.append(Suspect(change, Weight.CAUSE, f"{relation}, and {need}"))
        suspects.sort(key=lambda each: each.action.latest_index, reverse=True)  # the last one created the obstacle
        if obstacle.kind == "resource":
            suspects = self._with_takers(suspects, obstacle.name, node)
        return suspects

    def _node_change(self, obstacle: Obstacle, node: Node) -> Action | None:
        for action in reversed(self._inquiry.actions("nodes", (node.ID,))):
            before: Node | None = decoded(action.before, Node) if action.action == "changed" and action.before else None
            if before is not None and obstacle not in self._obstacles(self._job, before):
                return action
        return None

    def _deleted_volume(self, obstacle: Obstacle, node: Node) -> Action | None:
        """Return the deletion of the dynamic host volume that a node lacks."""
        for action in self._inquiry.all_actions("host_volumes"):
            volume = decoded(action.before, HostVolume) if action.action == "deleted" and action.before else None
            if volume is None or (volume.NodeID, volume.Namespace) != (node.ID, self._job.Namespace):
                continue
            if obstacle.name.endswith(f"host volume {volume.Name.removesuffix('[0]')}"):
                return action
        return None

    def _with_takers(self, suspects: list[Suspect], resource: str, node: Node) -> list[Suspect]:
        """Add the changes by which other jobs took a resource, or by which the job lost the right to preempt them."""
        shortage = self._capacity.shortages(ask_of(self._group), node)[resource]
        takers = self._capacity.takers(node, resource, shortage)
        if suspects:  # they are the cause, unless the node had enough after them
            since = suspects[0].action.latest_index
            if sum(each.amount for each in takers if each.action.latest_index > since) < shortage:
                return suspects
        if takers:
            return [Suspect(each.action, Weight.CAUSE, _taken(each, resource, node)) for each in takers]
        edit = self._inquiry.introduced(
            lambda job: not self._capacity.could_preempt(job.Priority, node, resource, shortage)
        )
        if edit is not None and not edit.is_first:
            return [Suspect(edit.action, Weight.FITS, f"its priority is now too low to get {resource} on {node.Name}")]
        if self._capacity.could_preempt(self._job.Priority, node, resource, shortage):
            flag = f"PreemptionConfig.{_SCHEDULERS.get(self._job.Type)}SchedulerEnabled"
            switches = self._inquiry.switches(flag, to=False)
            suspects += [Suspect(each, Weight.CAUSE, f"it needs preemption to get {resource}") for each in switches]
        return suspects


_SCHEDULERS = {"service": "Service", "batch": "Batch", "system": "System", "sysbatch": "SysBatch"}


def _attribute(constraint: Constraint) -> str:
    """Return what a constraint tests, such as `meta.rack`. Its value can be a secret."""
    targets = [text for text in (constraint.left, constraint.right) if text.startswith("${")]
    return targets[0][2:].removesuffix("}") if targets else "a constant"


def _need(obstacle: Obstacle) -> str:
    """Describe what the job needs, as a predicate."""
    if obstacle.kind == "constraint":
        if obstacle.name.startswith("attr.driver."):
            return f"needs the driver {obstacle.name.removeprefix('attr.driver.')}"
        return f"selects nodes by {obstacle.name}"
    if obstacle.kind == "spread":
        return f"has the constraint {obstacle.name}"
    return f"needs the {obstacle.name}" if obstacle.kind == "equipment" else f"needs {obstacle.name}"


def _taken(taker: Taker, resource: str, node: Node) -> str:
    if taker.action.table == "nodes":
        return f"{key_text(taker.job)} moved from this node to {node.Name}, where it needs {resource}"
    return f"it needs {resource} on {node.Name}, which this job took"


def _made_unavailable(actions: Sequence[Action], kind: str) -> Action | None:
    """Return the action since which a node has been down, or closed to new allocations."""
    creating, removing = _AVAILABILITY[kind]
    since = list(takewhile(lambda action: action.action not in removing, reversed(actions)))
    return next((action for verb in creating for action in reversed(since) if action.action == verb), None)


def _is_evacuation(suspect: Suspect, node: str) -> bool:
    return suspect.action.action in EVACUATIONS and suspect.action.key == (node,)


def _minimal(ways: Sequence[Sequence[Suspect]]) -> list[Suspect]:
    """Return the suspects of each way back, unless it includes an earlier way and more."""
    kept: dict[frozenset[Action], Sequence[Suspect]] = {}
    for way in ways:
        actions = frozenset(each.action for each in way)
        if len(actions) == 1 or not any(other <= actions for other in kept):
            kept.setdefault(actions, way)
    return [suspect for way in kept.values() for suspect in way]
