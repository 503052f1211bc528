"""What `health` reports about kills by Nomad, jobs that only look healthy, resources, and the order of jobs."""

import pytest

import snapkit
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.analysis.health.constraints import TESTS
from snapkit.analysis.health.faults import Kind
from snapkit.analysis.health.resources import MEMORY
from tests.conftest import path_of
from tests.support import samples
from tests.support.health_records import (
    DEPLOYMENT,
    EXIT,
    MINUTE,
    NODE,
    NOW,
    RETRY,
    UNFIT,
    alloc,
    failed,
    job,
    refused,
    restart_cycle,
)

STARTED = {"Type": "Started", "Time": NOW - 2 * MINUTE}
KILLED = EXIT | {"ExitCode": 137}
SIDECAR = {"TaskLifecycles": {"proxy": {"Hook": "prestart", "Sidecar": True}}}


def health_of(**tables):
    with snapkit.open(samples.archive({"nodes": [NODE], "jobs": [job()]} | tables)) as snapshot:
        return ClusterHealth(snapshot).jobs["default", "web"]


def pull(error):
    return [{"Type": "Driver Failure", "DriverError": f"Failed to pull `registry/denied-timeout:1`: {error}"}]


@pytest.mark.parametrize(
    ("events", "kind", "fact"),
    [
        ([STARTED, KILLED], Kind.EXITED, "137"),
        ([STARTED, *restart_cycle('healthcheck: check "alive" unhealthy', NOW)[:2]], Kind.CHECK_FAILED, "alive"),
        (
            [{"Type": "Task hook failed", "Message": "volumes: missing uploads"}, {"Type": "Not Restarting"}, KILLED],
            Kind.SETUP,
            "missing uploads",
        ),
        (
            [{"Type": "Killing", "DisplayMessage": "Vault: no such role", "Details": {"fails_task": "true"}}, KILLED],
            Kind.VAULT,
            "no such role",
        ),
        ([STARTED, KILLED | {"Details": {"oom_killed": "true"}}], Kind.OUT_OF_MEMORY, "out of memory"),
        (pull("Error response from daemon: manifest unknown"), Kind.IMAGE, "manifest unknown"),
        (pull("Error response from daemon: unauthorized"), Kind.REGISTRY_AUTH, "unauthorized"),
        (pull('Get "https://registry/v2/": dial tcp: connection refused'), Kind.REGISTRY_DOWN, "connection refused"),
    ],
)
def test_nomads_reason_outranks_the_exit_code(events, kind, fact):
    found = health_of(allocs=[failed(events=events)])
    assert [fault.kind for fault in found.faults] == [kind]
    assert fact in found.why
    assert ("exit code" in found.why) is (kind in (Kind.EXITED, Kind.OUT_OF_MEMORY))


def test_healthy_predecessors_are_no_failures():
    stopped = alloc(ClientStatus="complete", DesiredStatus="stop", NextAllocation="a1")
    assert health_of(allocs=[stopped, failed(1, PreviousAllocation="a0")]).why == "exit code 3; not rescheduled"


def test_a_running_sidecar_does_not_keep_a_service_up():
    crashing = {"State": "pending", "Restarts": 5, "Events": [STARTED, EXIT, {"Type": "Restarting"}]}
    tasks = {"proxy": {"State": "running"}, "app": crashing}
    found = health_of(allocs=[alloc(TaskStates=tasks, AllocatedResources=SIDECAR)])
    assert (found.state, found.is_down, found.faults[0].task) == ("failed", True, "app")


@pytest.mark.parametrize(("version", "state"), [(0, "recovering"), (1, "deploying")])
def test_the_replacement_of_a_failed_allocation_needs_attention_unless_it_is_a_new_version(version, state):
    starting = alloc(1, ClientStatus="pending", PreviousAllocation="a0", version=version, task={"State": "pending"})
    assert health_of(jobs=[job(Version=version)], allocs=[failed(NextAllocation="a1"), starting]).state == state


def test_a_version_without_allocations_does_not_work_after_its_deployment_is_collected():
    found = health_of(jobs=[job(Version=1)], allocs=[alloc()])
    assert (found.state, found.works, found.faults[0].kind) == ("degraded", False, Kind.NEVER_RAN)


