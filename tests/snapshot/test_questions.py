"""Everyday questions, answered with pandas and compared with Nomad's responses for the larger sample."""

import gzip
import json
from collections import Counter

import pandas as pd
import pytest

import snapkit
from tests.conftest import DATA, ORACLES

API = json.loads(gzip.decompress((ORACLES / "larger" / "api.json.gz").read_bytes()))
JOBS = {(job["Namespace"], job["ID"]): job for job in API["jobs"]}
ALLOCS = API["allocations"]
RUNNING = [alloc for alloc in ALLOCS if alloc["ClientStatus"] == "running"]
LIVE = [alloc for alloc in ALLOCS if alloc["ClientStatus"] in ("running", "pending")]
STATES = [(alloc, name, state) for alloc in ALLOCS for name, state in (alloc["TaskStates"] or {}).items()]
GROUPS = [(job, group) for job in API["jobs"] for group in job["TaskGroups"]]
TASKS = [(job, task) for job, group in GROUPS for task in group["Tasks"]]


@pytest.fixture(scope="module")
def snap():
    with snapkit.open(DATA / "larger" / "larger.snap") as snapshot:
        yield snapshot


def rows(frame):
    """Return the rows of a frame that has some, in any order."""
    assert len(frame)
    return Counter(frame.astype("object").where(frame.notna(), None).itertuples(index=False, name=None))


def test_the_sample_is_large_enough(snap):
    assert (len(snap.nodes), len(snap.jobs)) == (10, 47)
    assert (DATA / "larger" / "larger.snap").stat().st_size < 300_000
    assert set(snapkit.verify(DATA / "larger" / "larger.snap").findings.Check) <= {"archive.mode"}


def test_which_images_and_commands_run_on_which_node(snap):
    answer = snap.task_states.query("State == 'running' and ClientStatus == 'running'")
    answer = answer[["NodeName", "JobID", "AllocImage", "AllocCommand"]]

    assert rows(answer) == Counter(
        (alloc["NodeName"], alloc["JobID"], task["Config"].get("image"), task["Config"].get("command"))
        for alloc in RUNNING
        for group in alloc["Job"]["TaskGroups"]
        for task in group["Tasks"]
        if group["Name"] == alloc["TaskGroup"] and alloc["TaskStates"][task["Name"]]["State"] == "running"
    )
    assert answer.query("JobID == 'storefront'").AllocImage.str.contains("storefront:2.7.1").sum() == 4  # not 2.8.0


def test_how_full_is_each_node(snap):
    answer = snap.node_resources.set_index("Name")

    assert len(API["gauges"]) == 9  # what each client reports about itself
    for name, gauges in API["gauges"].items():
        assert answer.AllocatedCPU[name] == gauges["client.allocated.cpu"]
        assert answer.AllocatedMemoryMB[name] == gauges["client.allocated.memory"]
        assert answer.FreeMemoryMB[name] == gauges["client.unallocated.memory"]
    for node in API["nodes"]:
        capacity, reserved = (node[each]["Cpu"]["CpuShares"] for each in ("NodeResources", "ReservedResources"))
        row = answer.loc[node["Name"]]
        assert (row.CapacityCPU, row.ReservedCPU) == (capacity, reserved)
        assert row.FreeCPU == capacity - reserved - row.AllocatedCPU
        assert row.Allocs == sum(alloc["NodeID"] == node["ID"] for alloc in LIVE)


def test_which_jobs_hold_the_most_memory(snap):
    answer = snap.alloc_resources.query("HoldsResources").groupby(["Namespace", "JobID"]).MemoryMB.sum()

    expected = Counter()
    for alloc in LIVE:
        expected[alloc["Namespace"], alloc["JobID"]] += alloc["Resources"]["MemoryMB"]
    # That field adds up all tasks. The scheduler and the gauges do not count tasks that never run together.
    expected["shop", "orders"] -= 3 * 1024
    expected["shop", "cart"] -= 2 * 64
    assert answer.to_dict() == expected
    assert answer.sum() == sum(gauges["client.allocated.memory"] for gauges in API["gauges"].values())


def test_which_ports_are_in_use(snap):
    answer = snap.ports.query("HoldsResources")[["AllocID", "Label", "Address", "Port"]]

    shared = [(alloc["ID"], port) for alloc in LIVE for port in alloc["AllocatedResources"]["Shared"]["Ports"] or ()]
    addresses = {(id_, port["Label"]): port["HostIP"] for id_, port in shared}
    assert rows(answer) == Counter(
        (alloc["ID"], port["Label"], addresses.get((alloc["ID"], port["Label"]), network["IP"]), port["Value"])
        for alloc in LIVE
        for network in alloc["Resources"]["Networks"] or ()
        for port in network.get("ReservedPorts", []) + network.get("DynamicPorts", [])
    )
    assert "ftp" in set(answer.Label)  # a port of a task, as before Nomad 0.12


