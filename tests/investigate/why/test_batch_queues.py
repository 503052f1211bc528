"""Batch jobs that wait in a queue, or that the end of a pause has stranded."""

import pytest

import snapkit
from snapkit.analysis.health.cluster_state import ClusterState
from tests.support.rewritten import rewritten, setting
from tests.support.series_2_1 import of_2_1

RESUME = "nomad operator scheduler set-config -pause-eval-broker=false"
APPLY = "nomad node pool info -json {} | nomad node pool apply -json -".format
EVAL = "nomad job eval -detach -namespace=default export"


def backlog(path):
    with snapkit.open(path) as snapshot:
        return [each.JobID for each in ClusterState(snapshot).backlog]


def test_queued_jobs_name_the_job_in_front():
    reasons = snapkit.health(of_2_1(3)).loc["research"].Why
    behind = reasons[reasons.str.contains("queue of node pool crunch, behind job research/train-b")]
    assert {name.partition("/")[0] for name in behind.index} == {"train-c", "train-d", "thumbnail"}
    assert "memory" in reasons["train-b"]


@pytest.mark.parametrize("numbers", [(4, 5), (5,)])
def test_the_registration_of_the_job_in_front_is_the_cause(numbers):
    answer = snapkit.why("thumbnail", *map(of_2_1, numbers))
    assert [(each.role, each.headline) for each in answer.changes] == [
        ("cause", "job research/needs-arm was registered")
    ]
    assert answer.command == "nomad job status -namespace=research needs-arm"


def test_a_job_that_is_only_next_in_line_is_not_stopped():
    assert snapkit.why("train-c", of_2_1(3)).command == "nomad job status -namespace=research train-b"


def test_a_corrected_job_waits_behind_its_earlier_version(tmp_path):
    jobs = setting({"ID": "needs-arm"}, JobModifyIndex=119)

    def evals(record):
        if record[b"Status"] == b"pending":
            record |= {b"JobID": b"needs-arm", b"JobModifyIndex": 119}

    path = rewritten(of_2_1(5), tmp_path / "a.snap", jobs=jobs, evals=evals)
    assert "behind its earlier version" in snapkit.health(path).Why["research", "needs-arm"]


def test_queued_jobs_are_no_backlog():
    assert backlog(of_2_1(5)) == []
    assert backlog(of_2_1(9)) == ["export"]  # Its pool has no queue.


@pytest.mark.parametrize(("meta", "count"), [({"team": "a"}, 0), ({}, 3)])
def test_a_job_without_a_tenant_bypasses_a_dynamic_queue(tmp_path, meta, count):
    queue = {"DynamicPriority": {"TenantFairshare": {"TenantType": "metadata", "MetadataKey": "team"}}}
    pools = setting({"Name": "crunch"}, BatchQueueConfig=queue)
    path = rewritten(of_2_1(5), tmp_path / "a.snap", node_pools=pools, jobs=setting({}, Meta=meta))
    assert len(backlog(path)) == count


@pytest.mark.parametrize("job", ["export", "resize"])
def test_the_end_of_a_pause_starts_all_batch_jobs(job):
    assert (
        snapkit.why(job, of_2_1(7), of_2_1(8)).command
        == f"{RESUME} && {APPLY('crunch')} && {APPLY('render')} && {EVAL}"
    )


@pytest.mark.parametrize(("job", "command"), [("export", EVAL), ("resize", APPLY("crunch"))])
def test_a_stranded_job_is_started(job, command):
    alone, after_pause = snapkit.why(job, of_2_1(9)), snapkit.why(job, of_2_1(8), of_2_1(9))
    assert alone.command == after_pause.command == command
    assert alone.cause is None  # Nothing in that snapshot shows a pause.
    assert after_pause.cause.difference == "PauseEvalBroker: true → false"
