"""Replicas that need different nodes: because of distinct_hosts, or because each has its own host volume."""

import pytest

import snapkit
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.restore.planning.relocation import Relocator
from tests.investigate.why.cluster import Cluster

PER_ALLOC = {"data": {"Type": "host", "Source": "data", "PerAlloc": True}}


def two_replicas(volumes, *offered):
    """Return an archive with a replica on each of the first two nodes. Each node has one volume of `offered`."""
    cluster = Cluster(constraints=[{"Operand": "distinct_hosts"}], group={"Count": 2, "Volumes": volumes})
    for name in ("second", "spare")[: len(offered) - 1]:
        cluster.add_node(name, {})
    for node, volume in zip(cluster.nodes, offered, strict=True):
        node["HostVolumes"] = {volume: {"Name": volume}}
    cluster.allocs.append(cluster.allocs[0] | {"ID": "other", "Name": "web.web[1]", "NodeID": "second"})
    cluster.save()
    return cluster.archives[-1]


@pytest.mark.parametrize(("second", "reasons"), [("data[1]", []), ("logs", ["no node has the host volume data[1]"])])
def test_each_replica_needs_only_its_own_volume(second, reasons):
    assert list(snapkit.start_obstacles(two_replicas(PER_ALLOC, "data[0]", second)).Why) == reasons


@pytest.mark.parametrize(
    ("volumes", "offered", "nodes", "needs"),
    [
        (PER_ALLOC, ["data[0]", "data[1]"], (), ("the host volume data[1]",)),
        (PER_ALLOC, ["data[0]", "data[1]", "data[1]"], ("spare",), ()),
        (None, ["logs"] * 2, (), ("more nodes for distinct_hosts",)),
        (None, ["logs"] * 3, ("spare",), ()),
    ],
)
def test_a_lost_replica_is_not_placed_beside_the_other(volumes, offered, nodes, needs):
    with snapkit.open(two_replicas(volumes, *offered)) as backup:
        evidence = ClusterState(backup)
        connected = [node for node in evidence.nodes.values() if node.Name != "second"]
        [relocation] = Relocator(evidence, connected).by_job()["default", "web"]
    assert relocation.kind == ("placed" if nodes else "no client")
    assert (relocation.nodes, relocation.needs) == (nodes, needs)
