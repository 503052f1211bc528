"""The health of jobs: a real cluster with many kinds of faults, and hand-made variations of each situation."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.model.jobs import Periodic
from snapkit._internal.schema.credentials import MASKED
from snapkit.analysis.health.health_tables import failures
from snapkit.analysis.health.periodic_jobs import next_run
from tests.support import samples
from tests.support.health_records import (
    DEPLOYMENT,
    EXIT,
    MINUTE,
    NODE,
    NOW,
    RETRY,
    UNFIT,
    alloc,
    failed,
    job,
    refused,
    restart_cycle,
)

HERE = Path(__file__).parent
#: The right states of the jobs of a real cluster at two moments (model-labelled), the best one first.
STATES: Mapping[str, Mapping[str, Sequence[str]]] = json.loads((HERE / "states.json").read_text("utf-8"))
#: The states and reasons of jobs that each have one fault, in real clusters (model-labelled, checked against Nomad).
REASONS: Mapping[str, Mapping[str, str]] = json.loads((HERE / "reasons.json").read_text("utf-8"))


@pytest.mark.parametrize("moment", STATES)
def test_a_real_cluster_is_judged_as_an_expert_would(moment: str) -> None:
    with snapkit.open(HERE / f"{moment}.snap") as snapshot:
        table = snapkit.health(snapshot)
    ours = {"/".join(key): row for key, row in table.iterrows()}
    wrong = {job: (ours[job].State, states) for job, states in STATES[moment].items() if ours[job].State not in states}
    assert wrong == {}
    assert table.State.iloc[0] == "failed", "the worst is first"


@pytest.mark.parametrize("cluster", REASONS)
def test_jobs_with_one_fault_each_have_the_right_reason(cluster: str) -> None:
    with snapkit.open(HERE / f"{cluster}.snap") as snapshot:
        table = snapkit.health(snapshot)
    found = {job: MASKED.sub("masked", f"{row.State}: {row.Why}") for (_, job), row in table.iterrows()}
    assert found == REASONS[cluster]


def test_the_reasons_have_the_decisive_fact() -> None:
    with snapkit.open(HERE / "tuesday-noon.snap") as snapshot:
        why = {job: row.Why for (_, job), row in snapkit.health(snapshot).iterrows()}
        proof = snapkit.health(snapshot).Proof["shop", "mail-relay"].split("/")
        assert snapshot.get(*proof)["JobID"] == "mail-relay"
    assert why["mail-relay"] == "exit code 75; next reschedule at 22:03 UTC"
    assert why["soap-bridge"] == "1 of 3 running; port 25250 is used by shop/soap-bridge"
    assert why["disk-agent"] == "no node meets constraint meta.disk=nvme"
    assert why["db-backup"] == "the last run failed: exit code 3; not rescheduled; next run at 02:30 UTC"
    assert why["kiosk-feed"] == "node node-b has been unreachable since 20:05 UTC; the allocation may still run"


def judged(**tables: Any) -> tuple[str, str]:
    """Return the state and the reason of the job `web`."""
    content = {"nodes": [NODE], "jobs": [job()]} | tables
    with snapkit.open(samples.archive(content)) as snapshot:
        row = snapkit.health(snapshot).loc[("default", "web")]
    return row.State, row.Why


def test_a_retry_after_a_failed_deployment_starts_nothing() -> None:
    crashed = failed(FollowupEvalID="e1", DeploymentID="d1")
    assert judged(allocs=[crashed], evals=[RETRY])[0] == "recovering"
    tables = {"evals": [RETRY], "deployments": [DEPLOYMENT | {"Status": "failed"}]}
    assert judged(allocs=[crashed], **tables) == ("failed", "exit code 3; not rescheduled")


def test_the_newest_crash_of_a_new_version_is_the_reason() -> None:
    newest = failed(1, version=1, CreateIndex=40)
    older = failed(2, version=1, CreateIndex=30, events=[EXIT | {"ExitCode": 4}])
    deployment = DEPLOYMENT | {"JobVersion": 1, "Status": "running"}
    found = judged(jobs=[job(Version=1)], allocs=[alloc(), newest, older], deployments=[deployment])
    assert found == ("degraded", "version 1 failed: exit code 3; version 0 still runs")


def test_an_outdated_lack_of_memory_is_not_the_reason() -> None:
    metric = {"app": {"DimensionExhausted": {"memory": 1}}}
    known = {"Namespace": "default", "JobID": "web", "Status": "complete"}
    full = known | {"ID": "e1", "CreateIndex": 11, "FailedTGAllocs": metric}
    assert judged(evals=[full]) == ("waiting", "not enough free memory to place an allocation")
    placed = known | {"ID": "e2", "CreateIndex": 12}
    crashed = failed(EvalID="e2")
    assert judged(jobs=[TWO], allocs=[crashed], evals=[full, placed])[1] == "exit code 3; not rescheduled"


def test_a_node_without_new_work_is_named_once() -> None:
    closed = NODE | {"SchedulingEligibility": "ineligible"}
    assert judged(nodes=[closed], evals=[refused("missing network")]) == (
        "waiting",
        "node client1 is ineligible",
    )


def test_a_device_that_no_node_has_is_named() -> None:
    gpu = {"Vendor": "nvidia", "Type": "gpu", "Name": "h200", "Instances": [{"Healthy": True}]}
    node = NODE | {"NodeResources": {"Devices": [gpu]}}
    for device, why in (
        ("nvidia/gpu", "no feasible node: missing devices"),
        ("amd/gpu", "no node has the device amd/gpu"),
    ):
        group = {"Name": "app", "Count": 1, "Tasks": [{"Name": "t", "Resources": {"Devices": [{"Name": device}]}}]}
        tables = {"jobs": [job(TaskGroups=[group])], "evals": [refused("missing devices")]}
        assert judged(nodes=[node], **tables) == ("waiting", why)
        away = node | {"ID": "n2", "Name": "client2", "Status": "down"}  # it matters only if it has the device
        expected = "node client2 is unreachable" if device == "nvidia/gpu" else why
        assert judged(nodes=[node, away], **tables) == ("waiting", expected)


@pytest.mark.parametrize(
    ("claims", "why"),
    [
        ({"a0": None}, "volume data is in use"),
        ({"a8": None}, "volume data is claimed by an allocation that no longer runs"),
        ({"a8": None, "a9": None}, "volume data is claimed by 2 allocations that no longer run"),
    ],
)
def test_a_volume_that_others_hold_is_named(claims: Any, why: str) -> None:
    volume = {"Namespace": "default", "ID": "data", "WriteAllocs": claims}
    full = refused("CSI volume data has exhausted its available writer claims")
    other = alloc(JobID="db")
    assert judged(csi_volumes=[volume], evals=[full], allocs=[other]) == ("waiting", why)


@pytest.mark.parametrize(
    ("operand", "value", "fits"),
    [
        ("=", "1.10", False),
        ("!=", "1.10", True),
        ("is_set", "", True),
        ("is_not_set", "", False),
        ("version", ">= 1.2, < 2.0", True),
        ("version", "~> 1.1", True),
        ("semver", "> 1.9.3", False),
        (">", "1.8", True),
        ("regexp", "^1[.]9", True),
        ("set_contains", "1.9.3", True),
        ("set_contains_any", "5,6", False),
        ("unheard_of", "x", True),
    ],
)
def test_constraints_are_compared_with_the_nodes(operand: str, value: str, fits: bool) -> None:
    """Nomad records only that a class of nodes does not fit."""
    node = NODE | {"Attributes": {"app.version": "1.9.3"}}
    constraint = {"LTarget": "${attr.app.version}", "Operand": operand, "RTarget": value}
    tables = {"jobs": [job(Constraints=[constraint])], "evals": [refused("computed class ineligible")]}
    why = judged(nodes=[node], **tables)[1]
    assert why.startswith("no node meets constraint attr.app.version") is not fits


@pytest.mark.parametrize(
    ("schedule", "why"),
    [
        ({"Spec": "30 2 * * *"}, "next run at 02:30 UTC"),
        ({"Spec": "30 2 * * * *"}, "next run at 02:30 UTC"),
        ({"Spec": "0 30 2 * * * *"}, "next run at 02:30 UTC"),
        ({"Spec": "30 2 */2 * 1"}, "next run at 2026-11-25 02:30 UTC"),
        ({"Spec": "30 2 * 1 4/3"}, "next run at 2027-01-07 02:30 UTC"),
        ({"Spec": "30 2 * * 4-7"}, "next run at 2026-11-26 02:30 UTC"),  # until Saturday
        ({"Spec": "30 2 * * * 2099"}, "schedule: 30 2 * * * 2099"),
        ({"Spec": "30 2 * * *", "TimeZone": "No/Such"}, "schedule: 30 2 * * *"),
        ({"Spec": "now and then"}, "schedule: now and then"),
    ],
)
def test_the_next_run_is_named_if_it_is_known(schedule: Any, why: str) -> None:
    periodic = job(Periodic={"Enabled": True} | schedule)
    assert judged(jobs=[periodic]) == ("scheduled", f"{why}; no runs recorded")


def test_an_hour_that_occurs_twice_has_two_runs() -> None:
    """As in Nomad's cronexpr. On this day, clocks in Berlin go back from 03:00 to 02:00."""
    schedule, runs = Periodic(Enabled=True, Spec="30 2 * * *", TimeZone="Europe/Berlin"), []
    for _ in range(3):
        runs.append(next_run(schedule, runs[-1] if runs else 1_792_836_000 * 10**9))  # 2026-10-24 08:00
    assert [str(datetime.fromtimestamp(run // 10**9, UTC))[5:16] for run in runs] == [
        "10-25 00:30", "10-25 01:30", "10-26 01:30",
    ]  # fmt: skip


def test_the_schedule_of_a_parameterized_job_applies_to_its_runs() -> None:
    """Nomad dispatches such a job, and starts each dispatched run again and again."""
    parent = job(Periodic={"Enabled": True, "Spec": "30 2 * * *"}, ParameterizedJob={"Payload": "optional"})
    run = parent | {"ID": "web/dispatch-1", "ParentID": "web", "Dispatched": True, "CreateIndex": 11}
    assert judged(jobs=[parent, run]) == ("scheduled", "ready for dispatch; 1 run recorded, none failed")
    assert judged(jobs=[run | {"ID": "web"}]) == ("scheduled", "next run at 02:30 UTC; no runs recorded")


@pytest.mark.parametrize(
    "kind", [{"Periodic": {"Enabled": True, "Spec": "30 2 * * *"}}, {"ParameterizedJob": {"Payload": "optional"}}]
)
def test_runs_count_after_nomad_has_removed_them(kind: Any) -> None:
    summary = {"Namespace": "default", "JobID": "web", "Children": {"Dead": 21}}
    state, why = judged(jobs=[job(**kind)], job_summaries=[summary])
    assert state == "scheduled"
    assert why.endswith("; 21 earlier runs ended, with no result on record")


def test_a_failure_counts_after_nomad_has_removed_the_allocation() -> None:
    """It does so after an hour, so most nightly backups have only the summary of the job."""
    summary = {"Namespace": "default", "JobID": "web", "Summary": {"app": {"Failed": 1}}}
    why = "an allocation failed, and was garbage-collected"
    assert judged(job_summaries=[summary]) == ("failed", why)
    assert judged(job_summaries=[summary], jobs=[TWO], allocs=[alloc()]) == ("degraded", f"1 of 2 running; {why}")
    assert judged(job_summaries=[summary | {"Summary": {"app": {"Failed": 0}}}])[0] == "waiting"


def test_a_paused_scheduler_is_named() -> None:
    assert judged(scheduler_config=[{"PauseEvalBroker": True}]) == ("waiting", "the scheduler is paused")


BATCH = job(Type="batch")
NEW_BATCH = BATCH | {"Version": 1}
DONE = "finished successfully"
CHAIN = [failed(NextAllocation="a1"), failed(1, PreviousAllocation="a0")]
TWO = job(TaskGroups=[{"Name": "app", "Count": 2}])


@pytest.mark.parametrize(
    ("jobs", "allocs", "state", "why"),
    [
        (job(), [alloc()], "healthy", "1 of 1 running"),
        (job(), [failed(version=0), alloc(1, version=1)], "healthy", "1 of 1 running"),
        (job(), [failed()], "failed", "exit code 3; not rescheduled"),
        (job(), CHAIN, "failed", "exit code 3 (2 times); not rescheduled"),
        (TWO, [alloc(), failed(1)], "degraded", "1 of 2 running; exit code 3; not rescheduled"),
        (NEW_BATCH, [failed(), alloc(1, version=1, ClientStatus="complete")], "finished", DONE),
        (NEW_BATCH, [alloc(ClientStatus="complete")], "waiting", "no allocation placed yet"),
        (BATCH, [alloc()], "healthy", "1 of 1 running"),
        (job(Stop=True), [], "stopped", "it was stopped"),
        (job(Stop=True), [alloc(DesiredStatus="stop")], "stopped", "it was stopped; 1 allocation still runs"),
        (job(TaskGroups=[{"Name": "app", "Count": 0}]), [], "scaled down", "the count is 0"),
        (job(NodePool="gpu"), [], "waiting", "node pool gpu has no node"),
        (job(Datacenters=["dc2"]), [], "waiting", "no node is in dc2"),
        (job(), [alloc(NodeID="gone")], "failed", "the allocation's node no longer exists"),
    ],
)  # fmt: skip
def test_counts_versions_and_stops(jobs: Any, allocs: Any, state: str, why: str) -> None:
    assert judged(jobs=[jobs], allocs=allocs) == (state, why)


def restarts(count: int, state: str, runtime: int, now: int = 0) -> dict[str, Any]:
    """Return an allocation whose task crashed some times after `runtime`, and runs or waits since `now`."""
    crash = NOW - now - MINUTE
    events = [
        {"Type": "Started", "Time": crash - runtime},
        EXIT | {"Time": crash},
        {"Type": "Restarting", "Time": crash, "StartDelay": MINUTE},
        *([{"Type": "Started", "Time": NOW - now}] if state == "running" else []),
    ]
    status = state if state == "running" else "pending"
    return alloc(ClientStatus=status, events=events, task={"State": state, "Restarts": count, "Events": events})


@pytest.mark.parametrize(
    ("found", "state", "why"),
    [
        (restarts(1, "pending", MINUTE), "recovering", "exit code 3; next restart at 22:08 UTC"),
        (restarts(9, "pending", MINUTE), "failed", "crash loop: exit code 3; restarted 9 times"),
        (restarts(9, "running", 5 * MINUTE, now=MINUTE), "failed", "crash loop: exit code 3; restarted 9 times"),
        (restarts(9, "running", 10**9, now=3 * 10**9), "failed", "crash loop: exit code 3; restarted 9 times"),
        (restarts(1, "running", 600 * MINUTE, now=MINUTE), "healthy", "1 of 1 running"),
        (restarts(9, "running", MINUTE, now=30 * MINUTE), "healthy", "1 of 1 running"),
    ],
)
def test_a_crash_loop_is_told_from_a_crash(found: Any, state: str, why: str) -> None:
    got = judged(allocs=[found])
    assert (got[0], got[1][: len(why)]) == (state, why)


@pytest.mark.parametrize(("code", "state"), [(3, "recovering"), (0, "healthy")])
def test_a_crash_counts_before_the_client_reports_the_new_state(code, state):
    events = [{"Type": "Started", "Time": NOW - 10**9}, EXIT | {"Time": NOW, "ExitCode": code}]
    exited = alloc(events=events, task={"State": "running", "Events": events})
    assert judged(allocs=[exited])[0] == state


@pytest.mark.parametrize(
    ("missing", "why"),
    [
        ("nomad.var.block(nomad/jobs/web@default.global)", "its variable nomad/jobs/web is missing"),
        ("vault.read(kv/data/db)", "its Vault secret kv/data/db is missing or forbidden"),
        ("kv.block(config/db)", "its Consul key config/db is missing"),
        ("health.service(redis|passing)", "its service redis is missing"),
    ],
)
def test_a_template_names_what_it_waits_for(missing: str, why: str) -> None:
    event = {"Type": "Template", "DisplayMessage": f"Missing: {missing}"}
    assert judged(allocs=[alloc(ClientStatus="pending", task={"State": "pending"}, events=[event])]) == ("waiting", why)


def test_an_allocation_stays_lost_after_its_node_returns():
    lost = alloc(
        ClientStatus="complete", DesiredStatus="stop", DesiredDescription="alloc is lost since its node is down"
    )
    assert judged(allocs=[lost]) == ("failed", "an allocation was lost with its node")
    with snapkit.open(samples.archive({"allocs": [lost]})) as snapshot:
        assert list(failures(snapshot)["Why"]) == ["its node was lost"]


def test_a_version_that_no_scheduler_has_processed_is_waiting():
    pending = {"ID": "e1", "Namespace": "default", "JobID": "web", "Status": "pending", "CreateTime": NOW - 5 * MINUTE}
    tables = {"allocs": [alloc()], "evals": [pending]}
    state, why = judged(jobs=[job(Version=1)], **tables)
    assert (state, why.partition(" for ")[0]) == ("waiting", "version 1 is not scheduled; 1 evaluation pending")
    assert judged(**tables) == ("healthy", "1 of 1 running")


def test_a_duplicate_allocation_index_is_named():
    two = [job(TaskGroups=[{"Name": "app", "Count": 2}])]
    allocs = [alloc(0), alloc(1, Name="web.app[0]")]
    assert judged(jobs=two, allocs=allocs) == ("degraded", "web.app[0] runs twice; web.app[1] is missing")
    assert judged(jobs=two, allocs=[*allocs, alloc(2, Name="web.app[1]")])[0] == "healthy", "one is being replaced"
    starting = alloc(2, Name="web.app[1]", ClientStatus="pending")
    assert judged(jobs=two, allocs=[*allocs, starting])[0] == "healthy", "an index that is starting is not missing"


@pytest.mark.parametrize(("is_prohibited", "state"), [(True, "degraded"), (False, "scheduled")])
def test_overlapping_runs_are_counted(is_prohibited, state):
    schedule = {"Enabled": True, "Spec": "@daily", "ProhibitOverlap": is_prohibited}
    runs = [job(ID=f"web/periodic-{number}", ParentID="web", Type="batch") for number in (1, 2)]
    allocs = [alloc(number, JobID=run["ID"]) for number, run in enumerate(runs)]
    found, why = judged(jobs=[job(Type="batch", Periodic=schedule), *runs], allocs=allocs)
    assert found == state
    assert "2 runs overlap" in why


def test_a_draining_node_is_named_as_the_cause():
    draining = NODE | {"DrainStrategy": {"Deadline": MINUTE}, "SchedulingEligibility": "ineligible"}
    assert judged(nodes=[draining]) == ("waiting", "node client1 is draining")


def test_a_paused_deployment_says_how_far_it_got():
    paused = DEPLOYMENT | {"Status": "paused", "TaskGroups": {"app": {"DesiredTotal": 3, "HealthyAllocs": 1}}}
    why = "version 0 paused at 1 of 3 healthy; resume it to continue"
    assert judged(allocs=[alloc()], deployments=[paused]) == ("deploying", why)


@pytest.mark.parametrize("kept", [slice(-10, None), slice(1, 11), slice(0, 4)])
def test_restarts_by_a_template_are_no_crashes(kept):
    cycles = [restart_cycle("Template with change_mode restart re-rendered", NOW - age * MINUTE) for age in (50, 30, 1)]
    events = [event for cycle in cycles for event in cycle][kept]
    assert judged(allocs=[alloc(events=events, task={"Restarts": 3})])[0] == "healthy"


def test_restarts_by_a_health_check_are_crashes():
    started = {"Type": "Started", "Time": NOW - 9 * MINUTE}
    events = [started, *restart_cycle('healthcheck: check "http" unhealthy', NOW - MINUTE)]
    assert judged(allocs=[alloc(events=events, task={"Restarts": 3})])[0] == "failed"


def test_a_crash_after_many_planned_restarts_is_no_crash_loop():
    events = [*restart_cycle("User requested task to restart", NOW - 9 * MINUTE), EXIT, {"Type": "Restarting"}]
    crashed = alloc(ClientStatus="pending", events=events, task={"State": "pending", "Restarts": 20})
    assert judged(allocs=[crashed]) == ("recovering", "exit code 3")


def test_a_failed_evaluation_names_the_key_that_the_servers_may_lack():
    key = {"KeyID": "28996e52-00ff", "State": "active"}
    state, why = judged(evals=[UNFIT | {"Status": "failed"}], root_keys=[key])
    assert state == "waiting"
    assert "28996e52" in why


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"Namespace": "other"}, "it is in namespace other"),
        ({"State": "pending"}, "it is not ready"),
        ({"RequestedCapabilities": [{"AccessMode": "single-node-reader-only"}]}, "not as single-node-writer"),
    ],
)
def test_an_unusable_volume_is_not_called_missing(fields, problem):
    group = {"Name": "app", "Count": 1, "Volumes": {"data": {"Type": "host", "Source": "uploads"}}}
    tables = {
        "nodes": [NODE | {"HostVolumes": {"uploads": {"ID": "v1"}}}],
        "jobs": [job(TaskGroups=[group])],
        "host_volumes": [{"ID": "v1", "Namespace": job()["Namespace"], "State": "ready"} | fields],
    }
    _, why = judged(**tables, evals=[refused("missing compatible host volumes")])
    assert why.startswith(f"client1 has host volume uploads, but {problem}")
    assert list(snapkit.start_obstacles(samples.archive(tables | {"allocs": [alloc()]})).Why) == [why]


