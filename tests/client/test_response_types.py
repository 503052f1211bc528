"""JSON that Nomad would not send is an error of the cluster, whichever request gets it."""

import pytest

import snapkit
from snapkit.client import typed_reads
from snapkit.client.allocation_files import list_files
from snapkit.client.client import ServerError
from tests.cli import failed, run
from tests.conftest import path_of

from .raw import http, listening

pytestmark = pytest.mark.runs("always")

BODIES = [b"null", b"7", b"[null]"]


@pytest.mark.runs("always", cases=4)
@pytest.mark.parametrize("body", BODIES)
@pytest.mark.parametrize("method", ["leader", "peers", "members", "autopilot_health", "self_token", "jobs", "nodes"])
def test_a_typed_method_refuses_other_json(method, body):
    with listening(http(body), leader=None) as proxy, pytest.raises(ServerError, match="not Nomad's"):
        getattr(snapkit.Client(proxy.address), method)()


@pytest.mark.runs("ci")
@pytest.mark.parametrize("body", [*BODIES, b"{}", b"[]", b'"ok"'])
def test_a_plan_behind_such_a_proxy_is_one_error(body, monkeypatch):
    with listening(*[http(body)] * 30, leader=None) as proxy:
        monkeypatch.setenv("NOMAD_ADDR", proxy.address)
        ran = run("restore", path_of("v2.0.5/monday"), "--plan", "--json")
    assert "not Nomad's" in failed(ran)


@pytest.mark.parametrize("body", [b"[{}]", b'[{"Name": 7}]'])
def test_an_odd_listing_is_not_taken_for_missing_files(body):
    with listening(http(body)) as proxy, pytest.raises(ServerError):
        list_files(snapkit.Client(proxy.address), "a", "alloc/data")


def test_lists_have_all_namespaces_and_a_job_is_read_from_its_own():
    with listening(http(b'{"ID": "a?b"}'), http(b"[{}]")) as server:
        client = snapkit.Client(server.address, namespace="other")
        typed_reads.find_job(client, ("shop", "a?b"))
        typed_reads.list_jobs(client)
        typed_reads.list_allocations(client)
        typed_reads.list_allocation_details(client)
        typed_reads.list_evaluations(client, "blocked")
        assert typed_reads.list_nodes(client) == [], "a request for a node without an ID would name none"
    job, *lists, _ = (heard.target for heard in server.heard)
    assert job == "/v1/job/a%3Fb?namespace=shop"
    assert ["namespace=%2A" in target for target in lists] == [True] * 4
