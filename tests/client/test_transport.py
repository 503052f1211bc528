"""Connections with real sockets: TLS with a private CA, client certificates, unix sockets, and HTTP logins."""

from __future__ import annotations

import os
import re
import socket
import ssl
from base64 import b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from typing import Any

import pytest
import trustme

import snapkit
from snapkit import Client
from snapkit.client import connection
from snapkit.client.client import (
    ClusterError,
    InterruptedStreamError,
    NoRouteError,
    PermissionDeniedError,
    TLSError,
)
from snapkit.client.connection import parse_address
from snapkit.emulator.server import ServedCluster, require_consent
from snapkit.errors import ArchiveError, SnapshotError
from tests.client.raw import http, listening
from tests.conftest import error_of, path_of
from tests.support import forge
from tests.support.ports import closed_address, free_port

MONDAY = path_of("v2.0.5/monday")
#: The host name in the certificate of some tests.
NAME = "server.global.nomad"


@pytest.fixture(autouse=True)
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "RETRY_DELAYS", (0.001,))


@pytest.fixture(scope="module")
def pem(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Path]:
    """Write two CAs, and certificates with keys for servers and clients."""
    folder = tmp_path_factory.mktemp("pem")
    ours, other = trustme.CA(), trustme.CA()
    ours.cert_pem.write_to_path(str(folder / "ca.pem"))
    other.cert_pem.write_to_path(str(folder / "other-ca.pem"))
    for name, ca, identity in (
        ("server", ours, "127.0.0.1"),
        ("named", ours, NAME),
        ("client", ours, "client.global.nomad"),
        ("other-client", other, "client.global.nomad"),
    ):
        cert = ca.issue_cert(identity)
        cert.private_key_and_cert_chain_pem.write_to_path(str(folder / f"{name}.pem"))
        cert.private_key_pem.write_to_path(str(folder / f"{name}-key.pem"))
        cert.cert_chain_pems[0].write_to_path(str(folder / f"{name}-cert.pem"))
    for name in ("ca-folder", "empty-folder"):
        (folder / name).mkdir()
    (folder / "ca-folder" / "a.pem").write_bytes((folder / "other-ca.pem").read_bytes())
    (folder / "ca-folder" / "below").mkdir()
    (folder / "ca-folder" / "below" / "b.crt").write_bytes((folder / "ca.pem").read_bytes())
    (folder / "ca-folder" / "README").write_text("no certificate")
    return folder.joinpath


@pytest.fixture(scope="module")
def served(pem: Callable[[str], Path]) -> Iterator[Callable[..., ServedCluster]]:
    """Serve Monday's snapshot. Tests with the same options share a server."""
    with ExitStack() as stack:
        made: dict[str, ServedCluster] = {}

        def serve(**options: Any) -> ServedCluster:
            key = repr(sorted(options.items()))
            if key not in made:
                made[key] = stack.enter_context(snapkit.serve(MONDAY, **options))
            return made[key]

        yield serve


def of_environment(environ: dict[str, str]) -> list[dict[str, Any]]:
    return Client.from_env(environ).jobs()


def assert_works(client: Client, folder: Path) -> None:
    """Check that a read, a save and a restore succeed."""
    assert client.jobs()
    client.save(folder / "works.snap", overwrite=True)
    assert forge.state_of((folder / "works.snap").read_bytes()) == forge.state_of(MONDAY.read_bytes())
    client.restore(MONDAY)


# -- server certificates


@pytest.mark.parametrize("by", [{"ca_cert": "ca.pem"}, {"ca_path": "ca-folder"}], ids=["file", "folder"])
def test_a_private_ca_works(by: dict[str, str], served: Any, pem: Callable[[str], Path], tmp_path: Path) -> None:
    cluster = served(tls_cert=pem("server.pem"))
    assert cluster.address.startswith("https://")
    options: dict[str, Any] = {name: pem(file) for name, file in by.items()}
    assert_works(Client(cluster.address, token=cluster.token, **options), tmp_path)


def test_a_ca_file_has_priority_over_a_folder(served: Any, pem: Callable[[str], Path]) -> None:
    cluster = served(tls_cert=pem("server.pem"))
    client = Client(cluster.address, ca_cert=pem("other-ca.pem"), ca_path=pem("ca-folder"))
    error_of(TLSError, client.leader)


