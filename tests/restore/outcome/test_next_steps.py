"""The order of a recovery, and the numbered list of each outcome, on a mock."""

import pytest

import snapkit
from snapkit.restore import procedure
from snapkit.restore.clients.orphaned_allocations import find_orphans, orphan_findings
from snapkit.restore.planning.job_effect_prediction import RemovedDisk
from snapkit.restore.upload.session import RestoreSession
from tests.restore.node_states import WRITTEN, alloc, job
from tests.restore.recovery import FOLLOWS, IGNORES, REPAIR
from tests.support import samples

RESTART = ("If an agent", "Restart the Nomad")


def beginnings(steps):
    return [" ".join(step.text.split()[:3]) for step in steps]


def test_while_a_client_ignores_the_scheduler_only_jobs_that_may_run_twice_are_restarted(recovery):
    both = ("n0", "n1")
    recovery.lose("ingress", ["n0"], kind="system", group={"Volumes": {"certificates": {"Type": "host"}}})
    recovery.lose("web", both)
    recovery.lose("single")
    recovery.lose("named")
    recovery.lose("sticky", both, sticky=True)
    recovery.lose("logs", both, kind="system", sticky=True)
    recovery.lose("volume", both, group={"Volumes": {"data": {"Type": "host"}}})
    recovery.upload()
    steps = recovery.check(IGNORES, named=["named"])
    assert recovery.restarted == {"ingress", "web", "named"}
    assert beginnings(steps) == ["If you have", *RESTART, "Put the saved", "Repair the remaining"]
    assert (steps[2].restart_nodes, steps[-1].command) == (("n1",), REPAIR)
    assert "deletes their directories" in steps[2].text
    assert "data of default/logs, default/sticky back" in steps[3].text
    finding = recovery.findings("check.job-lost")["job default/single"]
    assert finding.severity == "error"
    assert finding.message.endswith("A newer version may still run. Restart the agents before this job.")

    recovery.check(FOLLOWS)
    assert recovery.restarted >= {"single", "sticky", "logs", "volume"}


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("sticky", "expected"),
    [
        (False, ["Repair the system", *RESTART, "Repair the remaining"]),
        (True, ["If you have", *RESTART, "Put the saved", "Repair the remaining"]),
    ],
    ids=["stateless", "sticky"],
)
def test_system_jobs_are_repaired_before_the_restart_unless_that_risks_sticky_data(recovery, sticky, expected):
    recovery.lose("ingress", kind="system")
    recovery.lose("db", sticky=sticky)
    recovery.upload()
    assert beginnings(recovery.check()) == expected


def test_sticky_jobs_wait_for_their_data_even_if_all_clients_follow_at_once(recovery):
    recovery.lose("db", sticky=True, port=5432)
    recovery.lose("single")
    recovery.upload()
    recovery.session.dialog.was_prompted = True
    assert procedure.is_first_outcome(recovery.session)
    steps = recovery.check(FOLLOWS, awaits_data=True)
    assert (recovery.restarted, beginnings(steps)) == ({"single"}, ["Put the saved", "Restart the lost"])

    recovery.journal.end("restored", "")
    assert not procedure.is_first_outcome(recovery.session)
    steps = recovery.check(FOLLOWS)
    assert (recovery.restarted, beginnings(steps)) == ({"db"}, [*RESTART, "Check the result."])
    assert "drain_on_shutdown" in steps[0].text
    assert list(recovery.findings("check.job-data")) == ["job default/db"]


@pytest.mark.runs("always")
def test_a_sticky_job_with_a_static_port_is_not_replaced_before_an_outcome_has_named_its_data(recovery):
    recovery.lose("db", sticky=True, port=5432)
    recovery.upload()
    recovery.session.dialog.was_prompted = True
    steps = recovery.check(FOLLOWS)
    assert (recovery.restarted, beginnings(steps)) == (set(), ["Put the saved", "Restart the lost"])


def test_the_disabled_client_of_a_server_is_restarted_and_gets_its_data_back(recovery):
    recovery.lose("db", ["n1"], sticky=True)
    recovery.upload()
    recovery.session.run.plan.live.update(region="global", servers=["n1.global 1.11.3 alive"])
    recovery.cluster.silent = {"n1"}
    steps = recovery.check(("accepts", "not probed"), awaits_data=True)
    assert beginnings(steps) == ["If you have", "If an agent", "On n1, the", "Put the saved", "Repair the remaining"]
    assert steps[2].restart_nodes == ("n1",)


def test_on_the_old_servers_no_data_has_to_be_put_back(recovery):
    recovery.has_new_servers = False
    recovery.lose("db", sticky=True)
    recovery.upload()
    assert not procedure.is_first_outcome(recovery.session)
    assert beginnings(recovery.check()) == ["Restart the lost"]
    assert recovery.check(FOLLOWS) == []


def test_a_disk_that_an_earlier_plan_saved_is_unpacked_before_the_repair_and_never_after_it(recovery, monkeypatch):
    recovery.has_tar_commands = True
    recovery.has_new_servers = False
    recovery.lose("db", sticky=True)
    (dead,) = recovery.cluster.allocs
    recovery.upload()
    monkeypatch.setattr(RestoreSession, "states", {"before": recovery.session.sent})
    monkeypatch.setattr(
        "snapkit.restore.sticky_disks.saved_data.removed_disks",
        lambda *_: [RemovedDisk(("default", "db"), "new", dead, "n0", True)],
    )
    unpack, repair = recovery.check()
    assert (unpack.node, repair.command) == ("n0", REPAIR)
    assert f"alloc/{dead} -xpf" in unpack.command
    recovery.check(FOLLOWS)
    recovery.lose("web")
    recovery.upload()
    assert beginnings(recovery.check()) == ["Restart the lost"]


