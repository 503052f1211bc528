"""A step does not record a plain OK for a returned failure, or for a file that Nomad rejects."""

import gzip
from subprocess import CompletedProcess

import pandas as pd
import pytest

import snapkit
from tests.conftest import path_of

SAMPLE = path_of("v2.0.5/monday")
STEPS = {
    "False": (lambda: False, "warning"),
    "False of pandas": (lambda: pd.Series([True, False]).all(), "warning"),
    "failed report": (lambda: snapkit.verify(b"junk"), "warning"),
    "failed process": (lambda: CompletedProcess(["page", "secret"], 1), "warning"),
    "True": (lambda: True, "ok"),
    "count": (lambda: 0, "ok"),
    "good report": (lambda: snapkit.verify(SAMPLE, level="archive"), "ok"),
    "good process": (lambda: CompletedProcess(["page"], 0), "ok"),
    "table": (lambda: pd.DataFrame({"ok": [False], "returncode": [1]}), "ok"),
}


@pytest.mark.parametrize("name", STEPS)
def test_a_teams_step_that_returns_a_failure_is_a_warning_and_a_task(name):
    function, status = STEPS[name]
    verdict = snapkit.RestoreDrill(backup=SAMPLE, practice=True).run_step("Check", function)
    assert (verdict.status, bool(verdict.todo)) == (status, status == "warning")
    assert "secret" not in str(verdict)


@pytest.mark.parametrize(("pack", "is_rejected"), [(gzip.compress, True), (bytes, False)])
def test_the_drill_says_whether_the_nomad_command_needs_another_file(tmp_path, pack, is_rejected):
    (tmp_path / "night.snap").write_bytes(pack(SAMPLE.read_bytes()))
    run = snapkit.RestoreDrill(backup=tmp_path / "night.snap", practice=True)
    run.fetch()
    verdict = run.verify()
    assert ["nomad command" in text for text in (str(verdict), verdict.outcome)] == [is_rejected] * 2
