"""The report judges an earlier state of a job only if the page can show it."""

from dataclasses import replace

import pytest

import snapkit
from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import Job
from snapkit.analysis.actions import Series
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.investigate.report import facts
from snapkit.investigate.triage.result import Triage
from tests.conftest import path_of


@pytest.mark.parametrize("name", ["outage/thursday", "outage/friday", "larger/larger"])
def test_a_job_with_a_running_allocation_is_not_down(name):
    with snapkit.open(path_of(name)) as snapshot:
        cluster = ClusterHealth(snapshot)
        running = {job.key for job in read(snapshot, "jobs", Job) if cluster.has_running_allocation(job)}
        down = {key for key, job in cluster.jobs.items() if job.is_down}
    assert running
    assert down
    assert not running & down


def test_an_earlier_outage_is_found_if_its_job_gets_no_row(monkeypatch):
    monkeypatch.setattr(facts, "MAX_EXPLAINED", 0)
    monkeypatch.setattr(facts, "MAX_DETAILED", 0)
    # In this order, the jobs that broke on Friday have recovered.
    with snapkit.open(path_of("outage/friday")) as first, snapkit.open(path_of("outage/thursday")) as last:
        monkeypatch.setattr(last, "meta", replace(last.meta, index=first.meta.index + 1))
        whole, cut = (facts.gather_facts(Series([first, last]), Triage("a", ()), rows) for rows in (None, 0))
    assert whole.down_earlier
    assert cut.down_earlier == whole.down_earlier
    assert cut.in_trouble == whole.in_trouble
    assert cut.jobs != whole.jobs
