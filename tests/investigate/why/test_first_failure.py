"""What the records refute is not blamed, also after Nomad has deleted the allocation that failed first.

`collected/` and `restarted/` were staged on Nomad 1.11.3, and `random_week/` on 2.0.5, with forced garbage collections.
The real times below are from the live clusters.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

import snapkit
from tests.investigate.why.cluster import EXIT, MOUNTS, SECOND, Cluster, at, blocked

HERE = Path(__file__).parent
RELEASES = HERE.parents[1] / "restore" / "snapshots" / "releases"
READS_RACK = {"Env": {"RACK": "${meta.rack}"}}


def opened(folder):
    with ExitStack() as stack:
        yield [stack.enter_context(snapkit.open(file)) for file in sorted((HERE / folder).glob("*.snap"))]


@pytest.fixture(scope="module")
def collected():
    yield from opened("collected")


@pytest.fixture(scope="module")
def week():
    yield from opened("random_week")


def rows(answer):
    return [(change.role, change.headline) for change in answer.changes]


def clock(time):
    return time.strftime("%H:%M:%S")


def replaces(cluster, index, node="old", alloc="deleted"):
    """Record that the allocation replaced one that had failed, at the time of a Raft index."""
    event = {"PrevAllocID": alloc, "PrevNodeID": node, "RescheduleTime": at(index)}
    cluster.allocs[-1]["RescheduleTracker"] = {"Events": [event]}


# -- reschedule events


@pytest.mark.parametrize("job", ["tiles", "quotes"])
def test_the_node_of_the_last_retry_is_not_blamed(collected, job):
    """Both jobs failed on alder, where they had worked, and then on cedar. Only `tiles` reads a node's metadata."""
    answer = snapkit.why(job, collected)
    assert answer.changes == []
    assert "cedar" not in answer.to_text()
    assert clock(answer.began.latest) == "05:19:33"


def test_a_rotation_after_a_deleted_failure_is_not_blamed(week):
    """Version 2 failed at 05:55:58, and was rescheduled five seconds later. The rotation was at 05:56:09."""
    answer = snapkit.why("chat", week[:4])
    assert rows(answer) == [("likely cause", "version 2 of job chat was registered")]
    assert clock(answer.began.latest) == "05:56:03"
    assert answer.command == "nomad job revert -namespace=default chat 1"


@pytest.mark.parametrize(("first_node", "is_blamed"), [("old", False), ("new", True)])
def test_a_changed_node_is_not_blamed_if_the_job_first_failed_elsewhere(first_node, is_blamed):
    cluster = Cluster(meta={"rack": "r1"}, **READS_RACK)
    cluster.add_node("new", MOUNTS, {"rack": "r1"})
    cluster.save()
    cluster.nodes[-1] |= {"Meta": {"rack": "r2"}, "ModifyIndex": cluster.write()["ModifyIndex"]}
    cluster.run(EXIT)
    replaces(cluster, cluster.index, first_node)
    assert bool(cluster.why().changes) == is_blamed


def test_a_node_that_only_joined_is_not_blamed():
    cluster = Cluster(meta={"rack": "r1"}, **READS_RACK)
    cluster.add_node("new", MOUNTS, {"rack": "r2"})
    cluster.run(EXIT)
    assert cluster.why().changes == []


def test_a_release_after_a_deleted_failure_is_neither_cause_nor_trigger():
    cluster = Cluster()
    failed = cluster.write()["CreateIndex"]
    cluster.release("r/web:2")
    cluster.run(EXIT)
    replaces(cluster, failed)
    answer = cluster.why()
    assert answer.changes == []
    assert answer.began.latest.timestamp() == at(failed) // SECOND
    assert "Unlikely to be the cause: version 1, which came after the first failure." in answer.notes


def test_a_reschedule_from_before_the_job_last_worked_does_not_count():
    cluster = Cluster()
    recovered = cluster.index - 1
    cluster.release("r/web:2")
    cluster.run(EXIT)
    replaces(cluster, recovered)
    assert rows(cluster.why()) == [("likely cause", "version 1 of job web was registered")]


def test_a_restart_after_the_first_failure_is_not_called_a_trigger():
    cluster = Cluster()
    cluster.run(EXIT)
    indexes = cluster.write()
    stop = {"ID": "e1", "Namespace": "default", "JobID": "web", "TriggeredBy": "alloc-stop", "Status": "complete"}
    cluster.tables["evals"] = [stop | indexes | {"CreateTime": at(cluster.index)}]
    assert "triggered" not in cluster.why().to_text()


def test_a_variable_with_which_the_first_version_passed_its_deployment_is_not_blamed(week):
    """The variable is older than the job, and was rotated just after the first failure. Nomad has deleted that one."""
    assert snapkit.why("kiosk", week[5]).changes == []