def test_which_tasks_restart_most(snap):
    answer = snap.task_states.groupby(["JobID", "Task"]).Restarts.sum()

    expected = Counter()
    for alloc, name, state in STATES:
        expected[alloc["JobID"], name] += state["Restarts"]
    assert answer.to_dict() == dict(expected)
    assert answer.idxmax() == ("recommender", "recommender")


def test_which_jobs_read_which_variables(snap):
    answer = snap.job_references.query("Kind == 'variable'")[["Namespace", "Name"]]

    stored = Counter((variable["Namespace"], variable["Path"]) for variable in API["variables"])
    assert rows(answer) == stored + Counter([("shop", "nomad/jobs/wishlist")])  # its task waits for it


def test_which_jobs_use_which_volumes(snap):
    answer = snap.job_references.query("Kind == 'volume'")[["JobID", "Name"]]

    volumes = [(job["ID"], volume["Source"]) for job, group in GROUPS for volume in (group["Volumes"] or {}).values()]
    assert rows(answer) == Counter(volumes)


def test_which_tasks_use_which_vault_roles(snap):
    answer = snap.tasks.dropna(subset="VaultRole")[["JobID", "Task", "VaultRole"]]

    assert rows(answer) == Counter((job["ID"], t["Name"], t["Vault"]["Role"]) for job, t in TASKS if t["Vault"])


def test_which_tokens_never_expire(snap):
    answer = snap.table("acl_tokens", ["Name", "Policies", "ExpirationTime"]).query("ExpirationTime.isna()")

    expected = {token["Name"]: token["Policies"] or [] for token in API["tokens"] if not token.get("ExpirationTime")}
    assert dict(zip(answer.Name, answer.Policies, strict=True)) == expected
    assert len(expected) == 3


def test_how_many_allocations_were_created_over_time(snap):
    answer = snap.allocs.resample("10s", on="CreateTime").size()

    expected = Counter(pd.Timestamp(alloc["CreateTime"], tz="UTC").floor("10s") for alloc in ALLOCS)
    assert answer[answer > 0].to_dict() == expected


def test_which_types_of_jobs_run_in_which_pools(snap):
    allocs = snap.alloc_resources.merge(snap.node_resources[["NodeID", "NodePool"]])
    answer = allocs.join(snap.jobs.Type, on=["Namespace", "JobID"]).value_counts(["Type", "NodePool"])

    pools = {node["ID"]: node["NodePool"] for node in API["nodes"]}
    assert answer.to_dict() == Counter((alloc["Job"]["Type"], pools[alloc["NodeID"]]) for alloc in ALLOCS)


def test_which_versions_and_kernels_do_the_nodes_have(snap):
    answer = snap.table("nodes", ["Name", "Attributes.nomad.version", "Attributes.kernel.name"])

    nodes = [(node["Name"], node["Attributes"]) for node in API["nodes"]]
    assert rows(answer) == Counter((name, each["nomad.version"], each["kernel.name"]) for name, each in nodes)


def test_with_which_exit_codes_did_tasks_end(snap):
    answer = snap.task_events.value_counts(["JobID", "ExitCode", "OOMKilled"])

    assert answer.to_dict() == Counter(
        (alloc["JobID"], int(event["Details"]["exit_code"]), event["Details"]["oom_killed"] == "true")
        for alloc, _, state in STATES
        for event in state["Events"]
        if event["Type"] == "Terminated"
    )


def test_which_allocations_run_an_old_version_of_their_job(snap):
    allocs = snap.alloc_resources.join(snap.jobs.Version, on=["Namespace", "JobID"])
    answer = allocs.query("ClientStatus == 'running' and JobVersion < Version")[["AllocID"]]

    old = [alloc for alloc in RUNNING if alloc["Job"]["Version"] < JOBS[alloc["Namespace"], alloc["JobID"]]["Version"]]
    assert rows(answer) == Counter((alloc["ID"],) for alloc in old)


def test_why_can_jobs_not_be_placed(snap):
    answer = snap.placement_failures[["JobID", "TaskGroup", "Reason", "Nodes"]]

    assert rows(answer) == Counter(
        (each["JobID"], group, reason, nodes)
        for each in API["evaluations"]
        if each["Status"] == "blocked"
        for group, metric in each["FailedTGAllocs"].items()
        for reason, nodes in ((metric["ConstraintFiltered"] or {}) | (metric["DimensionExhausted"] or {})).items()
    )


