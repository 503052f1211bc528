"""`history()` lists every version of an object, from snapshots, a Raft log, or both."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.analysis.actions import Series, find_actions, jobs
from snapkit.analysis.actions.selection import Selection
from snapkit.analysis.timeline import timeline
from snapkit.errors import NotInSnapshotError, SnapshotError
from tests._internal.raftlog.servers import data_directory, snapshot_path, tokens
from tests.conftest import path_of
from tests.support import samples

WEEK = [path_of(f"v2.0.5/{day}") for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]


def versions(name: str, *snapshots: Any, **options: Any) -> list[dict[Any, Any]]:
    return snapkit.history(name, *snapshots, **options).to_frame().to_dict("records")


def test_each_version_has_its_author_and_changes() -> None:
    first, release, scaled, last = versions("jobs/shop/web", *WEEK)
    assert (first["Changes"], first["Token"]) == ([], "Bootstrap Token")
    assert [change["Path"] for change in release["Changes"]] == [
        'TaskGroups["front"].Count',
        'TaskGroups["front"].Tasks["server"].Env.IMAGE',
    ]
    (count,) = scaled["Changes"]
    assert (count["Before"], count["After"], scaled["Action"]) == (1, 5, "scaled")
    assert last["Summary"] == "registered job shop/web: version 3"
    days = [tuple(Path(version[side]).stem for side in ("Earlier", "Later")) for version in (first, release, last)]
    assert days == [("", "monday"), ("monday", "tuesday"), ("thursday", "friday")]


def test_dispatched_runs_belong_to_their_job_and_show_their_payload() -> None:
    *_, late = versions("jobs/batch/encode", *WEEK, reveal=True)
    assert {change["Path"]: change["After"] for change in late["Changes"]} == {
        "Payload": "late show",
        "Meta.title": "film-late",
    }
    assert "late show" not in str(versions("jobs/batch/encode", *WEEK))
    assert [run["Action"] for run in versions("jobs/batch/nightly-report", *WEEK)] == ["registered", "launched"]


def test_reveal_shows_what_a_new_job_runs() -> None:
    address = "stratum.example.invalid:3333"
    (shown, _), (hidden, _) = (snapkit.history("jobs/default/metrics-agent", *WEEK, reveal=reveal).to_frame()["Changes"]
                               for reveal in (True, False))  # fmt: skip
    assert [(change["Path"].rpartition(".")[2], change["After"]) for change in shown] == [("POOL", address)]
    assert hidden == []
    for reveal in (True, False):
        assert (address in snapkit.triage(*WEEK, reveal=reveal).to_text()) is reveal
        assert any(address in summary for summary in snapkit.actions(*WEEK, reveal=reveal)["Summary"]) is reveal


@pytest.mark.runs("always")
def test_items_of_variables_are_masked_by_default() -> None:
    name = "variables/shop/nomad/jobs/web"
    assert "correct horse" not in str(versions(name, *WEEK))
    _, changed = versions(name, *WEEK, reveal=True)
    assert [change["After"] for change in changed["Changes"]] == ["rotated", None]


@pytest.mark.parametrize("with_snapshots", [False, True])
def test_a_raft_log_adds_exact_times_and_authors(with_snapshots: bool) -> None:
    days = [snapshot_path("v2.0.5", day) for day in ("monday", "friday")] if with_snapshots else []
    with snapkit.open_log(data_directory("v2.0.5")) as log:
        found = snapkit.history("jobs/shop/web", *days, log=log).to_frame()
        runs = snapkit.history("jobs/batch/encode", *days, log=log).to_frame()
        shown = str(versions("acl_tokens/" + next(iter(tokens("v2.0.5").values()))["AccessorID"], log=log))
    assert found["Index"].tolist() == [46, 105, 110, 179]
    assert found["Time"].notna().all()
    assert set(found["Token"]) == {"Bootstrap Token"}
    assert [change["Path"] for change in found["Changes"].iloc[2]] == ['TaskGroups["cache"].Count']
    assert [change["Path"] for change in runs["Changes"].iloc[-1]] == ["Payload", "Meta.title"]
    assert [secret for secret in tokens("v2.0.5") if secret in shown] == []


@pytest.mark.runs("always")
def test_unknown_names_are_errors_with_suggestions() -> None:
    with pytest.raises(NotInSnapshotError, match=r"Did you mean jobs/shop/web\?"):
        snapkit.history("jobs/shop/wob", *WEEK)
    with pytest.raises(
        NotInSnapshotError, match=r"'shop/web' does not begin with the kind.* Did you mean jobs/shop/web"
    ):
        snapkit.history("shop/web", *WEEK)
    with pytest.raises(SnapshotError, match="needs a snapshot or a log"):
        snapkit.history("jobs/shop/web")


def assert_selection_is_exact(snapshots, log=None):
    by_object = {}
    for action in find_actions(Series(snapshots, log), routine=True):
        by_object.setdefault((action.table, action.key), []).append(action)
    assert by_object
    for (table, key), expected in by_object.items():
        assert find_actions(Series(snapshots, log), routine=True, selection=Selection(table, key.__eq__)) == expected


def sample_series():
    weeks = [sorted(each.parent.glob("*day.snap")) for each in sorted(WEEK[0].parent.parent.glob("*/friday.snap"))]
    own_writes = Path(__file__).parent.parent / "analysis" / "actions" / "own_writes"
    directories = sorted({each.parent for each in own_writes.rglob("*.snap")})
    return [*weeks, *(sorted(directory.glob("*.snap")) for directory in directories)]


@pytest.mark.parametrize("paths", sample_series(), ids=lambda paths: paths[0].parent.name)
def test_selecting_first_equals_finding_all_actions_and_then_selecting(paths):
    with ExitStack() as stack:
        by_cluster = {}
        for path in paths:
            snapshot = stack.enter_context(snapkit.open(path))
            by_cluster.setdefault(snapshot.meta.cluster_id, []).append(snapshot)
        for snapshots in by_cluster.values():
            assert_selection_is_exact(snapshots)


def test_selecting_first_is_also_exact_with_a_raft_log():
    with snapkit.open_log(data_directory("v2.0.5"), snapshot_path("v2.0.5", "monday")) as log:
        assert_selection_is_exact(log.snapshots, log)


@pytest.fixture
def analyzed_jobs(monkeypatch):
    """The job of each registration that is analyzed during the test."""
    analyzed, original = [], jobs.JobActions._registration_action

    def registration(self, job, *arguments):
        analyzed.append(job)
        return original(self, job, *arguments)

    monkeypatch.setattr(jobs.JobActions, "_registration_action", registration)
    return analyzed


def test_only_the_requested_object_is_analyzed(analyzed_jobs):
    snapkit.history("acl_policies/anonymous", *WEEK)
    assert analyzed_jobs == []
    snapkit.history("jobs/web", *WEEK)
    assert set(analyzed_jobs) == {("shop", "web")}


def test_the_actions_of_a_series_are_found_once(analyzed_jobs):
    with snapkit.open(WEEK[0]) as monday, snapkit.open(WEEK[-1]) as friday:
        both = find_actions(Series([monday, friday]))
        count = len(analyzed_jobs)
        timeline(monday, friday)
        assert len(analyzed_jobs) == count
        alone = find_actions(Series([friday]))
        assert alone != both
    assert snapkit.actions(WEEK[-1])["Action"].tolist() == [action.action for action in alone]


def test_a_job_whose_name_starts_like_that_of_a_child_job():
    job = {"Namespace": "shop", "ID": "periodic-backup", "Version": 0, "CreateIndex": 5, "JobModifyIndex": 5}
    archive = samples.archive({"jobs": [job], "job_versions": [job]})
    assert [each["Key"] for each in versions("jobs/shop/periodic-backup", archive)] == [("shop", "periodic-backup")]


@pytest.mark.parametrize("name", ["jobs/batch/encode/dispatch-1-abc", "jobs/encode/dispatch-1-abc"])
def test_a_child_job_has_the_history_of_its_parent(name):
    assert {each["Key"] for each in versions(name, *WEEK)} == {("batch", "encode")}
