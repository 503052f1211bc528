"""A result with `ok` is always true, so a truth test warns."""

import pytest

import snapkit
from snapkit.findings import CheckResult, Report
from snapkit.investigate.report.handout import Handout
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.rehearse import Rehearsal
from tests.conftest import path_of


@pytest.mark.parametrize("check", ["verify", "check_backups"])
def test_a_failed_result_stays_true_and_warns_in_the_callers_line(check, tmp_path):
    (tmp_path / "night.snap").write_bytes(b"Permission denied")
    result = getattr(snapkit, check)(str(tmp_path / "night.snap"))
    with pytest.warns(RuntimeWarning, match=r"`\.ok`") as caught:
        raises_the_alarm = result and not result.ok
    assert raises_the_alarm is True
    assert [warning.filename for warning in caught] == [__file__]


def test_a_good_result_warns_the_author():
    with pytest.warns(DeprecationWarning, match=r"`\.ok`"):
        assert snapkit.verify(path_of("v2.0.5/monday"), level="archive")


@pytest.mark.parametrize("result", [Handout, Outcome, Rehearsal])
def test_the_other_results_do_the_same(result):
    assert result.__bool__ is CheckResult.__bool__


@pytest.mark.filterwarnings("error")
def test_released_notebooks_can_test_whether_an_outcome_has_a_report():
    assert Report("the cluster", (), levels=("check",))
