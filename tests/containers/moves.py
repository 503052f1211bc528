"""Jobs that change their nodes after the backup. Restarting node-a first is the unlucky order for them."""

from dataclasses import replace

from tests.containers.cluster import until
from tests.containers.jobs import Job

FIRST, SECOND = "node-a", "node-b"
#: A release moves these from the first node to the second.
MOVED = (
    Job("moved-single", "raw_exec", node=FIRST),
    Job("moved-sticky", "exec", sticky=True, local=True, node=FIRST),
)
#: Its replicas swap the two nodes, so that no order of restarts is safe.
SWAPPED = Job("swapped-sticky", "raw_exec", count=2, sticky=True)


def moved():
    """Return the jobs of `MOVED` for their next release."""
    return [replace(job, node=SECOND) for job in MOVED]


def place_replicas(cluster):
    """Start the first replica of `SWAPPED` on the first node, and the second on the second."""
    for number, node in enumerate((FIRST, SECOND)):
        _allow_only(cluster, [node])
        cluster.put("jobs", replace(SWAPPED, count=number + 1).spec())
        _wait_for_replica(cluster, number, node)
    _allow_only(cluster, cluster.nodes)


def swap_replicas(cluster):
    for number, (old, new) in enumerate([(FIRST, SECOND), (SECOND, FIRST)]):
        _allow_only(cluster, [new])
        alloc = _wait_for_replica(cluster, number, old)
        cluster.put(f"allocation/{alloc['ID']}/stop")
        _wait_for_replica(cluster, number, new)
    _allow_only(cluster, cluster.nodes)


def _allow_only(cluster, names):
    for node in cluster.nodes.values():
        eligibility = "eligible" if node.name in names else "ineligible"
        cluster.put(f"node/{node.id}/eligibility", {"NodeID": node.id, "Eligibility": eligibility})


def _wait_for_replica(cluster, number, node):
    wanted = (f"{SWAPPED.name}.app[{number}]", node, "run", "running")

    def find():
        for alloc in cluster.get(SWAPPED.path("/allocations")):
            if (alloc["Name"], alloc["NodeName"], alloc["DesiredStatus"], alloc["ClientStatus"]) == wanted:
                return alloc
        return None

    return until(find, f"{wanted[0]} on {node}")
