"""An incomplete report never makes a server count as lost, as new, or as repaired."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

import snapkit
from snapkit.client.cluster_errors import ClusterError
from snapkit.runbooks.steps.live_servers import gossip_members, health_reports, raft_servers
from snapkit.runbooks.verdict import StepFailedError
from tests.runbooks.responses import responding
from tests.support.ports import closed_address

pytestmark = pytest.mark.usefixtures("operator")

RAFT = "/v1/operator/raft/configuration"
HEALTH = "/v1/operator/autopilot/health"
PEERS = [{"ID": name, "Address": f"{name}:4647", "Voter": True, "Leader": None, "FromTheFuture": 1} for name in "abc"]
AGENT = {
    "member": {"Name": "a", "Tags": {"id": "a", "port": None}},
    "stats": {"raft": {"last_log_term": "2", "last_log_index": "7"}},
    "config": {"DataDir": "/data", "Server": None, "Client": None, "FromTheFuture": {}},
}


def find_survivors(responses):
    run = snapkit.LostQuorum(address=closed_address(), timeout=0)
    client = responding({RAFT: {"Servers": PEERS}, "/v1/agent/self": AGENT} | responses)
    run.client_with = lambda _: client
    run.find_survivors()
    return run.survivors


def test_nulls_and_unknown_fields_do_not_stop_the_recovery():
    (survivor,) = find_survivors({})
    assert (survivor.rpc, survivor.position, survivor.data_dir) == ("a:4647", (2, 7), "/data/server")


@pytest.mark.parametrize(
    ("path", "value", "error"),
    [
        *((RAFT, {"Servers": [*PEERS[:2], PEERS[2] | {name: None}]}, "lacks") for name in ("ID", "Address", "Voter")),
        ("/v1/agent/self", AGENT | {"stats": {"raft": {}}}, "lacks the term or the index"),
        ("/v1/agent/members", {"Members": [{"Name": "b"}]}, "b, whose status is unknown"),
    ],
)
def test_no_server_is_removed_after_an_incomplete_report(path, value, error):
    with pytest.raises(StepFailedError, match=error):
        find_survivors({path: value})


@pytest.mark.parametrize(
    ("read", "path", "value"),
    [
        (raft_servers, RAFT, {"Servers": [PEERS[0] | {"Voter": "false"}]}),
        (health_reports, HEALTH, {"Servers": ["a"]}),
        (gossip_members, "/v1/agent/members", {"Members": [{"Tags": []}]}),
    ],
)
def test_a_wrong_type_is_a_cluster_error(read, path, value):
    with pytest.raises(ClusterError, match="not Nomad's"):
        read(responding({path: value}))


@pytest.mark.parametrize("missing", ["Name", "ID", "Voter", "Healthy"])
def test_a_repaired_server_needs_its_id_and_its_status(monkeypatch, missing):
    monkeypatch.setattr("snapkit.runbooks.server_will_not_start.HEALTH_TIMEOUT", 0)
    report = {"Name": "a", "ID": "a", "Voter": True, "Healthy": True, "Leader": True} | {missing: None}
    run = snapkit.ServerWillNotStart(data_dir="data", timeout=0)
    run.client = responding({RAFT: {"Servers": PEERS}, HEALTH: {"Servers": [report]}})
    run.status = SimpleNamespace(node_id="a", peers=())
    run._addresses = frozenset(("a:4647", ""))  # It has no new address.
    with nullcontext() if missing == "Name" else pytest.raises(StepFailedError, match="has not joined"):
        assert run._wait_for_vote()
