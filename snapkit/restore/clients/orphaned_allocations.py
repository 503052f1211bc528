"""Finds the allocations that a restore has removed from the state, and that no client can be told to stop."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.nodes import Node
from snapkit.client.client import Client
from snapkit.findings import Finding
from snapkit.restore.clients.client_probe import wait_for_connections
from snapkit.restore.messages import CHECKS
from snapkit.snapshot import Snapshot

CLIENT_UNREACHABLE = "check.client-unreachable"
MAX_LISTED = 20  # jobs in one sentence


class Orphan(NamedTuple):
    """An allocation that Nomad no longer lists, on a client that does not respond."""

    job: JobKey
    is_system: bool
    node: str  # the ID
    node_name: str


def removed_allocations(replaced: Snapshot, restored: Snapshot) -> list[Alloc]:
    """Return the live allocations that an upload has removed from the state."""
    known = restored.records("allocs")
    return [alloc for alloc in read(replaced, "allocs", Alloc) if alloc.is_live and (alloc.ID,) not in known]


def find_orphans(client: Client, replaced: Snapshot, restored: Snapshot, synced_nodes: Collection[str]) -> list[Orphan]:
    """Return the orphans. The clients in `synced_nodes` have accepted a probe since the upload, and so have none."""
    nodes = {node.ID: node for node in read(replaced, "nodes", Node)}
    unsynced = nodes.keys() - synced_nodes
    removed = [alloc for alloc in removed_allocations(replaced, restored) if alloc.NodeID in unsynced]
    if not removed:
        return []
    silent = _silent_nodes(client, {alloc.NodeID for alloc in removed}, nodes)
    orphans = []
    for alloc in removed:
        if alloc.NodeID in silent:
            orphans.append(Orphan(alloc.job_key, alloc.job.is_system, alloc.NodeID, nodes[alloc.NodeID].Name))
    return orphans


def _silent_nodes(client: Client, suspects: set[str], nodes: Mapping[str, Node]) -> set[str]:
    """Return the suspects that do not respond."""
    silent = wait_for_connections(client, suspects, deadline=0)
    were_ready = {node.ID for node in nodes.values() if node.Status == "ready"}
    if silent != suspects or silent.isdisjoint(were_ready):
        return silent
    # If no client at all responds, as on a served snapshot, the silence says nothing about a single one.
    others = were_ready - suspects
    if wait_for_connections(client, others, deadline=0) != others:
        return silent
    return silent - were_ready


def running_elsewhere(orphans: Iterable[Orphan]) -> dict[JobKey, tuple[str, ...]]:
    """Return the jobs that a restart could run twice, with the names of the nodes. A system job runs on each node."""
    names = defaultdict(set)
    for orphan in orphans:
        if not orphan.is_system:
            names[orphan.job].add(orphan.node_name)
    return {job: tuple(sorted(nodes)) for job, nodes in names.items()}


def orphan_findings(orphans: Iterable[Orphan]) -> Iterator[Finding]:
    jobs = defaultdict(set)
    for orphan in orphans:
        jobs[orphan.node_name, orphan.node].add(key_text(orphan.job))
    for (name, node), of_node in sorted(jobs.items()):
        message = f"Node {name} does not respond, and may still run {listed(sorted(of_node), MAX_LISTED)}."
        yield CHECKS[CLIENT_UNREACHABLE].finding(f"node {node}", message)