def test_how_many_more_tasks_fit(snap):
    nodes = snap.node_resources.query("Schedulable")
    answer = (nodes.FreeMemoryMB // 512).sum()

    ready = [node for node in API["nodes"] if node["Status"] == "ready"]
    names = [node["Name"] for node in ready if node["SchedulingEligibility"] == "eligible" and not node["Drain"]]
    assert len(names) < len(ready)
    assert answer == sum(API["gauges"][name]["client.unallocated.memory"] // 512 for name in names)
    assert nodes.FreeMemoryMB.sum() == 34_144


def test_which_ports_are_static(snap):
    answer = snap.ports.query("Static and HoldsResources")[["AllocID", "Port"]]

    networks = [(alloc["ID"], network) for alloc in LIVE for network in alloc["Resources"]["Networks"] or ()]
    assert rows(answer) == Counter((id_, p["Value"]) for id_, each in networks for p in each.get("ReservedPorts", []))


def test_how_many_allocations_are_desired_and_running(snap):
    answer = snap.job_counts.set_index(["JobID", "TaskGroup"])

    assert list(answer.index) == [(job["ID"], group["Name"]) for job, group in GROUPS]
    for column, status in (("Running", "running"), ("Starting", "pending"), ("Failed", "failed")):
        expected = Counter((each["JobID"], each["TaskGroup"]) for each in ALLOCS if each["ClientStatus"] == status)
        assert answer[column][answer[column] > 0].to_dict() == expected
    for job, group in GROUPS:
        desired = answer.Desired[job["ID"], group["Name"]]
        if job["Stop"] or job["Periodic"] or (job["ParameterizedJob"] and not job["Dispatched"]):
            assert desired == 0
        elif job["Type"] in ("system", "sysbatch"):
            assert desired is pd.NA
        else:
            assert desired == group["Count"]
    blocked = {each["JobID"] for each in API["evaluations"] if each["Status"] == "blocked"}
    assert set(snap.job_counts.query("Queued > 0").JobID) == blocked


def test_what_is_the_memory_trend():
    files = sorted((DATA / "v2.0.5").glob("*.snap"))
    query = "SELECT File, sum(MemoryMB) AS MB FROM alloc_resources WHERE HoldsResources GROUP BY ALL"
    answer = snapkit.Catalog(files).sql(query)

    for file in files:
        with snapkit.open(file) as snapshot:
            live = [alloc for alloc in snapshot.objects("allocs") if alloc["ClientStatus"] in ("running", "pending")]
        expected = sum(alloc["Resources"]["MemoryMB"] for alloc in live)
        assert answer.set_index("File").MB[str(file)] == expected


def test_when_did_a_count_change():
    changes = snapkit.Catalog(DATA / "v2.0.5").history("jobs", "shop/web").changes
    answer = changes[changes.Path == 'TaskGroups["front"].Count']

    assert answer[["Before", "After"]].to_numpy().tolist() == [[3, 4], [4, 2]]
    assert answer.From.dt.strftime("%H:%M:%S").tolist() == ["22:08:54", "22:09:20"]  # Tuesday and Friday


def test_which_namespaces_reserve_the_memory(snap):
    answer = snap.alloc_resources.query("HoldsResources").groupby("Namespace").MemoryMB.sum()

    expected = Counter({"shop": -3 * 1024 - 2 * 64})  # tasks that never run together
    for alloc in LIVE:
        expected[alloc["Namespace"]] += alloc["Resources"]["MemoryMB"]
    assert answer.to_dict() == expected


def test_which_groups_have_an_unfinished_deployment_and_lack_allocations(snap):
    unfinished = snap.deployments.query("Status != 'successful'")[["Namespace", "JobID", "Status"]]
    answer = unfinished.merge(snap.job_counts, on=["Namespace", "JobID"]).query("Running < Desired")

    assert set(answer.JobID) == set(unfinished.JobID) - {alloc["JobID"] for alloc in RUNNING}
    assert len(answer) == 8


def test_which_variables_does_no_job_outside_a_namespace_use(snap):
    used = snap.job_references.query("Kind == 'variable' and Namespace != 'shop'")
    answer = snap.variables.index.difference(list(zip(used.Namespace, used.Name, strict=True)))

    assert set(answer) == {("shop", each["Path"]) for each in API["variables"] if each["Namespace"] == "shop"}


def test_which_versions_do_the_nodes_that_accept_no_work_have(snap):
    versions = snap.table("nodes", ["Attributes.nomad.version"])
    answer = snap.node_resources.query("not Schedulable").join(versions, on="NodeID")

    closed = [node for node in API["nodes"] if (node["Status"], node["SchedulingEligibility"]) != ("ready", "eligible")]
    expected = Counter((node["Name"], node["Attributes"]["nomad.version"]) for node in closed)
    assert rows(answer[["Name", "Attributes.nomad.version"]]) == expected


def test_which_fields_of_a_job_changed():
    changes = snapkit.compare(DATA / "v2.0.5/monday.snap", DATA / "v2.0.5/tuesday.snap")
    answer = changes.fields.query("Table == 'jobs' and KeyText == 'payments/payments'")

    assert answer.Path.tolist() == ['TaskGroups["api"].Count', "Stable", "Version", "SubmitTime"]
