"""What holds for the text of every explanation."""

import re
from datetime import UTC, datetime

import pytest

from snapkit.analysis.actions import Series
from snapkit.investigate.why import explain
from snapkit.investigate.why.health_history import Moment, history_rows
from snapkit.investigate.why.series import SnapshotSeries
from tests.cli import run
from tests.conftest import DATA
from tests.investigate.why.recorded_outages import CAUSES


@pytest.fixture(scope="module")
def explanations(days):
    series = SnapshotSeries(Series(days), reveal=False, whole_ledger=True)
    keys = [key for key in series.latest.jobs if key[1] in CAUSES or "/".join(key) in CAUSES]
    assert len(keys) > 20
    return [explain(series, key) for key in keys]


def test_a_link_is_a_sentence_that_names_the_job(explanations):
    for explanation in explanations:
        for change in explanation.changes:
            assert f"job {explanation.job.removeprefix('default/')}" in change.link.lower()
            assert change.link[0].isupper()
            assert change.link.endswith(".")
        assert not re.search(r"\b[Tt]his (job|node|version|change|policy|variable)\b", explanation.to_text())


def test_the_reason_and_the_symptom_stand_once(explanations):
    for explanation in explanations:
        text, cause = explanation.to_text().lower(), explanation.cause
        assert text.count(explanation.moments[-1].why.lower()) <= 1
        if cause is not None and cause.reason != cause.headline:
            assert text.count(cause.reason.lower()) == 1


def test_a_down_job_has_no_other_state_on_any_screen():
    week = DATA / "nightly/outage"
    for command in (("why", week), ("overview", week / "friday.snap"), ("show", week / "friday.snap", "jobs")):
        text = run(*command).out
        assert re.search(r"down .*storefront|storefront .*down", text)
        assert not re.search("recovering|failing|waiting", text)


@pytest.mark.parametrize(
    ("states", "last_worked", "first_failed", "labels"),
    [
        ("failed", None, 0, ["Snapshot"]),
        ("failed failed", None, 0, ["Already failed", "Still failed"]),
        ("healthy failed", 0, 1, ["Last worked", "First failed"]),
        ("healthy failed failed", 0, 1, ["Last worked", "First failed", "Still failed"]),
        ("healthy degraded failed", 0, 1, ["Last worked", "First degraded", "Newest snapshot", "History"]),
        ("healthy absent absent", 0, None, ["Last worked", "Newest snapshot", "History"]),
        ("failed healthy failed", 1, 2, ["Last worked", "Failed again", "History"]),
        ("failed healthy", 1, None, ["Newest snapshot", "History"]),
    ],
)
def test_the_history_is_shown_if_it_adds_a_fact(states, last_worked, first_failed, labels):
    time = datetime(2026, 1, 1, tzinfo=UTC)
    moments = {day: Moment(f"{day}.snap", time, state, "") for day, state in enumerate(states.split())}
    rows = history_rows(list(moments.values()), moments.get(last_worked), moments.get(first_failed), "")
    assert [label for label, _ in rows] == labels


def test_the_history_has_times_in_place_of_file_names():
    states = ["absent", "failed", "failed", "failed", "healthy"]
    moments = [Moment("x.snap", datetime(2026, 1, day, tzinfo=UTC), state, "") for day, state in enumerate(states, 1)]
    assert dict(history_rows(moments, moments[-1], None, ""))["History"] == [
        "not registered in the snapshot of 2026-01-01 00:00:00 UTC",
        "failed in 3 snapshots, 2026-01-02 00:00:00 to 2026-01-04 00:00:00 UTC",
        "healthy in the snapshot of 2026-01-05 00:00:00 UTC",
    ]
