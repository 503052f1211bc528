"""Reads the runtime profile of a client agent."""

from __future__ import annotations

from snapkit.client.client import READ_TIMEOUT, Client


def goroutine_profile(client: Client, node_id: str) -> bytes:
    """Return the stacks of an agent's goroutines. This needs `agent:write`, or without ACLs, `enable_debug`."""
    query = client._query_parameters({"node_id": node_id, "debug": 1}, namespace=False)
    timeouts = client._timeouts(READ_TIMEOUT)
    with client._connection.exchange("GET", "/v1/agent/pprof/goroutine", query, timeout=timeouts) as response:
        return client._content(response)
