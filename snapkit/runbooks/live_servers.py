"""Reads what a live cluster reports of its servers. Each function raises `ClusterError` for a wrong response."""

from __future__ import annotations

from snapkit._internal.model.servers import AutopilotHealth, Member, RaftConfiguration, RaftServer, ServerHealth
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.typed_reads import get_as, incomplete_response, parse_response


def gossip_members(client: Client) -> list[Member]:
    """Return the servers of all regions, including failed ones."""
    return parse_response(client, "/v1/agent/members", client.members(), list[Member])


def raft_servers(client: Client, *, stale: bool = False) -> list[RaftServer]:
    """Return Raft's configuration. An incomplete entry is an error, because that server would count as lost."""
    path = "/v1/operator/raft/configuration"
    servers = get_as(client, path, RaftConfiguration, stale=stale).Servers or []
    for server in servers:
        if not server.ID or not server.Address or server.Voter is None:
            raise incomplete_response(client, path, "the ID, the address or the voting status of a server")
    return servers


def health_reports(client: Client) -> list[ServerHealth]:
    """Return Autopilot's reports. There are none during an election, and right after a restore."""
    try:
        health = client.autopilot_health()
    except ClusterError as error:
        if isinstance(error, ServerError) and error.status == 200:  # The response is not Nomad's.
            raise
        return []
    return parse_response(client, "/v1/operator/autopilot/health", health, AutopilotHealth).Servers or []