def test_the_restart_of_a_client_that_never_accepted_a_probe_is_not_called_harmless(recovery):
    recovery.lose("ingress", ["n1"], kind="system", port=443)
    recovery.upload()
    _, restart, _ = recovery.check(("accepts", "not probed"))
    assert "deletes their directories" in restart.text


def test_a_restart_of_several_clients_is_not_called_harmless_if_one_may_have_newer_tasks(recovery):
    recovery.lose("ingress", ["n0", "n1"], kind="system", port=443)
    recovery.upload()
    _, restart, _ = recovery.check(("accepts", "not probed"))
    assert restart.restart_nodes == ("n0", "n1")
    assert "deletes their directories" in restart.text


def test_the_old_servers_lock_no_client_out(recovery):
    recovery.has_new_servers = False
    recovery.upload()
    assert recovery.check(silent={"n1"}) == []


def test_a_silent_client_is_not_restarted_with_the_others(recovery):
    recovery.upload()
    _, restart, silent, _ = recovery.check(silent={"n1"})
    assert restart.restart_nodes == ("n0",)
    assert silent.text.startswith("There is no response from n1.")


def test_a_job_that_must_run_once_is_named_if_it_is_pending_in_the_backup(recovery):
    cluster = recovery.cluster
    for pending in (*cluster.add_job("single", ["n0"]), *cluster.add_job("web", ["n0", "n1"])):
        cluster.allocs[pending]["ClientStatus"] = "pending"
    cluster.add_job("unhealthy", ["n0"])
    cluster.checks["unhealthy"] = "failure"
    recovery.upload()
    stop, *_ = recovery.check()
    assert "`nomad job stop -namespace=default -detach single`" in stop.text
    assert stop.command == "", "only the operator knows whether that is the lesser harm"


def test_the_consul_checks_of_restarted_jobs_are_named(recovery):
    def services(name, provider, checks=({"Type": "tcp"},)):
        return {"Services": [{"Name": name, "Provider": provider, "Checks": list(checks)}]}

    recovery.lose("api", group=services("api", "consul"))
    recovery.lose("mail", group={"Tasks": [{"Name": "t"} | services("mail", "")]})
    recovery.lose("web", group=services("web", "nomad"))
    recovery.lose("unchecked", group=services("unchecked", "consul", ()))
    recovery.cluster.add_job("untouched", ["n0"])
    recovery.cluster.job_specs["untouched"]["TaskGroups"][0].update(services("untouched", "consul"))
    recovery.upload()
    recovery.check(FOLLOWS)
    (finding,) = recovery.findings("check.consul-not-read").values()
    assert (finding.severity, finding.message.rpartition(": ")[2]) == ("warning", "api, mail.")


def orphans_of(cluster, status, synced_nodes=()):
    """Return the orphans if `single` and a system job have got new allocations on n1 since the backup."""
    nodes = [{"ID": "n0", "Name": "n0", "Status": "ready"}, {"ID": "n1", "Name": "n1", "Status": status}]
    allocs = [alloc("a", job("single"), node="n1"), alloc("b", job("logs", kind="system"), node="n1")]
    allocs.append(alloc("c", job("ended"), node="n1", runs=False))
    before = samples.archive({"nodes": [node | WRITTEN for node in nodes], "allocs": allocs})
    with snapkit.open(before) as replaced, snapkit.open(samples.archive({})) as restored:
        return find_orphans(cluster, replaced, restored, synced_nodes)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("status", "silent", "synced_nodes", "count"),
    [
        ("disconnected", {"n1"}, (), 2),
        ("disconnected", {"n0", "n1"}, (), 2),
        ("ready", {"n1"}, (), 2),
        ("ready", {"n0", "n1"}, (), 0),
        ("disconnected", set(), (), 0),
        ("disconnected", {"n1"}, {"n1"}, 0),
    ],
    ids=["disconnected", "also the others", "just died", "no client responds", "back", "woken since"],
)
def test_removed_allocations_are_orphans_while_their_client_cannot_be_reached(
    recovery, status, silent, synced_nodes, count
):
    recovery.cluster.silent = silent
    assert len(orphans_of(recovery.cluster, status, synced_nodes)) == count


def test_a_job_that_may_run_on_an_unreachable_client_is_restarted_only_by_name(recovery):
    recovery.has_new_servers = False
    recovery.lose("single")
    recovery.lose("logs", kind="system")
    recovery.cluster.silent = {"n1"}
    orphans = orphans_of(recovery.cluster, "disconnected")
    (warning,) = orphan_findings(orphans)
    assert (warning.check, warning.severity) == ("check.client-unreachable", "warning")
    assert warning.message.endswith("may still run default/logs, default/single.")
    recovery.upload()
    steps = recovery.check(("accepts", "not probed"), orphans=orphans)
    assert (recovery.restarted, recovery.checked.workloads.jobs["default", "single"]) == ({"logs"}, "unknown")
    assert "may still run on n1" in recovery.findings("check.job-unknown")["job default/single"].message
    assert (beginnings(steps)[-1], steps[-1].command) == ("When n1 is", REPAIR)
    recovery.check(("accepts", "not probed"), orphans=orphans, named=["single"])
    assert "single" in recovery.restarted
