"""The verdict of `verify` on a server's data directory, and the comparison of several servers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from datetime import datetime
from typing import Any, Literal, TypeAlias

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.html import plain_line

Starts: TypeAlias = Literal["yes", "no", "unknown"]
_VERDICTS = {
    "yes": "No fault that stops {nomad} was found",
    "no": "{nomad} will not start",
    "unknown": "{nomad} may or may not start",
}


@dataclass(frozen=True, slots=True)
class RaftPeer:
    """A server in the Raft configuration."""

    id: str
    address: str  # the RPC address that the other servers connect to
    voter: bool = True
    new_address: str = ""  # its likely RPC address, if it has joined the gossip pool from another address since


@dataclass(frozen=True, slots=True)
class ServerStatus:
    """What the checks found in a data directory, and how much state can be recovered from it.

    Attributes:
        starts: `yes` if nothing was found that stops Nomad at startup, `no` if something was, or `unknown`.
        release: The Nomad release that the checks are for; "" for the one that wrote the directory.
        index: The last entry up to which the state can be rebuilt; 0 if there is none.
        term: The Raft term of that entry.
        lost: The first and the last index of each range of entries that is known to be lost.
        loss: A description of known or possible data loss; "" if there is none.
        next_step: The recommended action; "" if nothing is wrong.
        node_id: The server's ID; "" if unknown.
        cluster_id: The cluster's ID; "" if unknown.
        peers: The newest Raft configuration.
        time: When the entry `index` was written, or its Raft snapshot taken, in ISO 8601; "" if unknown.
        intact: Whether all files were checked, and none is damaged or missing.
        kms: The providers of the `keyring` blocks that the server needs for its root keys, such as `transit`.
    """

    starts: Starts
    release: str = ""
    index: int = 0
    term: int = 0
    lost: tuple[tuple[int, int], ...] = ()
    loss: str = ""
    next_step: str = ""
    node_id: str = ""
    cluster_id: str = ""
    peers: tuple[RaftPeer, ...] = ()
    time: str = ""
    intact: bool = False
    kms: tuple[str, ...] = ()

    @property
    def verdict(self) -> str:
        """The result of the checks, without a trailing period."""
        if self.intact:
            return "No damage was found"
        return _VERDICTS[self.starts].format(nomad=f"Nomad {self.release}".strip())

    @property
    def last_entry(self) -> str:
        """The index and the time of the newest state, as in `entry 48, of 2026-12-17 09:35:10 UTC`."""
        if not self.time:
            return f"entry {self.index:,}"
        return f"entry {self.index:,}, of {format_time(datetime.fromisoformat(self.time))} UTC"

    def lines(self) -> list[str]:
        """Return the verdict, the data loss, and the next step."""
        lines = [f"{self.verdict} on this directory."]
        if self.intact or self.starts == "yes":
            lines = [f"{self.verdict}. The server's configuration was not checked."]
        for provider in self.kms:
            lines.append(f'For its root keys, Nomad needs the `keyring "{provider}"` block, and access to the KMS.')
        if self.loss and self.index:
            lines.append(f"The state can be rebuilt up to {self.last_entry}. {self.loss}")
        elif self.loss:
            lines.append(self.loss)
        elif self.index:
            lines.append(f"The directory has the state up to {self.last_entry}.")
        if self.next_step:
            lines.append(f"Next: {self.next_step}")
        return lines

    def to_json(self) -> dict[str, Any]:
        """Return the attributes as JSON-serializable data."""
        return {name: _plain_data(value) for name, value in asdict(self).items()}


def _plain_data(value: Any) -> Any:
    if isinstance(value, tuple):
        return [_plain_data(item) for item in value]
    if isinstance(value, dict):
        return {name: _plain_data(item) for name, item in value.items()}
    return plain_line(value) if isinstance(value, str) else value


def most_advanced(servers: Mapping[str, ServerStatus]) -> list[str]:
    """Return the names of the servers with the newest state, by Raft's rule: the last term, then the last index.

    The result is empty if they belong to different clusters, or have no state.
    """
    if len({status.cluster_id for status in servers.values()} - {""}) > 1:
        return []
    newest = max(((status.term, status.index) for status in servers.values()), default=(0, 0))
    return [name for name, status in servers.items() if status.index and (status.term, status.index) == newest]


def comparison(servers: Mapping[str, ServerStatus]) -> str:
    """Describe which servers are most up to date, the last entry of each, and any address changes."""
    newest = most_advanced(servers)
    lines = [f"the most up to date {'is' if len(newest) == 1 else 'are'} {', '.join(newest)}"]
    if not newest:
        lines = ["they can't be compared, because they have no state or belong to different clusters"]
    for name, status in servers.items():
        lines.append(f"  {name}: term {status.term:,}, {status.last_entry}. {status.loss}".rstrip())
    if moved := [peer for peer in current_peers(servers) if peer.new_address]:
        lines.append("The Raft configuration has outdated addresses:")
        lines += [f"  {peer.address} has moved to {peer.new_address}" for peer in moved]
        lines.append("`snapkit verify DIR … --peers peers.json` writes a Raft configuration with the new addresses.")
    return "\n".join(map(plain_line, lines))


def current_peers(servers: Mapping[str, ServerStatus]) -> list[RaftPeer]:
    """Return the Raft configuration of the most up-to-date server. For a new address, prefer that peer's own data."""
    newest = most_advanced(servers)
    peers = []
    for peer in servers[newest[0]].peers if newest else ():
        ordered = sorted(servers.values(), key=lambda status: status.node_id != peer.id)
        seen = [
            each for status in ordered for each in status.peers if (each.id, each.address) == (peer.id, peer.address)
        ]
        peers.append(next((each for each in seen if each.new_address), peer))
    return peers