def test_an_unhealthy_allocation_is_reported_before_its_deployment_fails():
    unhealthy = alloc(DeploymentID="d1", DeploymentStatus={"Healthy": False})
    found = health_of(allocs=[unhealthy], deployments=[DEPLOYMENT | {"Status": "running"}])
    assert (found.state, found.faults[0].kind, found.is_down) == ("degraded", Kind.UNHEALTHY, False)


@pytest.mark.parametrize(("hours", "state"), [(1, "deploying"), (30, "waiting")])
def test_a_canary_that_waits_for_an_operator_does_not_work(hours, state):
    canary = {"app": {"DesiredCanaries": 1, "DesiredTotal": 1, "HealthyAllocs": 1}}
    found = health_of(
        jobs=[job(Version=1, SubmitTime=NOW - hours * 60 * MINUTE)],
        allocs=[alloc(), alloc(1, version=1)],
        deployments=[DEPLOYMENT | {"JobVersion": 1, "Status": "running", "TaskGroups": canary}],
    )
    assert (found.state, found.works) == (state, False)
    assert (found.faults[0].kind, found.faults[0].deployment) == (Kind.AWAITS_PROMOTION, "d1")


def test_restarts_and_a_rollback_are_notes_of_a_job_that_works():
    events = restart_cycle("Template with change_mode restart re-rendered", NOW - MINUTE)
    reverted = DEPLOYMENT | {"JobVersion": 1, "Status": "failed", "StatusDescription": "rolling back to job version 0"}
    running = alloc(version=2, events=events, task={"Restarts": 6})
    found = health_of(jobs=[job(Version=2)], allocs=[running], deployments=[reverted])
    assert (found.state, found.works) == ("healthy", True)
    assert [note.kind for note in found.notes] == [Kind.ROLLED_BACK, Kind.RESTARTED]
    assert "6 times" in found.note


def periodic(*runs):
    """Return the health of an hourly job. A run is its age in minutes, and its allocation."""
    schedule = {"Enabled": True, "Spec": "@hourly", "ProhibitOverlap": True}
    jobs, allocs = [job(Type="batch", Periodic=schedule)], []
    for number, (age, allocation) in enumerate(runs):
        name = f"web/periodic-{number}"
        jobs.append(job(ID=name, ParentID="web", Type="batch", SubmitTime=NOW - age * MINUTE))
        allocs.append(allocation | {"ID": f"a{number}", "JobID": name})
    return health_of(jobs=jobs, allocs=allocs)


def test_a_run_hangs_if_it_outlasts_two_launches_and_the_earlier_runs():
    assert periodic((50, alloc())).state == "scheduled"
    hung = periodic((150, alloc()))
    assert (hung.state, hung.faults[0].kind, hung.faults[0].job) == ("degraded", Kind.HUNG_RUN, "web/periodic-0")
    slow = alloc(ClientStatus="complete", ModifyTime=NOW - 160 * MINUTE)
    assert periodic((300, slow), (150, alloc())).state == "scheduled"


def test_a_run_in_progress_does_not_hide_that_the_previous_one_failed():
    assert periodic((70, failed()), (10, alloc())).works is False


def test_a_periodic_run_in_progress_does_not_show_that_the_job_works():
    assert periodic((10, alloc())).works is None
    assert periodic((70, alloc(ClientStatus="complete")), (10, alloc())).works is True


def test_a_dispatched_run_in_progress_shows_that_the_job_works():
    parent = job(Type="batch", ParameterizedJob={"Payload": "optional"})
    run = job(ID="web/dispatch-1", ParentID="web", Type="batch", SubmitTime=NOW - MINUTE)
    assert health_of(jobs=[parent, run], allocs=[alloc(JobID=run["ID"])]).works is True


