"""A proxy without a route can't make lost-token skip a step."""

import pytest

import snapkit
from snapkit.client.cluster_errors import ServerError
from snapkit.runbooks.steps.lost_token.old_releases import KEYRING_SINCE, is_unsupported
from tests.restore.restoring import FRIDAY, client_of
from tests.runbooks.lock_out.responder import answer_with, before_lock_out, new_secret, obey, put_policy, token_names
from tests.runbooks.responses import responding
from tests.support.proxy import FAULTS, proxy_to

ROTATE = "PUT /v1/operator/keyring/rotate"


@pytest.fixture
def cluster(operator, monkeypatch):
    answer_with(monkeypatch, obey)
    with snapkit.serve(FRIDAY) as cluster:
        yield cluster


@pytest.fixture
def proxy(cluster):
    with proxy_to(cluster.address) as proxy:
        yield proxy


@pytest.mark.runs("ci", cases=4)
@pytest.mark.parametrize("fault", FAULTS)
def test_a_lost_rotation_fails_the_lock_out(cluster, proxy, fault):
    run = before_lock_out(proxy.address, cluster.token, "work")
    proxy.lose(ROTATE, fault)
    with pytest.raises(snapkit.SnapshotError, match="HALF DONE"):
        run.lock_out()


@pytest.mark.parametrize("path", ["/v1/acl/binding-rules", "/v1/operator/keyring/keys"])
def test_a_list_that_a_proxy_hides_is_not_empty(cluster, proxy, path):
    run = before_lock_out(proxy.address, cluster.token, "work")
    proxy.lose(f"GET {path}", "empty-404", "x.x")
    with pytest.raises(snapkit.SnapshotError):
        run.lock_out()
    assert not proxy.turns
    assert ROTATE not in proxy.seen


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("fault", ["empty-404", "page-400", "text-400"])
def test_a_policy_is_not_deleted_because_its_reduction_was_lost(cluster, proxy, fault):
    rules = 'namespace "default" {\npolicy = "write"\nvariables {\npath "a" { capabilities = ["read"] }\n}\n}'
    put_policy(client_of(cluster), "of-web", rules, job="web")
    run = before_lock_out(proxy.address, cluster.token, "work")
    proxy.lose("PUT /v1/acl/policy/of-web", fault)
    with pytest.raises(snapkit.SnapshotError, match="HALF DONE"):
        run.lock_out()
    assert run.client.find("acl/policy/of-web")


def test_a_token_is_deleted_only_if_nomad_says_so(cluster, proxy):
    admin = client_of(cluster)
    new_secret(admin, "spilled", "none")
    proxy.lose("DELETE .*", "empty-200")
    with pytest.raises(snapkit.SnapshotError, match="confirmation"):
        before_lock_out(proxy.address, cluster.token, "work", leaked="spilled")
    proxy.lose("GET /v1/acl/token/.{36}", "empty-404")
    before_lock_out(proxy.address, cluster.token, "work", leaked="spilled")
    assert not proxy.turns
    assert "spilled" not in token_names(admin)


@pytest.mark.parametrize(("build", "expected"), [("1.3.16", True), ("1.4.0", False), ("", False)])
def test_only_the_release_shows_that_there_is_no_keyring(build, expected):
    client = responding({"/v1/agent/members": {"Members": [{"Status": "alive", "Tags": {"build": build}}]}})
    assert is_unsupported(client, ServerError("", status=404), KEYRING_SINCE) == expected


@pytest.mark.parametrize("is_served", [True, False])
def test_the_check_doubts_a_record_that_a_real_server_cannot_rotate(cluster, monkeypatch, is_served):
    run = before_lock_out(cluster.address, cluster.token, "work")
    run.lock_out()
    monkeypatch.setattr("snapkit.runbooks.steps.lost_token.check_step.is_served_snapshot", lambda _: is_served)
    tasks = run.check_lock_out().todo
    assert any("root keys" in task for task in tasks) != is_served
