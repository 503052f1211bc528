"""The cluster with Docker itself: it runs tasks, and leaves nothing behind."""

import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.containers import cluster as module
from tests.containers.cluster import container_cluster, until
from tests.containers.jobs import Job, answer
from tests.containers.machine import TIMEOUT

#: Starts a container and an exec task, prints the cgroups and processes of its machines, and waits for a signal.
PROGRAM = """
import json, pathlib, signal, sys
from tests.containers.cluster import container_cluster
from tests.containers.jobs import Job, answer

signal.signal(signal.SIGINT, signal.default_int_handler)  # A job in the background ignores it otherwise.
with container_cluster(pathlib.Path(sys.argv[1])) as cluster:
    (node,) = cluster.add_nodes({"one": {}})
    for job in Job("container", bridge=True), Job("chroot", driver="exec"):
        cluster.put("jobs", job.spec())
        answer(cluster, job.name)
    print(json.dumps(node.cgroups + cluster.server.cgroups), flush=True)
    sys.stdin.read()
"""


def processes_in(cgroups):
    found = set()
    for cgroup in cgroups:
        for file in Path(cgroup).rglob("cgroup.procs"):
            found.update(file.read_text().split())
    return found


def test_nodes_differ_and_a_port_is_given_out_once(tmp_path):
    network = Path("/proc/thread-self/ns/net").readlink()
    with container_cluster(tmp_path) as cluster:
        one, two = cluster.add_nodes({"one": {}, "two": {"docker": False, "meta": {"rack": "b"}}})
        assert cluster.get(f"node/{two.id}")["Meta"]["rack"] == "b"
        assert cluster.http.get(f"{cluster.address}/v1/nodes").status_code == 403

        cluster.put("jobs", Job("first", port=80).spec())
        address, page = answer(cluster, "first")
        assert address == one.ip
        assert page.split()[2] in one.sh("docker ps")
        assert "Cannot connect" in two.sh("docker ps", check=False)

        evaluation = cluster.put("jobs", Job("second", port=80).spec())["EvalID"]
        failed = until(lambda: cluster.get(f"evaluation/{evaluation}").get("FailedTGAllocs"))
        assert failed["app"]["NodesExhausted"] == 1

        one.restart_agent()
        assert answer(cluster, "first") == (address, page)
        cluster.remove_node("two")
        assert not processes_in(two.cgroups)
    assert Path("/proc/thread-self/ns/net").readlink() == network


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL], ids=lambda ending: ending.name)
def test_an_interrupted_test_leaves_nothing(tmp_path, ending):
    if reason := module.obstacle():
        pytest.skip(reason)
    command = [sys.executable, "-c", PROGRAM, tmp_path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=ROOT) as test:
        cgroups = json.loads(test.stdout.readline())
        processes = processes_in(cgroups)
        assert len(processes) > 10
        test.send_signal(ending)
        test.wait(TIMEOUT)
    until(lambda: not any(Path(cgroup).exists() for cgroup in cgroups), "the end of the cgroups")
    until(lambda: not any(Path("/proc", process).exists() for process in processes), "the end of the processes")
    assert str(tmp_path) not in Path("/proc/self/mounts").read_text()


def test_a_missing_package_skips_the_test(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "PACKAGES", {"docker.io": str(tmp_path / "dockerd")})
    monkeypatch.setattr(module, "obstacle", module.obstacle.__wrapped__)
    monkeypatch.setattr(module.os, "geteuid", lambda: 0)
    monkeypatch.setattr(module.sys, "platform", "linux")
    with pytest.raises(pytest.skip.Exception, match=r"docker\.io"), container_cluster(tmp_path):
        pass


@pytest.mark.parametrize(
    ("enabled", "missing"),
    [("cpuset cpu io memory hugetlb pids", None), ("cpu memory pids", "controllers cpuset, io in")],
)
def test_cgroup_v2_needs_the_controllers_that_nomad_uses(tmp_path, monkeypatch, enabled, missing):
    monkeypatch.setattr(module.keeper, "ROOT", tmp_path)
    (tmp_path / "cgroup.controllers").touch()
    (tmp_path / "cgroup.subtree_control").write_text(f"{enabled}\n")
    reason = module.cgroup_obstacle()
    assert reason is None if missing is None else missing in reason
