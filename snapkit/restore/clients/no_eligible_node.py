"""Notices that jobs can't come back, because every connected node is ineligible or draining.

An agent with `drain_on_shutdown` is ineligible after its restart, and has stopped its tasks.
"""

from __future__ import annotations

from collections import Counter

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.nodes import NodeStub
from snapkit.client.client import Client
from snapkit.client.typed_reads import list_nodes
from snapkit.restore.clients.client_probe import wait_for_connections
from snapkit.restore.clients.job_watch_result import OperatorStep, Workloads
from snapkit.restore.clients.restart_safety import saved_traits
from snapkit.restore.messages import nomad_command
from snapkit.snapshot import Snapshot

MAX_LISTED = 10  # names in one sentence


def eligibility_step(client: Client, workloads: Workloads, restored: Snapshot) -> OperatorStep | None:
    """Return a step if jobs have lost allocations that ran in the snapshot, and no connected client takes any."""
    jobs = _lacking_allocations(workloads)
    connected = _connected_nodes(client) if jobs else []
    if not connected or not all(node.is_cordoned for node in connected):
        return None
    names = listed([node.Name for node in connected], MAX_LISTED)
    text = f"Every connected node is ineligible or draining: {names}."
    if sticky := [key_text(job) for job in jobs if saved_traits(restored, job).is_sticky]:
        text += f" First copy the sticky data of {listed(sticky, MAX_LISTED)}: a replacement can get an empty disk."
    text += " Make the nodes eligible, except any that was taken out on purpose."
    return OperatorStep(text, " && ".join(map(_enable_command, connected)))


def _lacking_allocations(workloads: Workloads) -> list[JobKey]:
    """Return the jobs that are down, and of which Nomad lists fewer allocations than ran in the snapshot."""
    existing = Counter(allocation.job for allocation in workloads.allocations if allocation.state != "failed")
    return [job for job in workloads.down if existing[job] < workloads.counts[job].in_snapshot]


def _connected_nodes(client: Client) -> list[NodeStub]:
    ready = [node for node in list_nodes(client) if node.Status == "ready"]
    silent = wait_for_connections(client, [node.ID for node in ready], deadline=0)
    connected = [node for node in ready if node.ID not in silent]
    return sorted(connected, key=lambda node: node.Name)


def _enable_command(node: NodeStub) -> str:
    if node.is_draining:
        return nomad_command("node drain", node.ID, disable=True)
    return nomad_command("node eligibility", node.ID, enable=True)
