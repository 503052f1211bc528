"""The steps of the runbook lost-quorum."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from snapkit.checks import verify
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError, TLSError
from snapkit.client.result import grew_from
from snapkit.parameters import as_list
from snapkit.report.text import counted
from snapkit.restore.peers import write_peers
from snapkit.restore.preflight_inputs import region_servers
from snapkit.runbooks.runbook import Runbook, step
from snapkit.runbooks.verdict import Code, Table, Verdict
from snapkit.snapshot import open_snapshot

GOSSIP_TIMEOUT = 90.0  # seconds in which the servers notice that others have failed


@dataclass(frozen=True, slots=True)
class Survivor:
    """A server that responds."""

    client: Client
    name: str
    id: str  # in Raft's configuration
    rpc: str  # its RPC address
    position: tuple[int, int]  # the term and the index of its last log entry
    data_dir: str


class LostQuorum(Runbook):
    """Let the remaining servers form a cluster again, with `peers.json`. See `Runbook` for the parameters."""

    survivors: Sequence[Survivor] = ()  #: The servers that respond, the most recent log first
    _lost: Sequence[str] = ()
    _has_leader = False

    @property
    def _saved(self) -> Path:
        return self.work / "quorum-lost.snap"

    @step("Find the surviving servers")
    def find_survivors(self, servers: str | Sequence[str] = ()) -> Verdict:
        """Query each server's Raft state, and fail if a running server is not in `servers`.

        Args:
            servers: The HTTP addresses of the other servers. Those that don't respond count as lost.
        """
        if self.practice:
            from snapkit.server.cluster import Faults  # needs the extra `serve`

            self.served.faults = Faults(no_leader=True)
        self.client = self.log_in()
        peers = self.client.get("/v1/operator/raft/configuration", stale=True).value["Servers"]
        responding = [self._query_server(self.client, peers)]
        for address in [] if self.practice else as_list(servers):
            client = self.client.at(address)
            try:
                responding.append(self._query_server(client, peers))
            except ClusterError as error:
                if isinstance(error, ServerError | TLSError):  # a server is listening there
                    raise
        self.survivors = sorted(
            {each.id: each for each in responding}.values(), key=lambda each: each.position, reverse=True
        )
        alive = {survivor.id for survivor in self.survivors}
        self._lost = [f"{peer['Node']} ({peer['Address']})" for peer in peers if peer["ID"] not in alive]
        rows: list[Sequence[object]] = [(f"{s.name} ({s.rpc})", "responding", s.position[1]) for s in self.survivors]
        table = Table(
            "Servers", ("Server", "State", "Last Raft index"), rows + [(n, "no response", "") for n in self._lost]
        )
        self._has_leader = bool(self._leader())
        if self._has_leader:
            return self.ok("The cluster has a leader, so it needs no peers.json. The next steps only check it.")
        if unlisted := self.wait_until_empty(self._unlisted_servers, GOSSIP_TIMEOUT):
            advice = "Add their HTTP addresses to `servers`. If they have only just failed, run this cell again."
            self.fail(f"Nomad lists more servers as alive: {', '.join(unlisted)}.", advice, table)
        voters = {peer["ID"] for peer in peers if peer["Voter"]}
        text = f"There is no leader. {len(alive & voters)} of {counted(len(voters), 'voter')} responded"
        if len(alive & voters) > len(voters) // 2 and not self.practice:
            advice = "Check the network between them, and their logs. peers.json would not help."
            self.fail(f"{text}, which is a quorum.", advice, table)
        return self.ok(f"{text}.", table)

    def _query_server(self, client: Client, peers: Sequence[dict[str, Any]]) -> Survivor:
        agent = client.get("/v1/agent/self").value
        raft, tags = agent["stats"].get("raft"), agent["member"].get("Tags") or {}
        rpc = f"{tags.get('rpc_addr')}:{tags.get('port')}"
        peer = next((peer for peer in peers if peer["ID"] in (tags.get("id"), rpc)), None)
        if raft is None or peer is None:
            advice = "List only servers that were in the cluster, by their direct addresses. Keep new servers stopped."
            self.fail(f"{client.address} is not a server in the Raft configuration.", advice)
        position = int(raft["last_log_term"]), int(raft["last_log_index"])
        config = agent["config"]
        data_dir = (config.get("Server") or {}).get("DataDir") or f"{config.get('DataDir') or 'DATA_DIR'}/server"
        return Survivor(client, agent["member"]["Name"], peer["ID"], peer["Address"], position, data_dir)

    def _unlisted_servers(self) -> list[str]:
        """Return the servers that gossip lists as alive, and that have not responded."""
        known = {survivor.name for survivor in self.survivors}
        return [s.name for s in region_servers(self.client)[1] if s.status == "alive" and s.name not in known]

    def _leader(self) -> str:
        """Return the leader's RPC address, or "". The stale read comes first, because the other waits for seconds."""
        with suppress(ClusterError):
            if self.client.get("/v1/status/leader", stale=True).value:
                return self.client.leader()
        return ""

    @step("Save the state", after="Find the surviving servers")
    def save_state(self) -> Verdict:
        """Save the state of the survivor with the most recent log. This works without a leader."""
        if self._has_leader:
            return self.ok("Nothing was saved, because the cluster has a leader.")
        newest = self.survivors[0]
        if self._saved.exists():
            self._saved.rename(self.new_file(self._saved.name))
        newest.client.save(self._saved, stale=True)
        report = verify(self._saved)
        if not report.ok:
            advice = "Copy the data directory of each survivor, and follow docs/broken-server.md."
            self.fail(f"The state of {newest.name} is damaged.", advice, self.findings("Findings", report.finding_list))
        with open_snapshot(self._saved) as saved:
            self.cluster_id, index = saved.meta.cluster_id or "", saved.meta.index
        text = f"Saved the state of {newest.name} at index {index} to `{self._saved}`. It passes verification."
        return self.ok(text, "Writes that only the lost servers had are missing.")

    @step("Generate peers.json", after="Save the state")
    def write_peers(self) -> Verdict:
        """Write `peers.json` to the work directory, and show the commands for each survivor."""
        if self._has_leader:
            return self.ok("No peers.json was written, because the cluster has a leader.")
        names = ", ".join(survivor.name for survivor in self.survivors)
        self.require_confirmation(f"This peers.json keeps {names}, and removes {', '.join(self._lost) or 'none'}.")
        path = self.work / "peers.json"
        content = write_peers(path, {survivor.id: survivor.rpc for survivor in self.survivors}, overwrite=True)
        details: list[str | Code] = [
            Code(content),
            f"1. Stop Nomad on all of these: {names}. Keep the lost servers off.",
        ]
        for survivor in self.survivors:
            directory = survivor.data_dir
            backup, raft = shlex.quote(f"{directory}.before-peers"), shlex.quote(f"{directory}/raft")
            commands = [
                f"cp -a {shlex.quote(directory)} {backup}",
                f"cp peers.json {raft}/",
                f"chown --reference={raft} {raft}/peers.json",
            ]
            details += [f"2. Copy the file to {survivor.name}, and run there:", Code("\n".join(commands))]
        details.append("3. Start Nomad on all of them. The next cell waits for that.")
        return self.ok(f"Wrote `{path}` for {counted(len(self.survivors), 'server')}. Now install it:", *details)

    @step("Check the result", after="Generate peers.json")
    def check(self) -> Verdict:
        """Wait for a leader, and check that the cluster still has the saved state."""
        if self.practice:
            return self.not_tried("A served snapshot can't be restarted with a peers.json.")
        if self.wait_until_empty(lambda: [] if self._leader() else ["no leader"]):
            advice = f"Install {self.work / 'peers.json'} as described in the previous step. Then run this cell again."
            self.fail(f"There is no leader after {self.timeout:g} seconds.", advice)
        peers = self.client.get("/v1/operator/raft/configuration").value["Servers"]
        table = Table(
            "Servers", ("Server", "Address", "Leader"), [(p["Node"], p["Address"], p["Leader"]) for p in peers]
        )
        if missing := [s.name for s in self.survivors if s.id not in {peer["ID"] for peer in peers}]:
            self.fail(f"These survivors are not in the cluster: {', '.join(missing)}.", "Check their logs.", table)
        text = f"The cluster has a leader and {counted(len(peers), 'server')}."
        if self._saved.exists():
            with open_snapshot(self._saved) as saved, self.client.snapshot() as live:
                is_same = live.meta.cluster_id == saved.meta.cluster_id
                if not is_same or not grew_from(live, saved, saved.meta.index or 0):
                    advice = f"Restore {self._saved} with the runbook restore-cluster."
                    self.fail(f"{text} But it has lost the saved state.", advice, table)
            text += " It has the saved state."
        growth_advice = "Add servers with empty data directories, one at a time, until there are three or five."
        return self.ok(text, table, growth_advice if len(peers) < 3 else "", warn=len(peers) < 3)
