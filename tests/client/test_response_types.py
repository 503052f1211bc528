"""JSON that Nomad would not send is an error of the cluster, whichever request gets it."""

import pytest

import snapkit
from snapkit.client.client import ServerError
from tests.cli import failed, run
from tests.conftest import path_of

from .raw import http, listening

BODIES = [b"null", b"7", b"[null]"]


@pytest.mark.parametrize("body", BODIES)
@pytest.mark.parametrize("method", ["leader", "peers", "members", "autopilot_health", "self_token", "jobs", "nodes"])
def test_a_typed_method_refuses_other_json(method, body):
    with listening(http(body), leader=None) as proxy, pytest.raises(ServerError, match="not Nomad's"):
        getattr(snapkit.Client(proxy.address), method)()


@pytest.mark.parametrize("body", [*BODIES, b"{}", b"[]", b'"ok"'])
def test_a_plan_behind_such_a_proxy_is_one_error(body, monkeypatch):
    with listening(*[http(body)] * 30, leader=None) as proxy:
        monkeypatch.setenv("NOMAD_ADDR", proxy.address)
        ran = run("restore", path_of("v2.0.5/monday"), "--plan", "--json")
    assert "not Nomad's" in failed(ran)