@pytest.mark.parametrize(("offered", "missing"), [("data[0]", "data[1]"), ("data", "data[0]")])
def test_a_missing_per_alloc_volume_is_named_with_its_index(offered, missing):
    node = NODE | {"HostVolumes": {offered: {"Name": offered}}}
    group = {"Name": "app", "Count": 2, "Volumes": {"data": {"Type": "host", "Source": "data", "PerAlloc": True}}}
    _, why = judged(nodes=[node], jobs=[job(TaskGroups=[group])], evals=[refused("missing compatible host volumes")])
    assert why == f"no node has the host volume {missing}"


def test_a_volume_that_only_its_node_knows_is_named():
    node = NODE | {"HostVolumes": {"uploads": {"ID": "v1"}}}
    group = {"Name": "app", "Count": 1, "Volumes": {"data": {"Type": "host", "Source": "uploads"}}}
    found = judged(nodes=[node], jobs=[job(TaskGroups=[group])], evals=[refused("missing compatible host volumes")])
    assert found == ("waiting", "client1 has host volume uploads, but it is not registered")


def test_a_running_allocation_needs_its_service_registration():
    group = {"Name": "app", "Count": 1, "Services": [{"Name": "http", "Provider": "nomad"}]}
    tables = {"jobs": [job(TaskGroups=[group])], "allocs": [alloc(DeploymentStatus={"Healthy": True})]}
    assert judged(**tables)[0] == "degraded"
    assert judged(**tables, services=[{"ID": "s1", "AllocID": "a0"}])[0] == "healthy"


