"""Starts real Nomad agents on loopback, for the tests in `tests/real/`."""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import requests

from snapkit import Client
from snapkit._internal.nomad_releases import EMULATED_RELEASE
from snapkit.client.agents import Agent, Agents, merged
from snapkit.client.cluster_errors import ClusterError
from snapkit.snapshot.release import parse
from tests.support.ports import free_port

#: The releases that `make nomad` installs, the default first.
RELEASES = ("1.11.3", "1.9.7", "1.7.7", "1.4.9")
#: The release of the recorded answers, and of the Raft logs among the samples.
RECORDED_RELEASE = parse(EMULATED_RELEASE)
INSTALLED = Path(__file__).resolve().parents[2] / ".nomad"
#: By default, a client collects ended allocations at once if the disk of this machine is over 80% full.
NO_DISK_LIMITS = {"gc_disk_usage_threshold": 100, "gc_inode_usage_threshold": 100}
#: Nomad 1.11.3 stores a finished deployment with the time 0. So a threshold that does not reach back to 1970 lets a
#: server collect it in the fifth minute, which a test reaches only on a busy machine.
KEEPS_DEPLOYMENTS = {"deployment_gc_threshold": f"{100 * 365 * 24}h"}
RealServer = Agent


def installed(name: str, program: str = "nomad") -> str:
    """Return a program from a folder that `make nomad` creates. Skip the test if it is missing."""
    path = INSTALLED / name / "bin" / program
    if not path.exists():
        pytest.skip(f"{program} ({name}) is not installed: run make nomad")
    return str(path)


def binary() -> str:
    """Return the nomad binary that NOMAD_BIN names, or the newest of `make nomad`. Skip the test if there is none."""
    return os.environ.get("NOMAD_BIN") or installed(RELEASES[0])


def release(nomad: str | None = None) -> tuple[int, ...]:
    """Return the release of a binary, by default that of `binary()`. An example is (2, 0, 5)."""
    told = subprocess.run([nomad or binary(), "version"], capture_output=True, text=True, check=True).stdout
    found = re.search(r"v(\d+)\.(\d+)\.(\d+)", told)
    assert found is not None
    return tuple(map(int, found.groups()))


def recorded_release(*, exactly: bool = False) -> str:
    """Return the binary if it has the release of the recordings, or a later one. Otherwise, skip the test.

    Older releases have other messages, and crash when they restore a newer archive. A test that replays a Raft log
    needs `exactly` the release that wrote it, and so does a run that records.
    """
    if release() < RECORDED_RELEASE:
        pytest.skip(f"needs Nomad {EMULATED_RELEASE} or newer: set NOMAD_BIN")
    if release() != RECORDED_RELEASE and (exactly or os.environ.get("SNAPKIT_VERDICTS") == "record"):
        pytest.skip(f"needs exactly Nomad {EMULATED_RELEASE}: set NOMAD_BIN")
    return binary()


def new_ports() -> dict[str, int]:
    return {name: free_port() for name in ("http", "rpc", "serf")}


@contextmanager
def agent(folder: Path, name: str, *, nomad: str | None = None, **settings: Any) -> Iterator[RealServer]:
    """Start an agent that reaches nothing but loopback.

    `settings` are blocks of Nomad's configuration, such as `server={"enabled": True}`. ACLs are on by default.
    """
    defaults = {"acl": {"enabled": True}, "client": NO_DISK_LIMITS, "server": KEEPS_DEPLOYMENTS}
    with (
        TemporaryDirectory(ignore_cleanup_errors=True) as sockets,  # `folder` is too long for the path of a socket
        Agents(folder, nomad or binary(), temporary=Path(sockets)) as agents,
    ):
        running = agents.add(name, merged(defaults, settings))
        running.start()
        yield running


