"""Compares the nodes on which a task worked with those on which it fails."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cached_property

from snapkit._internal.model.nodes import Node
from snapkit.analysis.health.faults import Kind
from snapkit.analysis.health.node_requirements import HEALTHY_DRIVER, HOST_VOLUME, with_article
from snapkit.investigate.why.affected_nodes import AffectedNodes
from snapkit.investigate.why.fault_facts import facts_of
from snapkit.investigate.why.job_fields import reads_templates
from snapkit.investigate.why.node_history import differing, properties
from snapkit.investigate.why.observations import Attempt
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.suspect_types import Rank, SuspectChange

#: A property of the node in a task's configuration, or in a template.
_INTERPOLATION = re.compile(rb'(?:\$\{|env\s+\\?")((?:meta|attr|node)\.[\w.-]+)')
#: The properties that every process depends on.
_PLATFORM = ("attr.cpu.arch", "attr.kernel.name", "attr.kernel.version", "attr.os.")


class NodeValues:
    """The properties of several nodes."""

    def __init__(self, nodes: Iterable[Node]) -> None:
        self._properties = [properties(node) for node in nodes]

    def of(self, name: str) -> set[str | None]:
        """Return the values of a property. None stands for the nodes that lack it."""
        return {each.get(name) for each in self._properties}


class HostComparison:
    """The nodes of a job, as suspects for one failure."""

    def __init__(self, outage: Outage, failure: Attempt) -> None:
        self._outage = outage
        self._history = outage.node_history
        self._failure = failure
        self._group = outage.spec.group(failure.task[0]) or next(iter(outage.failed_groups), None)

    def suspects(self) -> Iterator[SuspectChange]:
        """Yield the changes after which its nodes differ in something that the failure can depend on."""
        if not self._good_nodes:
            return
        for node in self._failing_nodes:
            names = differing(properties(self._good_nodes[-1]), properties(node))
            for name in names:
                rank = self._rank(name)
                if rank is not None and self._good.of(name).isdisjoint(self._failing.of(name)):
                    yield from self._property_suspects(node, name, rank)

    @cached_property
    def _good_nodes(self) -> list[Node]:
        """The nodes on which it worked, as they were when it started there. The last one is the most recent."""
        nodes: dict[str, tuple[Node, int]] = {}
        for attempt in self._outage.successes:
            is_same_group = self._group is None or attempt.task[0] in ("", self._group.Name)
            if is_same_group and (node := self._history.node(attempt.node)):
                nodes.pop(node.ID, None)
                nodes[node.ID] = node, attempt.placed
        return [self._history.as_of(node, placed) for node, placed in nodes.values()]

    @cached_property
    def _failing_nodes(self) -> list[Node]:
        """The nodes on which it fails in this way. Without a record of them, the nodes that stand for its old ones."""
        outage = self._outage
        ids = [each.node for each in outage.failures if each.fault == self._failure.fault]
        ids += [each.node for each in outage.implied_failures]
        if not ids and self._group is not None:
            used = AffectedNodes(outage, self._group).used
            ready = (node for node in self._history.current.values() if node.is_ready)
            ids = [node_id for node_id in outage.now.allocs.values() if node_id in used]
            ids = ids or [node.ID for node in ready if not used.isdisjoint(self._history.lineage(node))]
        return list(filter(None, map(self._history.node, dict.fromkeys(ids))))

    @cached_property
    def _good(self) -> NodeValues:
        return NodeValues(self._good_nodes)

    @cached_property
    def _failing(self) -> NodeValues:
        return NodeValues(self._failing_nodes)

    @cached_property
    def _interpolated(self) -> set[str]:
        tasks = b"" if self._group is None else bytes(self._group.Tasks)
        return {name.decode() for name in _INTERPOLATION.findall(tasks)}

    def _rank(self, name: str) -> Rank | None:
        """Return how well a difference in a property explains the failure; None if the task does not depend on it."""
        fault, group = self._failure.fault, self._group
        if group is None:
            return None
        if name in self._interpolated and reads_templates(self._outage.record, fault):
            is_individual = len(self._good.of(name)) > 1  # such as the ID of an instance
            return None if is_individual and None not in self._failing.of(name) else Rank.FITS
        facts = facts_of(fault)
        if facts.node_properties is not None:
            return Rank.UNUSUAL if name.startswith(facts.node_properties) else None
        if any(name == f"{HOST_VOLUME} {request.first_source}" for request in group.volumes):
            return Rank.FITS
        may_not_start = facts.is_before_start or fault in (Kind.OTHER, None)
        for task in group.tasks:
            is_option = name.startswith(f"attr.driver.{task.Driver}.") or name == f"{HEALTHY_DRIVER} {task.Driver}"
            if is_option and name.endswith(".version"):
                return Rank.UNUSUAL
            if is_option and may_not_start:  # a process that starts has passed the driver's checks
                return Rank.FITS if facts.is_before_start else Rank.WEAK
        if name.startswith("attr.plugins.cni.") and any(each.Mode not in ("", "host") for each in group.networks):
            return Rank.FITS if may_not_start else Rank.UNUSUAL
        return Rank.UNUSUAL if name.startswith(_PLATFORM) else None

    def _property_suspects(self, node: Node, name: str, rank: Rank) -> Iterator[SuspectChange]:
        """Yield the action that gave a node its value of a property."""
        outage, history = self._outage, self._history
        verb = "reads" if name in self._interpolated else "may depend on"
        needed = with_article(name) if " " in name else f"the node property {name}"
        uses = f"Job {outage.name} {verb} {needed}."
        good_values = self._good.of(name)
        for change in history.changes(node):
            if properties(change.before).get(name) not in good_values:
                continue
            arrival = history.joined(change.after.ID) if change.is_replacement else None
            since = arrival or change.action
            # A deployment may have passed on an old node. So it only clears what the job does not use directly.
            has_passed = outage.last_rollout is not None and outage.last_rollout.version > since.latest_index
            is_cleared = (has_passed and rank > Rank.FITS) or outage.has_survived(since, self._failure)
            if outage.precedes(since, self._failure) and not is_cleared:
                yield history.suspect(change, rank, uses, outage.spec, [name])
            return
