"""Compares a practice cluster with what its users need. It reads no snapshot, and trusts no job status."""

from __future__ import annotations

import secrets
import socket
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from snapkit.client.agents import Agent
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError
from snapkit.client.polling import poll
from snapkit.training.game_day.machines import Machines, server_directory
from snapkit.training.game_day.workload import (
    GREETING,
    GREETING_PATH,
    LATEST_ORDER_PATH,
    NAMESPACES,
    ORDERS_PATH,
    SHOP,
    TODAYS_WEB,
    WEB_COUNT,
    PracticeJobs,
)

NEW_JOB_TIMEOUT = 60.0  # seconds
_LISTENING_JOBS = ("web", "logs", "promo")


@dataclass(frozen=True, slots=True)
class Goal:
    """What a repair must reach."""

    web: str = "v1"  #: The version of the job web
    has_day: bool = False  #: Whether the job promo and the orders, which no backup has, must exist
    leaked: str = ""  #: The secret of a token that must be rejected
    copied: tuple[str, ...] = ()  #: The secrets that its thief has read


class World:
    """The checks. Each returns its problems, as sentences."""

    def __init__(self, machines: Machines, workload: PracticeJobs, goal: Goal, token: str) -> None:
        self._machines = machines
        self._workload = workload
        self._goal = goal
        self._api: Client = machines.api(token)

    def observe(self) -> dict[str, list[str]]:
        """Return the problems of each check that only reads. Without a leader, the API is not asked further."""
        checks = {"Each server is a voter": self.servers}
        if self._machines.has_leader():
            checks["The variables can be read"] = self.variables
            checks["The jobs are registered"] = self.jobs
            checks["Each registered address answers"] = self.addresses
            if self._goal.leaked:
                checks["The stolen token is rejected"] = self.leaked_token
                checks["The thief's tokens and policy are gone"] = self.other_ways_in
        checks["Nobody can reset the ACL bootstrap"] = self.reset_files
        checks["The right processes run"] = self.processes
        return {title: _problems_of(check) for title, check in checks.items()}

    def servers(self) -> list[str]:
        servers = self._machines.servers
        problems = [f"{server.name} is not running." for server in servers if not server.is_running]
        if not self._machines.has_leader():
            return [*problems, "There is no leader."]
        peers = self._api.get("/v1/operator/raft/configuration").value["Servers"]
        voters = {peer["ID"] for peer in peers if peer["Voter"]}
        for server in servers:
            is_member = self._machines.has_leader(server) and _node_id(server) in voters
            if server.is_running and not is_member:
                problems.append(f"{server.name} is not a voter.")
        return problems

    def variables(self) -> list[str]:
        problems = []
        greeting = self._api.find(f"/v1/var/{GREETING_PATH}", namespace=SHOP)
        if greeting is None or greeting.value["Items"] != {"greeting": GREETING}:
            problems.append(f"The variable {SHOP}/{GREETING_PATH} is missing or has changed.")
        for path in self._missing_orders() if self._goal.has_day else ():
            problems.append(f"The variable {path} is missing. No backup has it, and it need not be lost.")
        return problems

    def _missing_orders(self) -> list[str]:
        return [path for path in (ORDERS_PATH, LATEST_ORDER_PATH) if self._api.find(f"/v1/var/{path}") is None]

    def jobs(self) -> list[str]:
        registered = self._registered_jobs()
        needed = [name for name in NAMESPACES if name != "promo" or self._goal.has_day]
        missing = [name for name in needed if (NAMESPACES[name], name) not in registered]
        return [f"The job {name} is missing or stopped." for name in missing]

    def _registered_jobs(self) -> set[tuple[str, str]]:
        return {(job["Namespace"], job["ID"]) for job in self._api.jobs() if not job["Stop"]}

    def _needs_promo(self) -> bool:
        """Whether the job promo must run. If it was lost with the day, it may have been deployed again."""
        if self._goal.has_day:
            return True
        return self._machines.has_leader() and (NAMESPACES["promo"], "promo") in self._registered_jobs()

    def _web_version(self) -> str:
        """Return the version of web that must run. If today's was lost, it may have been deployed again."""
        if self._goal.web != TODAYS_WEB and self._machines.has_leader():
            job = self._api.find("/v1/job/web", namespace=SHOP)
            if job and TODAYS_WEB in job.value["TaskGroups"][0]["Tasks"][0]["Config"].get("args", ()):
                return TODAYS_WEB
        return self._goal.web

    def losses(self) -> list[str]:
        """Return the day's work that a repaired cluster lacks."""
        losses = []
        if self._web_version() != TODAYS_WEB:
            losses.append("today's release of `web`")
        if not self._needs_promo():
            losses.append("the job `promo`")
        if self._missing_orders():
            losses.append("today's orders")
        return losses

    def reset_files(self) -> list[str]:
        servers = self._machines.servers
        left = [server for server in servers if (server_directory(server) / "acl-bootstrap-reset").exists()]
        return [f"{server.name} still has the file acl-bootstrap-reset." for server in left]

    def processes(self) -> list[str]:
        wanted = Counter({_release("web", self._web_version()): WEB_COUNT, "logs": len(self._machines.clients)})
        wanted["promo"] = int(self._needs_promo())
        alive = [each for each in self._workload.processes() if each.is_alive and each.job in _LISTENING_JOBS]
        running = Counter(_release(each.job, each.version) for each in alive)
        wrong = sorted(name for name in wanted | running if running[name] != wanted[name])
        return [f"Processes of {name}: {running[name]}, and there should be {wanted[name]}." for name in wrong]

    def addresses(self) -> list[str]:
        problems = []
        alive = [process for process in self._workload.processes() if process.is_alive]
        for job in _LISTENING_JOBS:
            registrations = self._api.get(f"/v1/service/{job}", namespace=NAMESPACES[job]).value or []
            for each in registrations:
                answer = _http_get(each["Address"], each["Port"])
                if each["AllocID"] not in answer:
                    problems.append(f"{job} is registered at {each['Address']}:{each['Port']}, and does not answer.")
                elif job == "web" and GREETING not in answer:
                    problems.append(f"web answers at {each['Address']}:{each['Port']} without its variable.")
            registered = {each["AllocID"] for each in registrations}
            unlisted = [each for each in alive if each.job == job and each.allocation not in registered]
            problems += [f"A process of {job} on {each.client} has no registered address." for each in unlisted]
        return problems

    def leaked_token(self) -> list[str]:
        try:
            self._api.with_token(self._goal.leaked).get("/v1/acl/tokens")
        except PermissionDeniedError:
            return []
        return ["The thief can still list all tokens."]

    def other_ways_in(self) -> list[str]:
        problems = []
        for secret in self._goal.copied:
            if secret != self._goal.leaked:
                with suppress(PermissionDeniedError):
                    name = self._api.with_token(secret).self_token()["Name"]
                    problems.append(f"The thief has the secret of the token `{name}`.")
        with suppress(PermissionDeniedError):
            self._api.with_token("").find(f"/v1/var/{GREETING_PATH}", namespace=SHOP)
            problems.append("The thief can read the shop's variables without a token.")
        return problems

    def new_job(self) -> list[str]:
        """Run a new job on each client, and purge it. This is the only check that writes."""
        return _problems_of(self._run_new_job)

    def _run_new_job(self) -> list[str]:
        name = f"check-{secrets.token_hex(4)}"
        clients = {client.name for client in self._machines.clients}

        def without_process() -> set[str]:
            return clients - {each.client for each in self._workload.processes() if each.job == name}

        self._workload.run(self._api, name, "sysbatch")
        try:
            poll(lambda: without_process() or not self.is_settled(), NEW_JOB_TIMEOUT, pause=0.25)
            waiting = without_process()
        finally:
            self._api.delete(f"/v1/job/{name}", purge="true")
        return [f"{client} did not start it within {NEW_JOB_TIMEOUT:g} seconds." for client in sorted(waiting)]

    def is_settled(self) -> bool:
        """Whether no deployment or batch job is in progress, and the servers have heard of each started task."""
        deployments = self._api.get("/v1/deployments", namespace="*").value
        if any(each["Status"] == "running" for each in deployments):
            return False
        allocations = self._api.get("/v1/allocations", namespace="*").value
        wanted = [each for each in allocations if each["DesiredStatus"] == "run"]
        is_starting = any(each["ClientStatus"] == "pending" for each in wanted)
        is_working = any(each["ClientStatus"] == "running" and "batch" in each["JobType"] for each in wanted)
        return not is_starting and not is_working


def _release(job: str, version: str) -> str:
    """Name a release by its age. A number would differ from the job's version in Nomad, which a recovery changes."""
    if job != "web":
        return job
    return "web (today's release)" if version == TODAYS_WEB else "web (last week's release)"


def _node_id(server: Agent) -> str:
    """Return a server's ID. With an empty data directory, it keeps its name and gets a new ID."""
    return (server_directory(server) / "node-id").read_text().strip()


def _problems_of(check: Callable[[], list[str]]) -> list[str]:
    try:
        return check()
    except PermissionDeniedError:
        return ["The cluster accepts no token that the check knows. Pass yours: `cluster.check(token)`."]
    except ClusterError as error:
        return [error.message]


def _http_get(host: str, port: int) -> str:
    """Return the response of a task, or "". Only loopback is asked, because a restored state can list any address."""
    if host != "127.0.0.1":
        return ""
    with suppress(OSError), socket.create_connection((host, port), timeout=10) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with connection.makefile("rb") as response:
            return response.read(4096).decode(errors="replace")
    return ""
