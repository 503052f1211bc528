"""The first mistakes of an investigator get an answer that names the next step."""

import lzma
import re
import shutil
from pathlib import Path

import pytest

import snapkit
from tests.conftest import DATA, ROOT, path_of

from . import run
from .conftest import named


@pytest.fixture(autouse=True)
def evidence(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(path_of("v2.0.5/wednesday"), "a.snap")
    shutil.copy(DATA / "who-did-it/server/raft/raft.db", ".")
    Path("raft.db.xz").write_bytes(lzma.compress(Path("raft.db").read_bytes(), preset=0))
    Path("iocs.txt").write_text("stratum\n")


@pytest.mark.parametrize(
    ("typed", "hint"),
    [
        ("search a.snap stratum[.]example", "defanged"),
        ("search -f iocs.txt a.snap", "snapkit.Backups"),
        ("search a.snap iocs.txt", "snapkit.Backups"),
        ("export a.snap out --redact", "`snapkit redact`"),
        ("sanitize a.snap b.snap", "`snapkit redact a.snap b.snap`"),
        ("diff a.snap a.snap --job web", "`snapkit history jobs/"),
        ("show a.snap jobs --format csv", "`snapkit export "),
        ("prune backups", "`snapkit fleet check DIR --keep "),
        ("fleet prune backups", "`snapkit fleet check DIR --keep "),
        ("save --keep 7", "`snapkit fleet check DIR --keep "),
        ("hash a.snap", "`snapkit verify --evidence LOG a.snap`"),
        ("search raft.db stratum", "`--log`"),
        ("timeline raft.db.xz", "Unpack a Raft log first"),
    ],
)
def test_a_command_names_the_next_step(typed, hint):
    assert hint in run(*typed.split()).err


def test_the_advice_of_growth_chart_makes_its_input():
    shutil.copytree(DATA / "nightly/intrusion", "backups")
    with pytest.raises(snapkit.SnapshotError) as refusal:
        snapkit.growth_chart("backups")
    sizes = eval(refusal.value.advice.split("`")[1])
    assert len(sizes) == 5
    assert "allocs" in snapkit.growth_chart(sizes).to_frame()


def test_python_names_backups_for_a_directory_and_for_a_list():
    with pytest.raises(snapkit.SnapshotError, match=r"snapkit\.Backups"):
        snapkit.open(DATA / "nightly/intrusion")
    with snapkit.open("a.snap") as snapshot, pytest.raises(snapkit.SnapshotError, match=r"snapkit\.Backups"):
        snapshot.search(["a", "b"])


def test_an_unpacked_snapshot_is_not_taken_for_the_state_of_a_server(monkeypatch):
    snapkit.unpack("a.snap", "unpacked")
    with named("v2.0.5/monday", monkeypatch):
        plan = " ".join(run("restore", "unpacked", "--plan").out.split())
    assert "This is an unpacked snapshot." in plan
    assert "snapkit export DIR OUT.snap --archive" in plan
    ran = run("export", "unpacked", "out.snap", "--archive")
    assert (ran.status, ran.err) == (0, "")
    assert "Newer writes" in run("export", DATA / "who-did-it/server", "server.snap", "--archive").err


def test_the_period_in_the_manual_keeps_the_actions_without_a_time(monkeypatch):
    monkeypatch.chdir(ROOT)
    section = re.search(r"## Select a period\n(.*?)\n## ", Path("docs/api.md").read_text("utf-8"), re.DOTALL)
    *statements, result = re.findall(r"^>>> (.*)", section[1], re.MULTILINE)
    names = {"actions": snapkit.actions("data/nightly/outage")}
    exec("\n".join(statements), names)
    rows = eval(result, names)
    assert (len(rows), rows.Time.isna().sum()) == (3, 2)
