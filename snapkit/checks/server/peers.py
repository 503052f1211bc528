"""Reads a Raft configuration and a peers.json, and finds the peers whose addresses are out of date."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from snapkit._internal.display.server_status import RaftPeer


def peers_in(configuration: Any) -> list[RaftPeer]:
    """Return the servers of a Raft configuration, from meta.json or the log."""
    servers = configuration.get("Servers") if isinstance(configuration, dict) else None
    return [
        RaftPeer(str(server.get("ID")), str(server.get("Address")), not server.get("Suffrage"))
        for server in (servers if isinstance(servers, list) else ())
        if isinstance(server, dict)
    ]


def parse_peers_file(text: str, protocol: int) -> list[RaftPeer]:
    """Return the servers in a peers.json. Raise ValueError with the reason if Nomad rejects it.

    Source: hashicorp/raft, peersjson.go and checkConfiguration().
    """
    try:
        items, _ = json.JSONDecoder().raw_decode(text, len(text) - len(text.lstrip(" \t\r\n")))
    except (ValueError, RecursionError) as error:
        raise ValueError(_why_not_json(text, error)) from error
    is_old = protocol < 3
    if not isinstance(items, list) or not all(isinstance(item, str if is_old else dict) for item in items):
        raise ValueError(f"it is not a list of {'addresses' if is_old else 'objects with id and address'}")
    peers = []
    for item in items:
        fields = {"id": item, "address": item} if is_old else {name.lower(): value for name, value in item.items()}
        id_, address, non_voter = fields.get("id"), fields.get("address"), fields.get("non_voter")
        if not (id_ and address and isinstance(id_, str) and isinstance(address, str)):
            raise ValueError("a server lacks its id or its address")
        if not isinstance(non_voter, bool | None):
            raise ValueError("non_voter is not true or false")
        peers.append(RaftPeer(id_, address, not non_voter))
    if min(len({peer.id for peer in peers}), len({peer.address for peer in peers})) < len(peers):
        raise ValueError("it has a duplicate id or address")
    if not any(peer.voter for peer in peers):
        raise ValueError("it has no voter")
    return peers


def _why_not_json(text: str, error: ValueError | RecursionError) -> str:
    if text.startswith("\ufeff"):
        return "it begins with a byte order mark"
    if "\0" in text[:4] and text.strip("\0"):
        return "it is saved as UTF-16, and not as UTF-8"
    if not isinstance(error, json.JSONDecodeError):
        return "it is not JSON"
    reason = error.msg
    rest = text[error.pos :]
    if rest.startswith(("#", "//", "/*")):
        reason = "Comments are not allowed"
    elif rest.startswith(("]", "}")) and text[: error.pos].rstrip().endswith(","):  # Python 3.13 says so itself.
        reason = "Illegal trailing comma"
    return f"it is not JSON ({reason}: line {error.lineno}, column {error.colno})"


def with_new_addresses(peers: Sequence[RaftPeer], gossip: Mapping[str, Sequence[str]]) -> list[RaftPeer]:
    """Add the new address to each peer that has since joined the gossip from another one.

    Raft identifies a server by its ID and RPC address, and Serf by its name and gossip address. The host links the
    two. If peers share a host, the Serf port has to follow the RPC port, as it does by default.
    """
    hosts = [_split(peer.address)[0] for peer in peers]
    result = []
    for peer in peers:
        host, port = _split(peer.address)
        moves = []  # for each server that was ever on this host: its Serf port there, and its newest address
        for addresses in gossip.values():
            ports = [each[1] for each in map(_split, addresses) if each[0] == host]
            if hosts.count(host) > 1 or port + 1 in ports:
                ports = [each for each in ports if each == port + 1]
            if ports:
                moves.append((ports[-1], _split(addresses[-1])))
        new_address = ""
        if len(moves) == 1 and moves[0][1] != (host, moves[0][0]):
            old_port, (new_host, new_port) = moves[0]
            new_address = f"{new_host}:{port + new_port - old_port}"
        result.append(replace(peer, new_address=new_address))
    return result


def _split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port) if port.isdecimal() and len(port) <= 5 else 0