@pytest.mark.parametrize("trusted", [None, "other-ca.pem"])
def test_an_unknown_ca_is_an_error_that_names_the_variable(
    trusted: str | None, served: Any, pem: Callable[[str], Path], tmp_path: Path
) -> None:
    cluster = served(tls_cert=pem("server.pem"))
    client = Client(cluster.address, token=cluster.token, ca_cert=pem(trusted) if trusted else None)
    error = error_of(TLSError, lambda: client.save(tmp_path / "a.snap"))
    assert "certificate was rejected" in error.message
    assert "NOMAD_CACERT" in error.advice
    error_of(TLSError, lambda: client.restore(MONDAY))
    assert list(tmp_path.iterdir()) == []


def test_a_certificate_for_another_name_needs_tls_server_name(
    served: Any, pem: Callable[[str], Path], tmp_path: Path
) -> None:
    cluster = served(tls_cert=pem("named.pem"))

    def client(name: str | None) -> Client:
        return Client(cluster.address, token=cluster.token, ca_cert=pem("ca.pem"), tls_server_name=name)

    assert_works(client(NAME), tmp_path)
    for wrong in (None, "", "client.global.nomad"):
        error = error_of(TLSError, client(wrong).leader)
        assert "certificate was rejected" in error.message
        assert "NOMAD_TLS_SERVER_NAME" in error.advice


@pytest.mark.parametrize("name", ["server.pem", "named.pem"])
def test_skip_verify_accepts_any_certificate(
    name: str, served: Any, pem: Callable[[str], Path], tmp_path: Path
) -> None:
    cluster = served(tls_cert=pem(name))
    assert_works(Client(cluster.address, token=cluster.token, skip_verify=True), tmp_path)


def test_only_go_s_words_for_true_turn_verification_off(served: Any, pem: Callable[[str], Path]) -> None:
    cluster = served(tls_cert=pem("server.pem"))
    environ = {"NOMAD_ADDR": cluster.address, "NOMAD_TOKEN": cluster.token}
    for word in ("1", "t", "true", "TRUE"):
        assert of_environment(environ | {"NOMAD_SKIP_VERIFY": word})
    for word in ("0", "f", "false", "False", ""):
        error_of(TLSError, partial(of_environment, environ | {"NOMAD_SKIP_VERIFY": word}))


def test_environment_variables_name_certificates(served: Any, pem: Callable[[str], Path]) -> None:
    cluster = served(tls_cert=pem("named.pem"), tls_client_ca=pem("ca.pem"))
    environ = {
        "NOMAD_ADDR": cluster.address,
        "NOMAD_TOKEN": cluster.token,
        "NOMAD_CACERT": str(pem("ca.pem")),
        "NOMAD_CLIENT_CERT": str(pem("client-cert.pem")),
        "NOMAD_CLIENT_KEY": str(pem("client-key.pem")),
        "NOMAD_TLS_SERVER_NAME": NAME,
    }
    assert Client.from_env(environ).jobs()
    by_folder = environ | {"NOMAD_CACERT": "", "NOMAD_CAPATH": str(pem("ca-folder"))}
    assert Client.from_env(by_folder).jobs()
    unverified = environ | {"NOMAD_CACERT": "", "NOMAD_TLS_SERVER_NAME": "", "NOMAD_SKIP_VERIFY": "true"}
    assert Client.from_env(unverified).jobs()
    for left_out in ("NOMAD_CACERT", "NOMAD_TLS_SERVER_NAME", "NOMAD_CLIENT_KEY"):
        lacking = environ | {left_out: ""}
        error_of(TLSError, partial(of_environment, lacking))


