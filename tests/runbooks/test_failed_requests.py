"""A runbook says what it could not read: after a failed request, and in other regions."""

import pytest

import snapkit
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.restoring import CONFIRM, FRIDAY, client_of
from tests.runbooks.running import run_cells
from tests.support.failed_requests import BUSY, FAILURES, NO_GATEWAY, NO_LEADER, fail_requests


@pytest.fixture
def client(operator, monkeypatch):
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield client_of(cluster)


@pytest.mark.parametrize("response", FAILURES)
def test_lost_token_fails_if_it_could_not_look_for_a_reset_file(client, monkeypatch, response):
    fail_requests(monkeypatch, "PUT /v1/acl/bootstrap", response)
    with pytest.raises(snapkit.SnapshotError, match="unknown whether a reset file"):
        run_cells("lost-token", address=client.address, leaked=False)


def set_regions(monkeypatch, regions):
    if regions == "several":
        monkeypatch.setattr("snapkit.runbooks.lost_token.known_regions", lambda _: ["east", "west"])
    elif regions == "unknown":
        fail_requests(monkeypatch, "GET /v1/agent/self")


@pytest.mark.parametrize(
    ("regions", "is_global", "is_partial"),
    [("several", True, True), ("unknown", True, True), ("several", False, False), ("one", True, False)],
)
def test_lost_token_says_that_it_has_read_one_region(client, monkeypatch, regions, is_global, is_partial):
    client.put("/v1/acl/token", {"Name": "spilled", "Type": "client", "Policies": ["none"], "Global": is_global})
    set_regions(monkeypatch, regions)
    run = run_cells("lost-token", address=client.address, confirm=CONFIRM, leaked="spilled")
    summary = run.finish()
    assert any("each other region" in task for task in summary.todo) == is_partial
    assert ("only this region" in repr(summary)) == is_partial


@pytest.mark.parametrize("regions", ["several", "one"])
def test_lost_token_warns_before_it_deletes_a_possible_replication_token(client, monkeypatch, regions):
    client.put("/v1/acl/token", {"Name": "spilled", "Type": "management", "Global": True})
    set_regions(monkeypatch, regions)
    run = snapkit.LostToken(address=client.address)
    questions = []
    monkeypatch.setattr(run, "require_confirmation", questions.append)
    run.regain_access()
    run.list_secrets("spilled")
    run.revoke_token()
    assert ["replication token" in question for question in questions] == [regions == "several"]


@pytest.mark.parametrize(("response", "text"), [(NO_GATEWAY, "It is unknown whether"), (NO_LEADER, "There is no")])
def test_lost_quorum_advises_no_peers_json_that_it_has_not_written(client, monkeypatch, response, text):
    run = run_cells("lost-quorum", address=client.address, confirm=CONFIRM, timeout=0)
    fail_requests(monkeypatch, "GET /v1/status/leader", response)
    with pytest.raises(StepFailedError, match=text) as caught:
        run.check()
    assert "Install" not in str(caught.value)


def test_a_busy_server_does_not_count_as_absent_before_a_rescue(client, monkeypatch):
    run = snapkit.ServerWillNotStart(address=client.address, data_dir=".")
    fail_requests(monkeypatch, "GET /v1/status/peers", BUSY)
    with pytest.raises(snapkit.SnapshotError, match="429"):
        run._live_peers()
    fail_requests(monkeypatch, "GET /v1/status/peers", NO_GATEWAY)
    assert run._live_peers() == []


def test_one_404_of_a_proxy_hides_no_server_before_a_rescue(client, monkeypatch):
    run = snapkit.ServerWillNotStart(address=client.address, data_dir=".")
    fail_requests(monkeypatch, "GET /v1/status/peers", (404, ""), times=1)
    assert run._live_peers() == client.peers() != []
    fail_requests(monkeypatch, "GET .*", (404, ""))
    assert run._live_peers() == []
