"""The summary is a timeline of all attempts, with a team's own steps."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import snapkit
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY
from tests.runbooks.running import run_cells

pytestmark = pytest.mark.usefixtures("operator")


def rows_of(run: snapkit.Runbook) -> list[list[str]]:
    (table,) = run.finish().details
    return table.rows


def test_the_timeline_has_the_failures_and_confirmations_of_earlier_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        given = {"address": cluster.address, "backup": THURSDAY, "objects": "variables/payments/*", "work": "work"}
        with pytest.raises(StepFailedError):
            run_cells("recover-objects", **given)
        with Path("work/timeline.jsonl").open("a") as file:
            file.write('\n{"id": "cut off by a cra')
        run = run_cells("recover-objects", **given, confirm=CONFIRM)
        run.recover()
        other = snapkit.LostToken(address=cluster.address, work="work")
        other.regain_access()
    rows = rows_of(run)
    statuses = [status for _, step, status, _ in rows if step == "Recover"]
    assert statuses == ["failed", "confirmed", "written", "ok", "ok"]
    assert rows[-1][1] == "lost-token: Regain access"
    times = [row[0] for row in rows]
    assert times == sorted(times)
    assert all(re.fullmatch(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", time) for time in times)


def test_a_step_that_never_ended_is_in_the_next_run() -> None:
    def interrupt() -> None:
        raise SystemExit

    first, second = (snapkit.LostToken(address="http://127.0.0.1:1", work="work") for _ in range(2))
    with pytest.raises(SystemExit):
        first.run_step("Page the team", interrupt)
    second.run_step("Page the team", lambda: "Paged.")
    assert [tuple(row[2:]) for row in rows_of(second)] == [("failed", "The step was interrupted."), ("ok", "Paged.")]
    assert [row[0].endswith("(start)") for row in rows_of(second)] == [True, False]


def test_an_own_step_fails_the_summary_until_it_passes() -> None:
    def leak() -> None:
        raise ValueError("hunter2")

    run = snapkit.LostToken()
    with pytest.raises(ValueError, match="hunter2"):
        run.run_step("Stop the autoscaler", leak)
    with pytest.raises(StepFailedError, match="still runs"):
        run.run_step("Stop the autoscaler", lambda: run.fail("It still runs."))
    with pytest.raises(StepFailedError, match='"Stop the autoscaler" failed'):
        run.finish()
    run.run_step("Stop the autoscaler", lambda: None)
    assert [row[2] for row in rows_of(run)] == ["failed", "failed", "ok"]
    assert "hunter2" not in repr(run.finish())


def test_a_number_goes_before_all_suffixes() -> None:
    run = snapkit.LostToken()
    run.new_file("after-restore.snap.age").touch()
    assert run.new_file("after-restore.snap.age").name == "after-restore-2.snap.age"
