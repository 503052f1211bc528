"""Nomad marks a version of a system job as stable even if it placed nothing."""

from __future__ import annotations

import pytest

import snapkit
from tests.investigate.why.cluster import Cluster


def edited_without_allocations(job_type, **counts):
    """Return the snapshots before and after an edit. Only the job's summary has `counts` of its allocations."""
    cluster = Cluster(constraints=[{"LTarget": "${meta.gpu}", "Operand": "=", "RTarget": "yes"}])
    cluster.allocs, cluster.archives = [], []
    marks = {"Type": job_type, "Stable": job_type == "system"}
    cluster.versions[-1] |= marks
    cluster.save()
    cluster.release(Config={"image": "r/web:1", "command": "false"})
    cluster.versions[-1] |= marks
    cluster.tables["job_summaries"] = [{"Namespace": "default", "JobID": "web", "Summary": {"web": counts}}]
    cluster.save()
    return cluster.archives


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("job_type", ["system", "sysbatch"])
def test_no_edit_is_blamed_for_a_job_that_never_ran(job_type, count):
    answer = snapkit.why("web", *edited_without_allocations(job_type)[-count:])
    assert answer.cause is None
    assert "job revert" not in answer.to_text()


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("state", ["Failed", "Lost", "Complete"])
def test_collected_allocations_show_that_a_job_ran(state, count):
    answer = snapkit.why("web", *edited_without_allocations("system", **{state: 1})[-count:])
    assert answer.cause.place == "jobs/default/web"
