"""The outcome for machines that are server and client, on a mock.

`tests/real/restore/test_one_machine.py` has a real one.
"""

import sys
from types import SimpleNamespace

import pytest

import snapkit
from snapkit._internal.procedures import START_EMPTY_SERVER
from snapkit.findings import Report
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.planning.preflight_inputs import RegionServer
from snapkit.restore.screens.plan_progress import about_save
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk
from snapkit.restore.upload.after import clients_out_of_sync
from snapkit.restore.upload.after.state_check import journal_details
from snapkit.restore.upload.check_result import CheckResult
from tests.restore.node_states import WRITTEN
from tests.restore.plans import plan_of
from tests.restore.recovery import FOLLOWS, IGNORES
from tests.support import samples
from tests.support.shells import paste

OLD = "00000000-db"
LIVE = {"region": "global", "servers": ["n0.global 1.11.3 alive"]}
ONE_SILENT = ("not probed", "accepts")


@pytest.fixture
def late(recovery):
    """Nomad has counted n0 as down, and has replaced its allocations."""
    cluster = recovery.cluster
    allocations = cluster.add_job("db", ["n0"], sticky=True) + cluster.add_job("web", ["n0"])
    recovery.upload()
    for allocation in allocations:
        cluster.allocs[allocation] |= {"DesiredStatus": "stop", "ClientStatus": "lost"}
        cluster._replace(cluster.allocs[allocation], ["n1"], is_linked=False)
    return recovery


def data_finding(recovery, probes=None):
    recovery.check(probes)
    recovery.journal.write("check", "done", **journal_details(recovery.checked))
    (finding,) = recovery.findings("check.job-data").values()
    assert (finding.place, f"alloc/{OLD} on n0" in finding.message) == ("job default/db", True)
    return finding


def test_a_replaced_disk_is_an_error_in_the_first_repair_after_its_node_is_back(late):
    late.cluster.node_stubs["n0"]["Status"] = "down"
    assert data_finding(late, FOLLOWS).severity == "warning"
    late.cluster.node_stubs["n0"]["Status"] = "ready"
    late.cluster.silent = {"n0"}
    assert data_finding(late, FOLLOWS).severity == "warning"
    late.cluster.silent = set()
    severities = [data_finding(late, probes).severity for probes in (None, IGNORES, FOLLOWS, None, FOLLOWS)]
    assert severities == ["warning", "warning", "error", "warning", "warning"]


@pytest.mark.parametrize("is_server", [True, False])
def test_whoever_has_given_up_the_disks_hears_only_of_a_client_that_may_be_disabled(late, is_server):
    late.cluster.node_stubs["n0"]["Status"] = "down"
    late.session.dialog.was_prompted = True
    late.session.run.accepts = ("preflight.data-lost",)
    if is_server:
        late.session.run.plan.live |= LIVE
    late.check()
    assert bool(late.findings("check.job-data")) == is_server


def test_an_empty_response_does_not_show_that_the_data_is_gone(late, monkeypatch):
    monkeypatch.setattr("snapkit.restore.sticky_disks.markers.list_files", lambda *_: [])
    assert "If that directory still exists, copy it" in data_finding(late, FOLLOWS).advice


def test_nobody_is_sent_to_a_directory_that_the_client_has_deleted(late):
    late.cluster.with_data.discard(OLD)
    finding = data_finding(late, FOLLOWS)
    assert (finding.severity, "shows no data" in finding.message) == ("warning", True)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("in_backup", "new", "purged", "restarted"),
    [
        ({"old": "n0"}, {}, [], ["n0"]),
        ({"old": "n0"}, {"new": "n0"}, ["old"], []),
        ({"old": "w1"}, {"new": "w1"}, ["old"], []),
        ({"old": "w1"}, {"new": "w2"}, ["old"], []),
        ({"old": "n0"}, {"new": "w2"}, [], ["n0"]),
        ({"old": "w1"}, {}, [], []),
        ({"old": "w1", "back": "w2"}, {"new": "w1"}, ["old"], []),
        ({"old": "w1", "back": "w2"}, {"new": "w3"}, [], []),
        ({"old": "n0", "twin": "n0"}, {}, [], ["n0"]),
        ({"old": "n0", "twin": "n0"}, {"new": "n0"}, [], []),
    ],
    ids=[
        *("disabled", "reinstalled", "no server", "other name", "disabled beside a new one", "no new one"),
        *("one of two reinstalled", "one of two late", "namesake of the backup", "two old nodes"),
    ],
)
def test_only_a_replaced_client_gets_the_purge(in_backup, new, purged, restarted):
    nodes = [{"ID": node, "Name": name, "Status": "ready"} for node, name in in_backup.items()]
    checked = CheckResult(Report("", ()), None, None, None, clients=in_backup | new, silent={"old"})
    with snapkit.open(samples.archive({"nodes": nodes})) as backup:
        run = SimpleNamespace(plan=SimpleNamespace(live=LIVE))
        session = SimpleNamespace(has_new_servers=True, sent=backup, run=run)
        assert list(clients_out_of_sync.replaced_clients(session, checked)) == purged
        assert clients_out_of_sync.silent_on_servers(session, checked) == restarted


