"""Waits for the agents that the operator was told to restart."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable

from snapkit._internal.model.statuses import LONG_RUNNING_TYPES
from snapkit._internal.progress import phase
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.polling import poll
from snapkit.client.typed_reads import list_allocation_details, list_allocations
from snapkit.restore.clients.client_probe import wait_for_connections
from snapkit.restore.clients.job_watch_result import OperatorStep, Workloads

REPORT_TIMEOUT = 15.0  # seconds for a connected client. It passes in full if the agent was not restarted


def ended_by_restarts(workloads: Workloads, steps: Iterable[OperatorStep]) -> list[str]:
    """Return the IDs of the stopped allocations that their clients report after these steps."""
    nodes = {name for step in steps for name in step.restart_nodes}
    on_nodes = [stopped for stopped in workloads.leftovers if stopped.node_name in nodes]
    return [stopped.id for stopped in on_nodes if stopped.job_type in LONG_RUNNING_TYPES]


@phase("Waiting for the restarted agents")
def wait_for_reports(client: Client, allocations: Collection[str], timeout: float) -> None:
    """Wait until the clients of these allocations have connected and reported them, or until the time is up."""

    def late_nodes() -> set[str]:
        return {stub.NodeID for stub in list_allocations(client) if stub.ID in allocations and stub.is_stopping}

    if nodes := late_nodes():
        silent = wait_for_connections(client, nodes, time.monotonic() + timeout)
        poll(lambda: late_nodes() - silent, min(timeout, REPORT_TIMEOUT), pause=1)


@phase("Waiting for the restarted agents")
def wait_for_starts(client: Client, allocations: Collection[str], timeout: float) -> None:
    """Wait until the clients have started these allocations in their own directories, or until the time is up."""
    poll(lambda: _not_started(client, allocations), timeout, pause=1)


def _not_started(client: Client, allocations: Collection[str]) -> set[str]:
    details = list_allocation_details(client) if allocations else []
    return {stub.ID for stub in details if stub.ID in allocations and stub.was_received_again}


def awaits_restart(client: Client, ending: Collection[str], starting: Collection[str]) -> set[str]:
    """Return those of these allocations that have yet to end or to start. If Nomad does not respond, that is all."""
    try:
        stopping = {stub.ID for stub in list_allocations(client) if stub.ID in ending and stub.is_stopping}
        return stopping | _not_started(client, starting)
    except ClusterError:  # The agent that restarts may also be a server.
        return {*ending, *starting}
