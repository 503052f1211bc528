"""The verdict after a restore agrees with the count of the jobs below it."""

import pytest

from snapkit.findings import JOB_DOWN, Finding, Report
from snapkit.restore.clients.job_watch_result import Workloads
from snapkit.restore.upload.check_result import CheckResult

JOB = ("default", "web")


@pytest.mark.parametrize(
    ("state", "verdict", "counts"),
    [
        ("starting", "1 job is not running", "1 not running, 0 unknown"),
        ("unknown", "jobs have fewer working allocations than they should", "0 not running, 1 unknown"),
    ],
)
def test_a_job_is_said_not_to_run_only_if_it_is_counted_so(state, verdict, counts):
    report = Report("backup", (Finding(JOB_DOWN, "error", "default/web", "It is down.", ""),), levels=("check",))
    workloads = Workloads((), {JOB: state}, down=(JOB,))
    assert CheckResult(report, None, workloads, None).verdict == f"The state is correct, but {verdict}."
    assert counts in workloads.summary
