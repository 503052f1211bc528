"""If no change is a cause, the answer has the reason that Nomad recorded."""

import pytest

import snapkit
from tests.reported_jobs import BAKERY, BAKERY_BEFORE


@pytest.fixture(scope="module")
def series():
    with snapkit.open(BAKERY_BEFORE) as before, snapkit.open(BAKERY) as after:
        yield before, after


@pytest.mark.parametrize(
    ("job", "reason"),
    [
        ("typo", "driver exce"),
        ("pooled", "Node pool gpu"),
        ("classy", "meta.role=db"),
        ("cores", "12 cores"),
        ("migrator", 'Task "init" exited with code 1.'),
        ("report", "max_run_duration"),
        ("crowded", "job agent reserved allocation slots, which job crowded needs on node bakery-2"),
    ],
)
def test_a_new_job_is_called_new_with_its_reason(job, reason, series):
    answer = snapkit.why(job, *series).answer
    assert "is new" in answer
    assert reason in answer
    assert "No change" not in answer


def test_one_snapshot_has_the_reason_but_does_not_show_that_a_job_is_new(series):
    assert snapkit.why("typo", series[1]).answer == (
        'Job default/typo is down. Nomad can\'t place an allocation of task group "app". No node has the driver exce.'
    )


def test_a_periodic_job_with_a_count_of_zero_is_scaled_down(series):
    explanation = snapkit.why("paused", *series)
    now = explanation.moments[-1]
    assert (now.state, now.why) == ("scaled down", "the count is 0, so runs start nothing")
    assert (explanation.cause.verb, explanation.is_new) == ("scaled", False)
