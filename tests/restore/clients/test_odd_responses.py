"""A restore copes with responses that lack fields, and never stops an allocation on a guess."""

import pytest

import snapkit
from snapkit.client.client import ApiResponse
from snapkit.client.cluster_errors import ClusterError
from snapkit.restore.clients.dead_addresses import dead_addresses
from snapkit.restore.clients.job_watch import JobWatch
from snapkit.restore.clients.last_reports import LastReports
from snapkit.restore.clients.operator_steps import operator_steps
from snapkit.restore.clients.temporary_ineligibility import excluding_nodes
from snapkit.restore.journal import Journal, read
from snapkit.restore.sticky_disks import markers
from tests.conftest import path_of
from tests.restore.mock_cluster import MockCluster, simulate_clock
from tests.restore.recovery import repairer

pytestmark = pytest.mark.runs("always")


class OddCluster(MockCluster):
    """Has one live job and two dead ones. Each JSON object of a response passes through `change`."""

    def __init__(self, change, only_path=""):
        super().__init__()
        self.change = change
        self.only_path = only_path
        (self.alive,) = self.add_job("alive", ["n0"], port=80)
        (self.dead,) = self.add_job("dead", ["n0"], port=0)
        (self.sticky,) = self.add_job("sticky", ["n1"], sticky=True)
        self.ended.update((self.dead, self.sticky))
        self.checks["alive"] = "success"

    def _request(self, method, path, query, accept=(), body=None):
        value = super()._request(method, path, query, accept, body).value
        return ApiResponse(self._changed(value) if self.only_path in path else value, 1, True, 200)

    def _changed(self, value):
        if isinstance(value, dict):
            return self.change({name: self._changed(item) for name, item in value.items()})
        return list(map(self._changed, value)) if isinstance(value, list) else value

    @property
    def stopped(self):
        return {name for name, alloc in self.allocs.items() if alloc["DesiredStatus"] == "stop"}


@pytest.fixture
def repair(monkeypatch, tmp_path):
    simulate_clock(monkeypatch)

    def run(cluster, named=(), reports=None, **options):
        journal.write("begin", "done")
        watch = JobWatch(cluster, cluster.goals(), reports)
        done, workloads = repairer(cluster, journal, watch).run(named, 5, **options)
        operator_steps(cluster, workloads, done.left, 0)
        return workloads

    with Journal(tmp_path / "restore.jsonl", new=True) as journal:
        yield run


def without(field):
    return lambda value: {name: item for name, item in value.items() if name != field}


def with_value(field, replacement):
    return lambda value: value | {field: replacement} if field in value else value


@pytest.mark.runs("ci")
@pytest.mark.parametrize("omit", [without, lambda field: with_value(field, None)], ids=["missing", "null"])
def test_no_missing_field_stops_a_repair_or_harms_a_live_allocation(repair, omit):
    seen = set()
    repair(OddCluster(lambda value: seen.update(value) or value))
    assert {"ID", "ClientStatus", "EvalID", "Time", "AllocID"} <= seen
    for field in sorted(seen):
        # The mock has no error for a path that is a socket, so its lists of files stay whole.
        cluster = OddCluster(lambda value, field=field: value if list(value) == ["Name"] else omit(field)(value))
        repair(cluster)
        assert cluster.alive not in cluster.stopped, field
        assert cluster.alive in cluster.addresses["alive"], field
        assert {node["SchedulingEligibility"] for node in cluster.node_stubs.values()} == {"eligible"}, field


def test_unknown_fields_change_nothing(repair):
    cluster = OddCluster(lambda value: value | {"New": {"ID": 1}} if "ID" in value else value)
    assert set(repair(cluster).jobs.values()) == {"running"}
    assert cluster.stopped == {cluster.dead, cluster.sticky}


@pytest.mark.parametrize("field", ["ID", "NodeID", "ClientStatus", "DesiredStatus"])
def test_an_allocation_without_an_id_or_a_status_is_unknown_and_stays_even_if_named(repair, field):
    cluster = OddCluster(without(field), "/v1/allocations")
    workloads = repair(cluster, named=["alive", "dead"])
    assert set(workloads.jobs.values()) == {"unknown"}
    assert cluster.writes == []


@pytest.mark.parametrize("field", ["ID", "Status"])
def test_the_allocations_of_a_node_without_an_id_or_a_status_are_unknown(repair, field):
    cluster = OddCluster(without(field), "/v1/nodes")
    assert set(repair(cluster).jobs.values()) == {"unknown"}
    assert cluster.writes == []


@pytest.mark.parametrize("field", ["Job", "EphemeralDisk"])
def test_the_data_of_an_allocation_with_an_unknown_disk_is_handed_on(repair, field):
    cluster = OddCluster(without(field))
    repair(cluster)
    paths = [path for _, path in cluster.writes if cluster.sticky in path]
    assert paths[0].endswith("/stop"), "a collection before the stop would delete the data"


