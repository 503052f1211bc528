"""The command, the library and the runbook do the same to a cluster, and judge it in the same way."""

import json
from itertools import groupby

import pytest

import snapkit
from snapkit.restore.clients import repair
from tests.cli import run
from tests.containers.cluster import container_cluster, until
from tests.containers.jobs import Job
from tests.containers.world import observe
from tests.runbooks.running import run_cells

KEPT = Job("kept", "exec")
RELEASED = Job("released", check=True)
#: It has a node to itself, whose client nothing but snapkit wakes.
ADDED = Job("added", pool="quiet")
WAITING = Job("waiting", "raw_exec", sidecar=True, prestart=True)
#: A node has room for it once.
LARGE = Job("large", "raw_exec", memory=5000)
SMALL = Job("small", "raw_exec")
#: Only the runbook compares the servers in a step of its own, and it records a result after each cell.
DISPLAY_STEPS = ("check", "end", "compare-servers")


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    with container_cluster(tmp_path) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        monkeypatch.chdir(tmp_path)
        yield cluster


def deploy(cluster, jobs, release):
    def is_deployed(job):
        version = cluster.get(job.path())["Version"]
        deployment = cluster.get(job.path("/deployment")) or {}
        return (deployment.get("JobVersion"), deployment.get("Status")) == (version, "successful")

    for job in jobs:
        cluster.put("jobs", job.spec(release))
    until(lambda: all(map(is_deployed, jobs)), "the deployments")


def answers(cluster):
    """Return each main task that runs: its job, its release, and whether it answers."""
    world = observe(cluster)
    return sorted((task.job, task.release, task in world.answering) for task in world.tasks if task.name == "server")


def confirmation(backup):
    with snapkit.open(backup) as snapshot:
        return snapshot.meta.cluster_id[:8]


def with_command(backup, journal):
    ran = run("restore", backup, "--journal", journal, "--confirm", confirmation(backup), "--restart-lost")
    assert ran.status == 0, ran


def with_library(backup, journal):
    outcome = restore(backup, journal, timeout=120)
    assert outcome.ok, outcome.report.to_text()


def with_runbook(backup, journal):
    address = snapkit.Client.from_env().address
    work = str(journal.parent)
    run_cells("restore-cluster", address=address, backup=str(backup), confirm=confirmation(backup), work=work)


def restore(backup, journal, timeout):
    client = snapkit.Client.from_env()
    plan = snapkit.plan_restore(client, backup)
    options = {"confirm": plan.confirmation, "restart_lost": True, "timeout": timeout}
    return snapkit.apply_restore(client, plan, backup, journal=journal, **options)


def steps(journal):
    entries = map(json.loads, journal.read_text().splitlines())
    done = [entry["step"] for entry in entries if entry["event"] == "done" and entry["step"] not in DISPLAY_STEPS]
    return [step for step, _ in groupby(done)]


def indexes(cluster):
    return [cluster.request("GET", table).headers["X-Nomad-Index"] for table in ("jobs", "evaluations")]


@pytest.mark.runs("release")
def test_command_library_and_runbook_do_the_same(cluster, tmp_path):
    cluster.add_nodes({"busy": {}, "quiet": {"node_pool": "quiet"}})
    deploy(cluster, [KEPT, RELEASED], 1)
    backup = cluster.save(tmp_path / "backup.snap")
    kept = observe(cluster).servers(KEPT.name)

    journals = []
    for entry in with_command, with_library, with_runbook:
        deploy(cluster, [RELEASED, ADDED], 2)
        journal = tmp_path / entry.__name__ / "restore.jsonl"
        journal.parent.mkdir()
        entry(backup, journal)
        until(lambda: answers(cluster) == [("kept", 1, True), ("released", 1, True)], f"the jobs {entry.__name__}")
        assert observe(cluster).servers(KEPT.name) == kept
        journals.append(steps(journal))
    assert {"upload", "probe", "restart-lost"} <= set(journals[0])
    assert journals == [journals[0]] * 3

    # The end of a deployment is Nomad's own write.
    until(lambda: all(each["Status"] != "running" for each in cluster.get("deployments")), "the deployments")
    until(lambda: not cluster.get("evaluations?status=pending"), "the scheduler")
    before = indexes(cluster)
    ran = run("restore", "--resume", journal, "-o", tmp_path / "result.html")
    assert ran.status == 0, ran
    assert indexes(cluster) == before


def test_a_sidecar_without_its_main_task_fails_the_restore(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(repair, "MIN_START_TIMEOUT", 10)
    (node,) = cluster.add_nodes({"one": {}})
    deploy(cluster, [WAITING], 1)
    backup = cluster.save(tmp_path / "backup.snap")
    deploy(cluster, [WAITING], 2)
    node.sh("touch /run/block-waiting")

    journal = tmp_path / "restore.jsonl"
    outcome = restore(backup, journal, timeout=10)
    assert not outcome.ok
    until(lambda: {task.name for task in observe(cluster).tasks} == {"sidecar", "prepare"}, "the sidecar")
    outcome = snapkit.resume_restore(snapkit.Client.from_env(), journal, timeout=5)
    assert not outcome.ok
    assert [each.place for each in outcome.report.finding_list if each.severity == "error"] == ["job default/waiting"]

    node.sh("rm /run/block-waiting")
    until(lambda: answers(cluster) == [("waiting", 1, True)], "the main task")
    until(lambda: snapkit.resume_restore(snapkit.Client.from_env(), journal, timeout=5).ok, "a check that passes")


def test_a_node_that_a_dead_allocation_overbooks_fails_the_restore_until_its_restart(cluster, tmp_path):
    (node,) = cluster.add_nodes({"one": {}})
    deploy(cluster, [LARGE], 1)
    backup = cluster.save(tmp_path / "backup.snap")
    deploy(cluster, [LARGE], 2)

    journal = tmp_path / "restore.jsonl"
    outcome = restore(backup, journal, timeout=120)
    assert answers(cluster) == [("large", 1, True)]
    assert cluster.put(SMALL.path("/plan"), SMALL.spec())["FailedTGAllocs"]
    errors = [(each.check, each.place) for each in outcome.report.finding_list if each.severity == "error"]
    assert errors == [("check.node-blocked", "node one")]
    assert [step.restart_nodes for step in outcome.workloads.steps] == [("one",)]

    node.restart_agent()
    deploy(cluster, [SMALL], 1)
    assert snapkit.resume_restore(snapkit.Client.from_env(), journal, restart_lost=True, timeout=120).ok
