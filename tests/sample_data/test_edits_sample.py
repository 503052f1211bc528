"""The snapshots in data/edits have what data/README.md says, and belong to the recorded diffs."""

import json

import pytest

import snapkit
from tests.conftest import ORACLES, path_of
from tests.tools.edits_sample import EDITS, JOBS, edited

SIDES = ("edits/before", "edits/after")


@pytest.mark.parametrize("name", SIDES)
def test_the_snapshots_are_intact(name):
    assert set(snapkit.verify(path_of(name)).findings.Check) <= {"archive.mode"}


def test_the_snapshots_have_the_job_files_of_the_recording_program(opened):
    submissions = opened("edits/after").objects("job_submissions", reveal=True)
    stored = {(each["JobID"], each["Version"]): each["Source"] for each in submissions}
    first = {(name, 0): text for name, text in JOBS.items()}
    second = {(name, 1): edited(name) for name in EDITS}
    assert stored == first | second


def test_each_edited_job_has_a_recorded_diff(opened):
    before, after = ({job["ID"]: job["Version"] for job in opened(name).objects("jobs")} for name in SIDES)
    assert before == dict.fromkeys(JOBS, 0)
    assert after == before | dict.fromkeys(EDITS, 1)
    diffs = json.loads((ORACLES / "edits" / "diffs.json").read_text(encoding="utf-8"))
    assert {name: diff["Type"] for name, diff in diffs.items()} == dict.fromkeys(EDITS, "Edited")
