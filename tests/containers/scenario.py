"""A busy day on four nodes: the jobs at the time of the backup, and what happens to them afterwards."""

import time
from dataclasses import dataclass, replace
from pathlib import Path

from tests.containers import moves
from tests.containers.cluster import until
from tests.containers.jobs import SECOND, Job
from tests.containers.witness import Witness
from tests.containers.world import World, observe

WORKERS = ("node-a", "node-b", "node-c")
#: The only node of the pool `quiet`. It has no job to repair, so nothing wakes its client by chance.
QUIET = "node-d"
NODES = (*WORKERS, QUIET)
DRAINS = {"drain_on_shutdown": {"deadline": "20s"}, "agent": {"leave_on_interrupt": True}}
DEADLINE = 45  # seconds in which the deployment of `rolling-finished` has to make progress
#: Writes after the backup. They keep the index of new servers below the one that the clients have seen.
WRITES = 1000

ONE_BY_ONE = {"MaxParallel": 1}
REVERTING = ONE_BY_ONE | {"AutoRevert": True}
HURRIED = REVERTING | {"HealthyDeadline": (DEADLINE - 1) * SECOND, "ProgressDeadline": DEADLINE * SECOND}
CANARY = {"Canary": 1, "AutoRevert": True}

# The jobs in the backup, by what happens to them afterwards.
KEPT = (
    Job("kept-docker", count=2, bridge=True, sidecar=True, check=True),
    Job("kept-exec", "exec", check=True),
    Job("kept-raw", "raw_exec", prestart=True, reschedule=False),
    Job("kept-quiet", "exec", pool="quiet"),
    Job("kept-system", "raw_exec", "system", port=9100),
    Job("kept-sticky-db", sticky=True, port=3300, node="node-a"),
    Job("rolling-kept", "raw_exec", count=2, check=True, update=REVERTING),
    Job("failed-kept", "raw_exec", count=2, check=True, update=ONE_BY_ONE),
    Job("canary-kept", "raw_exec", check=True, update=CANARY),
)
STOPPED = (
    Job("stopped-docker", bridge=True, sidecar=True, check=True),
    Job("stopped-no-reschedule", "raw_exec", reschedule=False),
    Job("stopped-system", "raw_exec", "system"),
    Job("stopped-sticky", "exec", sticky=True),
    Job("stopped-sticky-db", sticky=True, port=3301, node="node-b", namespace="shop"),
    Job("stopped-sticky-pair", "raw_exec", count=2, sticky=True, port=3303),
    Job("stopped-sticky-system", "raw_exec", "system", sticky=True),
    Job("stopped-prestart", "raw_exec", prestart=True, namespace="shop"),
    Job("canary-stopped", "raw_exec", check=True, update=CANARY),
)
#: A purge deletes the allocations, so that the clients forget them too.
PURGED = (
    Job("purged-docker"),
    Job("purged-exec", "exec", check=True),
    Job("purged-port", "raw_exec", port=8000, node="node-c"),
    Job("purged-sticky", "raw_exec", sticky=True, reschedule=False),
    Job("purged-system", "raw_exec", "system", port=8125),
)
RELEASED = (
    Job("released-docker", count=3, check=True),
    Job("released-ingress", type="system", port=8080, bridge=True, check=True),
    Job("released-db", "exec", port=5432, node="node-a"),
    Job("released-distinct", "raw_exec", count=3, distinct_hosts=True),
    Job("released-sidecar", "raw_exec", sidecar=True, reschedule=False),
    Job("released-collected", "raw_exec", count=2),
    Job("released-sticky", sticky=True, migrate=False, local=True, node="node-c"),
    Job("released-sticky-cache", "raw_exec", sticky=True),
    Job("released-sticky-db", "raw_exec", sticky=True, port=3302, node="node-b", check=True),
    Job("released-sticky-system", "raw_exec", "system", sticky=True, port=3304),
    Job("failed-released", "raw_exec", count=3, check=True, update=ONE_BY_ONE),
)
#: These get one allocation more. Nomad updates the others in place, so that their processes stay.
SCALED = (Job("scaled-up", "raw_exec", count=2),)
#: Their deployments succeed after the backup. At the restore, the deadline in the backup has passed for the first.
FINISHED = (
    Job("rolling-finished", "raw_exec", count=2, check=True, update=REVERTING),
    Job("canary-promoted", count=2, check=True, update=CANARY),
)
MOVING = (*moves.MOVED, moves.SWAPPED)
JOBS = {job.name: job for job in (*KEPT, *STOPPED, *PURGED, *RELEASED, *MOVING, *SCALED, *FINISHED)}

#: The jobs whose second release is in such a deployment at the time of the backup.
ROLLING = ("rolling-kept", "rolling-finished")
FAILED = ("failed-kept", "failed-released")
CANARIES = ("canary-kept", "canary-stopped", "canary-promoted")
DEPLOYING = (*ROLLING, *FAILED, *CANARIES)

