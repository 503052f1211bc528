"""A course that a learner began with an earlier release keeps its progress, and its answers stay correct."""

import json
import runpy
from pathlib import Path

import pytest

import snapkit
from snapkit import training
from snapkit.training import live
from snapkit.training.learner import PROGRESS, CourseFolder

from .stored_files import HERE, unpack, written_by

pytestmark = pytest.mark.usefixtures("stored")


@written_by("0.1.0-2")
def test_progress_in_the_course_opens(stored, monkeypatch):
    path = stored / "course" / PROGRESS
    assert CourseFolder(path.parent).progress() == json.loads(path.read_bytes())["exercises"]
    monkeypatch.chdir(path.parent)
    Path("files").mkdir()  # by which a copy of the course is recognised
    table = training.course().table
    assert table.loc[[1], ["Right", "Tries", "Hints", "State"]].to_numpy().tolist() == [[1, 1, 1, "begun"]]
    assert table.loc[2:, "Tries"].sum() == 0


@pytest.mark.slow
@written_by("0.9.0", "0.10.0")
def test_the_course_keeps_its_progress(monkeypatch):
    unpack("course.tar.xz")
    monkeypatch.chdir("course")
    training.prepare_training(".")
    tried = training.course().table.query("Tries > 0")
    assert tried[["Right", "Tries", "Hints", "State"]].values.tolist() == [[6, 7, 1, "done"], [1, 1, 0, "begun"]]


@pytest.mark.slow
@written_by("0.9.0")
def test_the_next_write_raises_the_format_of_a_course():
    unpack("course.tar.xz")
    path = Path("course", PROGRESS)
    released = json.loads(path.read_bytes())
    course = CourseFolder(path.parent)
    with course.entry("broken-backups"):
        pass
    assert json.loads(path.read_bytes()) == released | {"version": 2}
    assert course.progress() == released["exercises"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "number"),
    [*[("0.9.0", number) for number in range(1, 7)], ("0.10.0", 2), ("0.10.0", 6)],  # 0.10.0 changed only these two
)
def test_the_answers_in_a_released_course_stay_correct(monkeypatch, release, number):
    unpack("course.tar.xz")
    monkeypatch.chdir("course")
    monkeypatch.setattr(live, "LEADERLESS", 1.0)
    Path("progress.json").unlink()
    training.prepare_training(".")
    values = runpy.run_path(str(HERE / release / "course" / f"exercise_{number}.py"))
    exercise = values.get("exercise") or values["drill"]
    if release == "0.9.0" and "drill" in values:  # That release let a learner win while the jobs were down.
        assert not exercise.solved
        journal = exercise.folder / "restore.journal"
        snapkit.resume_restore(values["client"], journal, restart_lost=True, token_after=values["after"])
        exercise.check("b")
    assert exercise.solved
    if hasattr(exercise, "stop"):
        exercise.stop()
