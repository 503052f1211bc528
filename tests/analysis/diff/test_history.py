"""`history()` lists every version of an object, from snapshots, a Raft log, or both."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.errors import NotInSnapshotError, SnapshotError
from tests.conftest import path_of
from tests.raftlog.servers import data_directory, snapshot_path, tokens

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


def test_unknown_names_are_errors_with_suggestions() -> None:
    with pytest.raises(NotInSnapshotError, match=r"Did you mean jobs/shop/web\?"):
        snapkit.history("jobs/shop/wob", *WEEK)
    with pytest.raises(NotInSnapshotError, match=r"no table 'shop'.* Did you mean jobs/shop/web"):
        snapkit.history("shop/web", *WEEK)
    with pytest.raises(SnapshotError, match="needs a snapshot or a log"):
        snapkit.history("jobs/shop/web")
