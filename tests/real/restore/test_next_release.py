"""Restores on real Nomad, behind a proxy that imitates a release which snapkit does not know."""

import json
import os
import re
import shutil
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

import snapkit
from tests.cli import run
from tests.restore.sticky_site import RESUME, needs_clients, script, sticky_site
from tests.support.agents import until, wait_for_key, wait_for_leader
from tests.support.proxy import LaterRelease, proxy_to
from tests.support.reports import wait_for_last_reports
from tests.support.shells import pause

pytestmark = needs_clients

MAX_OUTCOMES = 4


@pytest.fixture
def site(tmp_path, monkeypatch):
    with sticky_site(tmp_path, monkeypatch, "one") as site, proxy_to(site.server.address, LaterRelease) as proxy:
        monkeypatch.setenv("NOMAD_ADDR", proxy.address)
        yield site


def submit(site, name, release, kind="service"):
    """Run a job without a sticky disk. It completes once its `sleep` has ended."""
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", "sleep 900; true"]}}
    task |= {"Env": {"RELEASE": release}, "Resources": {"CPU": 20, "MemoryMB": 32}}
    group = {"Name": "g", "Tasks": [task], "Update": {"MaxParallel": 0} if kind == "service" else None}
    site.client.put("/v1/jobs", {"Job": {"ID": name, "Type": kind, "Datacenters": ["dc1"], "TaskGroups": [group]}})
    until(lambda: (name, release) in releases(site) and site.current(name))


def processes(site):
    """Return the job, the release and the process ID of each task, in sorted order."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            env = dict(each.partition("=")[::2] for each in (process / "environ").read_text().split("\0"))
            is_task = env.get("NOMAD_TASK_DIR", "").startswith(str(site.nodes["one"].data))
            if is_task and (process / "comm").read_text() == "sleep\n":
                found.append((env["NOMAD_JOB_ID"], env["RELEASE"], int(process.name)))
    return sorted(found)


def releases(site):
    return [(job, release) for job, release, _ in processes(site)]


def lose_server(site):
    """Don't wait for the client, which does not register with an empty server on every release."""
    site.server.stop()
    shutil.rmtree(site.server.data)
    site.server.start()
    wait_for_leader(site.server.address)
    wait_for_key(site.server.address, "")


def restore(site):
    """Plan the restore, save any sticky disks, and upload. Return the screen of the plan, and the outcome."""
    plan = run("restore", "night.snap", "--plan", "-o", "plan.json").out
    if ".disks.txt save" in plan:
        script("save", plan)
    confirmation = snapkit.plan_restore(site.client, "night.snap").confirmation
    options = "--apply", "plan.json", "--journal", "restore.jsonl", "--confirm", confirmation, "--allow-changes"
    return " ".join(plan.split()), run("restore", "night.snap", *options, "--json")


def take_steps(site, outcome):
    for step in json.loads(outcome.out)["NextSteps"]:
        for node in step["RestartNodes"]:
            pause()
            site.restart_agent(node)
        if "put-back" in step["Command"]:
            script("put-back", step["Command"])


