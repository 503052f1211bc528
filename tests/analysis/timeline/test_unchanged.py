"""The timeline reads a record again only if it may have changed."""

import snapkit
from snapkit.analysis.timeline import events, record_reader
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


def test_an_edit_that_keeps_the_index_and_the_length_is_read():
    assert "blocked" in last_update(snapshot("pending"), snapshot("blocked")).predicate


def test_an_unchanged_record_is_read_again_if_its_events_depend_on_another_one():
    job = {"Namespace": "shop", "ID": "web", "Version": 1, "CreateIndex": 2, "JobModifyIndex": 3, "ModifyIndex": 4}
    first_version = job | {"Version": 0, "JobModifyIndex": 2, "ModifyIndex": 2}
    source = {"Namespace": "shop", "JobID": "web", "Version": 0, "JobModifyIndex": 2}
    before = snapshot("pending", jobs=[job], job_versions=[first_version, job], job_submissions=[source])
    after = snapshot("pending", jobs=[job | {"ModifyIndex": 10**9}], job_versions=[job], job_submissions=[source])
    found = {(event.table, event.kind) for event in events.events_of([before, after], None)}
    assert ("", "state.restored") not in found
    assert {("job_versions", "job_version.changed"), ("job_submissions", "job.version")} <= found


def test_after_a_restore_the_same_index_can_be_another_write():
    before = snapshot("pending", namespaces=[{"Name": "n", "ModifyIndex": 8}])
    after = snapshot("blocked", namespaces=[{"Name": "n", "ModifyIndex": 6}])
    assert "blocked" in last_update(before, after).predicate


def test_the_mask_of_the_last_snapshot_counts():
    last = snapshot("pending", key="other")
    assert last_update(snapshot("pending"), last).mask is last.mask


def test_the_events_equal_those_of_reading_every_record(monkeypatch):
    days = ("monday", "tuesday", "wednesday", "thursday", "friday")
    week = [snapkit.open(path_of(f"v2.0.5/{day}")) for day in days]
    found = snapkit.timeline(*week)
    monkeypatch.setattr(record_reader, "_keeps_events", lambda _: False)
    assert found.equals(snapkit.timeline(*week))
