"""A server that stops reading during an upload has the timeout of a chunk, and not that for connecting."""

import random
import socket
import ssl
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import trustme

from snapkit import Client
from snapkit.client.cluster_errors import ClusterTimeoutError, RestoreUnclearError
from tests.conftest import error_of
from tests.support import samples
from tests.support.ports import free_port

pytestmark = pytest.mark.runs("always")

each_scheme = pytest.mark.parametrize("scheme", ["http", "https"])


@pytest.fixture(scope="module")
def archive():
    """It exceeds the buffers of the sockets."""
    return samples.archive(
        {"jobs": [{"Namespace": "default", "ID": "web", "Payload": random.Random(0).randbytes(2**23)}]}
    )


@contextmanager
def pausing_server(scheme, seconds, folder):
    """Yield a client, and the sizes of the uploads that its server has read after a pause."""
    uploads = []
    is_over = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.respond(b'"127.0.0.1:4647"' if "leader" in self.path else b"{}")

        def do_PUT(self):
            if not is_over.wait(seconds):
                uploads.append(len(self.rfile.read(int(self.headers["Content-Length"]))))
                with suppress(OSError):
                    self.respond(b"")

        def respond(self, body):
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with HTTPServer(("127.0.0.1", free_port()), Handler) as server:
        server.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2**16)
        options = {}
        if scheme == "https":
            authority = trustme.CA()
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            authority.issue_cert("127.0.0.1").configure_cert(context)
            server.socket = context.wrap_socket(server.socket, server_side=True)
            options["ca_cert"] = folder / "ca.pem"
            authority.cert_pem.write_to_path(str(options["ca_cert"]))
        threading.Thread(target=server.serve_forever).start()
        try:
            yield Client(f"{scheme}://127.0.0.1:{server.server_port}", **options), uploads
        finally:
            is_over.set()
            server.shutdown()


@pytest.mark.runs("ci", cases=1)
@each_scheme
def test_an_upload_survives_a_pause_that_exceeds_the_timeout_for_connecting(scheme, archive, tmp_path, monkeypatch):
    monkeypatch.setattr("snapkit.client.client.CONNECT_TIMEOUT", 3)
    with pausing_server(scheme, 4, tmp_path) as (client, uploads):
        client.restore(archive, force=True, wait=0)
    assert uploads == [len(archive)]


@pytest.mark.runs("ci", cases=1)
@each_scheme
def test_a_longer_pause_is_called_a_timeout(scheme, archive, tmp_path, monkeypatch):
    monkeypatch.setattr("snapkit.client.client.CHUNK_TIMEOUT", 2)
    with pausing_server(scheme, 60, tmp_path) as (client, _):
        error = error_of(RestoreUnclearError, lambda: client.restore(archive, force=True, wait=0))
    assert isinstance(error.__cause__, ClusterTimeoutError)
    assert "accepted no data for 2 seconds" in error.message


@pytest.mark.runs("ci")
def test_a_handshake_that_stalls_has_the_timeout_for_connecting(monkeypatch):
    monkeypatch.setattr("snapkit.client.client.CONNECT_TIMEOUT", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = Client(f"https://127.0.0.1:{listener.getsockname()[1]}")
        assert "connection timed out after 0.2 seconds" in error_of(ClusterTimeoutError, client.leader).message
