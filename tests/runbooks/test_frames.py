"""A team's own step can show a DataFrame or a Series."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pandas as pd
import pytest

import snapkit
from snapkit.runbooks.verdict import StepFailedError, Verdict
from tests.conftest import path_of
from tests.support.html_tables import Page
from tests.support.ports import closed_address

JOBS = pd.DataFrame({"Job": ["web", "api"], "Count": [3, 1]})


@pytest.fixture
def run(tmp_path: Path) -> snapkit.Runbook:
    return snapkit.Runbook(address=closed_address(), work=tmp_path)


def cells(verdict: Verdict) -> list[list[str]]:
    return Page(verdict._repr_html_()).tables[""]


@pytest.mark.parametrize(
    "step", [lambda run: JOBS, lambda run: run.ok(JOBS), lambda run: run.ok("These are down.", JOBS, warn=True)]
)
def test_a_frame_is_a_table(run: snapkit.Runbook, step: Callable[[snapkit.Runbook], object]) -> None:
    verdict = run.run_step("Jobs", lambda: step(run))
    assert cells(verdict) == [["Job", "Count"], ["web", "3"], ["api", "1"]]
    assert repr(verdict).endswith("2 rows:\n  Job | Count\n  web | 3\n  api | 1")
    assert f"Jobs | {verdict.status} | {verdict.text}" in repr(run.finish())


@pytest.mark.parametrize("advice", [(), ("Restart them.",)])
def test_a_failure_has_a_table(run: snapkit.Runbook, advice: tuple[str, ...]) -> None:
    with pytest.raises(StepFailedError, match="These are down"):
        run.run_step("Jobs", lambda: run.fail("These are down.", *advice, JOBS))
    assert cells(run.verdicts["Jobs"])[1] == ["web", "3"]


@pytest.mark.parametrize(
    ("frame", "expected"),
    [
        (JOBS.groupby("Job").Count.sum(), [["Job", "Count"], ["api", "1"], ["web", "3"]]),
        (pd.Series({"web": 0.1 + 0.2}), [["", "Value"], ["web", "0.3"]]),
        (JOBS.set_index("Job", drop=False)[1:], [["Job", "Job", "Count"], ["api", "api", "1"]]),
        (JOBS[1:].groupby("Job").agg(["max"]), [["Job", "Count/max"], ["api", "1"]]),
        (JOBS[1:], [["Job", "Count"], ["api", "1"]]),
    ],
)
def test_an_index_is_shown_unless_it_numbers_the_rows(
    run: snapkit.Runbook, frame: pd.DataFrame, expected: list[list[str]]
) -> None:
    assert cells(run.run_step("Jobs", lambda: frame)) == expected


def test_cells_are_readable_and_stay_text(run: snapkit.Runbook) -> None:
    frame = pd.DataFrame(
        {
            "Time": pd.to_datetime(["2026-11-23 23:08:21.5+01:00", None]),
            "Count": pd.array([2**60 + 1, None], dtype="Int64"),
            "Policies": [["a", "b"], None],
            "<i>": ["<b>`id`</b>\x1b", float("nan")],
        }
    )
    verdict = run.run_step("Jobs", lambda: frame)
    assert cells(verdict) == [
        ["Time", "Count", "Policies", "<i>"],
        ["2026-11-23 22:08:21 UTC", str(2**60 + 1), "a, b", "<b>`id`</b>\ufffd"],
        ["", "", "", ""],
    ]
    assert "\x1b" not in repr(verdict)


def test_a_large_frame_says_what_it_omits_and_an_empty_one_says_so(run: snapkit.Runbook) -> None:
    verdict = run.run_step("Large", lambda: pd.DataFrame(0, range(1_000), range(60)))
    assert (len(cells(verdict)), len(cells(verdict)[0])) == (201, 50)
    for text in (repr(verdict), verdict._repr_html_()):
        assert "The first 200 of 1,000 rows, with the first 50 of 60 columns" in text
    assert repr(run.run_step("Empty", lambda: run.ok("Down:", JOBS[:0]))) == "OK: Down:\nNo rows."


@pytest.mark.runs("always")
def test_a_masked_cell_stays_a_mask(run: snapkit.Runbook) -> None:
    with snapkit.open(path_of("v2.0.5/monday")) as snap:
        masked = snap.table("acl_tokens", ["SecretID"])
        secrets = list(snap.table("acl_tokens", ["SecretID"], reveal=True).SecretID)
    for frame in (masked, masked.SecretID, masked.set_index("SecretID").assign(Seen=1)):
        verdict = run.run_step("Tokens", frame.copy)
        shown = repr(verdict) + verdict._repr_html_()
        assert str(masked.SecretID.iloc[0]) in shown
        assert not any(secret in shown for secret in secrets)
        assert {type(cell) for row in verdict.details[0].rows for cell in row} == {str}