def test_earlier_changes_of_an_item_are_not_called_harmless(week):
    links = [link for change in snapkit.why("news", week[:4]).changes for link in change.dependency]
    assert "The same items were changed before." in links


# -- periodic runs


@pytest.mark.parametrize(
    ("job", "causes"), [("export", []), ("digest", []), ("reindex", ["variables/default/nomad/jobs/reindex"])]
)
def test_a_hang_dates_from_the_launch_of_its_run(collected, job, causes):
    """All hang since 05:18:00. The variable of `reindex` was written before that, and that of `export` after it."""
    answer = snapkit.why(job, collected)
    assert [change.place for change in answer.changes] == causes
    assert answer.last_worked is answer.moments[0]
    assert [clock(time) for time in answer.began] == ["05:17:20", "05:18:00"]


@pytest.mark.parametrize("days", [(0, 1, 2, 3, 4), (0, 4)])
def test_a_hung_run_that_moved_keeps_its_date(week, days):
    """It hung at 05:55:33, its variable was written at 05:55:45, and it started on another node at 05:56:38."""
    answer = snapkit.why("export", [week[day] for day in days])
    assert answer.changes == []
    assert clock(answer.began.latest) == "05:55:30"


@pytest.mark.parametrize("job", ["sweep", "digest"])
def test_nothing_is_blamed_for_a_run_that_was_just_launched(week, job):
    answer = snapkit.why(job, week[:2])
    assert (answer.works, answer.needs_attention, answer.changes) == (None, False, [])


def test_no_release_is_blamed_for_a_run_in_progress():
    cluster = Cluster()
    cluster.archives.clear()
    cluster.purge()
    periodic = {"Type": "batch", "Periodic": {"Enabled": True, "Spec": "@yearly"}}
    for image in ("r/web:1", "r/web:2", "r/web:3"):
        cluster.release(image)
        cluster.versions[-1] |= periodic
        cluster.versions[-1]["TaskGroups"][0]["Tasks"][0]["User"] = image
        cluster.save()
    indexes = cluster.write()
    run = cluster.versions[-1] | indexes | {"ID": "web/periodic-1", "ParentID": "web", "Periodic": None}
    cluster.others = [run | {"SubmitTime": at(cluster.index)}]
    cluster.run([{"Type": "Started"}])
    [alloc] = cluster.allocs
    alloc |= {"JobID": run["ID"], "Job": run, "ClientStatus": "running"}
    alloc["TaskStates"]["app"] |= {"State": "running", "Failed": False}
    answer = cluster.why()
    assert (answer.works, answer.needs_attention, answer.changes) == (None, False, [])


# -- nodes, stops and deployments


def test_a_lost_node_is_blamed_for_its_loss_and_not_for_its_removal(collected):
    answer = snapkit.why("relay", collected)
    assert rows(answer) == [("cause", "the servers lost contact with node birch")]
    assert clock(answer.cause.latest) == "05:17:48"


def test_a_stop_that_ended_the_old_allocation_is_the_trigger():
    """Version 2 fits on no node, so the old allocation ran until somebody stopped the job and ran it again."""
    answer = snapkit.why("thumbs", HERE / "restarted")
    assert rows(answer) == [("cause", "version 2 of job thumbs was registered"), ("trigger", "job thumbs was stopped")]


@pytest.mark.parametrize(("has_failed", "roles"), [(False, ["cause", "trigger"]), (True, ["cause"])])
def test_a_stop_after_the_first_failure_is_no_trigger(has_failed, roles):
    cluster = Cluster(meta={"rack": "r1"})
    cluster.release(group={"Constraints": [{"LTarget": "${meta.rack}", "Operand": "=", "RTarget": "r2"}]})
    if has_failed:
        cluster.run(EXIT)
    cluster.stop()
    cluster.release()
    failed_allocs = cluster.allocs
    blocked(cluster, "${meta.rack} = r2")
    cluster.allocs = failed_allocs
    assert [change.role for change in cluster.why().changes] == roles


def test_a_stop_is_no_trigger_without_a_cause():
    cluster = Cluster()
    cluster.stop()
    cluster.release()
    cluster.run(EXIT)
    assert "stopped" not in [change.verb for change in cluster.why().changes]


@pytest.mark.parametrize(("job", "command"), [("banner", "nomad job status"), ("catalog", "snapkit recover")])
def test_a_deployment_that_has_ended_is_not_promoted(job, command):
    """Both have a canary in the second snapshot. Then that of `banner` is rejected, and `catalog` is purged."""
    snapshots = sorted(RELEASES.glob("*.snap"))
    assert snapkit.why(job, snapshots[:2]).command.startswith("nomad deployment promote")
    assert snapkit.why(job, snapshots).command.startswith(command)
