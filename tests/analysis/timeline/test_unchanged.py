"""The timeline reads a record again only if it may have changed."""

import pytest

import snapkit
from snapkit.analysis.timeline import events
from tests.conftest import path_of
from tests.support import samples


def snapshot(status, index=9, key="same", **tables):
    evaluation = {"ID": "e", "CreateIndex": 5, "ModifyIndex": index, "Status": status}
    return snapkit.open(samples.archive({"evals": [evaluation], **tables}), key=key)


def last_update(*snapshots):
    return [event for event in events.events_of(snapshots, None) if event.kind == "eval.changed"][-1]


def test_a_record_with_another_index_or_length_is_read_again():
    assert "blocked" in last_update(snapshot("pending"), snapshot("blocked", index=10)).predicate
    assert "complete" in last_update(snapshot("pending"), snapshot("complete")).predicate


def test_after_a_restore_the_same_index_can_be_another_write():
    before = snapshot("pending", namespaces=[{"Name": "n", "ModifyIndex": 8}])
    after = snapshot("blocked", namespaces=[{"Name": "n", "ModifyIndex": 6}])
    assert "blocked" in last_update(before, after).predicate


def test_the_mask_of_the_last_snapshot_counts():
    last = snapshot("pending", key="other")
    assert last_update(snapshot("pending"), last).mask is last.mask


@pytest.mark.slow
def test_the_events_equal_those_of_reading_every_record(monkeypatch):
    days = ("monday", "tuesday", "wednesday", "thursday", "friday")
    week = [snapkit.open(path_of(f"v2.0.5/{day}")) for day in days]
    found = snapkit.timeline(*week)
    monkeypatch.setattr(events, "_unchanged", lambda *_: set())
    assert found.equals(snapkit.timeline(*week))
