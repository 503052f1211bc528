"""`why()` on the outages that `stage_busy.py` recorded among daily releases and node replacements."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path

import pytest

import snapkit

BUSY = Path(__file__).parent / "busy"
CAUSES = json.loads((BUSY / "causes.json").read_text("utf-8"))


@pytest.fixture(scope="module")
def explain():
    snapshots = [snapkit.open(path) for path in sorted(BUSY.glob("day*.snap"))]
    yield cache(lambda job, days=4, **options: snapkit.why(job, *snapshots[:days], **options))
    for snapshot in snapshots:
        snapshot.close()


def roles(explanation):
    return [change.role for change in explanation.changes]


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("days", [4, 5], ids=["with its allocations", "after a garbage collection"])
def test_each_cause_comes_first_and_no_harmless_change_is_blamed(explain, days):
    for job, cause in CAUSES.items():
        explanation = explain(job, days)
        if cause is None:
            assert set(roles(explanation)) <= {"trigger"}, job
            continue
        table, key, index = cause
        first = explanation.to_frame().iloc[0]
        assert first.Dependency.startswith(("cause", "likely cause")), job
        assert (first.Table, list(first.Key) if key else []) == (table, key), job
        assert index in (None, first["Index"]), job


def test_a_replacement_is_one_row_that_says_how_the_new_nodes_differ(explain):
    [change] = explain("large").changes
    assert (change.role, change.summary) == ("cause", "removed node f")
    assert "2 nodes were replaced" in change.link
    assert "1,000 MB of memory instead of 2,000 MB" in change.link


def test_a_replacement_that_only_exposed_a_failure_is_the_trigger(explain):
    assert roles(explain("moved-outside")) == ["trigger"]


def test_a_job_that_survived_the_replacements_has_no_row(explain):
    for job, days in (("fine", 4), ("logs", 3), ("large", 3)):
        assert explain(job, days).works
        assert not explain(job, days).changes


def test_metadata_is_masked_unless_a_constraint_refers_to_it(explain):
    assert "meta.logs=yes" in explain("logs").changes[0].link
    assert "meta.endpoint=2" not in explain("interpolating").to_text()
    assert "meta.endpoint=2 instead of 1" in explain("interpolating", reveal=True).changes[0].link


def test_routine_releases_are_one_row_and_one_line_for_each_reason(explain):
    explanation = explain("bad-release")
    assert roles(explanation) == ["likely cause"]
    reasons = [note.partition(", which ")[2] for note in explanation.notes if note.startswith("Unlikely")]
    assert len(reasons) == len(set(reasons)) > 0


def test_an_earlier_snapshot_has_the_first_failure(explain):
    answer = explain("bad-release", 5).to_json()
    assert answer["first_failed"].endswith("day3.snap")
    assert "code 1" in answer["evidence"]


@pytest.mark.parametrize(
    ("job", "command"),
    [
        ("check", "nomad job revert -namespace=default check 4"),
        (
            "grown",
            "nomad job history -p -namespace=default grown",
        ),  # a revert would undo a release that runs  # Nomad refuses to scale during its deployment
        ("hung", "nomad alloc logs -stderr -namespace=default "),
        ("large", "nomad node status -verbose "),
        ("outside", "nomad alloc logs -stderr -namespace=default "),
        ("bad-rotation", "snapkit recover "),
    ],
)
def test_the_answer_ends_with_a_command_that_fits(explain, job, command):
    assert explain(job).notes[-1].startswith(command)


def test_the_place_is_that_of_the_cause_or_of_the_job(explain):
    assert explain("bad-rotation").place == "variables/default/nomad/jobs/bad-rotation"
    assert explain("outside").place == "jobs/default/outside"
