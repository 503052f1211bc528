"""Pastes the next step of `why` into a shell on a real cluster, and judges it by the processes that run afterwards."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

import snapkit
from tests.investigate.why.pasts import NAMESPACE, OUTAGES, Job, World
from tests.investigate.why.stage_workarounds import Week, staged_week
from tests.real.investigate.why.pasting import paste
from tests.support import agents


@pytest.fixture
def world(tmp_path):
    with ExitStack() as stack:
        [server] = stack.enter_context(agents.servers(tmp_path, 1, server={"heartbeat_grace": "10m"}))
        token = agents.bootstrap(server.address)
        client = {"cpu_total_compute": 4000}
        stack.enter_context(agents.real_client(tmp_path, f"127.0.0.1:{server.ports['rpc']}", client=client))
        world = World(server.address, token, tmp_path)
        world.request("PUT", f"namespace/{NAMESPACE}", {"Name": NAMESPACE})
        agents.wait_for_key(server.address, token)
        yield world


def staged(world, jobs, pool):
    """Play all outages side by side. Return a snapshot from before them, and one from after them."""
    scenarios = [scenario(job) for scenario, job in jobs.items()]
    files = [world.folder / "before.snap", world.folder / "after.snap"]
    list(pool.map(next, scenarios))
    files[0].write_bytes(world.request("GET", "operator/snapshot").content)
    list(pool.map(list, scenarios))
    for job in jobs.values():
        job.wait_for({})
    files[1].write_bytes(world.request("GET", "operator/snapshot").content)
    return files


def test_each_step_repairs_its_job_or_only_looks(world):
    if agents.release() < (1, 9):
        pytest.skip("snapshots have the keys of variables since Nomad 1.9")
    jobs = {scenario: Job(world, scenario.__name__) for scenario in OUTAGES}
    bystander = Job(world, "bystander")
    bystander.register()
    with ThreadPoolExecutor(len(jobs)) as pool:
        files = staged(world, jobs, pool)
        bystander.wait_for({1: 1})
        others = world.processes()
        with snapkit.open(files[0]) as before, snapkit.open(files[1]) as after:
            answers = {scenario: snapkit.why((NAMESPACE, job.name), before, after) for scenario, job in jobs.items()}
        print(*answers.values(), sep="\n\n")  # pytest shows it if the test fails
        commands = [answer.command for answer in answers.values()]
        assert all(commands)
        looked_at = [jobs[scenario] for scenario, repaired in OUTAGES.items() if repaired is None]
        versions = [job.get()["Version"] for job in looked_at]
        list(pool.map(lambda command: paste(world, command), commands))
    for scenario, repaired in OUTAGES.items():
        jobs[scenario].wait_for(repaired or {})
    assert [job.get()["Version"] for job in looked_at] == versions
    assert world.request("GET", "var/nomad/jobs/variable_changed").json()["Items"] == {"password": "wrong"}
    assert others.items() <= world.processes().items()


@pytest.fixture
def week(tmp_path):
    with ExitStack() as stack:
        yield Week(stack, tmp_path, tmp_path)


def test_each_step_of_a_post_mortem_does_what_it_says(week):
    if agents.release() < (1, 9):
        pytest.skip("snapshots have the keys of variables since Nomad 1.9")
    world = World(week.server.address, week.token, week.work)
    pasted = ("hotfix-var", "same-day", "paused", "pinned", "pinned-nightly", "crunch-nightly", "train", "at-risk")
    previewed = ("hotfix-item", "hotfix-policy", "collected")
    with snapkit.Backups(staged_week(week)) as backups:
        answers = {name: snapkit.why(name, backups) for name in (*pasted, *previewed, "crunch")}
    print(*answers.values(), sep="\n\n")
    starts = {name: week.starts(name) for name in answers}
    for name in (*pasted, *previewed):
        paste(world, answers[name].command.removesuffix(" --dry-run"))
    assert [week.starts(name) for name in ("crunch", "hotfix-item")] == [starts["crunch"], starts["hotfix-item"]]
    for name in ("crunch", "hotfix-item"):
        assert "with any change, for example to its meta block" in answers[name].advice
        week.job(name, top=week.jobs[name].get("top", {}) | {"Meta": {"again": "1"}})
    paste(world, answers["collected"].advice.split("`")[1])
    week.stop_allocations("at-risk")
    week.wait(lambda: week.get("job/pinned-nightly/summary")["Children"]["Pending"] == 0)
    week.launch("pinned-nightly")
    for name, count in starts.items():
        week.wait(lambda name=name, count=count: week.starts(name) > count)