@pytest.mark.parametrize(
    ("files", "is_finished"),
    [([".v2.tsv"], True), ([], False), ([".v2.tsv", ".v2.tsv.unfinished"], False), ([".tsv"], False)],
    ids=["finished", "no save", "failed save", "list of 0.9.0"],
)
def test_a_finished_save_covers_the_disks_of_a_disabled_client(recovery, monkeypatch, tmp_path, files, is_finished):
    monkeypatch.chdir(tmp_path)
    for suffix in files:
        (tmp_path / f"sticky-disks-00000000{suffix}").touch()
    recovery.cluster.add_job("db", ["n0"], sticky=True)
    recovery.upload()
    recovery.session.run.plan.live |= LIVE
    recovery.cluster.silent = {"n0"}
    kinds = [step.kind for step in recovery.check(ONE_SILENT)]
    assert about_save(recovery.session, recovery.checked).startswith("Done") == is_finished
    assert ("save data" in kinds) != is_finished


@pytest.mark.parametrize(("leader", "order", "hint"), [("a", ("n1", "n0"), "now n0"), ("", ("n0", "n1"), "list-peers")])
def test_one_step_has_the_edit_and_restarts_the_leader_last(recovery, monkeypatch, leader, order, hint):
    servers = [RegionServer("n0.global", "1.11.3", "alive", "a"), RegionServer("n1.global", "1.11.3", "alive", "b")]
    monkeypatch.setattr("snapkit.restore.outcome.next_steps.region_servers", lambda _: ("global", servers))
    recovery.cluster.leader = lambda: leader
    recovery.upload()
    recovery.session.run.plan.live |= LIVE | {"servers": [" ".join(server[:3]) for server in servers]}
    (step,) = (each for each in recovery.check(silent={"n0", "n1"}) if "failover_heartbeat_ttl" in each.text)
    assert (step.restart_nodes, hint in step.text) == (order, True)


@pytest.mark.parametrize(
    ("silent", "probes", "is_outdated"),
    [
        ({"n0"}, [Probed("n0", "n0", "accepts")], True),
        ({"n0"}, [], True),
        ({"n0"}, [Probed("n0", "n0", "not probed", responds=False)], False),
        ({"purged"}, [Probed("n0", "n0", "accepts")], False),
        ((), [Probed("n0", "n0", "accepts"), Probed("n1", "n1", "accepts")], True),
    ],
    ids=["back", "purged", "still silent", "purged before the check", "registered"],
)
def test_the_check_is_repeated_once_the_clients_have_changed(silent, probes, is_outdated):
    checked = CheckResult(Report("", ()), None, None, None, clients={"n0": "n0"}, silent=silent)
    assert clients_out_of_sync.is_outdated(checked, probes) == is_outdated


@pytest.mark.runs("always")
@pytest.mark.skipif(sys.platform != "linux", reason="the commands are for a server, which runs Linux")
@pytest.mark.parametrize(("has_directory", "calls"), [(True, ["stop", "start"]), (False, [])])
def test_one_paste_starts_an_empty_server_and_ends_at_its_first_failure(tmp_path, has_directory, calls):
    if has_directory:
        (tmp_path / "server/raft").mkdir(parents=True)
    instructions = START_EMPTY_SERVER.instructions()
    (command,) = (each.command for each in instructions if each.command)
    assert str(instructions).index("enabled = false") < str(instructions).index("systemctl stop")
    (tmp_path / "calls").touch()
    paste(f"DATA_DIR=.; systemctl() {{ echo $1 >>calls; }}\n{command}", cwd=tmp_path)
    assert (tmp_path / "calls").read_text().split() == calls
    assert (tmp_path / "server.damaged/raft").exists() == has_directory


@pytest.mark.parametrize(("source", "is_raised", "is_listed"), [("n0", 0, False), ("n1", 0, True), ("n0", 1, True)])
def test_put_back_waits_only_for_a_raise_that_its_node_has_missed(recovery, source, is_raised, is_listed):
    recovery.lose("db", ["n1"], sticky=True)
    recovery.upload()
    recovery.session.record_disks(DiskRecord((SavedDisk("default", "db.g[0]", source, "new", "n1", OLD),)))
    recovery.session.run.wants_raise = True
    if is_raised:
        recovery.journal.write("raise-index", "done", raised_to=10**12)
    recovery.cluster.silent = {"n0"}
    kinds = [step.kind for step in recovery.check(ONE_SILENT)]
    assert ("put data back" in kinds, kinds[-1], recovery.restarted) == (is_listed, "repair", set())


@pytest.mark.parametrize(
    ("change", "is_set_again"),
    [({"Meta": {"role": "spare"}}, True), ({"NodeClass": "b"}, True), ({"SchedulingEligibility": "ineligible"}, False)],
)
def test_the_plan_says_which_settings_a_client_sets_again(change, is_set_again):
    node = {"ID": "one", "Name": "one", "Status": "ready", "Meta": {"role": "edge"}} | WRITTEN
    text = plan_of(samples.archive({"nodes": [node | change]}), samples.archive({"nodes": [node]})).to_text()
    assert ("are reverted" in text, "A client sets" in text) == (True, is_set_again)
