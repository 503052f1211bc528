"""Builds states with jobs on two nodes, and finds what a restore of one over another does there."""

from pathlib import Path

import snapkit
from snapkit.restore.planning.job_effect_findings import node_findings
from snapkit.restore.planning.job_effect_prediction import job_effects
from tests.support import samples

WRITTEN = {"CreateIndex": 1, "ModifyIndex": 1}


def job(name, *, sticky=False, migrate=False, port=0, poststop=False, kind="service", **fields):
    group = {"Name": "g", "Count": 1, "EphemeralDisk": {"Sticky": sticky, "Migrate": migrate}}
    group["Update"] = {"MaxParallel": 1}
    if poststop:
        group["Tasks"] = [{"Name": "main"}, {"Name": "tidy", "Lifecycle": {"Hook": "poststop"}}]
    if port:
        group["Networks"] = [{"ReservedPorts": [{"Value": port}]}]
    return {"Namespace": "default", "ID": name, "Type": kind, "TaskGroups": [group], "Version": 0} | WRITTEN | fields


def alloc(identifier, of, *, node="one", runs=True, **fields):
    status = {"DesiredStatus": "run" if runs else "stop", "ClientStatus": "running" if runs else "complete"}
    place = {"Namespace": "default", "JobID": of["ID"], "TaskGroup": "g", "Name": f"{of['ID']}.g[0]", "NodeID": node}
    return {"ID": identifier, "Job": of} | place | status | WRITTEN | fields


def state(allocs, **tables):
    nodes = [{"ID": name, "Name": name, "Status": "ready"} | WRITTEN for name in ("one", "two")]
    nodes.append({"ID": "gone", "Name": "gone", "Status": "down"} | WRITTEN)
    jobs = list({each["JobID"]: each["Job"] for each in allocs}.values())
    fixed = {"nodes": nodes, "allocs": allocs, "jobs": jobs}
    return samples.archive(fixed | tables)


def effects(live, backup, *, are_new_servers=False):
    with snapkit.open(live) as now, snapkit.open(backup) as then:
        jobs = job_effects(now, then, (), are_new_servers=are_new_servers)
    return list(node_findings(jobs, has_unknown_clients=are_new_servers))


def of_check(findings, check):
    return {each.place.removeprefix("job default/"): each for each in findings if each.check == check}


DB = job("db", sticky=True)
BACKUP = state([alloc("old", DB)])


def deploying(status, group, earlier):
    """Return the findings about the deployment of a release that follows the earlier versions."""
    web = job("web", port=80, Version=len(earlier))
    deployment = {"ID": "d", "Namespace": "default", "JobID": "web", "JobVersion": len(earlier), "JobCreateIndex": 1}
    deployment |= WRITTEN | {"Status": status, "TaskGroups": {"g": group | {"DesiredTotal": 1}}}
    backup = state([alloc("a", web)], deployments=[deployment], job_versions=[web, *earlier])
    return of_check(effects(backup, backup), "preflight.deployment")


def recorded(folder, *, are_new_servers=False):
    """Return the findings for snapshots of a real cluster with Consul, a CSI plugin and host volumes."""
    folder = Path(__file__).with_name("snapshots") / folder
    live = samples.archive({}) if are_new_servers else folder / "before.snap"
    return effects(live, folder / "backup.snap", are_new_servers=are_new_servers)
