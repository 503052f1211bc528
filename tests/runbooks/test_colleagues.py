"""A work directory that belongs to another account is never taken for an empty one."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

import snapkit
from snapkit.errors import SourceError
from snapkit.runbooks.steps.restore.final_steps import newest_journal
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.restoring import THURSDAY


@pytest.fixture
def denied(operator, monkeypatch):
    """The paths to which this account has no access. Their modes would not stop root."""
    paths = set()
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: Path(path).absolute() not in paths and access(path, mode))
    return paths


@pytest.mark.runs("always")
@pytest.mark.parametrize("kind", [snapkit.RestoreCluster, snapkit.UndoRestore])
def test_a_restore_stops_before_its_plan(kind, denied):
    denied.add(Path("team").absolute())
    with snapkit.serve(THURSDAY) as cluster, pytest.raises(StepFailedError, match=r"Permission denied.*chown -R"):
        kind(address=cluster.address, backup=THURSDAY, work="team").connect()


def test_only_a_directory_that_may_have_a_newer_journal_matters(denied):
    days = [Path(f"2027-01-0{day}-prod").absolute() for day in (1, 2, 3)]
    for day in days:
        day.mkdir()
    (days[1] / "restore.jsonl").touch()
    denied.add(days[0])
    assert newest_journal(days) == days[1] / "restore.jsonl"
    denied.add(days[2])
    with pytest.raises(SourceError, match="2027-01-03-prod"):
        newest_journal(days)


def test_the_start_and_the_summary_name_a_timeline_that_cannot_be_used(denied):
    run = snapkit.RecoverObjects(address="http://127.0.0.1:1", work="team")
    assert run.start().status == "ok"
    denied.update(Path(name).absolute() for name in ("team", "team/timeline.jsonl"))
    start = run.start()
    assert (start.status, "You lack the permission" in start.text) == ("warning", True)
    run.run_step("A step of the team", lambda: None)
    summary = repr(run.finish())
    assert "You lack the permission" in summary
    assert "snapkit has changed nothing." not in summary
