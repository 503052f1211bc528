"""`why` without a job, and with copies among its files."""

import json
import shutil
from pathlib import Path

import pytest

import snapkit
from tests.cli import run
from tests.conftest import DATA

OUTAGE = DATA / "nightly/outage"
INTRUSION = DATA / "nightly/intrusion"
DOWN = ["default/checkout", "default/search", "default/storefront"]


@pytest.fixture(autouse=True)
def backups(tmp_path, monkeypatch):
    """The directories `old` and `search` have an earlier backup, and `new` has the outage."""
    monkeypatch.chdir(tmp_path)
    for folder, day in (("old", "wednesday"), ("search", "wednesday"), ("new", "friday")):
        Path(folder).mkdir()
        shutil.copy(OUTAGE / f"{day}.snap", folder)


@pytest.mark.parametrize(
    "arguments", ["new", "new/*.snap", "old/wednesday.snap new/friday.snap", "old new", "search/ new", "old/w* new"]
)
def test_files_alone_explain_the_worst_job(arguments):
    ran = run("why", *arguments.split(), "--json")
    answer = json.loads(ran.out)
    assert (ran.status, answer["job"]) == (1, DOWN[0])
    assert len(answer["snapshots"]) == len(arguments.split())
    assert [job["job"] for job in answer["survey"]["jobs"] if job["label"] == "down"] == DOWN


def test_the_other_jobs_are_listed_up_to_a_limit(monkeypatch):
    answer = snapkit.why(None, "new")
    for shown in (answer.to_text(), answer._repr_html_()):
        assert all(job in shown for job in DOWN)
    monkeypatch.setattr("snapkit.investigate.why.unhealthy_jobs.MAX_OTHERS", 1)
    assert DOWN[2] not in answer.to_text()
    assert "1 of the 2 other jobs" in answer.to_text()


def test_a_job_goes_before_a_directory_of_its_name():
    answer = json.loads(run("why", "search", "new", "--json").out)
    assert (answer["job"], len(answer["snapshots"])) == ("default/search", 1)
    assert "survey" not in answer


def test_no_healthy_job_is_explained():
    ran = run("why", OUTAGE / "monday.snap")
    assert ran.status == 0
    assert ran.out.startswith("No job is down")
    assert "default/" not in ran.out + snapkit.why(None, OUTAGE / "monday.snap")._repr_html_()


@pytest.mark.parametrize(
    ("arguments", "error"),
    [("", "No snapshot"), ("checkout", "Name the backups"), ("chekout new", DOWN[0]), ("a.snap new", "can't be read")],
)
def test_a_wrong_argument_is_one_error(arguments, error):
    ran = run("why", *arguments.split())
    assert (ran.status, ran.out) == (2, "")
    assert error in ran.err


def test_a_redacted_copy_is_never_recovered_from():
    original, after = INTRUSION / "thursday.snap", INTRUSION / "friday.snap"
    snapkit.redact_snapshot(original, "shared.snap")
    for earlier in (("shared.snap", original), (original, "shared.snap")):
        answer = snapkit.why("payments", *earlier, after)
        assert "thursday.snap" in answer.command
        assert len(answer.moments) == 2
    answer = snapkit.why("payments", "shared.snap", after)
    assert answer.command == ""
    assert "original" in answer.advice
