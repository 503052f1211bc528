"""The files that d3273888 stored open, and its runs continue. The README beside them says how they were written."""

import csv
import json
import runpy
import shutil
import sys
from pathlib import Path

import pytest

import snapkit
from snapkit import training
from snapkit.training import live
from tests.cli import run

from .stored_files import plan_in, unpack

HERE = Path(__file__).parent

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.10.0/stored", tmp_path / "stored"))


def test_a_restore_takes_over_the_list_of_saved_disks(serve):
    unpack("restores.tar.xz")
    plan = Path("restores/saved/plan.json")
    served = serve("restores/saved.snap", json.loads(plan.read_bytes()))
    journal = Path("restores/saved/new.jsonl")
    options = ("--accept", "preflight.data-lost", "--journal", journal, *served.options)
    ran = run("restore", "night.snap", "--apply", plan, *options)
    assert served.uploads == 1, ran
    entries = map(json.loads, journal.read_text().splitlines())
    *_, saved = (entry["about"] for entry in entries if entry["step"] == "saved-disks")
    disks = [(name, source[:8], target[:8]) for _, name, _, source, _, target in saved["disks"]]
    assert disks == [("db.db[0]", "1337151b", "e9d14de8")]


@pytest.mark.parametrize(
    ("name", "status", "script"),
    [("uploaded", "restored", "plan.disks.txt"), ("undone", "rolled back", "restore-rollback.disks.txt")],
)
def test_a_replica_still_waits_for_its_saved_disk(serve, name, status, script):
    unpack("restores.tar.xz")
    served = serve(f"restores/{name}.snap", plan_in(f"restores/{name}"))
    ran = run("restore", "night.snap", "--resume", f"restores/{name}/restore.jsonl", "--timeout", "0", "--json")
    assert (json.loads(ran.out)["Status"], served.uploads) == (status, 0), ran
    assert f"{script} put-back" in ran.out + ran.err


def test_a_rollback_needs_another_save_of_a_disk_that_was_saved_once(serve):
    unpack("restores.tar.xz")
    served = serve("restores/finished.snap", plan_in("restores/finished"))
    ran = run("restore", "night.snap", "--rollback", "restores/finished/restore.jsonl", *served.options, "--json")
    assert (ran.status, served.uploads) == (1, 0), ran
    assert "restore-rollback.disks.txt save" in ran.out + ran.err


def test_a_plan_for_new_servers_can_be_applied(serve):
    served = serve("new-server.snap", json.loads(Path("plan-new-servers.json").read_bytes()))
    ran = run("restore", "night.snap", "--apply", "plan-new-servers.json", "--journal", "new.jsonl", *served.options)
    assert served.uploads == 1, ran


@pytest.mark.parametrize(("name", "created"), [("interrupted", 1), ("finished", 0)])
def test_the_way_back_creates_each_token_once(monkeypatch, name, created):
    unpack("lock-outs.tar.xz")
    work = Path("lock-outs", name).absolute()
    record = json.loads((work / "lock-out.json").read_bytes())
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda prompt: "same leak")
    parameters, *steps = json.loads((HERE / "0.10.0/notebooks.json").read_bytes())["runbooks/lost-token"]

    with snapkit.serve(f"{work}.snap", version="1.11.3") as cluster:
        client = snapkit.Client(cluster.address, token=(work / "management-token").read_text().strip())
        before = {token["AccessorID"] for token in client.get("/v1/acl/tokens").value}
        values = {"display": repr}
        exec(parameters, values)
        values.update(address=cluster.address, confirm=record["cluster_id"][:8], work=str(work))
        values.update(leaked="management", baseline="night.snap")
        for step in steps:
            exec(step, values)
        after = {token["AccessorID"] for token in client.get("/v1/acl/tokens").value}
        rows = csv.DictReader((work / "new-tokens.tsv").read_text().splitlines(), delimiter="\t")
        clients = [snapkit.Client(cluster.address, token=row["SecretID"]) for row in rows]
        working = sorted(each.get("/v1/acl/token/self").value["Name"] for each in clients)

    assert json.loads((work / "lock-out.json").read_bytes())["run"] == record["run"]
    assert (len(before - after), len(after - before)) == (0, created)
    assert working == ["Bootstrap Token", "ci"]


def test_a_store_remembers_when_a_frozen_state_was_first_saved():
    unpack("frozen.tar.xz")
    options = ("--store", "frozen/store", "--now", "2026-12-29T12:50Z", "--max-age", "30m", "--json")
    result = json.loads(run("fleet", "check", "frozen/*.snap", *options).out)
    assert [cluster["age_seconds"] for cluster in result["clusters"]] == [3869]
    assert [problem["kind"] for problem in result["problems"]] == ["too-old"]


def test_the_course_keeps_its_progress(monkeypatch):
    unpack("course.tar.xz")
    monkeypatch.chdir("course")
    training.prepare_training(".")
    tried = training.course().table.query("Tries > 0")
    assert tried[["Right", "Tries", "Hints", "State"]].values.tolist() == [[6, 7, 1, "done"], [1, 1, 0, "begun"]]


@pytest.mark.parametrize("number", [2, 6])  # The other solutions are those of bfa7edd3.
def test_the_answers_in_a_released_course_stay_correct(monkeypatch, number):
    unpack("course.tar.xz")
    monkeypatch.chdir("course")
    monkeypatch.setattr(live, "LEADERLESS", 1.0)
    Path("progress.json").unlink()
    training.prepare_training(".")
    values = runpy.run_path(str(HERE / "0.10.0/course" / f"exercise_{number}.py"))
    exercise = values.get("exercise") or values["drill"]
    assert exercise.solved
    if hasattr(exercise, "stop"):
        exercise.stop()
