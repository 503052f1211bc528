"""The restore plans that releases stored open, and can be applied."""

import json
from pathlib import Path

import pytest

from snapkit.restore.restore import Plan
from tests.cli import run

from .stored_files import FRIDAY, MONDAY, SCHEDULE, has, in_ci, restore, unpack, written_by

pytestmark = pytest.mark.usefixtures("stored")


@pytest.mark.parametrize(
    ("release", "report"),
    [
        ("0.1.0-1", "OK; 3 warnings, 4 notes"),
        ("0.1.0-2", "OK; 1 warning, 6 notes"),
        ("0.1.0-3", "OK; 2 warnings, 7 notes"),
    ],
)
def test_a_plan_opens(report):
    plan = Plan.load("plan.json")
    assert (plan.summary, plan.report.summary) == ("2 objects will be changed", report)
    assert has(plan.to_json(), json.loads(Path("plan.json").read_bytes()))


@written_by("0.5.0")
def test_a_plan_for_new_servers_loads():
    plan = Plan.load("plan-new-servers.json")
    assert (plan.has_new_servers, len(plan.table)) == (True, 11)


@written_by("0.6.0")
def test_a_plan_keeps_its_error_about_sticky_data():
    plan = Plan.load("plan-in-place.json")
    assert not plan.has_new_servers
    assert [error.check for error in plan.errors()] == ["preflight.data-lost"]


@written_by("0.7.0")
def test_a_plan_for_new_servers_opens():
    plan = Plan.load("plan.json")
    assert plan.has_new_servers
    assert plan.errors() == []
    assert "night.snap" in str(plan)


@written_by("0.8.0")
def test_a_plan_has_the_effect_on_each_job():
    jobs = {job.id: job for job in Plan.load("plan.json").jobs}
    states = {name: job.after for name, job in jobs.items()}
    assert states == {"clerk": "running", "db": "running", "newcomer": "absent", "steady": "running"}
    assert [disk.to_node for disk in jobs["db"].disks] == ["client-1"]


@written_by("0.8.0")
def test_a_plan_for_new_servers_has_its_possible_disks_and_agent_restarts():
    plan = Plan.load("plan-new-servers.json")
    assert plan.has_new_servers
    assert [job.id for job in plan.jobs if job.possible_disks] == ["db"]
    assert [job.id for job in plan.jobs if job.agent_restart] == ["clerk"]
    assert "night.snap" in str(plan)


@written_by("0.9.0")
def test_a_plan_for_new_servers_has_its_absent_clients_and_relocations():
    plan = Plan.load("plan-new-servers.json")
    assert plan.live["absent_clients"] == ["client-1", "client-2"]
    [db] = [job for job in plan.jobs if job.id == "db"]
    assert [(move.kind, *move.nodes) for move in db.relocations if move.leaves_data] == [("placed", "client-3")]
    assert "night.snap" in str(plan)


@written_by("0.5.0", "0.6.0")
def test_a_plan_can_be_applied(serve):
    served = serve(FRIDAY, json.loads(Path("plan.json").read_bytes()))
    ran = run("restore", MONDAY, "--apply", "plan.json", "--journal", "applied.jsonl", *served.options)
    assert (ran.status, served.uploads) == (0, 1), ran


@written_by("0.8.0", in_ci("0.9.0"))
def test_a_plan_that_loses_data_can_be_applied(serve):
    served = serve("planned.snap", json.loads(Path("plan.json").read_bytes()))
    options = ("--accept", "preflight.data-lost", "--journal", "applied.jsonl", *served.options)
    ran = run("restore", "night.snap", "--apply", "plan.json", *options)
    assert served.uploads == 1, ran


@pytest.mark.parametrize(
    ("release", "plan", "state"),
    [
        ("0.7.0", "plan.json", "new-servers.snap"),
        in_ci("0.10.0", "plan-new-servers.json", "new-server.snap"),
        in_ci("0.11.0", "plan-new-servers.json", "new-server.snap"),
    ],
)
def test_a_plan_for_new_servers_can_be_applied(serve, release, plan, state):
    served = serve(state, json.loads(Path(plan).read_bytes()))
    options = ["--json"] if release == "0.11.0" else []  # The others test the printed outcome.
    command = "restore", "night.snap", "--apply", plan, "--journal", "new.jsonl", *served.options, *options
    refused = run(*command)
    assert (refused.status, served.uploads, "No `save` has finished" in refused.err) == (2, 0, True), refused
    ran = run(*command, "--accept", "preflight.data-lost")
    assert served.uploads == 1, ran
    if options:
        assert json.loads(ran.out)["Status"] == "restored", ran
    else:
        assert "Restored" in ran.out, ran


@written_by("0.13.0")
def test_a_plan_with_a_dispatched_schedule_can_be_applied(serve):
    served = serve("live.snap", json.loads(Path("plan.json").read_bytes()))
    ran = restore("--apply", "plan.json", "--journal", "new.jsonl", *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 1), ran
    assert SCHEDULE in served.jobs()


@written_by("0.14.0")
def test_a_plan_that_warns_about_node_identities_can_be_applied(serve):
    plan = Path("restores/planned/plan.json")
    assert "preflight.node-identity" in plan.read_text()
    served = serve("restores/planned.snap", json.loads(plan.read_bytes()))
    ran = restore("--apply", plan, "--journal", "new.jsonl", *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 1), ran


@written_by("0.15.0")
def test_a_plan_with_a_rebuilt_client_can_be_applied(serve):
    file = Path("restores/new-planned/plan.json")
    plan = json.loads(file.read_bytes())
    assert plan["live"]["rebuilt_clients"] == ["client-1"]
    served = serve("restores/new-planned.snap", plan)
    ran = restore("--apply", file, "--journal", "new.jsonl", *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 1), ran


@written_by("0.16.0")
def test_a_plan_without_the_ciphertext_of_a_variable_can_be_applied(serve):
    unpack("stored.tar.xz")
    plan = json.loads(Path("stored/plan.json").read_bytes())
    [variable] = [effect for effect in plan["effects"] if effect["table"] == "variables"]
    assert variable["values"] == "its encrypted items differ"
    served = serve("stored/planned.snap", plan)
    ran = restore("--apply", "stored/plan.json", "--journal", "new.jsonl", *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 1), ran