@pytest.mark.parametrize(("age", "state", "works"), [(0, "scheduled", None), (2, "waiting", False)])
def test_a_run_that_waits_is_a_fault_only_after_its_grace(age, state, works):
    parent = job(Type="batch", Periodic={"Enabled": True, "Spec": "@hourly"})
    run = job(ID="web/periodic-0", ParentID="web", Type="batch", SubmitTime=NOW - age * MINUTE)
    pending = {"ID": "e1", "Namespace": "default", "JobID": run["ID"], "Status": "pending", "ModifyTime": NOW}
    health = health_of(jobs=[parent, run], evals=[pending])
    assert (health.state, health.works) == (state, works)


def test_a_batch_job_that_nomad_killed_has_not_finished():
    killed = alloc(ClientStatus="complete", ClientDescription="allocation exceeded max_run_duration")
    assert health_of(jobs=[job(Type="batch")], allocs=[killed]).state == "failed"


@pytest.mark.parametrize(
    ("nodes", "state"),
    [
        ([], "healthy"),
        ([NODE | {"ID": "n2", "Status": "down", "SchedulingEligibility": "ineligible"}], "healthy"),
        ([NODE | {"ID": "n2", "Status": "down"}], "degraded"),
    ],
)
def test_a_system_job_does_not_miss_a_retired_node(nodes, state):
    allocs = [alloc(), alloc(1, NodeID="n2", ClientStatus="lost", DesiredStatus="stop")]
    assert health_of(jobs=[job(Type="system")], nodes=[NODE, *nodes], allocs=allocs).state == state


def test_an_implicit_constraint_is_explained():
    constraint = {"LTarget": "${attr.consul.version}", "Operand": "semver", "RTarget": ">= 1.8.0"}
    found = health_of(jobs=[job(Constraints=[constraint])], evals=[refused("${attr.consul.version} semver >= 1.8.0")])
    assert found.why == "no node reports a connection to Consul"
    assert found.faults[0].blockers == ("attr.consul.version",)
    assert 'provider = "nomad"' in found.detail


BIG_NODE = NODE | {"NodeResources": {"Memory": {"MemoryMB": 2000}}}


@pytest.mark.parametrize(
    ("ask", "fact"), [(4096, "has 2,000 MB"), (1000, "has 500 MB free"), (100, "found too little free")]
)
def test_the_amounts_are_named_unless_they_contradict_the_scheduler(ask, fact):
    group = {"Name": "app", "Count": 1, "Tasks": [{"Name": "app", "Resources": {"MemoryMB": ask}}]}
    other = alloc(JobID="db", AllocatedResources={"Tasks": {"db": {"Memory": {"MemoryMB": 1500}}}})
    full = UNFIT | {"FailedTGAllocs": {"app": {"DimensionExhausted": {"memory": 1}}}}
    found = health_of(jobs=[job(TaskGroups=[group])], nodes=[BIG_NODE], allocs=[other], evals=[full])
    assert found.why == f"not enough free memory to place an allocation (needs {ask:,} MB)"
    assert fact in found.detail


@pytest.mark.parametrize(("tables", "free"), [({}, 1200), ({"time_table": [[]]}, 1900)], ids=["1.9.2", "1.9.1"])
def test_health_and_the_tables_count_a_poststart_task_as_the_release_does(tables, free, tmp_path):
    resources = {
        "Tasks": {"app": {"Memory": {"MemoryMB": 100}}, "warm": {"Memory": {"MemoryMB": 700}}},
        "TaskLifecycles": {"warm": {"Hook": "poststart"}},
    }
    stopping = alloc(AllocatedResources=resources, DesiredStatus="stop")
    with snapkit.open(samples.archive({"nodes": [BIG_NODE], "allocs": [stopping]} | tables)) as snapshot:
        cluster = ClusterHealth(snapshot).cluster
        assert cluster.resources.free(cluster.nodes["n1"], MEMORY) == free
        assert list(snapshot.node_resources.FreeMemoryMB) == [free]


