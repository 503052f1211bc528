"""A healthy backup shows one verdict, and no deletion from a table that has lost no record."""

from dataclasses import replace

import pytest

import snapkit
from tests.conftest import path_of
from tests.support import samples

pytestmark = pytest.mark.runs("always")


def deletions(source):
    findings = snapkit.verify(source).finding_list
    return {finding.place.removeprefix("table ") for finding in findings if finding.check == "state.deletion"}


@pytest.mark.runs("ci")
def test_a_cell_folds_the_notes():
    report = snapkit.verify(path_of("v2.0.5/thursday").read_bytes())
    visible, _, folded = report._repr_html_().partition("<details>")
    assert report.worst == "note"
    assert report.verdict in visible
    assert "<table" not in visible
    assert "state.deletion" in folded


@pytest.mark.runs("ci")
def test_a_copy_does_not_look_like_a_healthy_backup(tmp_path):
    snapkit.redact_snapshot(path_of("v2.0.5/thursday"), tmp_path / "copy.snap")
    visible = snapkit.verify(tmp_path / "copy.snap")._repr_html_().partition("<details>")[0]
    assert "archive.copy" in visible


@pytest.mark.runs("ci")
def test_the_notes_of_a_preflight_stay_visible():
    report = snapkit.verify(path_of("v2.0.5/thursday").read_bytes())
    visible = replace(report, levels=("preflight",))._repr_html_().partition("<details>")[0]
    assert "state.deletion" in visible


@pytest.mark.parametrize(
    ("indexes", "expected"),
    [
        ({"jobs": 9, "job_summary": 9, "evals": 9, "scaling_event": 9}, {"jobs", "job_summaries"}),
        ({"evals": 10, "scaling_event": 9}, {"evals"}),
        ({"job_summary": 9}, set()),
    ],
)
def test_an_index_that_rises_without_a_deletion_gives_no_note(indexes, expected):
    rows = [{"Key": key, "Value": value} for key, value in indexes.items()]
    assert deletions(samples.archive({"indexes": rows})) == expected


def index_warnings(source):
    return [finding.place for finding in snapkit.verify(source).finding_list if finding.check == "state.index-table"]


@pytest.mark.parametrize(
    ("jobs_row", "versions_row", "is_accused"),
    [(31, 34, False), (31, 36, False), (30, 34, True), (31, 31, True)],
    ids=["tagged", "an older version tagged later", "the row was lowered", "no tag explains the index"],
)
def test_only_a_tag_explains_a_job_above_its_index_row(jobs_row, versions_row, is_accused):
    job = {"Namespace": "default", "ID": "web", "CreateIndex": 31, "JobModifyIndex": 31, "ModifyIndex": 34}
    rows = [{"Key": "jobs", "Value": jobs_row}, {"Key": "job_version", "Value": versions_row}]
    archive = samples.archive({"jobs": [job], "indexes": rows})
    assert index_warnings(archive) == ["table indexes, jobs"] * is_accused


@pytest.mark.parametrize(("has_moved_keys", "expected"), [(True, set()), (False, {"root_key_meta"})])
def test_root_keys_that_an_upgrade_has_moved_are_not_called_deleted(has_moved_keys, expected):
    keys = [{"KeyID": "k", "CreateIndex": 9, "ModifyIndex": 9}] * has_moved_keys
    archive = samples.archive({"root_keys": keys, "indexes": [{"Key": "root_key_meta", "Value": 9}]})
    assert deletions(archive) == expected
