"""What the check of a lock-out reads from the states: old root keys, the versions that run, and jobs that are down."""

import pytest

import snapkit
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.runbooks.steps.lost_token.check_details import allocations_part, health_part, keys_part
from snapkit.runbooks.steps.lost_token.compared_states import Situation
from snapkit.runbooks.steps.lost_token.differences import differences
from snapkit.runbooks.steps.lost_token.down_jobs import down_jobs, jobs_that_ran
from snapkit.runbooks.steps.lost_token.old_root_keys import old_keys
from snapkit.runbooks.steps.lost_token.remaining_access import OldAllocations
from tests.conftest import ROOT
from tests.support import samples

LATER = 10**9  # an index after that of any sample


def state(**tables):
    return snapkit.open(samples.archive(tables))


@pytest.mark.parametrize("table", ["root_keys", "root_key_meta"])
@pytest.mark.parametrize(
    ("key_state", "command"),
    [("active", "rotate"), ("prepublished", "nomad operator root keyring remove k"), ("inactive", None)],
)
def test_an_old_key_must_be_neither_active_nor_prepublished(table, key_state, command):
    live = state(**{table: [{"KeyID": "k", "State": key_state, "CreateIndex": 5}]})
    part = keys_part(old_keys(live, 6), "rotate")
    assert (part.details[1].text if part.tasks else None) == command
    assert not keys_part(old_keys(live, 5), "rotate").tasks


def version(index, image, count=1):
    group = {"Name": "main", "Count": count, "Tasks": [{"Name": "app", "Config": {"image": image}}]}
    return {"Namespace": "shop", "ID": "web", "JobModifyIndex": index, "TaskGroups": [group]}


@pytest.mark.parametrize(
    ("running", "status", "is_listed"),
    [
        (version(LATER, "planted"), "running", True),
        (version(LATER, "planted"), "complete", False),
        (version(LATER, "honest", count=2), "running", False),
        (version(1, "older than the baseline"), "running", False),
    ],
)
def test_a_reverted_version_that_still_runs_is_a_difference(running, status, is_listed):
    alloc = {"ID": "a", "Namespace": "shop", "JobID": "web", "Job": running}
    alloc |= {"DesiredStatus": "run", "ClientStatus": status}
    baseline = state(jobs=[version(2, "honest")])
    live = state(jobs=[version(LATER + 1, "honest")], allocs=[alloc])
    found = differences(Situation(baseline, [], live, None, (), ""))
    assert [each.id for each in found] == ([f"jobs/shop/web@{LATER}"] if is_listed else [])


def test_a_job_that_would_not_start_again_gets_no_command():
    blocked = OldAllocations("shop", "db", "service", ["a"], [], "no node has it")
    assert not allocations_part([blocked], 9, is_next=True).has_commands


def test_only_a_job_that_ran_at_the_lock_out_and_is_down_keeps_the_check_open():
    first, *_, last = snapkit.Backups(ROOT / "data/nightly/outage")
    before, after = snapkit.health(first), snapkit.health(last)
    expected = set(after.query("Down").index) & set(before.query("State == 'healthy'").index)
    down = down_jobs(jobs_that_ran([first]), ClusterHealth(last))
    assert {tuple(job.name.split("/")) for job in down} == expected != set()
    assert health_part(1, down, ()).tasks
    assert not health_part(1, down, [job.id for job in down]).tasks
    assert down_jobs(jobs_that_ran([last]), ClusterHealth(last)) == []


def test_a_job_is_down_if_one_of_its_groups_is():
    def with_running(*groups):
        job = {"Namespace": "shop", "ID": "web", "Type": "service"}
        job["TaskGroups"] = [{"Name": name, "Count": 1} for name in ("app", "scaler")]
        alloc = {"Namespace": "shop", "JobID": "web", "NodeID": "n", "DesiredStatus": "run", "ClientStatus": "running"}
        allocs = [alloc | {"ID": group, "TaskGroup": group} for group in groups]
        return state(jobs=[job], allocs=allocs, nodes=[{"ID": "n", "Status": "ready"}])

    ran = jobs_that_ran([with_running("app", "scaler")])
    assert down_jobs(ran, ClusterHealth(with_running("app", "scaler"))) == []
    assert [job.name for job in down_jobs(ran, ClusterHealth(with_running("app")))] == ["shop/web"]
