"""Outages that were worked around, that are over, or whose cause lies days before their trigger.

`dairy/` has six days of a made-up company on Nomad 2.0.5, with its Raft log. The real times below are from the task
events of the live cluster. `workarounds/` is from `stage_workarounds.py`.
"""

from __future__ import annotations

import json
import lzma
import shlex
from contextlib import ExitStack
from datetime import datetime
from itertools import combinations
from pathlib import Path

import pytest

import snapkit
from snapkit.analysis.actions import Series
from snapkit.investigate.report.facts import gather_facts
from snapkit.investigate.why import MAX_EARLIER
from tests.cli import run
from tests.investigate.why.cluster import EXIT, Cluster

HERE = Path(__file__).parent
PRINT_ROOM = "variables/creamery/plant/print-room"
ASH, ELM = "node bm-ash", "node bm-elm"


def opened(folder):
    with ExitStack() as stack:
        yield [stack.enter_context(snapkit.open(file)) for file in sorted((HERE / folder).glob("day*.snap"))]


@pytest.fixture(scope="module")
def dairy():
    yield from opened("dairy")


@pytest.fixture(scope="module")
def workarounds():
    yield from opened("workarounds")


@pytest.fixture(scope="module")
def log(tmp_path_factory):
    file = tmp_path_factory.mktemp("log") / "raft.db"
    file.write_bytes(lzma.decompress((HERE / "dairy" / "raft.db.xz").read_bytes()))
    with snapkit.open_log(file) as log:
        yield log


def roles(answer):
    return [(change.role, change.place) for change in answer.changes]


def trigger(answer):
    [change] = [change for change in answer.changes if change.role == "trigger"]
    return change


def contains(bounds, time):
    return bounds.earliest <= datetime.fromisoformat(f"2026-09-{time}Z") <= bounds.latest


# -- the cause and the trigger


@pytest.mark.parametrize(
    ("job", "role", "cause"),
    [
        ("hotfix-var", "cause", "variables/default/nomad/jobs/hotfix-var"),
        ("hotfix-item", "likely cause", "variables/default/nomad/jobs/hotfix-item"),
        ("hotfix-policy", "cause", "acl_policies/db"),
        ("hotfix-value", "likely cause", "variables/default/nomad/jobs/hotfix-value"),
        ("hotfix-nightly", "likely cause", "variables/default/nomad/jobs/hotfix-nightly"),
        ("recreated", "likely cause", "variables/default/nomad/jobs/recreated"),
    ],
)
def test_a_release_that_ends_a_workaround_is_only_the_trigger(workarounds, job, role, cause):
    answer = snapkit.why(job, workarounds)
    assert roles(answer) == [(role, cause), ("trigger", f"jobs/default/{job}")]
    assert trigger(answer).raft_index == workarounds[-1].jobs.JobModifyIndex["default", job]
    assert answer.command.startswith("snapkit recover ")
    assert "day1.snap" in answer.command


@pytest.mark.parametrize("job", ["optional", "stale"])
def test_a_removal_that_the_job_could_do_without_is_no_cause(workarounds, job):
    answer = snapkit.why(job, workarounds)
    assert roles(answer) == [("likely cause", f"jobs/default/{job}")]
    assert answer.command == f"nomad job revert -namespace=default {job} 1"


@pytest.mark.parametrize("first", [0, 2, 3])
def test_a_removal_explains_why_a_task_that_has_crashed_does_not_start_again(workarounds, first):
    assert snapkit.why("crashed", workarounds[first:]).cause.place == "variables/default/nomad/jobs/crashed"


def test_a_removal_during_an_outage_is_a_further_obstacle(workarounds):
    answer = snapkit.why("late", workarounds)
    obstacle = "further obstacle", "variables/default/nomad/jobs/late"
    assert roles(answer) == [("likely cause", "jobs/default/late"), obstacle]
    assert "revert" not in answer.command


def test_a_drain_is_the_trigger_if_only_its_evaluation_is_left():
    cluster = Cluster()
    cluster.add_node("other", {})
    event = {"Message": "Node drain strategy set", "CreateIndex": cluster.write()["CreateIndex"]}
    cluster.nodes[-1]["Events"] = [event]
    evaluation = {"ID": "e", "Namespace": "default", "JobID": "web", "TriggeredBy": "node-drain", "Status": "complete"}
    cluster.tables["evals"] = [evaluation | cluster.write()]
    cluster.run(EXIT)
    assert roles(cluster.why()) == [("trigger", "nodes/other")]


