"""No message shows the password or the query of a source URL, also if they lack percent-encoding."""

import pytest

from snapkit._internal.progress import title_of
from snapkit.archive.io.object_storage import describe, storage_errors
from snapkit.errors import SourceError
from tests.cli import run

PASSWORDS = [
    *(f"Zq8{middle}w0rd" for middle in ("?", "#", "/", "[", "@", "?a=", "@a?", "/a?", "??", "@a/b?")),
    *("888?w0rd", "888/w0rd", "?Zq8"),
]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("query", ["", "?sig=Zq8", "?by=ann@example.com&sig=Zq8"])
@pytest.mark.parametrize("password", PASSWORDS)
def test_a_source_is_shown_without_its_login_and_query(password: str, query: str) -> None:
    url = f"http://ops:{password}@127.0.0.1:1/a.snap{query}"
    assert describe(url) == "http://127.0.0.1:1/a.snap"
    assert title_of("Reading", url) == "Reading a.snap"
    assert title_of("Reading", f"http://ops:{password}@127.0.0.1:1") == "Reading 127.0.0.1:1"


@pytest.mark.runs("always")
@pytest.mark.parametrize("url", ["https://host?by=ann@example.com&sig=Zq8", "https://host/a?ann@example.com&sig=Zq8"])
def test_the_end_of_a_query_is_not_shown_as_a_host(url: str) -> None:
    assert describe(url) == "https://…"


@pytest.mark.runs("always")
@pytest.mark.parametrize("character", "/?#[")
def test_an_error_of_a_parser_is_not_quoted(character: str) -> None:
    url = f"ftp://ops:Zq8{character}w0rd@127.0.0.1:1/a.snap"
    with pytest.raises(SourceError) as raised, storage_errors("opened", url):
        raise ValueError("Port could not be cast to integer value as 'Zq8'")
    assert "Zq8" not in str(raised.value)
    assert "percent-encode" in raised.value.advice


@pytest.mark.runs("always")
def test_an_error_keeps_its_reason_but_not_the_decoded_password() -> None:
    with pytest.raises(SourceError) as raised, storage_errors("opened", "ftp://ops:Zq8%2Fw0rd@127.0.0.1:1/a.snap"):
        raise OSError("Login with Zq8/w0rd failed")
    assert "Login with … failed" in str(raised.value)


@pytest.mark.runs("always")
def test_an_unexpected_argument_is_quoted_without_its_login() -> None:
    ran = run("save", "a.snap", "http://ops:Zq8@127.0.0.1:1")
    assert (ran.status, "Unexpected argument 'http://127.0.0.1:1'" in ran.err) == (2, True)


@pytest.mark.parametrize("login", ["", "ops@"])
@pytest.mark.parametrize("query", ["", "?versionId=Zq8"])
def test_an_at_sign_in_a_path_is_shown(login: str, query: str) -> None:
    assert describe(f"s3://{login}backups/eu/nomad@1.snap{query}") == "s3://backups/eu/nomad@1.snap"
