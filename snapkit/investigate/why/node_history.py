"""Follows nodes through a series: which ones left, which ones took their place, and how they differ.

Nomad does not record that one node replaces another. So a node that left is paired with the most similar one that
joined at about the same time.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import product
from typing import NamedTuple

from snapkit._internal.display.text import listed
from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job
from snapkit._internal.model.nodes import Node
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.actions import Action
from snapkit.analysis.health.constraints import constraints_of
from snapkit.analysis.health.node_requirements import HEALTHY_DRIVER, HOST_NETWORK, HOST_VOLUME, WRITABLE, with_article
from snapkit.analysis.health.resources import CPU, MEMORY, UNLIMITED, capacity
from snapkit.investigate.why.names import job_name
from snapkit.investigate.why.series import SnapshotSeries
from snapkit.investigate.why.suspect_types import NextStep, Rank, SuspectChange

#: The actions after which the allocations of a node move elsewhere.
EVACUATIONS = (Verb.DRAINED, Verb.LOST_CONTACT, Verb.REMOVED)
#: The attributes that differ between equal nodes, or repeat another property.
_INCIDENTAL = (
    "unique.",
    "cpu.frequency",
    "cpu.total",
    "cpu.usable",
    "memory.",
    "numa.",
    "os.signals",
    "driver.docker.bridge_ip",
)
#: The properties that tell groups of nodes apart.
_GROUP = ("node.class", "node.pool")
#: The attributes that a node reports only if it has a feature -> that feature.
_FEATURES = {
    r"attr\.driver\.(\w+)": "the {} driver",
    r"attr\.driver\.(\w+)\.volumes\.enabled": "support for host paths in {} tasks",
    r"attr\.driver\.(\w+)\.privileged\.enabled": "support for privileged {} tasks",
    r"attr\.plugins\.cni\.version\.([\w-]+)": 'the CNI plugin "{}"',
}
MAX_DIFFERENCES = 3  # in a sentence. A new machine image can differ in hundreds of attributes
Properties = Mapping[str, str]


class NodeChange(NamedTuple):
    """An action that changed a node, or replaced it with another one."""

    action: Action
    before: Node
    after: Node

    @property
    def is_replacement(self) -> bool:
        return self.before.ID != self.after.ID


class NodeHistory:
    """The nodes of all snapshots of a series."""

    def __init__(self, series: SnapshotSeries) -> None:
        self._series = series
        self.current = series.latest.cluster.nodes

    @cached_property
    def removed(self) -> dict[str, Node]:
        """The nodes that only earlier snapshots have, as they last were."""
        missing = {key for key in self._series.table("nodes") if key and key[0] not in self.current}
        nodes = {}
        for snapshot in reversed(self._series.snapshots[:-1]):
            records = snapshot.records("nodes") if missing else {}
            for key in sorted(missing & records.keys()):
                nodes[key[0]] = decoded(bytes(records[key]), Node) or Node(ID=key[0])
            missing -= records.keys()
        return nodes

    def node(self, node_id: str) -> Node | None:
        return self.current.get(node_id) or self.removed.get(node_id)

    def actions(self, node_id: str) -> Sequence[Action]:
        return self._series.table("nodes").get((node_id,), ())

    def departure(self, node_id: str, *, earliest: bool = False) -> Action | None:
        """Return the action since which a node has been unavailable, or None. Unless `earliest`, an evacuation wins."""
        node = self.current.get(node_id)
        if node is not None and node.is_ready:
            return None
        actions: list[Action] = []
        for action in self.actions(node_id):
            if action.action == Verb.MADE_ELIGIBLE:
                actions = [each for each in actions if each.action not in (Verb.DRAINED, Verb.MADE_INELIGIBLE)]
            elif action.action == Verb.REGAINED_CONTACT:
                actions = [each for each in actions if each.action != Verb.LOST_CONTACT]
            elif action.action in (*EVACUATIONS, Verb.MADE_INELIGIBLE):
                actions.append(action)
        evacuations = [action for action in actions if action.action in EVACUATIONS]
        return next(iter(actions if earliest else evacuations or actions), None)

    def evacuations(self, node_id: str, *, since: int) -> list[Action]:
        """Return the drains and the failures of a node after a Raft index, oldest first. The node may be back."""
        return [each for each in self.actions(node_id) if each.action in EVACUATIONS and each.latest_index > since]

    def changes(self, node: Node) -> Iterator[NodeChange]:
        """Yield the changes of a node and of those that it replaced, newest first."""
        seen = set()
        while node.ID not in seen:
            seen.add(node.ID)
            for action in reversed(self.actions(node.ID)):
                if action.action == Verb.CHANGED and action.before is not None and action.after is not None:
                    before, after = (decoded(each, Node) or node for each in (action.before, action.after))
                    yield NodeChange(action, before, after)
            if replacement := self._replacement_by_new.get(node.ID):
                yield replacement
                node = replacement.before

    def lineage(self, node: Node) -> set[str]:
        """Return the IDs of a node and of those that it replaced."""
        ids = {node.ID}
        while (replacement := self._replacement_by_new.get(node.ID)) and replacement.before.ID not in ids:
            node = replacement.before
            ids.add(node.ID)
        return ids

    def joined(self, node_id: str) -> Action | None:
        """Return the action that added a node during the series, or None."""
        return next((action for action in self.actions(node_id) if action.action == Verb.ADDED), None)

    def as_of(self, node: Node, index: int) -> Node:
        """Return a node without the changes that may have come after a Raft index."""
        for change in self.changes(node):
            if change.is_replacement or change.action.latest_index <= index:
                break
            node = change.before
        return node

    # -- replacements

    @cached_property
    def replacements(self) -> dict[str, NodeChange]:
        """The replacement of each node that has one, by the ID of the old node."""
        left: dict[int, list[Node]] = defaultdict(list)  # by the position of the snapshot
        joined: dict[int, list[Node]] = defaultdict(list)
        departures = {}
        for node in (*self.current.values(), *self.removed.values()):
            if departure := self.departure(node.ID):
                left[self._series.position(departure)].append(node)
                departures[node.ID] = departure
            if arrival := self.joined(node.ID):
                joined[self._series.position(arrival)].append(decoded(arrival.after or b"", Node) or node)
        pairs: dict[str, Node] = {}
        for offset in (0, -1, 1):  # a new node can join a snapshot earlier or later
            for position, old_nodes in left.items():
                taken = {node.ID for node in pairs.values()} | {node.ID for node in old_nodes}
                old = [node for node in old_nodes if node.ID not in pairs]
                new = [node for node in joined.get(position + offset, ()) if node.ID not in taken]
                pairs |= self._pair_nodes(old, new, any_group=offset == 0)
        replacements = {}
        for old_id, new_node in pairs.items():
            replacements[old_id] = NodeChange(departures[old_id], self.node(old_id) or new_node, new_node)
        return replacements

    def _pair_nodes(self, old: Sequence[Node], new: Sequence[Node], *, any_group: bool) -> dict[str, Node]:
        """Pair nodes, the most similar first. Return the new ones by the ID of the old ones."""
        individual = _individual_properties([*old, *new]) if old and new else set()
        old_kinds, new_kinds = _by_properties(old, individual), _by_properties(new, individual)
        pairs = {}
        for was, now in sorted(product(old_kinds, new_kinds), key=lambda kinds: _node_distance(*kinds)):
            changes_group, _ = _node_distance(was, now)
            while old_kinds[was] and new_kinds[now]:
                node = old_kinds[was][-1]
                is_gone = node.ID in self.removed or node.is_unresponsive
                if changes_group and not (any_group and is_gone):
                    break
                pairs[old_kinds[was].pop().ID] = new_kinds[now].pop()
        return pairs

    @cached_property
    def _replacement_by_new(self) -> dict[str, NodeChange]:
        return {change.after.ID: change for change in self.replacements.values()}

    # -- descriptions

    def name(self, node_id: str) -> str:
        node = self.node(node_id)
        return node.Name if node is not None and node.Name else node_id[:8]

    def ran_on(self, node_id: str, job: Job) -> str:
        return f"Job {job_name(job.key)} had been running on node {self.name(node_id)}."

    def evacuation(self, action: Action, rank: Rank, job: Job) -> SuspectChange:
        """Return the row for an action that took away a node on which a job ran."""
        links = [self.ran_on(action.key[0], job)]
        if job.Type == "service" and action.action in (Verb.DRAINED, Verb.REMOVED):
            links.append("Nomad had to look for another node, to start the job again.")
        return SuspectChange(action, rank, links)

    def suspect(
        self, change: NodeChange, rank: Rank, link: str, job: Job, first: Collection[str] = ()
    ) -> SuspectChange:
        """Return the row for a change or replacement. `first` are the properties that matter to the job."""
        names = differing(properties(change.before), properties(change.after))
        main = [name for name in names if name in first or f"{WRITABLE} {name}" in first]
        step = node_step(change.after, f"Check the attributes and resources of node {change.after.Name}:")
        suspect = SuspectChange(change.action, rank, [link], step=step)
        if not change.is_replacement:
            difference = f"node {change.after.Name} now {self.describe(change, main, job)}" if main else ""
            suspect = suspect._replace(fields=_changed_property_paths(change.action, first), difference=difference)
            return suspect.because(difference) if main else suspect
        main = main or [name for name in names if not name.startswith("meta.")]
        reason = f"node {change.before.Name} was replaced by node {change.after.Name}"
        if main:
            reason += f", which {self.describe(change, main, job)}"
        suspect = suspect.because(reason)
        if others := listed([name for name in names if name not in main], MAX_DIFFERENCES):
            which = "other properties too" if main else "these properties"
            replacement = f"Node {change.after.Name}, which replaced node {change.before.Name},"
            suspect.links.append(f"{replacement} differs in {which}: {others}.")
        elif not main and not first:
            suspect.links.append("The old and the new node have the same attributes and metadata.")
        if (count := self._batch_sizes[self._replacement_batch_key(change)]) > 1:
            suspect.links.append(f"In all, {count:,} nodes were replaced at about that time.")
        return suspect

    @cached_property
    def _batch_sizes(self) -> Counter[tuple[int, str, str]]:
        return Counter(map(self._replacement_batch_key, self.replacements.values()))

    def _replacement_batch_key(self, replacement: NodeChange) -> tuple[int, str, str]:
        """Return what the nodes that were replaced together have in common."""
        return self._series.position(replacement.action), replacement.before.NodeClass, replacement.before.NodePool

    def describe(self, change: NodeChange, names: Sequence[str], job: Job) -> str:
        """Describe how some properties changed, as a predicate: `has 2,000 MB of memory instead of 4,000 MB`."""
        was, now = (self._masked_properties(node, names) for node in (change.before, change.after))
        public: set[str] = set()  # metadata can be secret, unless a constraint refers to it
        for group in job.TaskGroups or ():
            public.update(constraint.attribute for constraint in constraints_of(job, group))
        parts = []
        for name in names:
            is_secret = name.startswith("meta.") and name not in public and not self._series.reveal
            if name not in now and (feature := _attribute_meaning(name)):
                parts.append(f"lacks {feature}")
            elif name not in now:
                parts.append(f"lacks {with_article(name)}" if " " in name else f"lacks {name}")
            elif is_secret:
                parts.append(f"has a different value of {name}" if name in was else f"has {name}")
            elif name not in was:
                parts.append(f"has {with_article(name)}" if " " in name else f"has {name}={now[name]}")
            elif name in (MEMORY, CPU):
                parts.append(f"has {now[name]} of {name} instead of {was[name]}")
            else:
                parts.append(f"has {name}={now[name]} instead of {was[name]}")
        return listed(parts, MAX_DIFFERENCES)

    def _masked_properties(self, node: Node, names: Sequence[str]) -> Properties:
        """Return some properties of a node. A value is masked if it, or its name, looks like a credential."""
        mask = self._series.mask
        values = properties(node)
        shown = {}
        for name in values.keys() & names:
            shown[name] = mask_credentials(f"{name}={values[name]}", mask, free_text=True).removeprefix(f"{name}=")
        return shown


def _attribute_meaning(name: str) -> str:
    """Return what the presence of an attribute stands for, or "" if that is not known."""
    for pattern, feature in _FEATURES.items():
        if match := re.fullmatch(pattern, name):
            return feature.format(match[1])
    return ""


def _changed_property_paths(action: Action, names: Collection[str]) -> tuple[str, ...]:
    """Return the changed fields of a node that have the last word of a property's name."""
    words = [re.split(r"[. ]", name)[-1].lower() for name in names]
    paths = []
    for change in action.changes:
        if any(word in change.path.lower() for word in words):
            paths.append(change.path)
    return tuple(paths)


