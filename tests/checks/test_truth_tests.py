"""A result is as true as its `ok`, or its truth test is an error that names `.ok`."""

import pytest

import snapkit
from snapkit.findings import Finding, Report
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.rehearse import Rehearsal, RehearsalFindings
from snapkit.runbooks.verdict import Verdict
from tests.conftest import path_of

pytestmark = [
    pytest.mark.runs("always"),
    pytest.mark.filterwarnings("error::DeprecationWarning", "error::RuntimeWarning"),
]

ERROR = Finding("check.job-down", "error", "", "A job is down.", "")


@pytest.mark.parametrize("check", ["verify", "check_backups"])
def test_the_result_for_a_failed_save_is_false(check, tmp_path):
    (tmp_path / "night.snap").write_bytes(b"Permission denied")
    assert not getattr(snapkit, check)(str(tmp_path / "night.snap"))


def test_the_result_for_a_good_backup_is_true():
    assert snapkit.verify(path_of("v2.0.5/monday"), level="archive")


@pytest.mark.parametrize("ok", [True, False])
def test_an_outcome_and_a_rehearsal_are_as_true_as_their_ok(ok):
    assert bool(Outcome("restored", "", None, None, "", "", "", ok=ok)) is ok
    assert bool(Rehearsal(() if ok else (ERROR,), "1.11.3")) is ok


@pytest.mark.parametrize("status", ["ok", "warning", "not tried", "failed"])
def test_only_a_step_that_is_ok_is_true(status):
    assert bool(Verdict(status, "")) is Verdict(status, "").ok is (status == "ok")


@pytest.mark.parametrize("findings", [(), (ERROR,)])
def test_an_ambiguous_truth_test_names_ok(findings):
    for result in (Report("the cluster", findings, levels=("check",)), RehearsalFindings(findings)):
        with pytest.raises(TypeError, match=r"`\.ok`"):
            bool(result)
        assert result.ok is (not findings)
