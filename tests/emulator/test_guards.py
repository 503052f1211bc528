"""A served snapshot needs a token whatever its own ACLs allow, and requests stay where they are aimed."""

from __future__ import annotations

import re

import pytest
import requests

import snapkit
from snapkit.emulator.api.core import ROUTES
from snapkit.emulator.endpoint import OPEN_PATHS
from tests.conftest import DATA, path_of
from tests.support import samples

MONDAY, WEDNESDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/wednesday")  # Wednesday lets anonymous do everything
WITHOUT_ACLS = samples.archive({"namespaces": [{"Name": "shop"}]})
PAGE = b'<html><head><meta name="nomad-ui/config/environment"></head></html>'


def ask(cluster, path, token="", method="GET"):
    headers = {"X-Nomad-Token": token}
    return requests.request(method, cluster.address + path, headers=headers, timeout=60, allow_redirects=False)


@pytest.mark.parametrize("source", [WEDNESDAY, WITHOUT_ACLS], ids=["anonymous policy", "no ACLs"])
def test_every_route_needs_a_token(source):
    paths = {(method, re.sub(r"\{.*?\}", "x", route.pattern)) for route in ROUTES for method in route.methods}
    paths |= {(method, "/v1/operator/snapshot") for method in ("GET", "PUT")}
    with snapkit.serve(source) as cluster:
        for method, path in sorted(paths):
            if path not in OPEN_PATHS:
                response = ask(cluster, path, method=method)
                assert (response.status_code, "--allow-anonymous" in response.text) == (403, True), path
        assert ask(cluster, "/v1/jobs", "00000000-0000-0000-0000-000000000000").status_code == 403
        assert ask(cluster, "/v1/namespaces", cluster.token).status_code == 200
        assert all(ask(cluster, path).ok for path in ("/v1/status/leader", "/v1/agent/health"))


def test_an_option_gives_nomads_behavior_with_a_warning(caplog):
    with snapkit.serve(WEDNESDAY, allow_anonymous=True) as cluster:
        assert ask(cluster, "/v1/job/web?namespace=shop").status_code == 200
    assert "Requests without a token are allowed" in caplog.text


@pytest.fixture(scope="module")
def days(tmp_path_factory):
    folder = tmp_path_factory.mktemp("days")
    (folder / "cut.snap").write_bytes(MONDAY.read_bytes()[:9000])
    (folder / "no-acls.snap").write_bytes(WITHOUT_ACLS)
    with snapkit.serve([MONDAY, WEDNESDAY, folder / "cut.snap", folder / "no-acls.snap"]) as cluster:
        yield cluster


@pytest.mark.parametrize("token", ["", "guess"])
@pytest.mark.parametrize(
    "path",
    ["", "wednesday/jobs", "no-acls/jobs", "no-acls/operator/snapshot", "cut/jobs", "cut/status/leader", "x/jobs"],
)
def test_no_day_answers_without_a_token(days, path, token):
    response = ask(days, f"/v1/at/{path}", token)
    assert (response.status_code, ".snap" in response.text) == (403, False)


def test_a_redirect_keeps_the_day(days):
    assert ask(days, "/v1/at/monday//jobs", days.token).headers["Location"] == "/v1/at/monday/jobs"
    assert ask(days, "/v1/at/monday/job", days.token).headers["Location"] == "/v1/at/monday/job/"


def test_a_damaged_day_is_not_chosen(days):
    assert ask(days, "/v1/at/cut", days.token, "PUT").status_code == 500
    assert ask(days, "/v1/jobs", days.token).status_code == 200


def test_a_moment_outside_the_log_is_not_found():
    with snapkit.serve(DATA / "who-did-it" / "server") as cluster:
        for name in ("entry-99999", "0001-01-01T00:00:00Z", "0001-01-01T00:00:00+05:00"):
            assert ask(cluster, f"/v1/at/{name}/jobs", cluster.token).status_code == 404, name


def test_only_plain_asset_names_are_loaded_and_a_cluster_without_acls_gets_a_login_link(tmp_path, monkeypatch):
    loaded = []
    monkeypatch.setattr("snapkit.emulator.web_ui._read_file", lambda folder, name: loaded.append(name) or PAGE)
    with snapkit.serve(WITHOUT_ACLS) as cluster:
        login = {"OneTimeSecretID": cluster.ui(tmp_path).partition("?ott=")[2]}
        exchanged = requests.post(f"{cluster.address}/v1/acl/token/onetime/exchange", json=login, timeout=60)
        assert exchanged.json()["Token"]["SecretID"] == cluster.token
        for name in (
            "assets/..%2f..%2fv1/var/db%3f.js",
            "assets/%252e%252e/a.js",
            "favicon%2f..%2f..%2fv1%2fa.b",
            "assets/a%00.js",
        ):
            assert ask(cluster, f"/ui/{name}").status_code == 404, name
        assert ask(cluster, "/ui/assets/chunk.143.1a-2b.js").ok
    assert loaded == ["index.html", "assets/chunk.143.1a-2b.js"]