@pytest.mark.parametrize("has_lost_server", [True, False], ids=["total loss", "old servers"])
def test_the_status_is_0_only_once_each_job_runs_with_its_rows(site, has_lost_server):
    site.release(1, db="one")
    submit(site, "steady", "1")
    submit(site, "web", "1")
    site.client.save("night.snap")
    site.release(2, db="one")
    submit(site, "web", "2")
    until(lambda: releases(site) == [("db", "2"), ("steady", "1"), ("web", "2")])
    steady = processes(site)[1]
    if has_lost_server:
        lose_server(site)

    plan, outcome = restore(site)
    assert plan.count("snapkit does not know this release") == 1
    for _ in range(MAX_OUTCOMES):
        if outcome.status != 1:
            break
        take_steps(site, outcome)
        outcome = run(*RESUME, "--restart-lost", "--json")
    restored = processes(site)
    assert (outcome.status, releases(site)) == (0, [("db", "1"), ("steady", "1"), ("web", "1")]), outcome
    assert (site.rows("db"), restored[1]) == ("121", steady)

    site.restart_agent("one")
    until(lambda: run(*RESUME).status == 0)
    assert (processes(site), site.rows("db")) == (restored, "121")
    site.client.save("after.snap")
    assert "signalled" not in set(snapkit.actions("night.snap", "after.snap")["Action"])


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("is_purged", [True, False], ids=["purged", "only stopped"])
def test_the_printed_commands_free_a_batch_job_that_has_finished_since_the_backup(site, is_purged):
    def holding():
        return [each for each in site.client.get("/v1/allocations").value if each["ClientStatus"] == "running"]

    def paste(pattern, screen):
        for command in set(re.findall(pattern, screen)):
            subprocess.run(command, shell=True, check=True, capture_output=True)

    submit(site, "report", "1", "batch")
    site.client.save("night.snap")
    os.kill(processes(site)[0][2], signal.SIGTERM)
    until(lambda: not holding())

    outcome = restore(site)[1]
    assert (outcome.status, len(holding())) == (1, 1), outcome
    if is_purged:
        paste(r"`(nomad job stop [^`]*-purge[^`]*)`", outcome.out)
    else:
        site.client.delete("/v1/job/report")
        until(lambda: site.current("report") is None)
    outcome = run(*RESUME)
    assert outcome.status == 0, outcome
    if holding():  # Before Nomad 1.7.3, that is also so after a purge.
        paste(r"`(nomad operator api [^`]*)`", outcome.out)
        site.restart_agent("one")
    until(lambda: not holding())
    assert processes(site) == []


def test_a_job_needs_its_sidecar_and_lost_quorum_needs_the_operator(site, tmp_path):
    def task(name, script, **more):
        task = {"Name": name, "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
        return task | {"Env": {"RELEASE": name}, "Resources": {"CPU": 20, "MemoryMB": 32}} | more

    def sidecar_state():
        (alloc,) = site.client.get("/v1/job/mesh/allocations").value
        return alloc["TaskStates"]["proxy"]["State"]

    def lost_quorum(accept=()):
        runbook = snapkit.LostQuorum(address=os.environ["NOMAD_ADDR"], work="work")
        runbook.find_survivors(), runbook.save_state(), runbook.write_peers()
        return " ".join(runbook.check(accept).todo)

    tasks = [
        task("main", "sleep 900; true"),
        task("proxy", "sleep 900; true", Lifecycle={"Hook": "prestart", "Sidecar": True}),
        task("init", "true", Lifecycle={"Hook": "prestart"}),
        task("tidy", "true", Lifecycle={"Hook": "poststop"}),
    ]
    policy = {"Attempts": 1, "Interval": 3600 * 10**9, "Delay": 900 * 10**9, "Mode": "delay"}
    group = {"Name": "g", "Tasks": tasks, "Update": {"MaxParallel": 0}, "RestartPolicy": policy}
    site.client.put("/v1/jobs", {"Job": {"ID": "mesh", "Datacenters": ["dc1"], "TaskGroups": [group]}})
    until(lambda: releases(site) == [("mesh", "main"), ("mesh", "proxy")] and site.current("mesh"))
    until(lambda: sidecar_state() == "running")
    wait_for_last_reports(site.client, tmp_path)
    site.client.save("night.snap")
    assert "Look for the processes of default/mesh" in lost_quorum()
    assert ["mesh" in lost_quorum(accept) for accept in ("check.job-unknown", ())] == [False, False]

    os.kill(processes(site)[1][2], signal.SIGKILL)
    until(lambda: sidecar_state() == "pending")
    assert "the task proxy, which is not running" in lost_quorum("check.job-unknown")
    confirmation = snapkit.plan_restore(site.client, "night.snap").confirmation
    options = "--journal", "restore.jsonl", "--confirm", confirmation, "--allow-changes", "--timeout", "2"
    outcome = run("restore", "night.snap", *options)
    assert (outcome.status, "The task proxy is not running" in " ".join(outcome.out.split())) == (1, True), outcome
    (advice,) = re.findall(r"nomad alloc status [^`\n]*", outcome.out)
    assert 'Task "proxy" (prestart sidecar)' in subprocess.check_output(advice, shell=True, text=True)

    site.client.put(f"/v1/allocation/{advice.split()[-1]}/stop", {})
    until(lambda: releases(site) == [("mesh", "main"), ("mesh", "proxy")])
    assert run(*RESUME, "--restart-lost").status == 0
