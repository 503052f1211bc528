"""The health of jobs whose allocations, evaluations or task events were collected, deleted or never written."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

import snapkit
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.restore.clients.desired_counts import Goals
from tests.support import samples
from tests.support.health_records import DEPLOYMENT, EXIT, MINUTE, NODE, NOW, UNFIT, alloc, failed, job

Record = dict[str, Any]
OTHER = NODE | {"ID": "n2", "Name": "client2"}
TASK = {"Name": "app", "Driver": "exec"}
PENDING = UNFIT | {"Status": "pending", "CreateTime": NOW - MINUTE}
OLD_PENDING = PENDING | {"CreateTime": NOW - 60 * MINUTE}


def archive(**tables: Sequence[Record]) -> Any:
    return samples.archive({"nodes": [NODE, OTHER], "jobs": [job()]} | tables)


def judged(**tables: Sequence[Record]) -> tuple[str, str]:
    row = snapkit.health(archive(**tables)).loc["default", "web"]
    return row.Label, row.Why


def group(**fields: Any) -> list[Record]:
    return [{"Name": "app", "Count": 1} | fields]


def summary(**counts: int) -> list[Record]:
    return [{"Namespace": "default", "JobID": "web", "ModifyIndex": 50, "Summary": {"app": counts}}]


def constraint(left: str, operand: str, right: str = "") -> list[Record]:
    return [{"LTarget": left, "Operand": operand, "RTarget": right}]


# -- system jobs

SKIPPED = "degraded", "runs on 1 of 2 nodes; no allocation on client2"
COMPLETE = "healthy", "runs on 1 node"
SPOOL = group(Volumes={"v": {"Type": "host", "Source": "spool"}})
WITH_SPOOL = {"HostVolumes": {"spool": {"ID": "v1"}}}
WITH_GPU = {"NodeResources": {"Devices": [{"Type": "gpu", "Instances": [{"Healthy": True}]}]}}
WITH_DRIVER = {"Attributes": {"driver.exec": "1"}}


def with_device(**fields: Any) -> list[Record]:
    return group(Tasks=[{"Resources": {"Devices": [{"Name": "gpu"} | fields]}}])


@pytest.mark.parametrize(
    ("spec", "node", "expected"),
    [
        ({}, {}, SKIPPED),
        ({}, {"Status": "down"}, COMPLETE),
        ({}, {"Status": "initializing"}, COMPLETE),
        ({}, {"SchedulingEligibility": "ineligible"}, COMPLETE),
        ({}, {"StatusUpdatedAt": NOW // 10**9}, COMPLETE),
        ({}, {"NodePool": "gpu"}, COMPLETE),
        ({"Datacenters": ["dc1"]}, {"Datacenter": "dc2"}, COMPLETE),
        ({"Constraints": constraint("${node.unique.name}", "=", "client1")}, {}, COMPLETE),
        ({"Constraints": constraint("", "distinct_hosts")}, {}, SKIPPED),
        ({"Constraints": constraint("${node.datacenter}", "distinct_property")}, {}, COMPLETE),
        ({"Constraints": constraint("${node.datacenter}", "distinct_property")}, {"Datacenter": "dc2"}, SKIPPED),
        ({"Constraints": constraint("${node.class}", "of_a_newer_nomad")}, {}, COMPLETE),
        ({"TaskGroups": group(Tasks=[TASK])}, WITH_DRIVER, SKIPPED),
        ({"TaskGroups": group(Tasks=[TASK])}, WITH_DRIVER | {"Drivers": {"exec": {"Healthy": False}}}, COMPLETE),
        ({"TaskGroups": SPOOL}, {}, COMPLETE),
        ({"TaskGroups": group(Volumes={"v": {"Type": "csi", "Source": "spool"}})}, {}, COMPLETE),
        ({"TaskGroups": with_device()}, WITH_GPU, SKIPPED),
        ({"TaskGroups": with_device(Constraints=constraint("${device.model}", "=", "x"))}, WITH_GPU, COMPLETE),
    ],
)
def test_a_system_job_is_expected_on_each_node_that_can_run_it(spec, node, expected):
    assert judged(jobs=[job(Type="system", **spec)], nodes=[NODE, OTHER | node], allocs=[alloc()]) == expected


@pytest.mark.parametrize(("namespace", "expected"), [("default", SKIPPED), ("other", COMPLETE)])
def test_a_system_job_can_use_only_the_host_volumes_of_its_namespace(namespace, expected):
    tables = {"jobs": [job(Type="system", TaskGroups=SPOOL)], "nodes": [NODE, OTHER | WITH_SPOOL], "allocs": [alloc()]}
    assert judged(**tables, host_volumes=[{"ID": "v1", "Namespace": namespace, "State": "ready"}]) == expected


SYSTEM = {"jobs": [job(Type="system")], "allocs": [alloc()]}


def test_a_new_node_may_wait_for_its_evaluation_but_not_for_ever():
    assert judged(**SYSTEM, evals=[PENDING]) == COMPLETE
    assert judged(**SYSTEM, evals=[PENDING], scheduler_config=[{"PauseEvalBroker": True}])[0] == "degraded"
    assert judged(**SYSTEM, evals=[OLD_PENDING]) == ("degraded", f"{SKIPPED[1]}; an evaluation is pending")


def test_a_node_that_is_down_counts_until_it_is_retired():
    down = OTHER | {"Status": "down"}
    label, why = judged(**SYSTEM, nodes=[NODE, down], job_summaries=summary(Lost=1))
    assert (label, why.partition(" since ")[0]) == ("degraded", "runs on 1 of 2 nodes; node client2 has been down")
    retired = down | {"SchedulingEligibility": "ineligible"}
    assert judged(**SYSTEM, nodes=[NODE, retired], job_summaries=summary(Lost=1)) == COMPLETE


def test_each_of_many_missing_nodes_counts():
    ready = [OTHER | {"ID": f"r{number}", "Name": f"r{number}"} for number in range(6)]
    down = [OTHER | {"ID": f"d{number}", "Status": "down"} for number in range(9)]
    with snapkit.open(archive(**SYSTEM, nodes=[NODE, *ready, *down], job_summaries=summary(Lost=8))) as snapshot:
        health = ClusterHealth(snapshot).jobs["default", "web"]
    assert health.why.startswith("runs on 1 of 15 nodes; ")
    assert health.missing == 14 / 15
    assert "no allocation on r0, r1, r2, r3 and 2 more, although" in health.detail


def test_a_full_node_keeps_its_reason_after_the_first_evaluation_was_collected():
    blocked = UNFIT | {"FailedTGAllocs": {"app": {"DimensionExhausted": {"memory": 1}}}}
    why = "runs on 1 of 2 nodes; not enough free memory to place an allocation"
    assert judged(**SYSTEM, evals=[blocked], job_summaries=summary(Queued=1)) == ("degraded", why)


def test_a_damaged_snapshot_does_not_prove_that_an_allocation_is_missing(monkeypatch):
    monkeypatch.setattr(snapkit.Snapshot, "_lacks_records", True)
    assert judged(**SYSTEM) == COMPLETE
    assert judged(jobs=[job(Stop=True)], allocs=[alloc()])[0] == "stopped"


def test_a_restore_need_not_fill_the_gap_of_a_system_job():
    with snapkit.open(archive(**SYSTEM)) as snapshot:
        goal = Goals(snapshot).jobs["default", "web"]
    places = [("app", "n1")]
    assert goal.count(places, places, {"n1", "n2"}).is_recovered


@pytest.mark.parametrize(("joined", "flag"), [(5, "-force-reschedule"), (60, "-detach")])
def test_a_collected_failure_is_not_blamed_for_a_node_that_joined_later(joined, flag):
    tables = SYSTEM | {"nodes": [NODE, OTHER | {"CreateIndex": joined}], "job_summaries": summary(Failed=1)}
    assert snapkit.why("web", [archive(**tables)]).command == f"nomad job eval -namespace=default {flag} web"


# -- batch and sysbatch jobs

COLLECTED = "an allocation failed, and was garbage-collected"
NO_RESULT = "ended, with no result on record"
UNKNOWN_ORDER = "2 allocations finished and 2 failed, in an unknown order; they were garbage-collected"


@pytest.mark.parametrize(
    ("spec", "counts", "expected"),
    [
        ({}, {"Complete": 2}, ("finished", "finished on 2 nodes")),
        ({"Type": "batch"}, {"Complete": 1}, ("finished", "finished successfully")),
        ({}, {"Complete": 1, "Failed": 1}, ("degraded", f"finished on 1 of 2 nodes; {COLLECTED}")),
        ({}, {"Complete": 1, "Lost": 1}, ("degraded", f"finished on 1 of 2 nodes; {COLLECTED}")),
        ({}, {"Failed": 2}, ("failed", COLLECTED)),
        ({"Version": 1}, {"Complete": 2, "Failed": 2}, ("unknown", UNKNOWN_ORDER)),
        ({"Version": 1, "JobModifyIndex": 60}, {"Complete": 2}, ("waiting", "no allocation placed yet")),
        ({"JobModifyIndex": 50}, {}, ("waiting", "no allocation placed yet")),
        ({}, {"Queued": 2}, ("unknown", NO_RESULT)),
        ({}, {}, ("unknown", NO_RESULT)),
    ],
)
def test_the_summary_has_the_results_of_collected_allocations(spec, counts, expected):
    assert judged(jobs=[job(Type="sysbatch", Status="dead") | spec], job_summaries=summary(**counts)) == expected


@pytest.mark.parametrize(("index", "label"), [(5, "finished"), (45, "unknown"), (55, "finished")])
def test_a_drain_while_a_sysbatch_job_ran_leaves_its_collected_result_unknown(index, label):
    drained = OTHER | {"LastDrain": {}, "Events": [{"Message": "Node drain complete", "CreateIndex": index}]}
    spec = job(Type="sysbatch", Status="dead", JobModifyIndex=10)
    assert judged(jobs=[spec], nodes=[NODE, drained], job_summaries=summary(Complete=2))[0] == label


SCHEDULE = {"Enabled": True, "Spec": "0 4 * * *", "ProhibitOverlap": True}


def test_a_run_whose_summary_was_reconciled_raises_no_alarm_for_its_parent():
    run = job(ID="web/periodic-1", ParentID="web", Type="sysbatch", Status="dead", SubmitTime=NOW - 9 * MINUTE)
    summaries = [summary(Queued=2)[0] | {"JobID": run["ID"]}, summary()[0] | {"Children": {"Dead": 1}}]
    found = judged(jobs=[job(Type="sysbatch", Periodic=SCHEDULE), run], job_summaries=summaries)
    assert found == ("scheduled", f"next run at 04:00 UTC; 1 earlier run {NO_RESULT}")


@pytest.mark.parametrize("status", ["pending", "dead"])
def test_only_a_run_that_has_not_ended_blocks_launches(status):
    run = job(ID="web/periodic-1", ParentID="web", Type="sysbatch", Status=status, SubmitTime=NOW - 9 * MINUTE)
    label, why = judged(jobs=[job(Type="sysbatch", Periodic=SCHEDULE), run | {"NodePool": "empty"}])
    assert label == "waiting"
    assert ("launches are skipped" in why) is (status == "pending")


def test_a_sysbatch_job_that_still_lacks_a_node_has_not_finished():
    blocked = UNFIT | {"FailedTGAllocs": {"app": {"DimensionExhausted": {"memory": 1}}}}
    found = judged(jobs=[job(Type="sysbatch")], evals=[blocked], job_summaries=summary(Complete=1, Queued=1))
    assert found == ("degraded", "finished on 1 of 2 nodes; not enough free memory to place an allocation")


def test_an_earlier_failure_does_not_count_against_a_sysbatch_job_that_has_finished_everywhere():
    done = alloc(ClientStatus="complete", version=1)
    tables = {"jobs": [job(Type="sysbatch", Version=1)], "nodes": [NODE, OTHER | {"CreateIndex": 60}], "allocs": [done]}
    assert judged(**tables, job_summaries=summary(Complete=1, Failed=1))[0] == "finished"


# -- allocations without task events


def unstarted(minutes: int, spec: Record | None = None, **fields: Any) -> Record:
    version = job(TaskGroups=group(**spec or {}))
    defaults = {"ClientStatus": "pending", "TaskStates": None, "CreateTime": NOW - minutes * MINUTE, "Job": version}
    return alloc(1, **defaults | fields)


def stopping(**spec: Any) -> Record:
    return alloc(DesiredStatus="stop", NodeID="n2", Job=job(TaskGroups=group(**spec)))


REPLACES = {"PreviousAllocation": "a0"}
RECEIVED = {"app": {"State": "pending", "Events": [{"Type": "Received", "Time": NOW - 9 * MINUTE}]}}
SLOW_STOP = {"Tasks": [{"KillTimeout": 20 * MINUTE}]}
MIGRATES = {"EphemeralDisk": {"Migrate": True}}
ENDED = {"ClientStatus": "complete", "ModifyTime": NOW - 20 * MINUTE}
STARTING, HANGS = "an allocation is starting", "allocation a0 on client2 does not stop"
IGNORED = "allocation a1 on client1 has not started"


@pytest.mark.parametrize(
    ("allocs", "why"),
    [
        ([unstarted(4)], STARTING),
        ([unstarted(6)], IGNORED),
        ([unstarted(6, TaskStates={"app": {"State": "pending"}})], IGNORED),
        ([unstarted(6, **REPLACES), stopping()], HANGS),
        ([unstarted(6, PreemptedAllocations=["a0"]), stopping() | {"JobID": "other"}], HANGS),
        ([unstarted(24, **REPLACES), stopping(**SLOW_STOP)], STARTING),
        ([unstarted(26, **REPLACES), stopping(**SLOW_STOP)], HANGS),
        ([unstarted(9, **REPLACES, TaskStates=RECEIVED), stopping(**SLOW_STOP)], STARTING),
        ([unstarted(19, **REPLACES), stopping(ShutdownDelay=15 * MINUTE)], STARTING),
        ([unstarted(21, **REPLACES), stopping(**SLOW_STOP) | ENDED], IGNORED),
        ([unstarted(30, **REPLACES), stopping() | ENDED | {"ModifyTime": NOW}], STARTING),
        ([unstarted(30, MIGRATES, **REPLACES), stopping() | ENDED], STARTING),
    ],
)
def test_an_allocation_without_events_is_down_after_its_planned_wait(allocs, why):
    label, found = judged(allocs=allocs)
    assert found.startswith(why)
    assert label == ("deploying" if why == STARTING else "down")


@pytest.mark.parametrize(
    ("kind", "is_sidecar", "label"),
    [
        ("batch", False, "healthy"),
        ("sysbatch", False, "healthy"),
        ("batch", True, "waiting"),
        ("service", False, "down"),
    ],
)
def test_the_prestart_task_of_a_batch_job_may_take_long(kind, is_sidecar, label):
    lifecycles = {"TaskLifecycles": {"fetch": {"Hook": "prestart", "Sidecar": is_sidecar}}}
    tasks = RECEIVED | {"fetch": {"State": "running"}}
    preparing = alloc(TaskStates=tasks, AllocatedResources=lifecycles, Job=job(Type=kind))
    assert judged(jobs=[job(Type=kind)], allocs=[preparing])[0] == label


# -- work without an evaluation


@pytest.mark.parametrize("jobs", [[job(Stop=True)], [job(TaskGroups=group(Count=0))], []])
def test_a_job_that_nothing_will_stop_needs_attention(jobs):
    assert judged(jobs=jobs, allocs=[alloc()])[0] == "waiting"
    assert judged(jobs=jobs, allocs=[alloc()], evals=[PENDING])[0] in ("stopped", "scaled down")


def test_the_delayed_retry_of_a_collected_deployment_is_no_deployment():
    retry = PENDING | {"CreateTime": NOW + 60 * MINUTE}
    assert judged(jobs=[job(Version=1)], allocs=[alloc()], evals=[retry])[0] == "degraded"


def test_a_deployment_without_an_evaluation_is_stuck():
    done = alloc(1, version=1, ModifyTime=NOW - 2 * MINUTE, DeploymentStatus={"Healthy": True})
    rollout = {"app": {"DesiredTotal": 2, "HealthyAllocs": 1}}
    tables = {
        "jobs": [job(Version=1, TaskGroups=group(Count=2))],
        "deployments": [DEPLOYMENT | {"JobVersion": 1, "Status": "running", "TaskGroups": rollout}],
    }
    assert judged(**tables, allocs=[alloc(), done])[0] == "degraded"
    assert judged(**tables, allocs=[alloc(), done], evals=[PENDING])[0] == "deploying"
    assert judged(**tables, allocs=[alloc(), done | {"ModifyTime": NOW}])[0] == "deploying"
    assert judged(**tables, allocs=[alloc(), done | {"DeploymentStatus": None}])[0] == "deploying"


@pytest.mark.parametrize(
    ("types", "left"),
    [
        (["system", "batch"], "it waits for default/batch"),
        (["system"], "only system jobs are left: default/system"),
        ([], "no allocation is left"),
    ],
)
def test_a_drain_without_a_deadline_names_what_is_left(types, left):
    allocs = [alloc(number, JobID=name, Job={"Type": name}) for number, name in enumerate(types)]
    with snapkit.open(archive(nodes=[NODE | {"DrainStrategy": {"Deadline": 0}}], allocs=allocs)) as snapshot:
        assert ClusterHealth(snapshot).nodes["n1"].why == f"the drain has no deadline; {left}"


# -- the reason and the time of each failure


def exited(*codes: int) -> Record:
    """Return an allocation whose task has exited with each code in turn. Nomad keeps the last ten events."""
    restart = {"Type": "Restarting", "RestartReason": "Restart within policy"}
    cycles = [[restart, {"Type": "Started"}, EXIT | {"ExitCode": code}] for code in codes]
    events = [event for cycle in cycles for event in cycle][1:]
    events.append({"Type": "Not Restarting"})
    return failed(task={"State": "dead", "Failed": True, "Restarts": len(codes) - 1}, events=events[-10:])


@pytest.mark.parametrize(
    ("codes", "count", "sentence"),
    [
        ((2, 2, 2), "3 times", "That has happened 3 times in a row."),
        ((1, 2, 2), "last 2 of 3 failures", "had another reason: exit code 1."),
        ((1, 1, 1, 1, 1, 1, 2), "last of 7 failures", "had another reason: exit code 1."),
        ((1, 1, 1, 1, 2, 2, 2), "last 3 of 7 failures", "Nomad no longer has the reason"),
    ],
)
def test_only_failures_with_the_same_recorded_reason_count_as_repeated(codes, count, sentence):
    with snapkit.open(archive(allocs=[exited(*codes)])) as snapshot:
        health = ClusterHealth(snapshot).jobs["default", "web"]
    assert health.why == f"exit code 2 ({count}); not rescheduled"
    assert sentence in " ".join(health.description)


def test_a_failure_has_its_own_time_and_not_that_of_the_last_change():
    lost = alloc(1, ClientStatus="lost", DesiredStatus="stop", ModifyTime=NOW + MINUTE)
    replaced = lost | {"ID": "a2", "NodeID": "n2", "NextAllocation": "a3"}
    allocs = [failed(ModifyTime=NOW + 9 * MINUTE), lost, replaced, alloc(3, CreateTime=NOW - 5 * MINUTE)]
    node = NODE | {"Events": [{"Message": "Node heartbeat missed", "Timestamp": samples.GO_TIME}]}
    times = snapkit.failures(archive(nodes=[node, OTHER], allocs=allocs)).Time
    assert [(id, time.value) for id, time in times.items()] == [
        ("a1", NOW),
        ("a0", EXIT["Time"]),
        ("a2", NOW - 5 * MINUTE),
    ]
