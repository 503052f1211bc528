"""Chooses the members of a new Raft configuration from the data directories of the remaining servers."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from snapkit._internal.display.server_status import current_peers, most_advanced
from snapkit.errors import SnapshotError
from snapkit.findings import Report


def remaining_peers(reports: Sequence[Report], addresses: Mapping[str, str]) -> tuple[dict[str, str], list[str]]:
    """Return the RPC address of each server by its ID, and the addresses of the peers that have no report.

    Args:
        reports: The `verify()` report for the data directory of each remaining server.
        addresses: New RPC addresses by directory. The default is the newest address that the directories show.
    """
    servers = {report.source: report.server for report in reports if report.server is not None}
    for report in reports:
        if report.server is None or not report.server.node_id:
            advice = "Specify the complete data directory of each server."
            raise SnapshotError("There is no server/node-id, which peers.json needs.", report.source, advice)
        if report.server.starts == "no":
            advice = "Omit this server, or use the runbook server-will-not-start."
            raise SnapshotError("Nomad will not start on this directory.", report.source, advice)
    if not most_advanced(servers):
        raise SnapshotError("The directories have no state, or are from different clusters.", "", "Use one cluster's.")
    given = {Path(name): address for name, address in addresses.items()}
    if unknown := given.keys() - set(map(Path, servers)):
        raise SnapshotError(f"{min(unknown)} is not one of the directories.", "", f"Use one of: {', '.join(servers)}")
    known = {peer.id: peer.new_address or peer.address for peer in current_peers(servers)}
    if any(peer.id == peer.address for peer in current_peers(servers)):
        advice = 'Write peers.json as a list of their addresses, such as ["10.0.0.5:4647"].'
        raise SnapshotError("These servers use Raft protocol 2, which has no IDs.", "", advice)
    peers = {}
    for name, status in servers.items():
        address = given.get(Path(name), known.get(status.node_id, ""))
        if not re.fullmatch(r"[\w.:\[\]-]+:\d{1,5}", address):
            raise SnapshotError("This server has no valid RPC address.", name, f"Add --address {name}=HOST:PORT")
        if status.node_id in peers:
            raise SnapshotError("Another directory belongs to the same server.", name, "Specify each server once.")
        peers[status.node_id] = address
    return peers, [address for id_, address in known.items() if id_ not in peers]
