"""A snapshot can catch a task after its exit with code 0, while its state is still `running`.

`caught_exit/` was staged on Nomad 2.0.5. Day 2 caught the runs of `export` and `digest` in that moment.
"""

from __future__ import annotations

from pathlib import Path

import pytest

import snapkit
from snapkit.analysis.actions import Series
from snapkit.investigate.why import SnapshotSeries
from tests.investigate.why.cluster import EXIT, Cluster

DAYS = sorted(Path(__file__).with_name("caught_exit").glob("*.snap"))
SUCCESS = [{"Type": "Started"}, {"Type": "Terminated", "ExitCode": 0}]


def test_a_successful_run_does_not_make_a_release_a_suspect():
    answer = snapkit.why("export", DAYS[:2])
    assert answer.changes == []
    assert "revert" not in answer.command


@pytest.mark.parametrize(("job", "latest"), [("export", "00:32:00"), ("digest", "00:32:24")])
def test_a_successful_run_does_not_date_a_later_outage(job, latest):
    assert snapkit.why(job, DAYS).began.latest.strftime("%H:%M:%S") == latest


@pytest.mark.parametrize(("job_type", "has_failed"), [("batch", False), ("service", True)])
def test_a_clean_exit_after_a_restart_is_a_failure_only_for_a_service(job_type, has_failed):
    cluster = Cluster()
    cluster.versions[0]["Type"] = job_type
    cluster.run([*EXIT, {"Type": "Restarting"}, *SUCCESS])
    [alloc] = cluster.allocs
    alloc["ClientStatus"] = "running"
    alloc["TaskStates"]["app"] |= {"State": "running", "Failed": False, "Restarts": 1}
    cluster.save()
    with snapkit.open(cluster.archives[-1]) as snapshot:
        [seen] = SnapshotSeries(Series([snapshot]), reveal=False).observations(("default", "web"))
    assert (seen.attempts[-1].fault is not None) == has_failed
