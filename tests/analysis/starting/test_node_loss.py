"""What keeps a service from moving if its only node fails. Its namesake in `tests/real/` asks Nomad."""

from __future__ import annotations

import pytest

import snapkit
from tests.conftest import DATA
from tests.support import samples
from tests.support.health_records import NODE, alloc, job

VOLUMES = {"HostVolumes": {"data": {"Name": "data"}}}
DISTINCT_RACKS = [{"LTarget": "${meta.rack}", "Operand": "distinct_property"}]


def node(name, memory=1000, **fields):
    resources = {"Memory": {"MemoryMB": memory}, "Cpu": {"CpuShares": 1000}} | fields.pop("resources", {})
    return NODE | {"ID": name, "Name": name, "NodeResources": resources, "Attributes": {"driver.exec": "1"}} | fields


def group(name="app", memory=100, cpu=100, **fields):
    task = {"Name": "app", "Driver": "exec", "Resources": {"MemoryMB": memory, "CPU": cpu}}
    return {"Name": name, "Count": 1, "Tasks": [task]} | fields


def mounts(**fields):
    return group(Volumes={"v": {"Type": "host", "Source": "data"} | fields})


def listens():
    return group(Networks=[{"ReservedPorts": [{"Value": 80}]}])


def obstacle(others, *groups, neighbours=(), **of_job):
    """Return the Kind and Why of the group `app` on the node `home`. `neighbours` are groups of other jobs by node."""
    web = job(TaskGroups=list(groups), **of_job)
    jobs, allocs = [web], [alloc(0, NodeID="home", Job=web)]
    allocs += [alloc(1, NodeID="b", TaskGroup=each["Name"], Job=web) for each in groups[1:]]
    for number, (place, spec) in enumerate(neighbours, 2):
        jobs.append(job(ID=f"other{number}", TaskGroups=[spec]))
        held = {"Tasks": {"app": {"Memory": {"MemoryMB": spec["Tasks"][0]["Resources"]["MemoryMB"]}}}}
        allocs.append(alloc(number, JobID=f"other{number}", NodeID=place, Job=jobs[-1], AllocatedResources=held))
    tables = {"nodes": [node("home", 9000, **VOLUMES), *others], "jobs": jobs, "allocs": allocs}
    rows = snapkit.start_obstacles(samples.archive(tables), node_loss=True).query("ID == 'web' and Group == 'app'")
    return " ".join(f"{row.Kind}: {row.Why}" for row in rows.itertuples())


@pytest.mark.parametrize(
    ("other", "spec", "expected"),
    [
        ({}, group(), ""),
        ({"Status": "down"}, group(), "no-node: there is no other ready node"),
        ({"SchedulingEligibility": "ineligible"}, group(), "no-node: there is no other ready node"),
        ({"NodePool": "gpu"}, group(), "no-node: no other ready node has the node pool default"),
        ({"Attributes": {}}, group(), "no-node: no other ready node has the driver exec"),
        ({}, group(cpu=1001), "too-large: no other ready node has 1,001 MHz of CPU free"),
        ({}, mounts(), "no-node: no other ready node has the host volume data"),
        (VOLUMES, mounts(), ""),
        (VOLUMES, mounts(Sticky=True), "no-node: the sticky host volume data binds it to its node"),
        ({}, group(Disconnect={"Replace": False}), "no-node: its job forbids the replacement of a lost allocation"),
    ],
)
def test_the_needs_of_the_group(other, spec, expected):
    assert obstacle([node("b", **other)], spec) == expected


@pytest.mark.parametrize(("allowed", "moves"), [("dc2", True), ("d*2", True), ("dc?", False), ("dc[12]", False)])
def test_only_a_star_is_a_wildcard_in_a_datacenter(allowed, moves):
    assert (obstacle([node("b", Datacenter="dc2")], group(), Datacenters=[allowed]) == "") == moves


@pytest.mark.parametrize(("used", "kind"), [(900, ""), (901, "too-large")])
def test_only_free_memory_counts(used, kind):
    assert obstacle([node("b")], group(), neighbours=[("b", group(memory=used))]).partition(":")[0] == kind


@pytest.mark.parametrize(("addresses", "kind"), [(1, "too-large"), (2, "uncertain")])
def test_a_port_in_use_may_be_free_on_a_further_address(addresses, kind):
    other = node("b", resources={"NodeNetworks": [{"Addresses": [{"Alias": "default"}] * addresses}]})
    found = obstacle([other], listens(), neighbours=[("b", listens())])
    assert found == f"{kind}: no other ready node has port 80 free"


@pytest.mark.parametrize(
    ("nodes", "rivals", "is_contested"),
    [(1, [400], False), (1, [401], True), (1, [1001], False), (2, [900], False), (2, [500, 500], True)],
)
def test_the_allocations_of_the_lost_node_compete(nodes, rivals, is_contested):
    others = [node(name) for name in "bc"[:nodes]]
    found = obstacle(others, group(memory=600), neighbours=[("home", group(memory=each)) for each in rivals])
    assert found == ("uncertain: it competes with its node's other allocations for memory" if is_contested else "")


def test_distinct_constraints_of_the_job_count_its_other_groups():
    groups = group(), group("peer")
    hosts = [{"Operand": "distinct_hosts"}]
    assert "distinct_hosts" in obstacle([node("b")], *groups, Constraints=hosts)
    assert obstacle([node("b")], group(Constraints=hosts), group("peer")) == ""
    for rack, is_crowded in ("r1", True), ("r2", False):
        others = [node("b", Meta={"rack": "r1"}), node("c", Meta={"rack": rack})]
        assert ("distinct_property" in obstacle(others, *groups, Constraints=DISTINCT_RACKS)) == is_crowded


def test_a_redacted_copy_promises_nothing(tmp_path):
    snapkit.redact_snapshot(DATA / "v2.0.5/monday.snap", tmp_path / "copy.snap")
    assert set(snapkit.start_obstacles(tmp_path / "copy.snap", node_loss=True).Kind) == {"uncertain"}
