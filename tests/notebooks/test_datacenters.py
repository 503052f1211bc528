"""Notebook 2 looks for room only in the datacenters that a job allows."""

from pathlib import Path

import pytest

from tests.support.health_records import NODE, alloc, job

from ..support import samples
from .conftest import run

pytestmark = pytest.mark.filterwarnings("ignore:.*virtualenv")
#: The memory of the only node in each datacenter, in MB. All jobs run in `home`.
MEMORY = {"home": 90_000, "dc1": 100, "dc2": 200, "dc10": 300, "west": 400}
#: The datacenters of a job, and the largest gap that it can use.
ROOM = {
    ("home",): 0,
    ("home", "dc1"): 100,
    ("dc2", "home", "dc1"): 200,
    ("home", "dc*"): 300,
    ("home", "d*2"): 200,
    ("*",): 400,
    ("home", "DC1", "dc?", "dc[12]", "dc."): 0,
}


def test_a_service_moves_only_to_a_datacenter_of_its_job(shell):
    nodes = []
    for name, memory in MEMORY.items():
        resources = {"Memory": {"MemoryMB": memory}}
        nodes.append(NODE | {"ID": name, "Name": name, "Datacenter": name, "NodeResources": resources})
    jobs = []
    allocs = []
    reserved = {"Tasks": {"app": {"Memory": {"MemoryMB": 1000}}}}
    for number, datacenters in enumerate(ROOM):
        jobs.append(job(ID=f"job-{number}", Datacenters=list(datacenters)))
        allocs.append(alloc(number, JobID=f"job-{number}", NodeID="home", AllocatedResources=reserved))
    Path("cluster.snap").write_bytes(samples.archive({"nodes": nodes, "jobs": jobs, "allocs": allocs}))

    run(shell, "02-explore-state", {"snapshot": "cluster.snap"})
    answer = shell.user_ns["answer"]
    assert dict(zip(answer.Datacenters.map(tuple), answer.RoomElsewhereMB, strict=True)) == ROOM