@pytest.mark.parametrize(
    ("value", "operand", "condition", "fits"),
    [
        # as `nomad job plan` answered on 1.4.9 and 1.11.3
        ("5.15.0-91-generic", "version", ">= 4.0", False),
        ("5.15.0-91-generic", "semver", ">= 4.0.0", True),
        ("22.04", "version", ">= 4.0", True),
        ("abc", "version", "!= 1.2.3", False),
        ("1.2.3+ent", "version", "~> 1.2", True),
        ("10", "version", "~> 1", True),
        ("1.2.3beta", "version", "= 1.2.3-beta", True),
        ("1.2.3-beta.2", "version", "< 1.2.3-beta.10", True),
        ("1.2.3-beta", "semver", "< 1.2.3", True),
        ("10", ">", "9", True),
        ("r12", "regexp", "^r[[:digit:]]+$", True),
        # Python's engine would not end
        ("a" * 60, "regexp", "^([a-z0-9]+-?)+[.]prod$", False),
        ("a", "regexp", "(?=a)", False),
        ("1" * 100_000, "version", "> 1", False),
    ],
    ids=lambda value: str(value)[:20],
)
def test_constraints_are_evaluated_as_by_nomad(value, operand, condition, fits):
    assert TESTS[operand](value, condition) is fits


def test_a_node_with_a_dead_driver_says_so():
    drivers = {"docker": {"Detected": True, "Healthy": False}, "java": {"Detected": False, "Healthy": False}}
    with snapkit.open(samples.archive({"nodes": [NODE | {"Drivers": drivers}]})) as snapshot:
        assert ClusterHealth(snapshot).nodes["n1"].why == "its driver docker is unhealthy"


def test_services_with_nothing_running_come_first():
    with snapkit.open(path_of("larger/larger")) as snapshot:
        table = snapkit.health(snapshot)
        running = snapshot.job_counts.groupby(["Namespace", "JobID"]).Running.sum()
    assert [running[key] for key in table.index[:16]] == [0] * 13 + [1, 7, 9]
    assert list(table.Type[:13]) == ["service"] * 12 + ["batch"]


@pytest.mark.parametrize(("is_automatic", "kinds"), [(True, []), (False, [Kind.AWAITS_PROMOTION])])
def test_only_a_manual_canary_waits_for_a_person(is_automatic, kinds):
    group = {"DesiredCanaries": 1, "DesiredTotal": 1, "HealthyAllocs": 1, "AutoPromote": is_automatic}
    deployment = DEPLOYMENT | {"JobVersion": 1, "Status": "running", "TaskGroups": {"app": group}}
    found = health_of(jobs=[job(Version=1)], allocs=[alloc(), alloc(1, version=1)], deployments=[deployment])
    assert [fault.kind for fault in found.faults] == kinds
    assert found.awaits_promotion is not is_automatic


def test_free_memory_is_neither_reserved_nor_held_by_a_stopping_allocation():
    node = NODE | {"NodeResources": {"Memory": {"MemoryMB": 1000}}, "ReservedResources": {"Memory": {"MemoryMB": 100}}}
    resources = {"Tasks": {"app": {"Memory": {"MemoryMB": 200}}}}
    stopping = alloc(AllocatedResources=resources, DesiredStatus="stop")
    ended = alloc(1, AllocatedResources=resources, ClientStatus="complete")
    with snapkit.open(samples.archive({"nodes": [node], "allocs": [stopping, ended]})) as snapshot:
        cluster = ClusterHealth(snapshot).cluster
        assert cluster.resources.free(cluster.nodes["n1"], MEMORY) == 700


def pending_for_volume(writers=("a1",), mode="single-node-writer", age=MINUTE, volume="data", **request):
    group = {"Name": "app", "Count": 1, "Volumes": {"v": {"Type": "csi", "Source": "data"} | request}}
    spec = job(TaskGroups=[group])
    pending = alloc(ClientStatus="pending", TaskStates=None, Job=spec, CreateTime=NOW - age)
    stopped = alloc(1, ClientStatus="complete", DesiredStatus="stop")
    claimed = {"Namespace": "default", "ID": volume, "AccessMode": mode, "WriteAllocs": dict.fromkeys(writers)}
    return health_of(jobs=[spec], allocs=[pending, stopped], csi_volumes=[claimed])


def test_a_pending_allocation_waits_for_the_claim_of_another():
    found = pending_for_volume()
    assert (found.state, found.is_down, found.works) == ("waiting", True, False)
    assert found.why == "CSI volume data is claimed by allocation a1 on client1"
    assert pending_for_volume(volume="data[0]", PerAlloc=True).faults[0].volume == "data[0]"
    assert "no longer exists" in pending_for_volume(writers=["gone"]).detail


