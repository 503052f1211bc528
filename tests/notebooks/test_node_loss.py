"""Notebook 2 names every service that stops with one node, and what keeps it from moving."""

from pathlib import Path

import pytest

from tests.support.health_records import NODE, alloc, job

from ..support import samples
from .conftest import run

pytestmark = pytest.mark.filterwarnings("ignore:.*virtualenv")


def test_the_answer_has_each_service_without_a_running_copy_on_another_node(shell):
    nodes = [NODE | {"ID": name, "Name": name, "Datacenter": name} for name in ("home", "dc1")]
    jobs = [job(ID=name) for name in ("movable", "replicated", "stopping", "starting")]
    jobs.append(job(ID="bound", Datacenters=["ho*"]))
    allocs = [alloc(number, JobID=each["ID"], NodeID="home") for number, each in enumerate(jobs)]
    allocs += [
        alloc(10, JobID="replicated", NodeID="dc1"),
        alloc(11, JobID="stopping", NodeID="dc1", DesiredStatus="stop"),
        alloc(12, JobID="starting", NodeID="dc1", ClientStatus="pending"),
    ]
    Path("cluster.snap").write_bytes(samples.archive({"nodes": nodes, "jobs": jobs, "allocs": allocs}))

    run(shell, "02-explore-state", {"snapshot": "cluster.snap"})
    answer = shell.user_ns["answer"]
    expected = [("bound", "yes"), ("movable", "unlikely"), ("starting", "unlikely"), ("stopping", "unlikely")]
    assert list(zip(answer.JobID, answer.StaysDown, strict=True)) == expected