def test_an_old_verdict_of_a_deployment_is_not_the_first_failure():
    cluster = Cluster()
    cluster.run([{"Type": "Started"}, {"Type": "Alloc Unhealthy"}])
    [alloc] = cluster.allocs
    alloc |= {"ClientStatus": "running", "DeploymentStatus": {"Healthy": False}}
    alloc["TaskStates"]["app"] |= {"State": "running", "Failed": False}
    cluster.save()
    cluster.release(Env={"BAD": "1"})
    cluster.run(EXIT)
    answer = cluster.why()
    assert answer.began.earliest == answer.last_worked.time == answer.moments[1].time
    assert roles(answer) == [("likely cause", "jobs/default/web")]


def test_no_revert_is_advised_if_the_version_before_may_be_a_workaround(workarounds):
    answer = snapkit.why("same-day", workarounds)
    assert {place for _, place in roles(answer)} == {"jobs/default/same-day", "variables/default/nomad/jobs/same-day"}
    assert answer.command.startswith("snapkit recover ")


@pytest.mark.parametrize("job", ["hotfix-var", "hotfix-item", "optional", "stale", "pinned", "crunch"])
def test_the_snapshots_in_between_do_not_change_the_cause(workarounds, job):
    first, *middle, last = workarounds
    choices = [chosen for count in range(3) for chosen in combinations(middle, count)]
    assert len({snapkit.why(job, first, *chosen, last).cause.place for chosen in choices}) == 1


def test_the_step_says_what_else_a_recovery_undoes_and_how_the_job_starts_again(workarounds):
    advice = snapkit.why("hotfix-item", workarounds).advice
    assert 'undoes the change to the item "other"' in advice
    assert "register the job with any change" in advice
    advice = snapkit.why("collected", workarounds).advice
    assert "undoes" not in advice
    assert "`nomad job eval -namespace=default -force-reschedule -detach collected`" in advice


def test_a_job_that_would_not_start_again_gets_a_repair_but_needs_no_attention(dairy):
    answer = snapkit.why("frost-alerts", dairy)
    assert (answer.needs_attention, answer.changes) == (False, [])
    assert answer.start_obstacle_cause.place == "variables/farms/nomad/jobs/frost-alerts"
    *_, backup, name = shlex.split(answer.command)
    assert backup.endswith("day1.snap")
    assert name == "variables/farms/nomad/jobs/frost-alerts"


def test_json_has_the_cause_of_an_obstacle_as_the_text_does(dairy, log):
    values = snapkit.why("frost-alerts", dairy, log=log).to_json()
    cause = values["start_obstacle_cause"]
    assert (cause["place"], cause["when"]) == ("variables/farms/nomad/jobs/frost-alerts", "2026-09-15 06:00:27")
    assert "policy summer-students was deleted" in values["simultaneous"]


# -- pins


def test_a_pin_is_the_cause_and_the_departure_of_its_node_the_trigger(dairy, log):
    answer = snapkit.why("hygiene-return", dairy, log=log)
    assert answer.cause.headline == "version 1 of job creamery/hygiene-return was registered"
    assert (trigger(answer).object, trigger(answer).verb) == (ELM, "drained")
    assert contains(answer.began, "19T00:50:00")


@pytest.mark.parametrize("first", [0, 3, 5])
def test_a_pin_is_removed_and_its_run_is_stopped(dairy, first):
    assert snapkit.why("hygiene-return", dairy[first:]).command == (
        "nomad job stop -namespace=creamery -detach hygiene-return/periodic-1789779000 && "
        "nomad job revert -namespace=creamery hygiene-return 0"
    )


# -- earlier outages


@pytest.mark.parametrize("has_log", [False, True])
def test_each_outage_of_a_job_has_its_cause_its_trigger_and_its_times(dairy, log, has_log):
    answer = snapkit.why("label-printer", dairy, log=log if has_log else None)
    assert roles(answer) == [("likely cause", PRINT_ROOM), ("trigger", "jobs/creamery/label-printer")]
    assert contains(answer.began, "19T12:25:42")
    assert answer.ended is None
    [earlier] = answer.earlier_outages
    assert (earlier.cause.place, trigger(earlier).object) == (PRINT_ROOM, ELM)
    assert contains(earlier.began, "17T22:12:10")  # the power failed 37 seconds before Nomad noticed
    assert contains(earlier.ended, "18T05:25:17")
    assert (earlier.advice, earlier.command) == ("", "")


def test_a_job_that_has_recovered_is_healthy_and_its_outage_is_explained(dairy):
    answer = snapkit.why("tanker-routing", dairy)
    assert (answer.works, answer.needs_attention, answer.changes, answer.began) == (True, False, [], None)
    assert answer.to_frame().empty
    [earlier] = answer.earlier_outages
    assert earlier.cause.place == "variables/farms/nomad/jobs/tanker-routing/site"
    assert (trigger(earlier).object, trigger(earlier).verb) == (ASH, "drained")
    assert [time.isoformat() for time in earlier.began] == ["2026-09-18T21:35:49+00:00", "2026-09-18T21:35:52+00:00"]
    assert {time.isoformat() for time in earlier.ended} == {"2026-09-19T06:15:27+00:00"}
    for display in (answer.to_text(), answer._repr_html_()):
        assert "Node bm-ash was drained." in display
        assert "2026-09-19 06:15:27 UTC" in display
        assert display.count("may leave no record") == 1


