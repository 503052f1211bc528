"""The files that c201ed13 stored open, and its runs continue. The README beside them says how they were written."""

import json
import shutil
from pathlib import Path

import pytest

from snapkit.restore.restore import Plan, journal_html
from tests.cli import run

from .stored_files import plan_in, unpack

HERE = Path(__file__).parent


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.8.0/stored", tmp_path / "stored"))
    unpack("restores.tar.xz")


def test_a_plan_has_the_effect_on_each_job():
    jobs = {job.id: job for job in Plan.load("plan.json").jobs}
    states = {name: job.after for name, job in jobs.items()}
    assert states == {"clerk": "running", "db": "running", "newcomer": "absent", "steady": "running"}
    assert [disk.to_node for disk in jobs["db"].disks] == ["client-1"]


def test_a_plan_for_new_servers_opens():
    plan = Plan.load("plan-new-servers.json")
    assert plan.has_new_servers
    assert [job.id for job in plan.jobs if job.possible_disks] == ["db"]
    assert [job.id for job in plan.jobs if job.agent_restart] == ["clerk"]
    assert "night.snap" in str(plan)


def test_a_plan_can_be_applied(serve):
    served = serve("planned.snap", json.loads(Path("plan.json").read_bytes()))
    options = ("--accept", "preflight.data-lost", "--journal", "applied.jsonl", *served.options)
    ran = run("restore", "night.snap", "--apply", "plan.json", *options)
    assert served.uploads == 1, ran


@pytest.mark.parametrize("name", ["plan", "plan-new-servers"])
def test_a_new_plan_replaces_the_commands_for_sticky_data(serve, name):
    serve("planned.snap")
    commands = Path(f"{name}.disks.txt")
    commands.write_bytes(commands.read_bytes() + b"STALE\n")
    run("restore", "night.snap", "--plan", "-o", f"{name}.json", "--overwrite")
    assert b"STALE" not in commands.read_bytes()


def test_the_page_of_a_journal_has_the_end_of_the_wait():
    assert "tasks-stopped" in journal_html("restores/repaired/restore.jsonl")


@pytest.mark.parametrize("work", ["restores/waiting", "restores/repaired"])
def test_the_command_continues_a_restore_without_an_upload(serve, work):
    served = serve(f"{work}.snap", plan_in(work))
    ran = run("restore", "night.snap", "--resume", f"{work}/restore.jsonl", "--timeout", "0")
    assert (ran.status, served.uploads) == (0, 0), ran
