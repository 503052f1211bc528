"""The private Nomad server connects to no other system, and no other user can connect to it."""

from __future__ import annotations

import os
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
import requests

from snapkit.client.isolated_server import IsolatedServer
from tests.client.raw import Raw, http
from tests.conftest import path_of
from tests.support.agents import binary

NOBODY = 65534


@pytest.fixture(scope="module")
def consul() -> Iterator[Raw]:
    listener = Raw(http(b"{}"), leader=None)
    yield listener
    listener.close()


@pytest.fixture(scope="module")
def server(consul: Raw) -> Iterator[IsolatedServer]:
    """Start a server with a restored snapshot, while the environment names a Consul agent."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CONSUL_HTTP_ADDR", consul.address.removeprefix("http://"))
        patch.setenv("CONSUL_HTTP_TOKEN", "production")
        with IsolatedServer(binary()) as server:
            server.wait_for_leader()
            server.client.restore(path_of("v2.0.5/friday"))
            assert server.wait_for(server.has_leader)
            yield server


def test_the_server_does_not_register_in_consul(server: IsolatedServer, consul: Raw) -> None:
    assert server.client.jobs(), "the server works"
    assert "agent started" in server.log
    assert consul.connections == 0


def test_only_its_own_client_can_connect(server: IsolatedServer) -> None:
    assert server.client.get_bytes("/v1/jobs").startswith(b"[{")
    certificate = str(server.data_dir.parent / "certificate.pem")
    for path in ("/v1/jobs", "/v1/operator/snapshot", "/v1/agent/health", "/ui/"):
        with pytest.raises(requests.exceptions.ConnectionError, match="certificate required"):
            requests.get(server.client.address + path, verify=certificate, timeout=10)
        plain = requests.get(server.client.address.replace("https:", "http:") + path, timeout=10)
        assert plain.status_code == 400, "only 'client sent an HTTP request to an HTTPS server'"


def ping(address: str, context: ssl.SSLContext | None) -> bytes:
    """Return the first byte of the answer to an RPC request."""
    host, port = address.rsplit(":", 1)
    with ExitStack() as stack:
        sock = stack.enter_context(socket.create_connection((host, int(port)), 10))
        if context is not None:
            sock.sendall(b"\x04")  # TLS follows.
            sock = stack.enter_context(context.wrap_socket(sock, server_hostname=host))
        sock.sendall(b"\x01\x82\xa3Seq\x00\xadServiceMethod\xabStatus.Ping\xc0")
        if answer := sock.recv(1):
            return answer
    raise ConnectionError("closed without an answer")


def test_the_rpc_port_needs_the_client_certificate(server: IsolatedServer) -> None:
    certificate = server.data_dir.parent / "certificate.pem"
    context = ssl.create_default_context(cafile=certificate)
    for way in (None, context):  # without TLS, and without a client certificate
        with pytest.raises((ssl.SSLError, ConnectionError)):
            ping(server.client.leader(), way)
    context.load_cert_chain(certificate)
    assert ping(server.client.leader(), context)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
def test_other_users_can_not_read_its_files(server: IsolatedServer) -> None:
    folder = server.data_dir.parent

    def as_nobody(*command: str) -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(command, user=NOBODY, group=NOBODY, extra_groups=[], cwd="/", capture_output=True)

    assert as_nobody("/bin/ls", "/").returncode == 0
    assert as_nobody("/bin/ls", str(folder)).returncode != 0
    assert as_nobody("/bin/cat", str(folder / "certificate.pem")).returncode != 0
    if curl := shutil.which("curl"):
        answer = as_nobody(curl, "-sk", "--max-time", "10", f"{server.client.address}/v1/operator/snapshot")
        assert (answer.returncode != 0, answer.stdout) == (True, b"")


def test_it_leaves_no_process_and_no_files() -> None:
    with IsolatedServer(binary()) as server:
        server.wait_for_leader()
    assert server.process.returncode is not None
    assert not server.data_dir.parent.exists()
