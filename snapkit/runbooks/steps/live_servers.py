"""Reads what a live cluster reports of its servers. Each function raises `ClusterError` for a wrong response."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.model.servers import AutopilotHealth, Member, RaftConfiguration, RaftServer, ServerHealth
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.polling import poll
from snapkit.client.typed_reads import get_as, incomplete_response, parse_response

HEALTH_TIMEOUT = 10.0  # seconds; the leader polls its followers every 2 seconds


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


def silent_voters(client: Client, peers: Sequence[RaftServer]) -> list[str]:
    """Return the names of the voters that were not seen to respond to the leader.

    Gossip and Autopilot list a crashed server as healthy for up to a minute. But Autopilot then repeats its last
    report, so a new value of `LastContact` proves that the server runs.
    """
    silent = {peer.ID: peer.Node for peer in peers if peer.Voter and not peer.Leader}
    first_contacts: dict[str, str] = {}

    def still_silent() -> list[str]:
        for server in health_reports(client) if silent else ():
            if server.Healthy and first_contacts.setdefault(server.ID, server.LastContact) != server.LastContact:
                silent.pop(server.ID, None)
        return sorted(silent.values())

    return poll(still_silent, HEALTH_TIMEOUT, pause=1)
