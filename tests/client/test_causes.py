"""An error about a connection names its cause, and never a password."""

import socket
import traceback
from datetime import UTC, datetime

import pytest
import trustme

import snapkit
from snapkit import Client
from snapkit.client import connection
from snapkit.client.client import ClusterError, NoRouteError, TLSError
from tests.conftest import error_of, path_of
from tests.support.ports import closed_address

pytestmark = pytest.mark.runs("always")

MALFORMED = [
    *(f"http://ops:Zq8{character}w0rd@127.0.0.1:5200" for character in "/?#[]\N{ACCOUNT OF}"),
    "http://ops:888/w0rd@127.0.0.1:5200",
    "http://ops:Zq8@w0rd/x@127.0.0.1:5200",
    "http://ops:Zq8w0rd@127.0.0.1:port",
    "http://ops:Zq8w0rd@",
    "http://ops:Zq8w0rd",
    "http:/ops:Zq8w0rd@127.0.0.1:5200",
    "ops:Zq8w0rd@127.0.0.1:5200",
    "ops:Zq8://w0rd@127.0.0.1:5200",
    "htp://ops:Zq8w0rd@127.0.0.1:5200",
    "htp://Zq8w0rd@127.0.0.1:5200",
    "127.0.0.1:5200/ui/?ott=Zq8w0rd",
]


@pytest.mark.parametrize("address", MALFORMED)
def test_a_malformed_address_shows_no_password(address):
    text = "".join(traceback.format_exception(error_of(ClusterError, lambda: Client(address)), limit=0))
    assert not [part for part in ("Zq8", "w0rd", "888") if part in text]


@pytest.mark.runs("ci")
def test_an_expired_certificate_is_to_be_renewed(tmp_path):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    expired = authority.issue_cert("127.0.0.1", not_after=datetime(2020, 1, 1, tzinfo=UTC))
    expired.private_key_and_cert_chain_pem.write_to_path(tmp_path / "server.pem")
    with snapkit.serve(path_of("v2.0.5/monday"), tls_cert=tmp_path / "server.pem") as cluster:
        error = error_of(TLSError, Client(cluster.address, ca_cert=tmp_path / "ca.pem").jobs)
    assert error.advice.startswith("Renew")


@pytest.mark.runs("ci")
def test_a_missing_key_is_named_with_its_certificate(tmp_path):
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    trustme.CA().issue_cert("client").cert_chain_pems[0].write_to_path(certificate)
    error = error_of(TLSError, lambda: Client(closed_address("https"), client_cert=certificate, client_key=key))
    assert error.place == str(certificate)
    assert f"key in {key}" in error.message


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("no_proxy", "is_named"), [("other.test", True), ("nomad.test", False)])
def test_an_ignored_proxy_is_named_without_its_password(no_proxy, is_named, monkeypatch):
    def unknown_host(*_):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", unknown_host)
    monkeypatch.setattr(connection, "RETRY_DELAYS", ())
    monkeypatch.setenv("HTTP_PROXY", "http://ops:Zq8w0rd@proxy.test:3128")
    monkeypatch.setenv("no_proxy", no_proxy)
    error = error_of(NoRouteError, Client("http://nomad.test:4646").jobs)
    assert ("HTTP_PROXY" in error.advice) == is_named
    assert "Zq8" not in str(error)