@pytest.mark.runs("always")
def test_a_tls_error_before_the_upload_is_no_unclear_result(
    served: Any, pem: Callable[[str], Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    """For example, the certificate may change between two requests."""
    monkeypatch.setattr(Client, "leader", lambda self: "127.0.0.1:4647")
    cluster = served(tls_cert=pem("server.pem"))
    error_of(TLSError, lambda: Client(cluster.address, ca_cert=pem("other-ca.pem")).restore(MONDAY))


@pytest.mark.runs("always")
def test_a_given_ca_is_the_only_one_that_is_trusted(
    served: Any, pem: Callable[[str], Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    address = served(tls_cert=pem("server.pem")).address
    monkeypatch.setenv("SSL_CERT_FILE", str(pem("ca.pem")))
    monkeypatch.setattr("requests.adapters.DEFAULT_CA_BUNDLE_PATH", str(pem("ca.pem")))
    pem("other-folder").mkdir()
    pem("other-folder/a.pem").write_bytes(pem("other-ca.pem").read_bytes())
    for name, file in [("NOMAD_CACERT", "other-ca.pem"), ("NOMAD_CAPATH", "other-folder")]:
        error_of(TLSError, Client.from_env({"NOMAD_ADDR": address, name: str(pem(file))}).leader)
    context = connection.tls_context(pem("ca.pem"), None, None, None, skip_verify=False)
    assert context.minimum_version >= ssl.TLSVersion.TLSv1_2


# -- client certificates


def test_a_client_certificate_works(served: Any, pem: Callable[[str], Path], tmp_path: Path) -> None:
    cluster = served(tls_cert=pem("server.pem"), tls_client_ca=pem("ca.pem"))
    common: dict[str, Any] = {"token": cluster.token, "ca_cert": pem("ca.pem")}
    assert_works(Client(cluster.address, client_cert=pem("client.pem"), **common), tmp_path)
    apart: dict[str, Any] = {"client_cert": pem("client-cert.pem"), "client_key": pem("client-key.pem")}
    assert_works(Client(cluster.address, **apart, **common), tmp_path)


@pytest.mark.parametrize("cert", [None, "other-client.pem"])
def test_a_missing_or_wrong_client_certificate_is_an_error(
    cert: str | None, served: Any, pem: Callable[[str], Path]
) -> None:
    """The embedded server uses asyncio, which ends the connection without a TLS alert."""
    cluster = served(tls_cert=pem("server.pem"), tls_client_ca=pem("ca.pem"))
    client = Client(cluster.address, ca_cert=pem("ca.pem"), client_cert=pem(cert) if cert else None)
    for do in (client.leader, client.snapshot, lambda: client.restore(MONDAY)):
        with pytest.raises((TLSError, InterruptedStreamError)) as caught:
            do()
        assert "certificate" in str(caught.value)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("cert", [None, "other-client.pem"])
def test_a_tls_alert_about_the_client_certificate_is_explained(
    version: ssl.TLSVersion, cert: str | None, pem: Callable[[str], Path]
) -> None:
    """Servers written in Go send one."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem("server.pem"))
    context.load_verify_locations(pem("ca.pem"))
    context.verify_mode, context.maximum_version = ssl.CERT_REQUIRED, version

    def shake_hands(listener: socket.socket) -> None:
        sock, _ = listener.accept()
        with sock.dup() as underneath:
            with pytest.raises(ssl.SSLError):
                context.wrap_socket(sock, server_side=True)
            sock.close()
            underneath.shutdown(socket.SHUT_WR)
            while underneath.recv(1 << 16):
                pass

    with socket.create_server(("127.0.0.1", free_port())) as listener, ThreadPoolExecutor(1) as threads:
        shaken = threads.submit(shake_hands, listener)
        address = f"https://127.0.0.1:{listener.getsockname()[1]}"
        client = Client(address, ca_cert=pem("ca.pem"), client_cert=pem(cert) if cert else None)
        error = error_of(TLSError, client.leader)
        shaken.result(10)
    assert "rejected this client" in error.message
    assert "NOMAD_CLIENT_CERT" in error.advice


@pytest.mark.runs("always", cases=6)
@pytest.mark.parametrize(
    ("options", "place"),
    [
        ({"ca_cert": "missing.pem"}, "missing.pem"),
        ({"ca_cert": "ca-folder/README"}, "README"),
        ({"ca_path": "missing"}, "missing"),
        ({"ca_path": "empty-folder"}, "empty-folder"),
        ({"client_cert": "missing.pem"}, "missing.pem"),
        ({"client_cert": "client-cert.pem"}, "client-cert.pem"),
        ({"client_cert": "client-cert.pem", "client_key": "server-key.pem"}, "client-cert.pem"),
        ({"client_key": "client-key.pem"}, "client-key.pem"),
    ],
)
def test_an_invalid_certificate_file_is_named(options: dict[str, str], place: str, pem: Callable[[str], Path]) -> None:
    paths: Any = {name: pem(file) for name, file in options.items()}
    error = error_of(TLSError, lambda: Client(closed_address("https"), **paths))
    assert error.place.endswith(place)


@pytest.mark.runs("always")
def test_certificate_files_are_ignored_without_tls() -> None:
    assert Client(closed_address(), ca_cert="missing.pem", client_key="missing.pem").address


# -- the wrong scheme


def test_https_to_an_http_port_is_explained(served: Any) -> None:
    address = served().address.replace("http://", "https://")
    error = error_of(TLSError, Client(address, skip_verify=True).leader)
    assert "does not use HTTPS" in error.message
    assert "http://" in error.advice


def test_http_to_an_https_port_is_explained(served: Any, pem: Callable[[str], Path]) -> None:
    """The embedded server ends the connection. A real server answers in plain text."""
    address = served(tls_cert=pem("server.pem")).address.replace("https://", "http://")
    error_of(InterruptedStreamError, Client(address).leader)
    words = b"Client sent an HTTP request to an HTTPS server.\n"
    with listening(http(words, "400 Bad Request"), leader=None) as raw:
        error = error_of(TLSError, Client(raw.address).leader)
        assert "Use https://" in error.advice
        error_of(TLSError, lambda: Client(raw.address).restore(MONDAY))
        assert raw.asked("PUT") == []


@pytest.mark.runs("always")
def test_a_port_with_another_protocol_is_an_error() -> None:
    with listening(b"SSH-2.0-OpenSSH_9.6\r\n", leader=None) as raw, pytest.raises(ClusterError) as caught:
        Client(raw.address).leader()
    assert caught.value.place == raw.address


# -- unix sockets


def test_a_unix_socket_works(tmp_path: Path) -> None:
    path = tmp_path / "a b.sock"
    with snapkit.serve(MONDAY, uds=path) as cluster:
        assert cluster.address == f"unix://{path}"
        client = Client(cluster.address, token=cluster.token)
        assert_works(client, tmp_path)
        saved = client.save(tmp_path)
        assert re.fullmatch(r"nomad-local-\d{8}T\d{6}Z-97\.snap", Path(saved.path).name), "Raft's index went on"
        assert repr(client) == f"<Client unix://{path}, with a token>"
    assert not path.exists()
    error = error_of(NoRouteError, client.leader)
    assert error.place == f"unix://{path}"


@pytest.mark.runs("always")
def test_an_invalid_unix_socket_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    error_of(NoRouteError, Client(f"unix://{tmp_path}/file").leader)
    with pytest.raises(ClusterError):
        Client(f"unix://{tmp_path}/{'x' * 200}").leader()


# -- logins of a proxy


@pytest.mark.parametrize("login", ["operator:p:ss w\u00f6rd", ("operator", "p:ss w\u00f6rd")])
def test_an_http_login_works(login: Any, served: Any, tmp_path: Path) -> None:
    cluster = served(http_auth="operator:p:ss w\u00f6rd")
    assert_works(Client(cluster.address, token=cluster.token, http_auth=login), tmp_path)


def test_an_http_login_works_without_a_token() -> None:
    """This is a cluster without ACLs, behind a proxy with a login."""
    with snapkit.serve(MONDAY, http_auth="operator:hunter2") as cluster:
        assert Client(cluster.address, http_auth="operator:hunter2").leader()
        with pytest.raises(PermissionDeniedError) as caught:
            Client(cluster.address).leader()
    assert caught.value.status == 401


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("user", "login", "sent"), [("", "bob", "bob:"), ("", "bob:a:b", "bob:a:b"), ("eve@", "bob:a", "eve:")]
)
def test_logins_are_read_as_the_nomad_command_does(user: str, login: str, sent: str) -> None:
    """Nomad adds a missing colon, and prefers the login in the address."""
    with listening(http(b"[]")) as raw:
        address = raw.address.replace("://", f"://{user}")
        Client.from_env({"NOMAD_ADDR": address, "NOMAD_HTTP_AUTH": login}).jobs()
    assert raw.heard[0].headers["authorization"] == f"Basic {b64encode(sent.encode()).decode()}"


@pytest.mark.parametrize("login", [None, "operator:wrong-hunter", "somebody:hunter2"])
def test_a_wrong_login_is_an_error_that_does_not_show_it(login: str | None, served: Any, tmp_path: Path) -> None:
    cluster = served(http_auth="operator:hunter2")
    client = Client(cluster.address, token=cluster.token, http_auth=login)
    error = error_of(PermissionDeniedError, lambda: client.save(tmp_path / "a.snap"))
    assert "NOMAD_HTTP_AUTH" in error.advice
    assert "hunter" not in str(error)
    assert list(tmp_path.iterdir()) == []


# -- addresses


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("address", "url", "host", "port"),
    [
        ("http://a:4646", "http://a:4646", "a", 4646),
        ("https://a", "https://a", "a", None),
        (" http://a:1/\n", "http://a:1", "a", 1),
        ("http://[::1]:4646", "http://[::1]:4646", "[::1]", 4646),
        ("http://a/nomad/", "http://a/nomad", "a", None),
        ("http://a:4646/ui/", "http://a:4646", "a", 4646),
        ("https://a/nomad/ui/jobs/web@shop?tab=v1", "https://a/nomad", "a", None),
        ("http://a:4646/v1", "http://a:4646", "a", 4646),
        ("http://a/ui-proxy", "http://a/ui-proxy", "a", None),
        ("http://me:secret@a:1", "http://a:1", "a", 1),
    ],
)
def test_addresses_are_parsed(address: str, url: str, host: str, port: int | None) -> None:
    endpoint = parse_address(address)
    assert (endpoint.url, endpoint.shown, endpoint.host, endpoint.port) == (url, url, host, port)


@pytest.mark.runs("always")
def test_a_cluster_can_have_a_path_in_its_address() -> None:
    with listening(http(b"[]"), leader=None) as raw:
        Client(f"{raw.address}/proxied/nomad/").jobs()
    assert raw.heard[0].target == "/proxied/nomad/v1/jobs?namespace=%2A"


def test_ipv6_works() -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6 here")
    with snapkit.serve(MONDAY, host="::1") as cluster:
        assert Client(cluster.address, token=cluster.token).jobs()


# -- starting the embedded server


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "options",
    [
        {"tls_cert": "missing.pem"},
        {"tls_cert": "ca-folder/README"},
        {"tls_cert": "server-cert.pem", "tls_key": "client-key.pem"},
        {"tls_key": "server-key.pem"},
        {"tls_cert": "server.pem", "tls_client_ca": "missing.pem"},
    ],
)
def test_an_invalid_server_certificate_is_an_error(options: dict[str, str], pem: Callable[[str], Path]) -> None:
    paths = {name: pem(file) for name, file in options.items()}
    error = error_of(SnapshotError, lambda: snapkit.serve(MONDAY, **paths))
    assert "TLS setup failed" in error.message


@pytest.mark.runs("always")
def test_a_used_or_impossible_address_is_an_error(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        error = error_of(SnapshotError, lambda: snapkit.serve(MONDAY, port=port))
        assert f"127.0.0.1:{port}" in error.place
        assert "in use" in error.message
    impossible: list[dict[str, Any]] = [{"port": 99999}, {"host": "192.0.2.1"}, {"uds": tmp_path / "no" / "a.sock"}]
    for options in impossible:
        error_of(SnapshotError, partial(snapkit.serve, MONDAY, **options))


@pytest.mark.runs("always")
def test_serving_beyond_loopback_needs_consent_and_tls() -> None:
    for host in ("127.0.0.1", "127.9.9.9", "::1", "localhost"):
        require_consent(host, False, None)
    for host in ("0.0.0.0", "::", "192.0.2.1", "example.org", ""):
        for consent, cert in ((False, None), (True, None), (False, "a.pem")):
            error_of(SnapshotError, partial(require_consent, host, consent, cert))
        require_consent(host, True, "a.pem")


def test_close_releases_everything_and_can_be_repeated(tmp_path: Path) -> None:
    """This needs a process of its own, because the threads of earlier tests can open files meanwhile."""
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        process.submit(serve_and_close, tmp_path).result()


def serve_and_close(tmp_path: Path) -> None:
    def handles() -> int:
        return len(os.listdir("/proc/self/fd")) if os.path.exists("/proc/self/fd") else 0  # noqa: PTH110, PTH208

    before = handles()
    cluster = snapkit.serve(MONDAY)
    Client(cluster.address, token=cluster.token).save(tmp_path / "a.snap")
    Client(cluster.address, token=cluster.token).restore(MONDAY)
    cluster.close()
    cluster.close()
    assert handles() <= before
    error_of(NoRouteError, Client(cluster.address).leader)


@pytest.mark.runs("always")
def test_repr_shows_address_and_source_but_no_token() -> None:
    with snapkit.serve(MONDAY) as cluster:
        assert cluster.address in repr(cluster)
        assert str(MONDAY) in repr(cluster)
        assert cluster.token not in repr(cluster)


@pytest.mark.parametrize("source", [MONDAY, str(MONDAY), f"file://{MONDAY}", MONDAY.read_bytes()], ids=type)
def test_a_damaged_archive_is_not_served(source: Any, tmp_path: Path) -> None:
    snapkit.serve(source).close()
    data = MONDAY.read_bytes()[:-100]
    path = tmp_path / "cut.snap"
    path.write_bytes(data)
    bad = data if isinstance(source, bytes) else path.as_uri() if "://" in str(source) else type(source)(path)
    error = error_of(ArchiveError, partial(snapkit.serve, bad))
    assert error.place.startswith(f"{len(data):,} bytes in memory" if isinstance(source, bytes) else str(bad))
