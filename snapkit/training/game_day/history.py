"""The past of a practice cluster: its jobs, its backups and its day of writes."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from snapkit.client.agents import Agent, inherited_environment
from snapkit.client.client import Client
from snapkit.runbooks.verdict import Code
from snapkit.training.game_day.machines import KEYS_IN_RAFT, NODE_POOLS, Machines, server_directory
from snapkit.training.game_day.repair_checks import Goal, World
from snapkit.training.game_day.workload import SHOP, TODAYS_WEB, PracticeJobs

ON_CALL = "on-call-laptop"  # the name of the trainee's token
OLDEST_BACKUP = "last-week.snap"


@dataclass
class Scene:
    """Everything that a disaster can touch."""

    machines: Machines
    workload: PracticeJobs
    admin: str = field(repr=False)  #: The first management token. It is in every backup, and the trainee never sees it
    token: str = field(repr=False)  #: The token of the person on call
    goal: Goal
    backups: Path
    keystore: Path | None
    work: Path
    lost: list[Agent] = field(default_factory=list)  #: The servers that the latest disaster has replaced

    @property
    def api(self) -> Client:
        return self.machines.api(self.token)

    def terminal(self, *arguments: str) -> Code:
        """Run a `nomad` command as the person on call, and return it with its output."""
        server = self.machines.servers[0]
        variables = self.machines.tls_variables | {"NOMAD_ADDR": server.address, "NOMAD_TOKEN": self.token}
        done = subprocess.run(
            [server.nomad, *arguments],
            env=inherited_environment() | variables | {"NOMAD_CLI_SHOW_HINTS": "false"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return Code(f"$ nomad {shlex.join(arguments)}\n{done.stdout.strip()}")

    def job_status(self) -> Code:
        """Return the list of jobs. The command has the address, because a trainee may paste it into any terminal."""
        return self.terminal("job", "status", f"-address={self.machines.servers[0].address}", "-namespace", "*")


def create_on_call_token(api: Client) -> str:
    """Create a management token for the trainee, and return its secret."""
    return str(api.put("/v1/acl/token", {"Name": ON_CALL, "Type": "management"}).value["SecretID"])


def set_scene(machines: Machines, folder: Path) -> Scene:
    """Start the agents and the jobs, take two backups, and let a day pass."""
    workload = PracticeJobs(folder / "tasks", has_node_pools=machines.release >= NODE_POOLS)
    backups = folder / "backups"
    backups.mkdir()
    machines.start(machines.servers)
    admin = machines.bootstrap()
    api = machines.api(admin)

    def reach(title: str, goal: Goal) -> None:
        world = World(machines, workload, goal, admin)
        machines.wait(title, lambda: not world.processes() and not world.addresses() and world.is_settled())

    def are_clients_ready() -> bool:
        ready = [node for node in api.nodes() if node["Status"] == "ready"]
        return len(ready) == len(machines.clients)

    machines.start(machines.clients)
    token = create_on_call_token(api)
    workload.open_shop(api)
    machines.wait("the clients", are_clients_ready, machines.clients)
    workload.run_web(api, "v1")
    workload.run(api, "logs", "system")
    reach("the jobs", Goal())
    api.save(backups / OLDEST_BACKUP)
    workload.schedule_report(api)
    api.save(backups / "last-night.snap")
    keystore = None
    if machines.release < KEYS_IN_RAFT:
        keystore = shutil.copytree(server_directory(machines.servers[0]) / "keystore", folder / "keystore")

    workload.take_orders(api)
    workload.run_web(api, TODAYS_WEB)
    workload.run(api, "promo", "service")
    api.put("/v1/job/report/periodic/force", {}, namespace=SHOP)
    today = Goal(TODAYS_WEB, has_day=True)
    reach("today's deployments", today)
    return Scene(machines, workload, admin, token, today, backups, keystore, folder / "incident")
