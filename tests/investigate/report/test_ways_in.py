"""The report's list of the other ways in tells tokens apart by their IDs."""

import snapkit
from snapkit.analysis.actions import Series
from snapkit.investigate.report.facts import gather_facts
from snapkit.investigate.report.ways_in import lock_out_of, other_ways_in
from tests.investigate.triage.builders import snapshots, token


def ways_in(*steps):
    incident = gather_facts(Series(map(snapkit.open, snapshots(*steps))), None)
    return [name for name, _ in other_ways_in(incident, lock_out_of(incident))]


def test_a_token_to_review_has_its_id():
    assert ways_in(token("old", "look", Name="ana"), token("new", "look", Name="ana")) == ["token ana (new)"]


def test_repeated_logins_share_a_line():
    logins = [token(accessor, "look", Name="ana") for accessor in ("first", "second")]
    assert ways_in([], logins) == ["tokens ana (first), ana (second)"]