def _node_distance(was: frozenset[tuple[str, str]], now: frozenset[tuple[str, str]]) -> tuple[bool, int]:
    """Return whether two nodes are in different groups, and in how many properties they differ."""
    names = {name for name, _ in was ^ now}
    return not names.isdisjoint(_GROUP), len(names)


def _individual_properties(nodes: Sequence[Node]) -> set[str]:
    """Return the properties of which each node has its own value, such as the ID of an instance."""
    values = defaultdict(set)
    for node in nodes:
        for name, value in properties(node).items():
            values[name].add(value)
    return {name for name in values if len(values[name]) == len(nodes) and name not in _GROUP}


def _by_properties(nodes: Iterable[Node], ignored: Collection[str]) -> dict[frozenset[tuple[str, str]], list[Node]]:
    kinds = defaultdict(list)
    for node in nodes:
        kind = frozenset(item for item in properties(node).items() if item[0] not in ignored)
        kinds[kind].append(node)
    return kinds


def properties(node: Node) -> Properties:
    """Return what a node offers to tasks, with the names that constraints use."""
    values = {"node.class": node.NodeClass, "node.pool": node.NodePool or "default", "node.datacenter": node.Datacenter}
    for prefix, packed in (("meta", node.Meta), ("attr", node.Attributes)):
        for name, value in (decoded(packed, dict[str, str]) or {}).items():
            if prefix == "meta" or not name.startswith(_INCIDENTAL):
                values[f"{prefix}.{name}"] = value
    for resource, unit in ((MEMORY, "MB"), (CPU, "MHz")):
        if (amount := capacity(node, resource)) < UNLIMITED:
            values[resource] = f"{amount:,} {unit}"
    for name, volume in node.host_volumes.items():
        values[f"{HOST_VOLUME} {name}"] = volume.Path + (" (read-only)" if volume.ReadOnly else "")
    for network in node.resources.NodeNetworks or ():
        values.update((f"{HOST_NETWORK} {address.Alias}", "yes") for address in network.Addresses or ())
    for name, driver in node.drivers.items():
        if driver is not None and driver.Healthy:
            values[f"{HEALTHY_DRIVER} {name}"] = "yes"
    return values


def differing(was: Properties, now: Properties) -> list[str]:
    return sorted(name for name in {*was, *now} if was.get(name) != now.get(name))


def node_step(node: Node, text: str) -> NextStep:
    """Return the step that shows a node. `text` says what to look for."""
    return NextStep(text, ("nomad", "node", "status", "-verbose", node.ID))
