"""A series is read without its damaged backups. The answer is that of the others, names the files, and fails."""

import json
import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit.errors import ArchiveError, IncompleteError
from tests.cli import run
from tests.conftest import DATA

pytestmark = pytest.mark.filterwarnings("ignore::snapkit.snapshot.series_arguments.SeriesWarning")

DAMAGE = {
    "truncated": lambda content: content[:3000],
    "empty": lambda _: b"",
    "an error message": lambda _: b"Permission denied\n",
    "a flipped bit": lambda content: content[:-900] + bytes([content[-900] ^ 1]) + content[-899:],
}


@pytest.fixture(autouse=True)
def _week(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(DATA / "nightly/outage", "d", ignore=shutil.ignore_patterns("*.md", "*.json"))


def damage(day, kind="truncated"):
    file = Path(f"d/{day}.snap")
    file.write_bytes(DAMAGE[kind](file.read_bytes()))
    return file


@pytest.mark.parametrize(
    ("command", "day", "kind"),
    [
        pytest.param("why search d", "tuesday", "truncated", marks=pytest.mark.runs("always")),
        ("why search d", "monday", "empty"),
        ("why d --json", "friday", "a flipped bit"),
        ("timeline d", "friday", "empty"),
        ("timeline d/*.snap", "monday", "an error message"),
        ("history jobs/default/search d", "wednesday", "truncated"),
        ("diff d", "monday", "truncated"),
        ("diff d --all", "friday", "an error message"),
    ],
)
def test_a_command_answers_from_the_others_and_fails(command, day, kind):
    file = damage(day, kind)
    ran = run(*command.split())
    file.unlink()
    without = run(*command.split())
    assert (ran.out, ran.status) == (without.out, 2)
    assert ran.out
    assert f"Not read: {file}. It is damaged. " in ran.err


def test_triage_has_the_findings_of_the_others():
    file = damage("tuesday", "a flipped bit")
    ran = run("triage", "d", "--json")
    file.unlink()
    messages = [[row["Message"] for row in json.loads(each.out)] for each in (ran, run("triage", "d", "--json"))]
    assert (ran.status, len(messages[0]), messages[0]) == (2, 2, messages[1])


def test_a_failed_save_with_another_suffix_counts_too():
    for number, file in enumerate(sorted(Path("d").iterdir())):
        file.rename(f"d/nomad-110{number}.tgz")
    assert run("timeline", "d").status == 0
    Path("d/nomad-1109.tgz").touch()
    ran = run("timeline", "d")
    assert (ran.status, bool(ran.out), "Not read: d/nomad-1109.tgz. It is damaged" in ran.err) == (2, True, True)


CALLS = {
    "why": lambda: snapkit.why("search", "d"),
    "timeline": lambda: snapkit.timeline("d"),
    "history": lambda: snapkit.history("jobs/default/search", "d"),
    "rotation_list": lambda: snapkit.rotation_list("d"),
}


@pytest.mark.parametrize("name", CALLS)
def test_python_raises_with_the_same_answer(name):
    file = damage("tuesday")
    with pytest.raises(IncompleteError, match=r"d/tuesday\.snap\. It is damaged") as raised:
        CALLS[name]()
    file.unlink()
    assert repr(raised.value.partial) == repr(CALLS[name]())


@pytest.mark.runs("always")
def test_triage_does_not_pass():
    damage("monday", "empty")
    with pytest.raises(IncompleteError) as raised:
        snapkit.triage("d")
    assert (raised.value.partial.ok, len(raised.value.partial.snapshots)) == (False, 4)
    assert "monday.snap" in raised.value.partial.unread[0]


def test_there_is_no_answer_without_enough_intact_files():
    file = damage("tuesday")
    for arguments in (
        ["diff", "d/monday.snap", file],
        ["timeline", file],
        ["timeline", "d/monday.snap", "d/typo.snap"],
    ):
        ran = run(*map(str, arguments))
        assert (ran.status, ran.out) == (2, "")
    with pytest.raises(ArchiveError):
        snapkit.timeline(file)
