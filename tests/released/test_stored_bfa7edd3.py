"""The files that bfa7edd3 stored open, and its runs continue. The README beside them says how they were written."""

import json
import runpy
import shutil
import sys
from pathlib import Path

import pytest

import snapkit
from snapkit import training
from snapkit.restore.restore import Plan
from snapkit.training import live
from snapkit.training.learner import PROGRESS, CourseFolder
from tests.cli import run

from .stored_files import plan_in, unpack

HERE = Path(__file__).parent

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.9.0/stored", tmp_path / "stored"))


def test_a_plan_can_be_applied(serve):
    served = serve("planned.snap", json.loads(Path("plan.json").read_bytes()))
    options = ("--accept", "preflight.data-lost", "--journal", "applied.jsonl", *served.options)
    ran = run("restore", "night.snap", "--apply", "plan.json", *options)
    assert served.uploads == 1, ran


def test_a_plan_for_new_servers_has_its_absent_clients_and_relocations():
    plan = Plan.load("plan-new-servers.json")
    assert plan.live["absent_clients"] == ["client-1", "client-2"]
    [db] = [job for job in plan.jobs if job.id == "db"]
    assert [(move.kind, *move.nodes) for move in db.relocations if move.leaves_data] == [("placed", "client-3")]
    assert "night.snap" in str(plan)


@pytest.mark.parametrize("name", ["plan", "plan-new-servers"])
def test_a_new_plan_replaces_the_commands_for_sticky_data(serve, name):
    serve("planned.snap")
    commands = Path(f"{name}.disks.txt")
    commands.write_bytes(commands.read_bytes() + b"STALE\n")
    run("restore", "night.snap", "--plan", "-o", f"{name}.json", "--overwrite")
    assert b"STALE" not in commands.read_bytes()


def test_the_script_for_sticky_data_finds_the_keys_that_it_reads():
    allocations = json.loads(run("show", "night.snap", "allocs", "--json").out)
    running = [alloc for alloc in allocations if (alloc["DesiredStatus"], alloc["ClientStatus"]) == ("run", "running")]
    assert sorted(alloc["Name"] for alloc in running) == ["clerk.clerk[0]", "db.db[0]", "steady.steady[0]"]
    for key in ("ID", "Namespace", "NodeID", "NodeName", "CreateIndex"):
        assert all(alloc[key] for alloc in running), key


def test_a_prompted_restore_continues_without_an_upload(serve):
    unpack("restores.tar.xz")
    served = serve("restores/prompted.snap", plan_in("restores/prompted"))
    ran = run("restore", "night.snap", "--resume", "restores/prompted/restore.jsonl", "--timeout", "0")
    assert (ran.status, served.uploads) == (0, 0), ran


@pytest.mark.parametrize(("name", "answer"), [("interrupted", "lock out {id}"), ("finished", "same leak")])
def test_the_released_runbook_continues_its_lock_out(monkeypatch, name, answer):
    unpack("lock-outs.tar.xz")
    work = Path("lock-outs", name).absolute()
    before = json.loads((work / "lock-out.json").read_bytes())
    old_secret = (work / "management-token").read_text().strip()
    confirm = before["cluster_id"][:8]
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda prompt: answer.format(id=confirm))
    parameters, *steps = json.loads((HERE / "0.9.0/notebooks.json").read_bytes())["runbooks/lost-token"]

    with snapkit.serve(f"{work}.snap", version="1.11.3") as cluster:
        values = {"display": repr}
        exec(parameters, values)
        values.update(address=cluster.address, confirm=confirm, work=str(work))
        values.update(leaked="management", baseline="night.snap")
        for step in steps:
            exec(step, values)
        secret = (work / "management-token").read_text().strip()
        tokens = snapkit.Client(cluster.address, token=secret).get("/v1/acl/tokens").value

    after = json.loads((work / "lock-out.json").read_bytes())
    assert after["run"] == before["run"]
    assert after["finished"]
    assert len(tokens) == 1
    assert (secret == old_secret) == (name == "finished")


def test_a_store_with_cached_jobs_at_risk_reports_them():
    unpack("fleet.tar.xz")
    assert json.loads(Path("fleet/jobs-at-risk.json").read_bytes())["schema"] == "snapkit.jobs-at-risk/1"
    result = json.loads(run("fleet", "check", "planned.snap", "--store", "fleet", "--json").out)
    assert result["errors"] == []
    assert list(result["would_not_start_again"].values()) == [["default/racked"]]


def test_the_course_keeps_its_progress(monkeypatch):
    unpack("course.tar.xz")
    monkeypatch.chdir("course")
    training.prepare_training(".")
    tried = training.course().table.query("Tries > 0")
    assert tried[["Right", "Tries", "Hints", "State"]].values.tolist() == [[6, 7, 1, "done"], [1, 1, 0, "begun"]]


def test_the_next_write_raises_the_format_of_a_course():
    unpack("course.tar.xz")
    path = Path("course", PROGRESS)
    released = json.loads(path.read_bytes())
    course = CourseFolder(path.parent)
    with course.entry("broken-backups"):
        pass
    assert json.loads(path.read_bytes()) == released | {"version": 2}
    assert course.progress() == released["exercises"]


@pytest.mark.parametrize("number", range(1, 7))
def test_the_answers_in_a_released_course_stay_correct(monkeypatch, number):
    unpack("course.tar.xz")
    monkeypatch.chdir("course")
    monkeypatch.setattr(live, "LEADERLESS", 1.0)
    Path("progress.json").unlink()
    training.prepare_training(".")
    values = runpy.run_path(str(HERE / "0.9.0/course" / f"exercise_{number}.py"))
    exercise = values.get("exercise") or values["drill"]
    if "drill" in values:  # That release let a learner win while the jobs were down.
        assert not exercise.solved
        journal = exercise.folder / "restore.journal"
        snapkit.resume_restore(values["client"], journal, restart_lost=True, token_after=values["after"])
        exercise.check("b")
    assert exercise.solved
    if hasattr(exercise, "stop"):
        exercise.stop()
