"""The servers and clients of a practice cluster."""

from __future__ import annotations

import json
import re
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from snapkit._internal.progress import phase
from snapkit.client.agents import LOOPBACK, Agent, Agents, gossip_key, mutual_tls
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.isolated_server import read_version
from snapkit.client.polling import poll
from snapkit.errors import SnapshotError
from snapkit.training.game_day.workload import PLACE

TIMEOUT = 180.0  # seconds for anything that takes a few on an idle machine
OLDEST_RELEASE = (1, 4)  # the first with variables
NODE_POOLS = (1, 6)
KEYS_IN_RAFT = (1, 9)
TASK_PORTS = 24  # for each client
CLIENT_MHZ = 19  # The own tasks ask for 1. Others ask for 100 by default, and so fit on no client.


def release_of(nomad: str) -> tuple[int, int]:
    """Return the major and minor release of a binary that is new enough."""
    match = re.match(r"Nomad v(\d+)\.(\d+)", read_version(nomad))
    if match is None:
        raise SnapshotError(f"`{nomad} version` names no Nomad release.", "", "Use a Nomad binary for this machine.")
    release = int(match[1]), int(match[2])
    if release < OLDEST_RELEASE:
        raise SnapshotError(f"{nomad} is {match[0]}.", "", "A practice cluster needs Nomad 1.4 or later.")
    return release


class Machines:
    """The agents. ACLs protect their HTTP ports from other users, a certificate their RPC ports, and a key gossip."""

    def __init__(self, agents: Agents, servers: int, clients: int, *, tls: bool) -> None:
        """Configure the agents, without starting them."""
        self._agents = agents
        self.release = release_of(agents.nomad)
        certificate = agents.folder / "certificate.pem"
        names = ("NOMAD_CACERT", "NOMAD_CLIENT_CERT", "NOMAD_CLIENT_KEY") if tls else ()
        self.tls_variables = dict.fromkeys(names, str(certificate))
        common = {"datacenter": PLACE, "acl": {"enabled": True}, "tls": mutual_tls(certificate, http=tls)}
        all_ports = [agents.new_ports() for _ in range(servers)]
        server_settings = common | _server_settings(all_ports)
        self.servers = [
            agents.add(f"server-{number}", server_settings | {"ports": ports})
            for number, ports in enumerate(all_ports, 1)
        ]
        self.clients = [
            agents.add(f"client-{number}", common | self._client_settings(agents.reserve_ports(TASK_PORTS)))
            for number in range(1, clients + 1)
        ]

    def _client_settings(self, task_ports: range) -> dict[str, Any]:
        client = {
            "enabled": True,
            "servers": [f"{LOOPBACK}:{server.ports['rpc']}" for server in self.servers],
            "cpu_total_compute": CLIENT_MHZ,
            "min_dynamic_port": task_ports[0],
            "max_dynamic_port": task_ports[-1],
            "gc_disk_usage_threshold": 100,  # On a full laptop, a client would forget finished tasks at once.
            "gc_inode_usage_threshold": 100,
        }
        if self.release >= NODE_POOLS:
            client["node_pool"] = PLACE
        return {"client": client}

    def move_rpc_port(self, server: Agent) -> None:
        """Give a stopped server another RPC address, as a new machine would have. Its HTTP address stays."""
        config = json.loads(server.config.read_text())
        (config["ports"]["rpc"],) = self._agents.reserve_ports(1)
        server.config.write_text(json.dumps(config))

    def api(self, token: str, agent: Agent | None = None) -> Client:
        """Return a client of an agent, by default of the first server."""
        address = (agent or self.servers[0]).address
        return Client.from_env(self.tls_variables | {"NOMAD_ADDR": address, "NOMAD_TOKEN": token})

    def wait(self, goal: str, condition: Callable[[], object], needed: Sequence[Agent] = ()) -> None:
        """Wait until a condition is true. Raise an error on timeout, or if a needed agent exits."""

        def is_pending() -> bool:
            with suppress(ClusterError):
                if condition():
                    return False
            for agent in needed:
                if not agent.is_running:
                    raise SnapshotError(agent.failure().message)
            return True

        with phase(f"Waiting for {goal}"):
            if poll(is_pending, TIMEOUT, pause=0.25):
                advice = "Close other programs, and start a new practice cluster."
                raise SnapshotError(f"The practice cluster has waited {TIMEOUT:g} seconds for {goal}.", "", advice)

    def start(self, agents: Sequence[Agent]) -> None:
        """Start agents, and wait until each one answers."""
        for agent in agents:
            agent.start()
        self.wait(", ".join(agent.name for agent in agents), lambda: all(map(self._is_responding, agents)), agents)

    def has_leader(self, server: Agent | None = None) -> bool:
        """Whether a server, by default the first, runs and knows a leader. A stale read answers at once."""
        server = server or self.servers[0]
        with suppress(ClusterError):
            return server.is_running and bool(self.api("", server).get("/v1/status/leader", stale=True).value)
        return False

    def _is_responding(self, agent: Agent) -> bool:
        return bool(self.api("", agent).get_bytes("/v1/metrics"))  # needs neither a token nor a leader

    def reinstate(self, secret: str) -> None:
        """Create a management token with an earlier secret. Only a reset of the ACL bootstrap can choose one."""
        files = [server_directory(server) / "acl-bootstrap-reset" for server in self.servers]

        def is_accepted() -> bool:
            try:
                self.api("").put("/v1/acl/bootstrap", {"BootstrapSecret": secret})
            except ServerError as error:
                if reset := re.search(r"already done \(reset index: (\d+)", error.body):
                    for file in files:
                        file.write_text(reset[1])
            return bool(self.api(secret).get("/v1/acl/tokens", stale=True).value)

        try:
            self.wait("the first token", is_accepted, self.servers)
        finally:
            for file in files:
                file.unlink(missing_ok=True)

    def bootstrap(self) -> str:
        """Create the first token of new servers, and wait until they have a root key and a cluster ID."""
        secret = str(uuid.uuid4())
        api = self.api(secret)

        def has_token() -> bool:
            with suppress(ClusterError):  # An earlier request may have succeeded without a response.
                self.api("").put("/v1/acl/bootstrap", {"BootstrapSecret": secret})
            return bool(api.get("/v1/acl/tokens").value)

        def is_initialized() -> bool:
            with api.snapshot() as state:
                return bool(state.meta.cluster_id and api.get("/v1/operator/keyring/keys").value)

        def is_replicated() -> bool:
            return all(api.at(server.address).get("/v1/acl/tokens", stale=True).value for server in self.servers)

        self.wait("a leader", has_token, self.servers)
        self.wait("the followers", is_replicated, self.servers)
        self.wait("the root key", is_initialized, self.servers)
        return secret


def _server_settings(all_ports: Sequence[dict[str, int]]) -> dict[str, Any]:
    join = {"retry_join": [f"{LOOPBACK}:{ports['serf']}" for ports in all_ports], "retry_interval": "1s"}
    server = {
        "enabled": True,
        "bootstrap_expect": len(all_ports),
        "server_join": join,
        "encrypt": gossip_key(),
        "heartbeat_grace": "1m",  # A busy laptop must not lose its clients.
    }
    if len(all_ports) > 1:
        server["raft_multiplier"] = 2  # By default, a stall of half a second ends the leadership.
    autopilot = {
        "server_stabilization_time": "2s",
        "last_contact_threshold": "2s",  # By default, a delay of 200 ms keeps a new server from becoming a voter.
    }
    return {"server": server, "autopilot": autopilot}


def server_directory(server: Agent) -> Path:
    return server.data / "server"
