"""Tells a served snapshot from a real cluster."""

from __future__ import annotations

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.typed_reads import list_nodes

#: How `snapkit serve` responds to a request for a client agent. Nomad's own message ends before the colon.
NO_PATH = "No path to node: this is a backup, and its tasks run elsewhere"


def is_served_snapshot(client: Client) -> bool:
    """Whether the server says that it is a served snapshot, to which no client agent can connect. False if in doubt."""
    try:
        nodes = list_nodes(client)
        if nodes:
            client.get("/v1/client/stats", node_id=nodes[0].ID)
    except ClusterError as error:
        return isinstance(error, ServerError) and NO_PATH in error.body
    return False