@pytest.mark.parametrize(("field", "value"), [("ClientStatus", 3), ("TaskStates", []), ("Sticky", "yes")])
def test_a_wrong_type_is_a_cluster_error(repair, field, value):
    cluster = OddCluster(with_value(field, value))
    with pytest.raises(ClusterError, match=field):
        repair(cluster)
    assert not cluster.stopped


def unchanged(value):
    return value


def test_a_task_without_a_state_may_still_run(repair, monkeypatch):
    cluster = OddCluster(unchanged)
    allocation = cluster.allocs[cluster.alive]
    allocation["TaskStates"] = {"t": None, "cleanup": {"State": "pending", "Events": [{"Type": "Received", "Time": 1}]}}
    list_files = cluster._list
    monkeypatch.setattr(cluster, "_list", lambda id_, path: [] if path == "cleanup/secrets" else list_files(id_, path))
    repair(cluster)
    assert cluster.stopped == {cluster.dead, cluster.sticky}


def test_an_allocation_without_task_events_may_have_started_since_its_last_report(repair):
    cluster = OddCluster(unchanged)
    cluster.checks.clear()  # Their results would prove that it runs.
    cluster.allocs[cluster.alive]["TaskStates"] = None
    repair(cluster, reports=LastReports(ended={cluster.alive: 1}))
    assert cluster.stopped == {cluster.dead, cluster.sticky}


@pytest.mark.parametrize("field", ["ID", "Type"])
def test_a_failed_job_that_is_listed_without_an_id_or_a_type_is_unknown(repair, field):
    cluster = OddCluster(without(field), "/v1/jobs")
    cluster.allocs[cluster.dead]["ClientStatus"] = "failed"
    assert repair(cluster).jobs["default", "dead"] == "unknown"


@pytest.mark.parametrize("change", [lambda _: None, without("TaskGroups")], ids=["null", "no groups"])
def test_a_job_with_unknown_groups_waits_for_its_data(repair, change):
    cluster = OddCluster(change, "/v1/job/sticky")
    repair(cluster, awaits_data=True)
    assert cluster.stopped == {cluster.dead}


def test_no_address_is_deleted_if_no_allocation_is_listed(monkeypatch):
    cluster = OddCluster(unchanged)
    answer = cluster._read
    monkeypatch.setattr(cluster, "_read", lambda path, query: None if "allocations" in path else answer(path, query))
    assert dead_addresses(cluster, []) == []


@pytest.mark.parametrize("field", ["ID", "AllocID"])
def test_an_address_without_an_id_is_not_deleted(field):
    cluster = OddCluster(without(field), "/v1/service/")
    cluster.allocs[cluster.dead]["DesiredStatus"] = "stop"
    assert dead_addresses(cluster, []) == []


@pytest.mark.parametrize("listing", [None, [{}]])
def test_an_unreadable_directory_is_no_proof_that_sticky_data_is_gone(listing, monkeypatch):
    cluster = OddCluster(unchanged)
    assert markers._save_states(cluster, [cluster.sticky], ()) == {cluster.sticky: "unsaved"}
    monkeypatch.setattr(cluster, "_list", lambda *_: listing)
    assert markers._save_states(cluster, [cluster.sticky], ()) == {}


def test_a_node_with_an_unknown_eligibility_is_made_eligible_again(tmp_path):
    cluster = OddCluster(without("SchedulingEligibility"))
    with Journal(tmp_path / "restore.jsonl", new=True) as journal:
        journal.write("begin", "done")
        with excluding_nodes(cluster, journal, ["n0"]) as exclude:
            exclude({"n0"})
    assert cluster.node_stubs["n0"]["SchedulingEligibility"] == "eligible"


def with_null_leaves(value):
    if isinstance(value, dict):
        return {name: with_null_leaves(item) if isinstance(item, dict | list) else None for name, item in value.items()}
    return list(map(with_null_leaves, value)) if isinstance(value, list) else value


class NullClient(snapkit.Client):
    def get(self, path, **query):
        response = super().get(path, **query)
        return ApiResponse(with_null_leaves(response.value), response.index, response.known_leader, response.status)


@pytest.mark.runs("ci")
def test_a_whole_restore_ends_although_each_field_of_each_response_is_null(tmp_path):
    backup = path_of("v2.0.5/thursday")
    with snapkit.serve(path_of("v2.0.5/friday")) as server:
        client = NullClient(server.address, token=server.token)
        plan = snapkit.plan_restore(client, backup)
        outcome = snapkit.apply_restore(
            client, plan, backup, journal=tmp_path / "j.jsonl", confirm=plan.confirmation, timeout=0, restart_lost=True
        )
    assert (outcome.status, outcome.state_ok) == ("restored", True)
    assert "restart-lost" not in [entry.step for entry in read(outcome.journal)]
