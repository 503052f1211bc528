"""Says why the scheduler finds no node for a task group.

An evaluation counts the nodes that did not fit, by the reason. A reason is a text, such as `${meta.gpu} = h200` or
`network: reserved port collision http=8080`. Here the texts become sentences, with the names of the nodes and jobs.
Source: scheduler/feasible/feasible.go and scheduler/feasible/rank.go in Nomad.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Sequence
from functools import cached_property
from typing import Any

import msgspec

from snapkit.analysis.health.constraints import Constraint, constraints_of, fixed_ports, lacking, unmet
from snapkit.analysis.health.records import NIL, Alloc, Eval, Job, JobGroup, Metric, Node, decoded
from snapkit.analysis.health.words import name_or_count, reason
from snapkit.snapshot import Snapshot

_PORT = re.compile(r"reserved port collision \S*?=(\d+)")
_CSI_VOLUME = re.compile(r"CSI volume (\S+) has exhausted its available (?:writer|reader) claims")
#: The scheduler's reason why a node does not fit -> what it means.
_REFUSALS = (
    (re.compile(r"distinct_hosts"), "distinct_hosts allows only one on each node"),
    (re.compile(r"distinct_property: \$\{(\S+)\}"), r"distinct_property {0} allows no more"),
    (re.compile(r"missing CSI [Vv]olume(?:\(s\))? (\S+)"), "its CSI volume {0} does not exist"),
    (re.compile(r"CSI plugin (\S+) (?:is missing|is unhealthy)"), "no node has a healthy CSI plugin {0}"),
    (re.compile(r"CSI plugin (\S+) has the maximum"), "the CSI plugin {0} allows no more volumes"),
    (re.compile(r"CSI volume (\S+) is unschedulable"), "its CSI volume {0} is read-only or not schedulable"),
)
_CONSTRAINT = re.compile(r"(?P<left>\$\{[^}]+\}) (?P<operand>\S+) (?P<right>.+)")
_ATTEMPTS = re.compile(r"maximum attempts reached \((\d+)\)")
CLASS_REFUSED = "computed class ineligible"  # a node of the same class did not fit before


class _CsiVolume(msgspec.Struct, gc=False):
    """The IDs of the allocations that claim a volume."""

    ReadAllocs: dict[str, Any] | None = None
    WriteAllocs: dict[str, Any] | None = None


class Placement:
    """Explains why allocations of a cluster have no node."""

    def __init__(self, snapshot: Snapshot, nodes: Sequence[Node], allocs: Sequence[Alloc]) -> None:
        self._snapshot = snapshot
        self._nodes = nodes
        self._allocs = allocs
        # Many jobs have the same pool and datacenters, and the same constraints.
        self._candidates: dict[tuple[Any, ...], tuple[list[Node], list[Node]]] = {}
        self._unmet: dict[tuple[Any, ...], list[Constraint]] = {}

    def why(self, job: Job, group: JobGroup, evals: Sequence[Eval]) -> str:
        """Return why a task group has fewer allocations than it should have. Empty: no evaluation says it."""
        takers, closed = self._nodes_for(job)
        no_takers = "" if takers else self._without_takers(job, closed)
        metric = next((metric for each in evals if (metric := each.failed.get(group.Name)) is not None), None)
        if metric is not None and (takers or closed):
            # Such as `too little free memory; client1 takes no new work`. If both say the same, it is said once.
            return reason(*dict.fromkeys([self._explain(job, group, metric), no_takers]))
        if no_takers:
            return no_takers
        for each in evals:
            if match := _ATTEMPTS.search(each.StatusDescription):
                return self._taken_port(group, takers) or f"the scheduler gave up after {match[1]} attempts"
        return ""

    def _nodes_for(self, job: Job) -> tuple[list[Node], list[Node]]:
        """Return the nodes in the pool and the datacenters of a job: those that take new work, and the others."""
        pool, datacenters = job.NodePool, tuple(job.Datacenters or ("*",))
        if (pool, datacenters) not in self._candidates:
            patterns = re.compile("|".join(map(fnmatch.translate, datacenters)))
            nodes = [
                node
                for node in self._nodes
                if pool in ("", "all") or (node.NodePool or "default") == pool  # before 1.6, there were no pools
                if patterns.match(node.Datacenter)
            ]
            closed = [node for node in nodes if not node.takes_work]
            self._candidates[pool, datacenters] = [node for node in nodes if node.takes_work], closed
        return self._candidates[pool, datacenters]

    def _without_takers(self, job: Job, closed: Sequence[Node]) -> str:
        """Return why no node can take a job."""
        if closed:
            return _take_no_work(closed)
        if job.NodePool not in ("", "all") and not any(node.NodePool == job.NodePool for node in self._nodes):
            return f"its node pool {job.NodePool} has no node"
        return f"no node is in {' or '.join(job.Datacenters or ('its datacenter',))}"

    def _explain(self, job: Job, group: JobGroup, metric: Metric) -> str:
        """Return what the scheduler recorded when it found no node."""
        if metric.QuotaExhausted:
            return "the quota of its namespace is used up"
        for dimension in metric.DimensionExhausted or {}:
            if match := _PORT.search(dimension):
                takers, closed = self._nodes_for(job)
                return self._port_holder(int(match[1]), takers or closed)
        if metric.DimensionExhausted:
            return f"too little free {' and '.join(metric.DimensionExhausted)}"
        if metric.ConstraintFiltered:
            return self._unfit(job, group, [text for text in metric.ConstraintFiltered if text != CLASS_REFUSED])
        return ""

    def _unfit(self, job: Job, group: JobGroup, refusals: Sequence[str]) -> str:
        """Return why no node fits. `refusals`: the scheduler's reasons, of which there may be none."""
        for text in refusals:
            if match := _CSI_VOLUME.search(text):
                return self._volume_holder(job, match[1])
            for pattern, meaning in _REFUSALS:
                if match := pattern.match(text):
                    return meaning.format(*match.groups())
        takers, closed = self._nodes_for(job)
        constraints = constraints_of(job, group)
        # The scheduler does not look at closed nodes. If one of them fits, a constraint is not what is missing.
        able = [node for node in closed if not any(lacking(group, [node]))]
        if fitting := [node for node in able if all(each.fits(node) for each in constraints)]:
            return _take_no_work(fitting)
        recorded = [Constraint(*match.groups()) for text in refusals if (match := _CONSTRAINT.fullmatch(text))]
        if failing := recorded or self._find_unmet(job, constraints):
            return _no_node_meets(failing)
        for missing in lacking(group, takers + closed):
            return f"no node has the {missing}"
        return f"no node fits: {(refusals or ['its constraints'])[0]}"

    def _find_unmet(self, job: Job, constraints: Sequence[Constraint]) -> list[Constraint]:
        key = job.NodePool, tuple(job.Datacenters or ()), tuple(constraints)
        if key not in self._unmet:
            takers, closed = self._nodes_for(job)
            self._unmet[key] = unmet(constraints, takers or closed)
        return self._unmet[key]

    # -- ports and volumes

    @cached_property
    def _ports(self) -> dict[int, list[Alloc]]:
        """The allocations that use each port, on any node."""
        ports: dict[int, list[Alloc]] = {}
        for alloc in self._allocs:
            if alloc.ClientStatus in ("running", "pending"):
                for port in alloc.ports:
                    ports.setdefault(port, []).append(alloc)
        return ports

    def _port_holder(self, port: int, nodes: Sequence[Node]) -> str:
        ids = {node.ID for node in nodes}
        holders = [alloc for alloc in self._ports.get(port, ()) if alloc.NodeID in ids]
        jobs = list(dict.fromkeys(f"{alloc.Namespace}/{alloc.JobID}" for alloc in holders))
        if jobs:
            return f"port {port} is taken by {name_or_count(jobs, 'job')}"
        return f"port {port} is taken"

    def _taken_port(self, group: JobGroup, nodes: Sequence[Node]) -> str:
        """Return which port of a task group is in use on all its nodes. Empty: none."""
        for port in fixed_ports(group):
            busy = {alloc.NodeID for alloc in self._ports.get(port, ())}
            if all(node.ID in busy for node in nodes):
                return self._port_holder(port, nodes)
        return ""

    def _volume_holder(self, job: Job, id: str) -> str:
        packed = self._snapshot.records("csi_volumes").get((job.Namespace, id), NIL)
        volume = decoded(packed, _CsiVolume) or _CsiVolume()
        running = {alloc.ID for alloc in self._allocs if alloc.ClientStatus in ("running", "pending", "unknown")}
        gone = {*(volume.ReadAllocs or ()), *(volume.WriteAllocs or ())} - running
        if not gone:
            return f"volume {id} is in use"
        if len(gone) == 1:
            return f"volume {id} is held by an allocation that no longer runs"
        return f"volume {id} is held by {len(gone):,} allocations that no longer run"


def _take_no_work(nodes: Sequence[Node]) -> str:
    names = name_or_count([node.Name for node in nodes], "node")
    if all(node.is_away for node in nodes):
        return f"{names} {'is' if len(nodes) == 1 else 'are'} out of contact"
    if all(node.is_draining for node in nodes):
        return f"{names} {'is' if len(nodes) == 1 else 'are'} draining"
    return f"{names} {'takes' if len(nodes) == 1 else 'take'} no new work"


def _no_node_meets(constraints: Sequence[Constraint]) -> str:
    """Return the constraints that together rule out all nodes."""
    text = " and ".join(map(str, constraints[:2]))
    if text.startswith("driver "):
        return f"no node has the {text}"
    return f"no node meets constraint {text}"