def test_a_node_that_left_the_pool_is_named():
    found = judged(nodes=[NODE | {"NodePool": "edge"}], allocs=[alloc()])
    assert found == ("healthy", "1 of 1 running; client1 left its node pool")


def test_an_old_failure_does_not_hide_why_the_new_version_is_blocked():
    blocked = UNFIT | {"CreateIndex": 30, "FailedTGAllocs": {"app": {"DimensionExhausted": {"memory": 1}}}}
    found = judged(jobs=[job(Version=1)], allocs=[failed()], evals=[blocked])
    assert found == ("failed", "not enough free memory to place an allocation; an earlier version failed: exit code 3")


@pytest.mark.parametrize(
    ("name", "state", "fact"),
    [
        ("hooks", "healthy", "1 of 1"),  # it has a prestart, a poststart and a poststop task
        ("denied", "waiting", "nomad/jobs/denied, although the variable exists"),
        ("computed", "waiting", "nomad/jobs/computed is missing"),
        ("no-cpu", "waiting", "CPU to place an allocation (needs 1,500 MHz); the affected run"),
        ("driver", "degraded", "driver java"),
        ("read-only", "waiting", "writable host volume files"),
        ("no-volume", "waiting", "host volumes"),
        ("network", "waiting", "host network storage"),
    ],
)
def test_staged_outages_have_the_decisive_fact(name, state, fact):
    row = snapkit.health(HERE.parents[1] / "investigate/why/recorded/day3.snap").loc[("default", name)]
    assert row.State == state
    assert fact in row.Why