def test_the_command_exits_with_0_for_a_job_that_has_recovered():
    done = run("why", "tanker-routing", HERE / "dairy", "--json")
    answer = json.loads(done.out)
    assert (done.status, answer["works"], answer["changes"], answer["began"]) == (0, True, [], None)
    [earlier] = answer["earlier_outages"]
    assert earlier["ended"] == dict.fromkeys(("earliest", "latest"), "2026-09-19T06:15:27+00:00")
    assert [change["Table"] for change in earlier["changes"]] == ["variables", "nodes"]


def test_the_time_of_a_release_is_not_taken_for_the_start(dairy):
    answer = snapkit.why("wholesale-shop", dairy)
    assert tuple(answer.began) == (answer.last_worked.time, answer.first_failed.time)


def test_failures_between_two_good_snapshots_are_a_note(dairy):
    answer = snapkit.why("vat-monitor", dairy)
    assert (answer.earlier_outages, answer.needs_attention) == ([], False)
    notes = " ".join(answer.caveats)
    assert "4 failures in between, from 2026-09-19 02:35:41 UTC" in notes
    assert "started afterwards, at 2026-09-19 03:11:41 UTC" in notes


def test_a_job_that_has_recovered_is_told_of_a_salvaged_snapshot(dairy):
    data = (HERE / "dairy" / "day5.snap").read_bytes()
    with snapkit.open(data[:-300], salvage=True) as damaged:
        assert damaged.salvage is not None
        answer = snapkit.why("tanker-routing", dairy[3], damaged, dairy[5])
    assert answer.works
    assert any("salvaged" in note for note in answer.caveats)


def test_only_the_last_outages_are_explained():
    cluster = Cluster()
    for number in range(MAX_EARLIER + 1):
        cluster.release(Env={f"BAD{number}": "1"})
        cluster.run(EXIT)
        cluster.save()
        cluster.release(Env={})
        cluster.run()
        cluster.save()
    answer = cluster.why()
    causes = [outage.cause.headline for outage in answer.earlier_outages]
    assert causes == [f"version {number} of job web was registered" for number in (3, 5, 7)]
    assert any("further outages" in note for note in answer.caveats)


def test_a_job_that_was_turned_off_had_no_outage():
    cluster = Cluster()
    cluster.scale(0)
    cluster.save()
    cluster.scale(1)
    cluster.run()
    assert cluster.why().earlier_outages == []


def test_an_outage_before_a_stop_has_no_known_end():
    cluster = Cluster()
    cluster.release(Env={"BAD": "1"})
    cluster.run(EXIT)
    cluster.save()
    cluster.stop()
    answer = cluster.why()
    [earlier] = answer.earlier_outages
    assert (answer.began, earlier.ended, earlier.cause.verb) == (None, None, "registered")


# -- changes in the same second


def test_a_log_shows_the_other_writes_of_one_run_of_a_pipeline(dairy, log):
    assert snapkit.why("label-printer", dairy, log=log).cause.simultaneous == [
        "policy summer-students was deleted",
        "variable farms/nomad/jobs/tanker-routing/site was deleted",
        "node pool arm-trial was deleted",
        "variable farms/nomad/jobs/frost-alerts was deleted",
    ]


def test_adjacent_indexes_are_not_the_same_second(dairy):
    assert snapkit.why("label-printer", dairy).cause.simultaneous == []


def test_snapshots_have_the_times_of_releases(workarounds):
    assert "version 2 of job stale was registered" in snapkit.why("optional", workarounds).cause.simultaneous


# -- the report


def test_the_report_explains_the_earlier_outages_of_jobs_that_are_down_or_have_recovered(dairy):
    jobs = {job.key[1]: job for job in gather_facts(Series(dairy), None).jobs}
    [earlier] = jobs["label-printer"].other_outages
    assert trigger(earlier).object == ELM
    assert trigger(jobs["tanker-routing"].explanation).object == ASH
    assert jobs["frost-alerts"].cause.place == "variables/farms/nomad/jobs/frost-alerts"
    first_screen = (
        snapkit.handout(*sorted((HERE / "dairy").glob("*.snap"))).to_html().partition("Each outage in full")[0]
    )
    assert "the servers lost contact with node bm-elm" in first_screen
    assert "ended 19 Sep 06:15" in first_screen