#: The jobs that the backup lacks.
ADDED = (
    Job("added-docker", bridge=True),
    Job("added-sticky", "exec", sticky=True),
    Job("added-on-old-port", "raw_exec", port=8000, node="node-c"),
    Job("added-quiet", pool="quiet"),
    Job("added-system", "raw_exec", "system"),
)
ALL = JOBS | {job.name: job for job in ADDED}


@dataclass(frozen=True)
class Day:
    backup: Path
    at_backup: World
    at_end: World
    witness: Witness


def desired(job):
    return len(WORKERS) if job.type == "system" else job.count


def stage(cluster):
    """Start the nodes and the jobs, save the backup, and go on with the day."""
    cluster.add_nodes({name: {} for name in WORKERS} | {"node-a": DRAINS, QUIET: {"node_pool": "quiet"}})
    cluster.put("namespace/shop", {"Name": "shop"})
    witness = Witness(cluster, ALL.values(), with_canaries=CANARIES)
    moves.place_replicas(cluster)
    release(cluster, JOBS.values(), 1)
    witness.visit()
    _begin_deployments(cluster)
    backup = cluster.save(cluster.folder / "backup.snap")
    overdue = time.monotonic() + DEADLINE
    at_backup = observe(cluster)

    _finish_deployments(cluster)
    moves.swap_replicas(cluster)
    for number in range(WRITES):
        cluster.put("var/counter", {"Items": {"value": str(number)}})
    _stop(cluster, (*STOPPED, *PURGED))  # A client can miss the purge of a job that runs.
    for job in PURGED:
        cluster.delete(f"{job.path()}&purge=true")
        witness.forget(job)
    release(cluster, (*RELEASED, *moves.moved(), *ADDED), 3)
    release(cluster, [replace(job, count=job.count + 1) for job in SCALED], 1)
    witness.visit()
    for task in at_backup.servers("released-collected"):  # as a client does when its disk fills up
        until(lambda task=task: cluster.request("PUT", f"client/allocation/{task.alloc}/gc").ok, "the collection")
    time.sleep(max(overdue - time.monotonic(), 0))
    return Day(backup, at_backup, observe(cluster), witness)


def _deployment(cluster, job):
    return cluster.get(job.path("/deployment")) or {}


def _listed(cluster, job):
    """Return the allocations of a job that Nomad does not list as ended."""
    allocs = cluster.get(job.path("/allocations"))
    return [alloc for alloc in allocs if alloc["ClientStatus"] in ("pending", "running")]


def _wait_for_success(cluster, job):
    def is_done():
        version = cluster.get(job.path())["Version"]
        deployment = _deployment(cluster, job)
        is_deployed = (deployment.get("JobVersion"), deployment.get("Status")) == (version, "successful")
        needs_none = job.type == "system" and not deployment  # before Nomad 1.11
        states = [(alloc["JobVersion"], alloc["ClientStatus"]) for alloc in _listed(cluster, job)]
        return states == [(version, "running")] * desired(job) and (is_deployed or needs_none)

    until(is_done, f"the release of {job.name}")


def release(cluster, jobs, number):
    """Run a release of some jobs, and wait until they answer."""
    for job in jobs:
        cluster.put("jobs", job.spec(number))
    for job in jobs:
        _wait_for_success(cluster, job)

    def all_answer():
        world = observe(cluster)
        return all(len(world.answers(job.name)) == desired(job) for job in jobs)

    until(all_answer, f"the answers of release {number}")


def _begin_deployments(cluster):
    """Leave each job of `DEPLOYING` with one allocation of release 2. Only those of canaries are healthy."""

    def has_begun(name):
        allocs = _listed(cluster, JOBS[name])
        has_new = any(alloc["JobVersion"] == 1 for alloc in allocs)
        is_quiet = all((alloc["DesiredStatus"], alloc["ClientStatus"]) == ("run", "running") for alloc in allocs)
        is_healthy = _deployment(cluster, JOBS[name])["TaskGroups"]["app"]["HealthyAllocs"] == 1
        return has_new and is_quiet and (is_healthy or name not in CANARIES)

    hurried = "rolling-finished"
    patient = [name for name in DEPLOYING if name != hurried]
    for name in patient:
        cluster.put("jobs", JOBS[name].spec(2, healthy=name in CANARIES))
    for name in patient:
        until(lambda name=name: has_begun(name), f"the deployment of {name}")
    for name in FAILED:
        cluster.put(f"deployment/fail/{_deployment(cluster, JOBS[name])['ID']}", {})
    cluster.put("jobs", replace(JOBS[hurried], update=HURRIED).spec(2, healthy=False))
    until(lambda: has_begun(hurried), f"the deployment of {hurried}")


def _finish_deployments(cluster):
    for node in cluster.nodes.values():
        node.sh("echo ok > /run/healthy-rolling-finished")
    canary = _deployment(cluster, JOBS["canary-promoted"])["ID"]
    cluster.put(f"deployment/promote/{canary}", {"DeploymentID": canary, "All": True})
    for job in FINISHED:
        _wait_for_success(cluster, job)


def _stop(cluster, jobs):
    for job in jobs:
        cluster.delete(job.path())
    for job in jobs:
        until(lambda job=job: not _listed(cluster, job), f"the end of {job.name}")