@pytest.mark.parametrize(
    "difference",
    [{"writers": ["a0"]}, {"writers": []}, {"mode": "multi-node-multi-writer"}, {"age": 0}, {"ReadOnly": True}],
    ids=str,
)
def test_an_allocation_that_can_get_its_volume_is_starting(difference):
    assert pending_for_volume(**difference).state == "deploying"


def test_a_wrong_checksum_is_named():
    error = "failed to download artifact: Checksums did not match for /x.\nExpected: ab\nGot: cd\n*sha256.digest"
    found = health_of(allocs=[failed(events=[{"Type": "Failed Artifact Download", "DownloadError": error}])])
    assert found.faults[0].summary == "artifact download failed: checksums did not match"


def test_a_forbidden_capability_is_not_masked():
    spec = job(TaskGroups=[{"Name": "app", "Count": 1, "Tasks": [{"Config": {"cap_add": ["net_admin"]}}]}])
    error = "failed to create container configuration: driver does not allow the following capabilities: net_admin"
    found = health_of(allocs=[failed(Job=spec, events=[{"Type": "Driver Failure", "DriverError": error}])])
    assert "capabilities: net_admin" in found.why


@pytest.mark.parametrize(("text", "is_shown"), [("data[0]", True), ("data[4711]", False), ("other[0]", False)])
def test_only_the_index_of_a_volume_is_not_masked(text, is_shown):
    volumes = {"data": {"Type": "host", "Source": "data", "PerAlloc": True}}
    tasks = [{"Env": {"DEBUG": "0", "PIN": "4711"}}]
    spec = job(TaskGroups=[{"Name": "app", "Count": 1, "Volumes": volumes, "Tasks": tasks}])
    found = health_of(allocs=[failed(Job=spec, events=[{"Type": "Driver Failure", "DriverError": f"missing {text}"}])])
    assert (text in found.why) == is_shown


def test_a_stopped_job_notes_the_evaluations_that_keep_it():
    [note] = health_of(jobs=[job(Stop=True)], evals=[RETRY]).notes
    assert "1 delayed evaluation" in note.detail
    assert not health_of(jobs=[job(Stop=True)], evals=[RETRY | {"Status": "complete"}]).notes


@pytest.mark.parametrize(
    ("plugin", "is_schedulable"),
    [
        ({"ControllerRequired": True, "ControllersHealthy": 1, "NodesHealthy": 2}, True),
        ({"ControllerRequired": True, "NodesHealthy": 2}, False),
        ({"NodesHealthy": 2}, True),
        ({"NodesHealthy": 0}, False),
        ({"ID": "other", "NodesHealthy": 0}, False),
    ],
)
def test_a_csi_volume_has_the_health_of_its_plugin(plugin, is_schedulable):
    stale = {"Schedulable": not is_schedulable, "NodesHealthy": 7}
    volume = {"Namespace": "default", "ID": "data", "PluginID": "disk"} | stale
    with snapkit.open(samples.archive({"csi_volumes": [volume], "csi_plugins": [{"ID": "disk"} | plugin]})) as snapshot:
        row = snapshot.table("csi_volumes").iloc[0]
        assert (row.Schedulable, row.NodesHealthy) == (is_schedulable, plugin["NodesHealthy"])
        assert snapshot.table("csi_volumes", ["Schedulable"]).Schedulable.tolist() == [is_schedulable]
        assert snapshot.arrow("csi_volumes")["Schedulable"].to_pylist() == [is_schedulable]
        [exported] = snapshot.arrow_batches("csi_volumes")
        assert exported["Schedulable"].to_pylist() == [is_schedulable]


def test_many_faults_of_one_kind_do_not_hide_another():
    allocs = [failed(number, events=[EXIT | {"ExitCode": number + 1}]) for number in range(7)]
    allocs.append(failed(7, events=pull("not found")))
    found = health_of(jobs=[job(TaskGroups=[{"Name": "app", "Count": 8}])], allocs=allocs)
    assert len(found.faults) == 6
    assert len({fault.kind for fault in found.faults}) == 2
