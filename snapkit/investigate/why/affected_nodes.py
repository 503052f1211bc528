"""Decides which nodes matter to what failed. No other node is a suspect, a trigger, or the object of a next step.

A task group does not depend on the nodes of other groups. And a system job can't move: what it lacks on one node, no
other node can explain or make up for.
"""

from __future__ import annotations

from functools import cached_property

from snapkit._internal.model.jobs import JobGroup
from snapkit._internal.model.nodes import Node
from snapkit.analysis.health.desired_allocations import Slot
from snapkit.analysis.health.faults import Kind
from snapkit.analysis.health.unrecorded_slots import all_slots
from snapkit.investigate.why.node_history import NodeChange
from snapkit.investigate.why.outage import Outage


class AffectedNodes:
    """The nodes that matter to one task group."""

    def __init__(self, outage: Outage, group: JobGroup) -> None:
        self._outage = outage
        self._history = outage.node_history
        self._job = outage.now.subject or outage.spec
        self._group = group

    def __contains__(self, node_id: str) -> bool:
        return self._scope is None or node_id in self._scope

    @cached_property
    def used(self) -> set[str]:
        """The IDs of those on which the group has had allocations since the job last worked."""
        return {node_id for node_id in self._outage.nodes_of(self._group) if node_id in self}

    def replacement(self, node_id: str) -> NodeChange | None:
        """Return the replacement of a node, unless a system job still waits for that node itself."""
        is_missed = self._job.is_system and node_id in self._missed
        node = self._history.current.get(node_id)
        is_dead = node is not None and node.is_unresponsive and not node.is_cordoned
        return None if is_missed and is_dead else self._history.replacements.get(node_id)

    @property
    def dead(self) -> list[Node]:
        """The nodes that are down, if the group belongs to a system job, and works on all others."""
        is_lost = all(slot.works or (slot.faults and slot.faults[0].kind == Kind.NODE_LOST) for slot in self._slots)
        nodes = filter(None, map(self._history.current.get, self._missed)) if is_lost and self._runs_in_part else ()
        # Nomad keeps the allocations of a disconnected node, also after a purge.
        return [node for node in nodes if node.is_terminal]

    @cached_property
    def _slots(self) -> list[Slot]:
        cluster, job = self._outage.cluster, self._job
        return all_slots(cluster, job, self._group, cluster.allocs_of.get(job.key, ())) if job.is_system else []

    @cached_property
    def _runs_in_part(self) -> bool:
        return any(slot.works for slot in self._slots)

    @cached_property
    def _missed(self) -> set[str]:
        """The IDs of the nodes on which a system job lacks a working allocation of its current version."""
        placement = self._outage.cluster.placement
        placed = {slot.alloc.NodeID: slot for slot in self._slots if slot.alloc is not None}
        if not placed:
            return self._outage.nodes_of(self._group)
        missed = {node_id for node_id, slot in placed.items() if not slot.works}
        served = {node_id for node_id, slot in placed.items() if slot.alloc and slot.alloc.version == self._job.version}
        missed |= {node.ID for slot in self._slots for node in slot.lost_nodes}
        due = placement.feasible_nodes(self._job, self._group, without=served) & placement.index.ready
        return missed | {node.ID for node in placement.index.nodes(due)}

    @cached_property
    def _scope(self) -> set[str] | None:
        """The missed nodes, with those that stand for them. None if any node would do."""
        if not self._job.is_system or not (self._missed or self._runs_in_part):
            return None
        scope = set(self._missed)
        for node in self._history.current.values():
            lineage = self._history.lineage(node)
            if node.ID in self._missed or any(map(self.replacement, lineage & self._missed)):
                scope |= lineage
        return scope


def dead_nodes(outage: Outage) -> list[Node]:
    """Return the nodes that are down, if a system job would be healthy without them."""
    faulty = {fault.group for fault in outage.now.health.faults}
    dead = [AffectedNodes(outage, group).dead for group in outage.failed_groups if group.Name in faulty]
    nodes = {node.ID: node for each in dead for node in each} if all(dead) else {}
    return sorted(nodes.values(), key=lambda node: (node.Name, node.ID))
