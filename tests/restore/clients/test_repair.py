"""Looking at jobs after a restore, and repairing them, on a mock. `tests/containers` does this with real processes."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from snapkit._internal import progress
from snapkit._internal.model.allocated_resources import AllocatedResources
from snapkit._internal.model.json_values import from_api
from snapkit.client.cluster_errors import ClusterError
from snapkit.findings import Report
from snapkit.restore.clients.client_probe import probe_clients
from snapkit.restore.clients.dead_allocations import collect, read_dead_allocations
from snapkit.restore.clients.held_resources import claimed
from snapkit.restore.clients.job_findings import crowded_jobs, job_findings
from snapkit.restore.clients.job_watch import JobWatch
from snapkit.restore.clients.job_watch_result import Allocation, Workloads
from snapkit.restore.clients.last_reports import LastReports
from snapkit.restore.clients.operator_steps import operator_steps
from snapkit.restore.clients.repair import Repair, Repairer
from snapkit.restore.clients.restarted_agents import wait_for_reports
from snapkit.restore.clients.temporary_ineligibility import excluding_nodes, restore_eligibility
from snapkit.restore.clients.wait_for_removed_tasks import NewerTasks
from snapkit.restore.journal import Journal
from snapkit.restore.procedure import check_goal
from snapkit.restore.sticky_disks.hand_over import HandOver
from snapkit.restore.upload.check_result import CheckResult
from tests.restore.mock_cluster import MockCluster, large_cluster, simulate_clock
from tests.restore.recovery import repairer


@pytest.fixture(autouse=True)
def _clock(monkeypatch):
    simulate_clock(monkeypatch)


@pytest.fixture
def journal(tmp_path):
    with Journal(tmp_path / "restore.jsonl", new=True) as opened:
        opened.write("begin", "done")
        yield opened


def states(cluster, reports=None):
    workloads = JobWatch(cluster, cluster.goals(), reports).read()
    return {job: state for (_, job), state in workloads.jobs.items()}


def severities(workloads):
    return {finding.check: finding.severity for finding in job_findings(workloads, is_final=True)}


def repaired(cluster, journal, named=(), *, hands_over=True):
    watch = JobWatch(cluster, cluster.goals())
    repair, workloads = repairer(cluster, journal, watch).run(named, 120, hands_over=hands_over)
    return repair, replace(
        workloads, steps=tuple(operator_steps(cluster, workloads, repair.left, 0, hands_over=hands_over))
    )


def in_place(cluster):
    """Stand in for the `RestoreSession` of a restore."""
    run = SimpleNamespace(timeout=60, plan=SimpleNamespace(live={}), find_client=lambda: cluster)
    no_disks = {"disk_record": None, "sticky_script": SimpleNamespace(lists=list), "is_rollback": False}
    return SimpleNamespace(
        **no_disks, run=run, index_before=len(cluster.allocs), synced_nodes=set(), sent=None, has_new_servers=False
    )


# -- looking


@pytest.mark.runs("always")
def test_a_check_only_lists_files_and_reads_checks():
    cluster = MockCluster()
    cluster.add_job("alive", ["n0"])
    cluster.ended.update(cluster.add_job("dead", ["n0"]))
    cluster.add_job("silent", ["n1", "n1"])
    cluster.silent.add("n1")
    assert states(cluster) == {"alive": "running", "dead": "lost", "silent": "unknown"}
    assert (cluster.writes, cluster.paths) == ([], {"client/fs/ls", "client/allocation/checks"})
    assert cluster.timeouts == {"n1": 1}


def test_a_second_check_waits_for_a_job_that_is_still_starting():
    cluster = MockCluster()
    cluster.add_job("web", ["n0"])
    cluster.checks["web"] = "pending"
    watch = JobWatch(cluster, cluster.goals())
    checked = CheckResult(Report("backup", ()), None, watch.read(), watch)
    assert checked.workloads.down
    cluster.checks["web"] = "success"
    assert check_goal(in_place(cluster), checked).report.finding_list == ()


def test_the_last_check_waits_for_a_job_that_went_down_after_the_repair(monkeypatch):
    cluster = MockCluster()
    cluster.add_job("web", ["n0"])
    cluster.checks["web"] = "success"
    watch = JobWatch(cluster, cluster.goals())
    checked = CheckResult(Report("backup", ()), None, watch.read(), watch, repair=Repair())
    cluster.checks["web"] = "pending"
    monkeypatch.setattr(time, "sleep", lambda _: cluster.checks.update(web="success"))
    assert check_goal(in_place(cluster), checked).report.finding_list == ()


def test_an_allocation_claims_the_resources_of_its_largest_phase():
    def task(cpu, memory):
        return {"Cpu": {"CpuShares": cpu}, "Memory": {"MemoryMB": memory}}

    tasks = {"migrate": task(50, 900), "proxy": task(10, 20), "app": task(100, 200)}
    lifecycles = {"migrate": {"Hook": "prestart"}, "proxy": {"Hook": "prestart", "Sidecar": True}}
    allocated = from_api({"Tasks": tasks, "TaskLifecycles": lifecycles}, AllocatedResources)
    assert claimed(allocated) == {"cpu": 110, "memory": 920}


def test_reserved_cores_are_claimed_in_all_phases():
    tasks = {"migrate": {"Cpu": {"CpuShares": 2000, "ReservedCores": [1]}}, "web": {"Cpu": {"CpuShares": 100}}}
    allocated = from_api({"Tasks": tasks, "TaskLifecycles": {"migrate": {"Hook": "prestart"}}}, AllocatedResources)
    assert claimed(allocated)["cpu"] == 2100


def test_without_a_socket_other_evidence_decides_or_none():
    cluster = MockCluster()
    cluster.data_dir = "/a/directory/whose/name/leaves/no/room/for/a/socket"
    ids = {name: cluster.add_job(name, ["n0"])[0] for name in ("no-signal", "checked", "reported", "ended", "reset")}
    cluster.checks["checked"] = "success"
    cluster.statistics[ids["reset"]] = lambda: {"Timestamp": 0, "Tasks": {"t": None}}
    reports = LastReports(running={ids["reported"]}, ended={ids["ended"]: 3})
    expected = {"no-signal": "unknown", "checked": "running", "reported": "running", "ended": "lost", "reset": "lost"}
    assert states(cluster, reports) == expected


@pytest.mark.runs("always")
def test_clients_before_the_socket_are_judged_by_the_age_of_their_statistics():
    cluster = MockCluster(1)
    cluster.node_stubs["n0"]["Version"] = "1.4.9"
    for name, age in {"fresh": 1, "late": 4, "stale": 60}.items():
        (alloc,) = cluster.add_job(name, ["n0"])
        cluster.ended.add(alloc)  # It has no socket.
        cluster.statistics[alloc] = lambda age=age: {"Timestamp": int(time.monotonic() + 1000 - age) * 10**9}
    assert states(cluster) == {"fresh": "running", "late": "unknown", "stale": "lost"}


def test_a_job_whose_main_task_or_check_does_not_work_is_down():
    cluster = MockCluster()
    cluster.add_job("orders", ["n0"], tasks={"sidecar": "running", "server": "pending"})
    cluster.add_job("schema", ["n0"])
    cluster.add_job("logs", ["n0"], tasks={"sidecar": "dead", "server": "running"})
    cluster.checks["schema"] = "failure"
    workloads = JobWatch(cluster, cluster.goals()).read()
    findings = {each.place: each for each in job_findings(workloads, is_final=True)}
    assert {(each.check, each.severity) for each in findings.values()} == {("check.job-down", "error")}
    assert "task server" in findings["job default/orders"].message
    assert "check up" in findings["job default/schema"].message
    assert "job default/logs" not in findings


def test_a_service_on_a_node_that_was_gone_before_the_restore_is_down():
    cluster = MockCluster()
    cluster.add_job("moved", ["n0"])
    cluster.add_job("quiet", ["n1"])
    cluster.silent.update(cluster.node_stubs)
    workloads = JobWatch(cluster, cluster.goals(), LastReports(gone={"n0"})).read()
    assert workloads.down == (("default", "moved"),)
    assert severities(workloads) == {"check.job-down": "error", "check.job-unknown": "error"}
    assert "/v1/node/n0/purge" in next(job_findings(workloads, is_final=True)).command


def test_a_check_that_never_passed_in_a_deployment_is_only_a_warning():
    cluster = MockCluster()
    cluster.add_job("schema", ["n0"])
    cluster.checks["schema"] = "failure"
    assert severities(JobWatch(cluster, cluster.goals(unproven=1)).read()) == {"check.job-idle": "warning"}


# -- repairing


@pytest.mark.runs("always")
@pytest.mark.parametrize("port", [None, 0], ids=["no port", "dynamic port"])
def test_each_replacement_starts_on_the_node_of_its_dead_allocation(journal, port):
    cluster = MockCluster(4)
    cluster.ended.update(cluster.add_job("web", ["n1", "n2", "n3"], port=port))
    _, workloads = repaired(cluster, journal)
    assert cluster.nodes_of("web") == ["n1", "n2", "n3"]
    assert {node["SchedulingEligibility"] for node in cluster.nodes()} == {"eligible"}
    assert (severities(workloads), workloads.steps) == ({"check.job-leftovers": "warning"}, ())
    assert set(cluster.addresses["web"]).isdisjoint(cluster.ended)


def test_a_static_port_moves_to_another_node_or_waits_for_one_restart(journal):
    cluster = MockCluster(3)
    cluster.ended.update(cluster.add_job("proxy", ["n2"], port=80))
    cluster.ended.update(cluster.add_job("ingress", ["n0", "n1"], kind="system", port=443))
    _, workloads = repaired(cluster, journal)
    assert cluster.nodes_of("proxy") == ["n0"]
    assert (workloads.shared_ports(), workloads.down) == ([], (("default", "ingress"),))
    assert [step.restart_nodes for step in workloads.steps] == [("n0", "n1", "n2")], "the same round frees n2"


@pytest.mark.runs("always")
def test_sticky_data_is_collected_only_after_it_has_moved(journal):
    cluster = MockCluster()
    (cache,) = cluster.add_job("cache", ["n1"], sticky=True)
    (db,) = cluster.add_job("db", ["n1"], sticky=True, port=5432)
    (report,) = cluster.add_job("report", ["n1"], kind="batch")
    cluster.ended.update((cache, db, report))
    repaired(cluster, journal, ["report"])
    assert cluster.collected == {cache, db}
    assert (cluster.nodes_of("cache"), cluster.nodes_of("report")) == (["n1"], ["n1"])


@pytest.mark.runs("always")
def test_a_sticky_job_waits_for_its_node_to_accept_the_replacement(journal):
    cluster = MockCluster()
    (db,) = cluster.add_job("db", ["n1"], sticky=True, port=5432)
    cluster.ended.add(db)
    cluster.node_stubs["n1"]["SchedulingEligibility"] = "ineligible"
    _, workloads = repaired(cluster, journal)
    assert (cluster.allocs[db]["DesiredStatus"], cluster.collected) == ("run", set())
    assert [step.command for step in workloads.steps] == ["nomad node eligibility -enable n1"]


def test_a_repair_waits_until_a_restarted_agent_has_reported(monkeypatch):
    cluster = MockCluster()
    (dead,) = cluster.add_job("db", ["n0"])
    cluster.allocs[dead]["DesiredStatus"] = "stop"
    monkeypatch.setattr(time, "sleep", lambda _: cluster.allocs[dead].update(ClientStatus="complete"))
    wait_for_reports(cluster, {dead}, 30)
    assert cluster.allocs[dead]["ClientStatus"] == "complete"


@pytest.mark.runs("always")
def test_sticky_jobs_with_static_ports_are_handed_over_one_at_a_time(journal):
    cluster = MockCluster()
    dead_allocs = [cluster.add_job(name, ["n0"], sticky=True, port=port)[0] for name, port in (("a", 1), ("b", 2))]
    cluster.ended.update([*dead_allocs, *cluster.add_job("ingress", ["n0", "n1"], kind="system", port=443)])
    goals = cluster.goals()
    cluster.goals = lambda: goals
    _, workloads = repaired(cluster, journal, hands_over=False)
    order = [step.restart_nodes or step.job for step in workloads.steps if step.restart_nodes or step.job]
    assert order == [("default", "a"), ("n0",), ("default", "b"), ("n0",), ("n1",)]
    assert cluster.collected.isdisjoint(dead_allocs)

    repair, workloads = repaired(cluster, journal)
    (waiting,) = repair.left
    assert [step.restart_nodes for step in workloads.steps] == [("n0", "n1")]
    assert set(dead_allocs) - cluster.collected == {waiting.id}
    assert cluster.allocs[waiting.id]["DesiredStatus"] == "run"


def test_a_shared_port_is_an_error_and_the_node_is_restarted(journal):
    """Nomad does this by itself if it reverts the job."""
    cluster = MockCluster()
    (dead,) = cluster.add_job("db", ["n0"], port=5432)
    goals = cluster.goals()
    cluster.goals = lambda: goals
    cluster.ended.add(dead)
    cluster.put(f"/v1/allocation/{dead}/stop", {})
    _, workloads = repaired(cluster, journal)
    assert severities(workloads)["check.node-blocked"] == "error"
    assert (cluster.collected, [step.restart_nodes for step in workloads.steps]) == ({dead}, [("n0",)])


def test_a_version_whose_deployment_has_failed_replaces_no_older_one(journal):
    cluster = MockCluster()
    cluster.ended.update(cluster.add_job("web", ["n0", "n1"]))
    goals = cluster.goals()
    goals.jobs["default", "web"] = replace(goals.jobs["default", "web"], failed_version=1)
    cluster.goals = lambda: goals
    cluster.places_missing = False
    started = time.monotonic()
    _, workloads = repaired(cluster, journal)
    assert (len(cluster.allocs), workloads.down) == (2, (("default", "web"),))
    assert time.monotonic() - started < 30


REVERT = "nomad job revert -namespace=default -detach web 0"


@pytest.mark.parametrize(
    ("had_failed", "latest", "is_stable", "reason"),
    [
        pytest.param(True, (1, "failed"), False, "has failed, so Nomad does not", id="kept"),
        pytest.param(True, None, False, "had failed in the snapshot", id="collected"),
        pytest.param(True, (0, "successful"), False, "had failed in the snapshot", id="an-older-one-is-left"),
        pytest.param(True, (1, "running"), False, "had failed in the snapshot", id="deployed-again"),
        pytest.param(True, (1, "successful"), True, None, id="passed-since"),
        pytest.param(False, (1, "running"), False, None, id="progressing"),
        pytest.param(False, None, False, None, id="never-failed"),
    ],
)
def test_a_failed_version_is_reverted_even_if_nomad_has_collected_its_deployment(had_failed, latest, is_stable, reason):
    cluster = MockCluster()
    cluster.add_job("web", ["n0", "n1"])
    cluster.checks["web"] = "failure"
    spec = cluster.job_specs["web"]
    cluster.versions["web"] = [
        spec | {"Version": 1, "Stable": is_stable, "Meta": {"release": "2"}},
        spec | {"Version": 0, "Stable": True},
    ]
    if latest:
        cluster.deployments["web"] = {"ID": "d", "JobVersion": latest[0], "Status": latest[1]}
    goals = cluster.goals()
    goals.jobs["default", "web"] = replace(goals.jobs["default", "web"], failed_version=1 if had_failed else None)
    workloads = JobWatch(cluster, goals).read()
    assert workloads.down == (("default", "web"),)
    steps = operator_steps(cluster, workloads, [], 0)
    assert [(reason in step.text, step.command) for step in steps] == ([(True, REVERT)] if reason else [])


@pytest.mark.runs("always")
def test_a_failed_version_replaces_no_allocation_that_its_client_has_forgotten(journal, monkeypatch):
    cluster = MockCluster(1)
    (dead,) = cluster.add_job("web", ["n0"])
    cluster.ended.add(dead)
    monkeypatch.setattr("snapkit.restore.clients.liveness._NomadClient._from_socket", lambda *_: "forgotten")
    goals = cluster.goals()
    goals.jobs["default", "web"] = replace(goals.jobs["default", "web"], failed_version=1)
    cluster.goals = lambda: goals
    cluster.places_missing = False
    repaired(cluster, journal)
    assert cluster.allocs[dead]["DesiredStatus"] == "stop"
    assert list(cluster.allocs) == [dead]


@pytest.mark.runs("always")
def test_a_client_that_ignores_the_scheduler_gets_no_shared_port_and_is_not_waited_for(journal, monkeypatch):
    cluster = MockCluster(1)
    cluster.ended.update(cluster.add_job("db", ["n0"], port=5432))
    monkeypatch.setattr("snapkit.restore.clients.liveness._NomadClient._from_socket", lambda *_: "forgotten")
    watch = JobWatch(cluster, cluster.goals())
    _, workloads = repairer(cluster, journal, watch).run(["db"], 120, {"n0"})
    assert (len(cluster.allocs), len(workloads.leftovers)) == (1, 1)
    assert time.monotonic() < 10


@pytest.mark.runs("always")
def test_replicas_that_the_repair_has_gathered_on_one_node_are_reported(journal):
    cluster = MockCluster()
    cluster.ended.update([*cluster.add_job("pinned", ["n0", "n0"]), *cluster.add_job("web", ["n0", "n1"])])
    cluster.node_stubs["n1"]["SchedulingEligibility"] = "ineligible"
    cluster.waits_for_reports = False
    repair, workloads = repaired(cluster, journal)
    (finding,) = crowded_jobs(workloads, repair)
    assert finding.place == "job default/web"
    assert "`nomad alloc stop -namespace=default -detach 0000000" in finding.advice
    assert cluster.node_stubs["n1"]["SchedulingEligibility"] == "ineligible"


@pytest.mark.runs("always")
def test_a_disk_that_only_migrates_is_sticky_too(journal):
    cluster = MockCluster(1)
    (db,) = cluster.add_job("db", ["n0"], port=5432)
    cluster.job_specs["db"]["TaskGroups"][0]["EphemeralDisk"] = {"Migrate": True}
    cluster.ended.add(db)
    repair, _ = repaired(cluster, journal, hands_over=False)
    assert (cluster.collected, [allocation.id for allocation in repair.left]) == (set(), [db])


@pytest.mark.runs("always")
@pytest.mark.parametrize("eligibility", ["eligible", "ineligible"])
def test_the_sticky_data_of_a_system_job_is_deleted_only_by_the_operator_after_a_copy(journal, eligibility):
    cluster = MockCluster(1)
    (dead,) = cluster.add_job("logs", ["n0"], kind="system", sticky=True, port=514)
    cluster.ended.add(dead)
    cluster.node_stubs["n0"]["SchedulingEligibility"] = eligibility
    _, workloads = repaired(cluster, journal)
    assert cluster.collected == set()
    save, collect, put_back, *enable, restart = workloads.steps
    is_eligible = eligibility == "eligible"
    assert collect.command.startswith("nomad node eligibility -disable n0 && ") == is_eligible
    assert [step.command for step in enable] == ["nomad node eligibility -enable n0"] * is_eligible
    assert (save.node, collect.node, put_back.node, restart.restart_nodes) == ("n0", "", "n0", ("n0",))
    assert "alloc/data */local" in save.command


def test_a_job_whose_newer_tasks_may_still_run_is_not_called_stopped(journal):
    cluster = MockCluster(2)
    cluster.ended.update(cluster.add_job("web", ["n0", "n1"]))
    place = cluster._place
    cluster._place = lambda *where: cluster.allocs[place(*where)].update(ClientStatus="pending")
    told = []
    watch = JobWatch(cluster, cluster.goals())
    newer_tasks = NewerTasks(cluster, lambda _: {}, 0, print)
    Repairer(cluster, journal, watch, newer_tasks, lambda *_: None, told.append).run((), 0, ignoring={"n0", "n1"})
    assert told == ["Prepared default/web for the restart of the agents."]


def test_a_job_of_all_pools_is_kept_on_its_node_too(journal):
    cluster = MockCluster(3)
    cluster.ended.update(cluster.add_job("web", ["n2"]))
    cluster.job_specs["web"]["NodePool"] = "all"
    repaired(cluster, journal)
    assert cluster.nodes_of("web") == ["n2"]


@pytest.mark.runs("always")
def test_a_job_whose_replacements_keep_ending_is_given_up(journal):
    cluster = MockCluster(1)
    cluster.ended.update(cluster.add_job("web", ["n0"]))
    place = cluster._place
    cluster._place = lambda *where: cluster.ended.add(new := place(*where)) or new
    repaired(cluster, journal)
    assert len(cluster.allocs) == 1 + 3


def test_a_job_with_a_csi_volume_that_stays_down_gets_a_step_after_the_restart(journal):
    cluster = MockCluster(1)
    for name, port, kind in (("orders", 1, "csi"), ("uploads", 2, "host")):
        cluster.ended.update(cluster.add_job(name, ["n0"], port=port))
        cluster.job_specs[name]["TaskGroups"][0]["Volumes"] = {"data": {"Type": kind}}
    _, workloads = repaired(cluster, journal)
    restart, volumes = workloads.steps
    assert restart.restart_nodes == ("n0",)
    assert volumes.text.startswith("If default/orders stays down")


def test_a_large_cluster_needs_few_writes_and_one_timeout_for_each_check(journal, monkeypatch):
    cluster = large_cluster()
    bars = set()
    monkeypatch.setattr(progress.Phase, "__call__", lambda self, *_: bars.add(self.title))
    watch = JobWatch(cluster, cluster.goals())
    results = []
    read = watch.read
    watch.read = lambda: results.append(read()) or results[-1]

    probe_clients(cluster, journal, 20, 0)
    assert cluster.timeouts == dict.fromkeys(cluster.silent, 1)
    _, workloads = repairer(cluster, journal, watch).run((), 120)

    assert sum(each.state == "lost" for each in results[0].allocations) > 400
    assert {each.state for each in workloads.allocations} == {"running", "unknown"}
    assert len(cluster.writes) <= 5000
    assert cluster.timeouts == dict.fromkeys(cluster.silent, 1 + len(results))
    assert len(results) <= 2
    long_steps = {"Waiting for clients to connect", "Querying the clients", "Replacing allocations"}
    assert bars >= {*long_steps, "Reading the service addresses", "Collecting allocations without a process"}


# -- what a repair leaves alone


def confirming(cluster, journal, confirm, disks=None):
    no_newer_tasks = NewerTasks(cluster, lambda _: {}, 0, print)
    return Repairer(cluster, journal, JobWatch(cluster, cluster.goals()), no_newer_tasks, confirm, print, disks)


@pytest.mark.runs("always")
@pytest.mark.parametrize("status", ["running", "complete"], ids=["a job", "only an address"])
def test_a_refused_repair_writes_nothing(journal, status):
    def refuse(*_):
        raise PermissionError

    cluster = MockCluster()
    (dead,) = cluster.add_job("web", ["n0"], port=0, kind="service" if status == "running" else "batch")
    cluster.ended.add(dead)
    cluster.allocs[dead]["ClientStatus"] = status
    with pytest.raises(PermissionError):
        confirming(cluster, journal, refuse).run((), 0)
    assert cluster.writes == []


@pytest.mark.runs("always")
def test_a_job_that_ends_during_the_repair_needs_its_own_confirmation(journal):
    cluster = MockCluster()
    cluster.ended.update(cluster.add_job("first", ["n0"]))
    (later,) = cluster.add_job("later", ["n0"])
    confirmed = []

    def confirm(due, _):
        confirmed.extend(allocation.job[1] for allocation in due)
        cluster.ended.add(later)
        cluster.allocs[later]["ModifyIndex"] += 1

    confirming(cluster, journal, confirm).run((), 0)
    assert confirmed == ["first", "later"]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("change", ["none", "alive", "silent", "no status", "data deleted"])
def test_a_sticky_allocation_is_looked_at_again_before_it_is_handed_over(journal, monkeypatch, change):
    cluster = MockCluster()
    (db,) = cluster.add_job("db", ["n0"], sticky=True, port=5432)
    cluster.ended.add(db)
    disks = HandOver(cluster, journal)
    hand_over = Repairer._hand_over

    def after_a_change(self, excluded):
        cluster.allocs[db]["ModifyIndex"] += 1
        if change == "alive":
            cluster.ended.clear()
        elif change == "silent":
            cluster.silent = {"n0"}
        elif change == "no status":
            cluster.allocs[db]["ClientStatus"] = ""
        disks.lacks_data = lambda _: change == "data deleted"
        return hand_over(self, excluded)

    monkeypatch.setattr(Repairer, "_hand_over", after_a_change)
    confirming(cluster, journal, print, disks).run((), 0, hands_over=True)
    assert bool(cluster.stop_times) is (change == "none")


@pytest.mark.runs("always")
def test_while_a_client_ignores_the_scheduler_no_singleton_and_no_data_is_moved(journal):
    cluster = MockCluster()
    cluster.ended.update(cluster.add_job("single", ["n0"]))
    cluster.ended.update(cluster.add_job("db", ["n0"], sticky=True, port=5432))
    confirming(cluster, journal, print).run(["db"], 0, {"n1"}, hands_over=True)
    assert cluster.stop_times == []


@pytest.mark.runs("always")
@pytest.mark.parametrize("obstacle", ["ineligible", "draining", "full", "no plan"])
def test_sticky_data_is_not_left_behind_on_a_node_that_takes_no_replacement(journal, monkeypatch, obstacle):
    cluster = MockCluster()
    cluster.ended.update(cluster.add_job("db", ["n0"], sticky=True))
    changes = {"ineligible": {"SchedulingEligibility": "ineligible"}, "draining": {"Drain": True}}
    cluster.node_stubs["n0"] |= changes.get(obstacle, {})
    if obstacle not in changes:
        put = cluster.put
        plan = SimpleNamespace(value={"FailedTGAllocs": {"docker": {}}} if obstacle == "full" else None)
        monkeypatch.setattr(cluster, "put", lambda path, *a, **k: plan if "/plan" in path else put(path, *a, **k))
    confirming(cluster, journal, print).run((), 0)
    assert cluster.writes == []


@pytest.mark.runs("always")
@pytest.mark.parametrize("sign", ["silent", "forgotten"])
def test_no_directory_is_collected_on_a_guess(sign):
    cluster = MockCluster()
    allocations = []
    for name, sticky in ("web", False), ("db", True):
        (dead,) = cluster.add_job(name, ["n0"], sticky=sticky)
        allocations.append(Allocation(dead, ("default", name), "service", "unknown", "n0", "g", sign=sign))
    cluster.with_data.clear()
    web, db = read_dead_allocations(cluster, allocations)
    collect(cluster, [web, db])
    assert (cluster.writes, db.must_stay) == ([], sign == "silent")


@pytest.mark.runs("always")
def test_only_the_nodes_that_a_job_may_use_become_ineligible(journal):
    cluster = MockCluster(4, pools=2)
    cluster.ended.update(cluster.add_job("web", ["n0"]))
    repaired(cluster, journal)
    assert {path for _, path in cluster.writes if "/node/" in path} == {"/v1/node/n2/eligibility"}


@pytest.mark.runs("always")
def test_an_error_leaves_no_node_ineligible_except_one_that_is_drained_since(journal):
    cluster = MockCluster()

    def interrupted():
        with excluding_nodes(cluster, journal, ["n0", "n1"]) as exclude:
            exclude({"n0", "n1"})
            cluster.node_stubs["n1"]["Drain"] = True
            raise ClusterError("No cluster leader")

    with pytest.raises(ClusterError):
        interrupted()
    assert [node["SchedulingEligibility"] for node in cluster.nodes()] == ["eligible", "ineligible"]


@pytest.mark.runs("always")
@pytest.mark.parametrize("later_step", ["ineligible", "rollback-upload"])
def test_a_node_that_somebody_else_made_ineligible_stays_so(journal, later_step):
    cluster = MockCluster()
    cluster.node_stubs["n0"]["SchedulingEligibility"] = "ineligible"
    journal.write("ineligible", "begun", nodes=["n0"])
    journal.write(later_step, "done", nodes=["n0"])
    restore_eligibility(cluster, journal)
    assert cluster.writes == []


@pytest.mark.runs("always")
@pytest.mark.parametrize("state", ["running", "unknown"])
def test_a_shared_dynamic_port_replaces_only_an_allocation_that_is_known_to_run(journal, state):
    allocation = Allocation("new", ("default", "web"), "service", state)
    workloads = SimpleNamespace(to_restart=lambda _: [], shared_ports=lambda: [(allocation, allocation)])
    assert confirming(MockCluster(), journal, print)._allocations_to_replace(workloads, ()) == [allocation] * (
        state == "running"
    )


@pytest.mark.parametrize(("sign", "warns"), [("forgotten", True), ("ended", False)])
def test_a_batch_job_that_an_agent_restart_would_run_again_says_so(sign, warns):
    report = Allocation("a", ("default", "report"), "batch", "lost", node_name="w1", sign=sign)
    (finding,) = job_findings(Workloads((report,), {report.job: "lost"}))
    assert ("restart the agent of w1" in finding.message, "-purge report" in finding.advice) == (warns, True)
