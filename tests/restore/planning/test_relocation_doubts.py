"""The forecast for other machines says "may" where Nomad's decision depends on more than it can read."""

import pytest

import snapkit
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.restore.planning.job_effect_types import JobEffect
from snapkit.restore.planning.relocation import Relocator
from snapkit.restore.screens.plan_relocations import relocation_lines
from tests.support import samples

TIMEOUT = {"Disconnect": {"LostAfter": 10**12}}
ONCE = {"Disconnect": {"Replace": False}}
ENABLED = [{"Message": "Node marked as eligible for scheduling"}]


def node(name, release="2.0.5", **fields):
    state = {"Status": "ready", "SchedulingEligibility": "eligible", "Attributes": {"nomad.version": release}}
    return {"ID": name, "Name": name, "Datacenter": "dc1"} | state | fields


def job(name="app", kind="service", groups="g", **settings):
    task_groups = [{"Name": group, "Count": 1} | settings for group in groups]
    return {"Namespace": "default", "ID": name, "Type": kind, "Datacenters": ["dc1"], "TaskGroups": task_groups}


def forecast(jobs, connected, servers=""):
    """Return the line about the job `app`. Each group ran on the node of its name, and batch work has finished."""
    allocs = []
    for each in jobs:
        status = {"DesiredStatus": "run", "ClientStatus": "running" if each["Type"] == "service" else "complete"}
        for group in each["TaskGroups"]:
            place = {"Namespace": "default", "JobID": each["ID"], "TaskGroup": group["Name"], "NodeID": group["Name"]}
            allocs.append({"ID": str(len(allocs)), "Job": each} | place | status)
    saved = samples.archive({"jobs": jobs, "allocs": allocs, "nodes": [node("g"), node("h")]})
    with snapkit.open(saved) as backup, snapkit.open(samples.archive({"nodes": connected})) as live:
        by_job = Relocator(ClusterState(backup), ClusterState(live).nodes.values(), servers).by_job()
    effect = JobEffect(
        "default", "app", "service", "unknown", "running", relocations=by_job.get(("default", "app"), ())
    )
    return " ".join(line.text for line in relocation_lines([effect], ["g"]) if line.text.startswith("app"))


PAIR = job(groups="gh") | {"Constraints": [{"Operand": "distinct_hosts"}]}
NEW = [node("new")]


@pytest.mark.parametrize(
    ("jobs", "connected", "prediction"),
    [
        ([job(**ONCE), job("edge", **TIMEOUT)], NEW, "MAY START despite replace = false on new"),
        ([job(**ONCE), job("edge", groups="h", **TIMEOUT)], NEW, "NOT REPLACED until you purge its node"),
        ([job(Disconnect={"Replace": False, "LostAfter": 10**12})], NEW, "NOT REPLACED until you purge its node"),
        ([job(**TIMEOUT)], NEW, "may be placed on new"),
        ([job(), job("edge", **TIMEOUT)], NEW, "will be placed on new"),
        ([PAIR], NEW, "may be placed on new"),
        ([PAIR], [node("a"), node("b")], "will be placed on a or b"),
        ([PAIR], [node("h")], "FITS ON NO NODE"),
        ([PAIR], [node("h"), *NEW], "will be placed on new"),
        ([job()], [node("new", Events=ENABLED)], "may be placed on new"),
        ([job()], [node("new", "1.11.3", Events=ENABLED)], "will be placed on new"),
        ([job()], [node("h", Events=ENABLED)], "will be placed on h"),
        ([job(kind="sysbatch")], [node("new", "1.8.3")], "MAY RUN its batch work AGAIN on new"),
        ([job(kind="sysbatch")], [node("new", "1.8.4")], ""),
        ([job(kind="batch"), job("edge", **TIMEOUT)], [node("new", "1.11.1")], "MAY RUN its batch work AGAIN on new"),
        ([job(kind="batch"), job("edge", **TIMEOUT)], [node("new", "1.11.2")], ""),
        ([job(kind="batch")], [node("new", "1.7.7")], ""),
    ],
)
def test_only_what_is_certain_is_promised(jobs, connected, prediction):
    _, _, with_reason = forecast(jobs, connected).partition(": ")
    assert with_reason.partition(" (")[0] == prediction


@pytest.mark.parametrize(
    ("setting", "honored"),
    [({"PreventRescheduleOnLost": True}, "NOT REPLACED"), ({"MaxClientDisconnect": 9}, "may be")],
)
@pytest.mark.parametrize(
    ("client", "servers", "is_ignored"),
    [("1.9.7", "", False), ("1.9.7", "1.9.7", False), ("1.10.0", "", True), ("1.9.7", "1.10.0+ent", True)],
)
def test_servers_ignore_the_old_spellings_from_1_10_on(setting, honored, client, servers, is_ignored):
    line = forecast([job(**setting)], [node("new", client)], servers)
    assert line.startswith(f"app: {'will be placed' if is_ignored else honored}")
