"""Only Nomad can say that an object does not exist, or that it is written."""

from contextlib import suppress
from itertools import product

import pytest

import snapkit
from snapkit.client import cluster_errors
from snapkit.client.cluster_errors import RedirectError, ServerError
from tests.client.raw import http, listening
from tests.restore.restoring import FRIDAY, client_of
from tests.runbooks.lock_out.responder import put_policy, rules_of
from tests.support.proxy import FAULTS, NOT_FOUND, SUCCESS, proxy_to

pytestmark = pytest.mark.runs("always")

WIDE = 'node { policy = "write" }'
NARROW = 'node { policy = "read" }'
ID = "11111111-2222-3333-4444-555555555555"


@pytest.fixture
def admin():
    with snapkit.serve(FRIDAY) as cluster:
        yield client_of(cluster)


@pytest.fixture
def proxy(admin):
    with proxy_to(admin.address) as proxy:
        yield proxy


@pytest.fixture
def client(admin, proxy):
    return admin.at(proxy.address)


@pytest.fixture
def backup(admin):
    """Since this backup, the policy `changed` was narrowed, and `gone` deleted."""
    put_policy(admin, "changed", WIDE)
    put_policy(admin, "gone", WIDE)
    with admin.snapshot() as snapshot:
        put_policy(admin, "changed", NARROW)
        admin.delete("acl/policy/gone")
        yield snapshot


@pytest.mark.runs("ci")
@pytest.mark.parametrize("fault", NOT_FOUND)
def test_recover_replaces_no_policy_whichever_of_four_requests_are_lost(admin, proxy, client, backup, fault):
    for turns in product("x.", repeat=3):  # `x.x.` is a load balancer with one of two routes.
        proxy.lose("GET /v1/acl/policy/changed", fault, ("x", *turns))
        with suppress(snapkit.SnapshotError):
            snapkit.recover(client, backup, ["acl_policies/changed"])
        assert len(proxy.turns) < 4
        assert rules_of(admin, "changed") == NARROW, turns


@pytest.mark.runs("ci")
@pytest.mark.parametrize("fault", NOT_FOUND)
def test_find_repeats_a_lost_request_and_fails_without_a_route(proxy, client, fault):
    proxy.lose("GET .*", fault)
    assert client.find("job/web", namespace="shop").value["ID"] == "web"
    proxy.lose("GET .*", fault, "xx")
    with pytest.raises(ServerError, match="proxy"):
        client.find("job/web", namespace="shop")


@pytest.mark.runs("ci")
def test_only_a_404_without_nomads_text_costs_further_requests(proxy, client):
    assert client.find("job/none") is None
    assert len(proxy.seen) == 1
    assert client.find("nothing") is None
    assert len(proxy.seen) == 1 + 3


@pytest.mark.runs("ci")
@pytest.mark.parametrize("page", [b"<html>Sorry</html>", b""])
def test_a_deleted_object_comes_back_through_a_proxy_with_error_pages(admin, proxy, client, backup, page):
    proxy.error_page = page
    snapkit.recover(client, backup, ["acl_policies/gone"])
    assert rules_of(admin, "gone") == WIDE


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("fault", [*SUCCESS, *(name for name in FAULTS if name not in SUCCESS)])
@pytest.mark.parametrize("turns", ["x" * 9, "x"])
def test_a_write_that_a_proxy_answers_is_neither_written_nor_rejected(proxy, client, backup, fault, turns):
    proxy.lose("PUT /v1/acl/policy/gone", fault, turns)
    with pytest.raises(snapkit.SnapshotError, match=r"was not written|may have been written") as caught:
        snapkit.recover(client, backup, ["acl_policies/gone"])
    assert "rejected" not in str(caught.value)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "path",
    [
        "jobs",
        "job/web/evaluate",
        "var/a",
        "namespace/a",
        f"node/{ID}/eligibility",
        f"allocation/{ID}/stop",
        f"client/allocation/{ID}/restart",
        "service/web/a",
        f"acl/token/{ID}",
        "acl/role",
        "operator/keyring/rotate",
        "operator/autopilot/configuration",
    ],
)
def test_an_empty_200_is_no_write(path):
    with listening(http()) as server, pytest.raises(ServerError, match="confirmation"):
        snapkit.Client(server.address).put(path, {})


@pytest.mark.parametrize("body", [b"{}", b'["Index"]'])
def test_json_without_an_index_is_no_write(body):
    with listening(http(body)) as server, pytest.raises(ServerError, match="confirmation"):
        snapkit.Client(server.address).delete("var/a")


LOST = http(status="404 Not Found")


