"""A real cluster with three servers, a client, ACLs and mutual TLS. It shares no name with the samples."""

from __future__ import annotations

import os
import shutil
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import trustme

from snapkit import Client, SnapshotError
from tests.agents import RealServer, real_client, servers, until

JOBS = {"tides": "service", "buoy": "system", "calm": "service"}  # All but `calm` have a template.
PASSWORD = "kelp-7f3a-forest"


class Harbour:
    """The cluster. Each of its jobs has one process, which is found by its command line."""

    def __init__(self, running: list[RealServer], files: dict[str, str]) -> None:
        self.servers, self.address, self._files = running, running[0].address, files
        self.seconds = {name: str(os.getpid() * 10 + 2 * 10**8 + number) for number, name in enumerate(JOBS)}
        self.token = self.bootstrap()

    def environment(self, token: str | None = None) -> dict[str, str]:
        return self._files | {"NOMAD_TOKEN": self.token if token is None else token}

    def client(self, token: str | None = None) -> Client:
        return Client.from_env(self.environment(token) | {"NOMAD_ADDR": self.address})

    def bootstrap(self) -> str:
        """Create the first token of new servers, and wait until they have a root key and an ID."""
        secret = str(uuid.uuid4())
        until(lambda: attempt(lambda: self.client("").put("/v1/acl/bootstrap", {"BootstrapSecret": secret})))
        until(lambda: attempt(lambda: self.client(secret).get("/v1/operator/keyring/keys").value))
        until(lambda: attempt(lambda: self.cluster_id(secret)))
        return secret

    def cluster_id(self, token: str | None = None) -> str:
        with self.client(token).snapshot() as live:
            return (live.meta.cluster_id or "")[:8]

    def add_variable(self) -> None:
        self.client().put("/v1/namespace/marina", {"Name": "marina"})
        variable = {"Namespace": "marina", "Path": "nomad/jobs", "Items": {"password": PASSWORD}}
        self.client().put("/v1/var/nomad/jobs", variable, namespace="marina")

    def password(self, token: str | None = None) -> str:
        return self.client(token).get("/v1/var/nomad/jobs", namespace="marina").value["Items"]["password"]

    def add_jobs(self) -> None:
        for name, kind in JOBS.items():
            config = {"command": "/bin/sleep", "args": [self.seconds[name]]}
            task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 20}}
            if name != "calm":
                template = '{{ with nomadVar "nomad/jobs" }}{{ .password }}{{ end }}'
                task["Templates"] = [{"EmbeddedTmpl": template, "DestPath": "local/password"}]
            group = {"Name": "g", "Count": 1, "Tasks": [task], "RestartPolicy": {"Attempts": 0, "Mode": "fail"}}
            if kind == "service":
                group["ReschedulePolicy"] = {"Delay": 5 * 10**9, "DelayFunction": "constant", "Unlimited": True}
            job = {"ID": name, "Namespace": "marina", "Type": kind, "Datacenters": ["dc1"], "TaskGroups": [group]}
            self.client().put("/v1/jobs", {"Job": job}, namespace="marina")
        until(lambda: self.listed() == self.processes().keys() == JOBS.keys())

    def delete(self, path: str, **query: Any) -> None:
        self.client()._request("DELETE", path, query)

    def listed(self) -> set[str]:
        allocations = self.client().get("/v1/allocations", namespace="*").value
        return {each["JobID"] for each in allocations if each["ClientStatus"] == "running"}

    def processes(self) -> dict[str, int]:
        """Return the process ID of each job that has one."""
        found, names = {}, {f"/bin/sleep\0{seconds}\0": name for name, seconds in self.seconds.items()}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError, KeyError):
                found[names[path.read_text(errors="replace")]] = int(path.parent.name)
        return found

    def lose_servers(self) -> None:
        for server in self.servers:
            server.stop()
            shutil.rmtree(server.data)

    def start_new_servers(self) -> str:
        """Start the lost servers with empty disks, and return their first token."""
        for server in self.servers:
            server.start()
        return self.bootstrap()


def attempt(request: Any) -> Any:
    with suppress(SnapshotError):
        return request()
    return None


@contextmanager
def harbour(folder: Path, *, with_client: bool = True) -> Iterator[Harbour]:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(str(folder / "ca.pem"))
    for role in ("server", "client", "cli"):
        certificate = authority.issue_cert(f"{role}.global.nomad", "127.0.0.1")
        certificate.cert_chain_pems[0].write_to_path(str(folder / f"{role}.pem"))
        certificate.private_key_pem.write_to_path(str(folder / f"{role}-key.pem"))

    def tls(role: str) -> dict[str, Any]:
        files = {"ca_file": "ca.pem", "cert_file": f"{role}.pem", "key_file": f"{role}-key.pem"}
        switches = dict.fromkeys(("http", "rpc", "verify_https_client", "verify_server_hostname"), True)
        return switches | {name: str(folder / file) for name, file in files.items()}

    names = {"NOMAD_CACERT": "ca.pem", "NOMAD_CLIENT_CERT": "cli.pem", "NOMAD_CLIENT_KEY": "cli-key.pem"}
    with ExitStack() as stack:
        running = stack.enter_context(servers(folder, 3, tls=tls("server")))
        cluster = Harbour(running, {name: str(folder / file) for name, file in names.items()})
        cluster.add_variable()
        if with_client:
            rpc = [f"127.0.0.1:{server.ports['rpc']}" for server in running]
            # By default, a client kills a task after its template has had no answer for about 5 minutes.
            settings = {"servers": rpc, "template": {"nomad_retry": {"attempts": 2, "backoff": "1s"}}}
            stack.enter_context(real_client(folder, rpc[0], "pier", tls=tls("client"), client=settings))
            until(lambda: [node for node in cluster.client().nodes() if node["Status"] == "ready"])
            cluster.add_jobs()
        yield cluster