@contextmanager
def servers(folder: Path, count: int, *, acls: bool = True, **settings: Any) -> Iterator[list[RealServer]]:
    """Start this number of servers in one cluster. ACLs are on, but not bootstrapped. See `agent()` for settings."""
    all_ports = [new_ports() for _ in range(count)]
    join = {"retry_join": [f"127.0.0.1:{ports['serf']}" for ports in all_ports], "retry_interval": "1s"}
    # A stall of a busy machine must not mark a node as down, or change the leader.
    patient = {"heartbeat_grace": "30s"}
    if count > 1:
        patient["raft_multiplier"] = 2
    with ExitStack() as stack:
        running = []
        for i, ports in enumerate(all_ports):
            config = {
                "data_dir": str(folder / f"data{i}"),
                "ports": ports,
                "server": {"enabled": True, "bootstrap_expect": count, "server_join": join, **patient},
                "acl": {"enabled": acls},
            }
            running.append(stack.enter_context(agent(folder, f"server{i}", **merged(config, settings))))
        if "tls" not in settings:  # Otherwise the caller has the certificates, and waits.
            wait_for_leader(running[0].address)
        yield running


def joined(server: RealServer, name: str) -> AbstractContextManager[RealServer]:
    """Start another server, which joins the cluster of this one."""
    join = {"retry_join": [f"127.0.0.1:{server.ports['serf']}"], "retry_interval": "1s"}
    acl = json.loads(server.config.read_text())["acl"]
    settings = {"enabled": True, "server_join": join}
    return agent(server.config.parent, name, nomad=server.nomad, server=settings, acl=acl)


@contextmanager
def real_client(folder: Path, server: str, name: str = "client9", **settings: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Start a client agent that runs tasks with raw_exec. `server` is the RPC address of a server."""
    config = merged({"client": {"enabled": True, "servers": [server]}}, settings)
    with agent(folder, name, **config) as running:
        yield running.process


def until(condition: Callable[[], Any], seconds: float = 90) -> Any:
    """Wait for a condition, and return its value.

    An error of the cluster counts as "not yet". For example, a follower denies a token that it has not received yet.
    """
    code = getattr(condition, "__code__", None)
    awaited = f"the condition at {code.co_filename}:{code.co_firstlineno}" if code else repr(condition)
    ends = time.monotonic() + seconds
    while True:
        try:
            result = condition()
            if result:
                return result
        except ClusterError as error:
            result = error
        assert time.monotonic() < ends, f"After {seconds:g} seconds, {awaited} still gives {result!r}."
        time.sleep(0.2)


def wait_for_leader(address: str, seconds: float = 60) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if requests.get(f"{address}/v1/status/leader", timeout=5).text.strip('"\n') not in (
                "",
                "No cluster leader",
            ):
                return
        except requests.RequestException:
            pass
        time.sleep(0.2)
    raise AssertionError("no leader was elected")


def early_in_a_minute() -> None:
    """Wait for the first seconds of a minute, so that no periodic job starts during the test."""
    if (second := time.time() % 60) > 15:
        time.sleep(61 - second)


def wait_for_key(address: str, token: str, seconds: float = 60) -> None:
    """Wait until a new leader has created its root key, because that changes the state."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        url = f"{address}/v1/operator/keyring/keys"
        answer = requests.get(url, headers={"X-Nomad-Token": token}, timeout=10)
        if answer.ok and answer.json():
            return
        time.sleep(0.2)
    raise AssertionError("no root key was made")


def bootstrap(address: str, secret: str = "") -> str:
    """Create the first management token, and return its secret once the server at this address accepts it."""
    secret = secret or str(uuid.uuid4())
    for _ in range(50):
        answer = requests.put(f"{address}/v1/acl/bootstrap", json={"BootstrapSecret": secret}, timeout=10)
        if answer.ok:
            # A follower gets the token after the leader has answered. It does not forward this request.
            until(Client(address, token=secret).members)
            return secret
        time.sleep(0.2)  # A new leader is not ready immediately.
    raise AssertionError(answer.text)