@pytest.mark.runs("always", cases=2)
@pytest.mark.parametrize(
    ("path", "answers"),
    [
        ("job/a", [http(b"disk on fire", "500 E")]),
        ("job/a", [LOST, http(b"disk on fire", "500 E")]),
        ("job/a", [http(b"404 page not found", "404 Not Found")]),
        ("acl/token/self", [http(b"ACL token not found", "404 Not Found")]),
        ("acl/policy/a%20b", [LOST, http(b'[{"Name": "a b"}]'), LOST]),
        *(
            (f"{kind}/a", [LOST, http(b'[{"%b": "a"}]' % key), LOST])
            for kind, key in [
                ("acl/auth-method", b"Name"),
                ("acl/binding-rule", b"ID"),
                ("acl/token", b"AccessorID"),
                ("namespace", b"Name"),
                ("node/pool", b"Name"),
            ]
        ),
    ],
)
def test_a_doubtful_response_is_not_taken_for_a_missing_object(path, answers):
    with listening(*answers) as server, pytest.raises(ServerError):
        snapkit.Client(server.address).find(path)


@pytest.mark.parametrize(
    ("status", "body", "meaning"),
    [
        (400, "invalid job", {"is_answer", "is_invalid_request"}),
        (500, "invalid job", {"is_answer"}),
        (500, "rpc error: leadership lost while committing log", {"is_response_lost"}),
        (500, "rpc error: EOF", {"is_response_lost"}),
        (500, "<html>", {"is_response_lost"}),
        (502, "", {"is_response_lost"}),
        (200, "", {"is_response_lost"}),
        (500, "No cluster leader", set()),
        (403, "Permission denied", set()),
        (400, "Bad Request", set()),
        (404, "", set()),
        (429, "slow down", set()),
        (302, "moved", set()),
    ],
)
def test_only_nomads_own_refusal_proves_that_nothing_was_written(status, body, meaning):
    error = cluster_errors.response_error(status, body, "", "PUT /v1/jobs", "")
    questions = (cluster_errors.is_answer, cluster_errors.is_invalid_request, cluster_errors.is_response_lost)
    assert {question.__name__ for question in questions if question(error)} == meaning


@pytest.mark.parametrize("kind", [cluster_errors.InterruptedStreamError, cluster_errors.ClusterTimeoutError])
def test_a_write_without_a_response_may_have_been_applied(kind):
    assert cluster_errors.is_response_lost(kind("No response."))
    assert not cluster_errors.is_answer(kind("No response."))


def test_the_list_is_asked_in_the_region_of_the_object():
    with listening(LOST, http(b"[]"), LOST) as server:
        assert snapkit.Client(server.address, region="north").find("acl/policy/a", region="south") is None
    assert {heard.target.partition("?")[2] for heard in server.heard} == {"region=south"}


def test_a_redirect_s_query_is_not_shown():
    answer = http(status="302 Found", Location="/login?cookie=hunter2")
    with listening(answer) as server, pytest.raises(RedirectError) as caught:
        snapkit.Client(server.address).jobs()
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("location", "shown", "is_advised"),
    [
        ("/oauth2/start?rd=secret", "{}/oauth2/start", False),
        ("login", "{}/v1/login", False),
        ("//sso.example.com/login/v1/jobs", "http://sso.example.com/login/v1/jobs", False),
        ("https://sso.example.com/?next=/v1/jobs", "https://sso.example.com/", False),
        ("/v1/jobs?cookie=secret", "{}/v1/jobs", False),
        ("https://me:secret@nomad.example.com/v1/jobs", "https://nomad.example.com/v1/jobs", True),
    ],
)
def test_only_a_redirect_to_the_same_endpoint_is_advised_as_the_address(location, shown, is_advised):
    with listening(http(status="302 Found", Location=location)) as server, pytest.raises(RedirectError) as caught:
        snapkit.Client(server.address).jobs()
    assert caught.value.message.endswith(f"redirects to {shown.format(server.address)}.")
    assert ("If that address is correct" in caught.value.advice) == is_advised


@pytest.mark.parametrize(("status", "body"), [(401, "Unauthorized"), (403, "Forbidden")])
def test_the_socket_of_a_task_is_not_taken_for_a_proxy(status, body):
    request = "GET /v1/operator/snapshot"
    error = cluster_errors.response_error(status, body, body, request, "unix:///alloc/t/secrets/api.sock")
    assert isinstance(error, cluster_errors.PermissionDeniedError)
    assert ("NOMAD_TOKEN" in error.advice, "proxy" in str(error)) == (True, False)
    assert "proxy" in str(cluster_errors.response_error(status, body, body, request, "https://nomad.example"))
