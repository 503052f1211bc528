"""Nomad places on another machine what the plan says."""

from contextlib import contextmanager

import snapkit
from snapkit import Client
from tests.restore.restoring import found
from tests.support.agents import agent, until
from tests.support.machines import assert_survives_restart, configure


def kinds(plan):
    return {job.id: job.relocations[0].kind for job in plan.jobs if job.relocations}


@contextmanager
def machine(folder, name, datacenter, **client_settings):
    """Start an agent that is server and client. Its server waits 5 seconds for a client, instead of 5 minutes."""
    server = {"enabled": True, "bootstrap_expect": 1, "failover_heartbeat_ttl": "5s", "heartbeat_grace": "30s"}
    server["min_heartbeat_ttl"] = "1s"  # A client notices a restore with its next heartbeat.
    settings = {"server": server, "client": {"enabled": True, **client_settings}, "acl": {"enabled": False}}
    with agent(folder, name, datacenter=datacenter, **settings) as running:
        client = Client(running.address)
        until(lambda: [node["Status"] for node in client.nodes()] == ["ready"])
        yield client, running


def job(name, kind="service", *, datacenter="*", seconds=600, **group):
    config = {"command": "/bin/sleep", "args": [str(seconds)]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 10, "MemoryMB": 16}}
    if kind == "service":
        group["Update"] = {"MaxParallel": 0}
    return {
        "ID": name,
        "Type": kind,
        "Datacenters": [datacenter],
        "TaskGroups": [{"Name": "g", "Tasks": [task], **group}],
    }


def offer_again(client, name):
    """Make a node available once more. Blocked jobs miss one that registers before the restore has finished."""
    (node,) = until(lambda: [each for each in client.nodes() if (each["Name"], each["Status"]) == (name, "ready")])
    for eligibility in ("ineligible", "eligible"):
        client.put(f"/v1/node/{node['ID']}/eligibility", {"NodeID": node["ID"], "Eligibility": eligibility})


def placed_on(client, node, *statuses):
    allocs = [each for each in client.get("/v1/allocations").value if each["NodeName"] == node]
    return {each["JobID"] for each in allocs if not statuses or each["ClientStatus"] in statuses}


def test_what_nomad_places_on_another_machine_equals_the_plan(tmp_path):
    jobs = [
        job("resolver"),
        job("logs", "system"),
        job("export", "batch"),
        job("done", "batch", seconds=0),
        job("setup", "sysbatch", seconds=0),
        job("photos", datacenter="home"),
        job("waiting", datacenter="office"),
        job("printer", Constraints=[{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "nuc"}]),
        job("postgres", Volumes={"data": {"Name": "data", "Type": "host", "Source": "data"}}),
        job("single", Disconnect={"LostAfter": 3600 * 10**9, "Replace": False}),
        job("neighbor", Disconnect={"Replace": False}),
    ]
    names = {each["ID"] for each in jobs}
    backup = tmp_path / "night.snap"
    with machine(tmp_path, "nuc", "home", host_volume=[{"data": [{"path": str(tmp_path)}]}]) as (old, _):
        for each in jobs:
            old.put("/v1/jobs", {"Job": each})
        until(lambda: placed_on(old, "nuc", "complete") == {"done", "setup"})
        until(lambda: placed_on(old, "nuc", "running") == names - {"done", "setup", "waiting"})
        old.save(backup)
        (nuc,) = old.nodes()

    with machine(tmp_path, "minipc", "office") as (new, server):
        plan = snapkit.plan_restore(new, backup)
        options = {"journal": tmp_path / "j", "confirm": plan.confirmation, "timeout": 0}
        outcome = snapkit.apply_restore(new, plan, backup, **options)
        reasons = " ".join(found(outcome.report, "check.job-stranded"))
        assert all(need in reasons for need in ("datacenter home", "host volume data", "node.unique.name"))

        expected = {each.id for each in plan.jobs if each.relocations and each.relocations[0].nodes == ("minipc",)}
        assert expected == {"resolver", "logs", "export", "waiting", "neighbor"}
        offer_again(new, "minipc")
        until(lambda: placed_on(new, "minipc", "running", "complete") >= expected)
        until(
            lambda: (
                {each["JobID"] for each in new.get("/v1/evaluations", status="blocked").value}
                >= {"photos", "printer", "postgres"}
            )
        )
        assert placed_on(new, "minipc") & names == expected

        assert kinds(plan)["single"] == "not replaced"
        new.put(f"/v1/node/{nuc['ID']}/purge", {})
        until(lambda: "single" in placed_on(new, "minipc", "running"))

        assert found(plan.report, "preflight.node-identity")
        assert not found(snapkit.resume_restore(new, tmp_path / "j").report, "check.node-identity")
        configure(server, server={"failover_heartbeat_ttl": "5m"})
        assert_survives_restart(server, "resolver", "logs")
