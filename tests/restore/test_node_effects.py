"""The plan predicts what a restore does on the nodes, and the loss of sticky data has to be accepted."""

import shlex

import pytest

import snapkit
from snapkit.restore.journal import read
from snapkit.restore.planning.node_effects import DATA_LOST, about_possible_loss, node_effects
from snapkit.restore.restore import ConfirmationError, PreflightError
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.restoring import CONFIRM, THURSDAY, client_of
from tests.support import samples

WRITTEN = {"CreateIndex": 1, "ModifyIndex": 1}


def job(name, *, sticky=False, port=0, kind="service", **fields):
    group = {"Name": "g", "Count": 1, "EphemeralDisk": {"Sticky": sticky}}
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
        return list(node_effects(now, then, are_new_servers=are_new_servers))


def of_check(findings, check):
    return {each.place.removeprefix("job default/"): each for each in findings if each.check == check}


DB = job("db", sticky=True)
BACKUP = state([alloc("old", DB)])


@pytest.mark.parametrize(
    ("allocs", "holder"),
    [
        ([alloc("old", DB)], None),
        ([alloc("old", DB, runs=False)], None),
        ([alloc("old", DB, runs=False), alloc("new", DB, runs=False)], "new"),
        ([alloc("mid", DB, runs=False, NextAllocation="new"), alloc("new", DB)], "new"),
        ([alloc("new", DB, node="gone", runs=False)], None),
        ([alloc("new", job("db"))], None),
    ],
    ids=["untouched", "stopped", "released and stopped", "released twice", "its node is gone", "not sticky"],
)
def test_each_newer_allocation_that_holds_sticky_data_is_named(allocs, holder):
    found = of_check(effects(state(allocs), BACKUP), DATA_LOST)
    assert list(found) == (["db, group g"] if holder else [])
    if holder:
        (finding,) = found.values()
        words = shlex.split(finding.advice.split("`")[1])
        assert finding.severity == "error"
        assert (words[2], words[-1]) == ("${DATA_DIR:?}/alloc/new/alloc/data", "${DATA_DIR:?}/alloc/old/alloc/data")
        assert "mid" not in finding.advice


def test_a_service_on_a_node_that_is_gone_is_named():
    replaced = {"ID": "replaced", "Name": "replaced", "Status": "ready"} | WRITTEN
    backup = state([alloc("old", job("web"), node="replaced")], nodes=[replaced])
    findings = effects(state([alloc("new", job("web"))]), backup)
    assert "replaced" in of_check(findings, "preflight.allocs-ghost")["web"].message


def test_new_servers_warn_of_all_sticky_groups_and_static_ports():
    backup = state([alloc("old", DB), alloc("in", job("ingress", port=80, kind="system")), alloc("w", job("web"))])
    findings = effects(samples.archive({}), backup, are_new_servers=True)
    assert {place: each.severity for place, each in of_check(findings, DATA_LOST).items()} == {"db, group g": "warning"}
    assert list(of_check(findings, "preflight.needs-agent-restart")) == ["ingress"]
    assert "job default/db, group g" in about_possible_loss(findings)


def test_only_a_ghost_that_its_client_remembers_needs_a_restart_for_its_static_port():
    kept, released, forgotten = (job(name, port=80) for name in ("kept", "released", "forgotten"))
    stopping = alloc("s", job("stopping"), DesiredStatus="stop")
    backup = state([alloc("k", kept), alloc("r", released, node="two"), alloc("f", forgotten), stopping])
    ended = [alloc("r", released, node="two", runs=False), stopping | {"ClientStatus": "complete"}]
    findings = effects(state([alloc("k", kept), *ended]), backup)
    restarts = of_check(findings, "preflight.needs-agent-restart")
    assert set(restarts) == {"released", "stopping"}
    assert "agent of two" in restarts["released"].message
    assert set(of_check(findings, "preflight.allocs-ghost")) == {"released", "forgotten", "stopping"}


@pytest.mark.parametrize(
    ("status", "group", "command"),
    [
        ("running", {"AutoRevert": True}, "job revert"),
        ("running", {"AutoRevert": True, "DesiredCanaries": 1}, "deployment fail"),
        ("running", {"DesiredCanaries": 1}, "job revert"),
        ("paused", {}, "job revert"),
        ("failed", {}, "job revert"),
        ("successful", {}, None),
    ],
)
def test_a_deployment_that_has_not_succeeded_is_named_with_its_way_out(status, group, command):
    web = job("web", Version=1)
    deployment = {"ID": "d", "Namespace": "default", "JobID": "web", "JobVersion": 1, "JobCreateIndex": 1} | WRITTEN
    deployment |= {"Status": status, "TaskGroups": {"g": group | {"DesiredTotal": 1}}}
    backup = state([alloc("a", web)], deployments=[deployment], job_versions=[web, job("web", Stable=True)])
    found = of_check(effects(backup, backup), "preflight.deployment")
    assert bool(found) == bool(command)
    if command:
        assert f"`nomad {command} " in found["web"].advice
        assert ("revert the job to version 0" in found["web"].message) == ("AutoRevert" in group)


@pytest.fixture
def all_sticky(monkeypatch):
    """Friday has allocations of shop/web that Thursday lacks."""
    monkeypatch.setattr("snapkit.restore.planning.node_effects._is_sticky", lambda alloc: alloc.JobID == "web")


@pytest.mark.usefixtures("all_sticky")
def test_a_restore_needs_acceptance_and_a_rollback_only_warns(friday, tmp_path):
    client = client_of(friday)
    options = {"journal": tmp_path / "j", "confirm": CONFIRM, "timeout": 0}
    plan = snapkit.plan_restore(client, THURSDAY)
    with pytest.raises(PreflightError, match=DATA_LOST):
        snapkit.apply_restore(client, plan, THURSDAY, **options)
    assert list(tmp_path.iterdir()) == []
    snapkit.apply_restore(client, plan, THURSDAY, accept=[DATA_LOST], restart_lost=True, **options)

    with pytest.raises(ConfirmationError, match="sticky disks of job shop/web, group "):
        snapkit.rollback_restore(client, tmp_path / "j", timeout=0)
    outcome = snapkit.rollback_restore(client, tmp_path / "j", confirm=CONFIRM, timeout=0)
    assert (outcome.status, outcome.state_ok) == ("rolled back", True)
    assert "check.data-lost" in set(outcome.to_frame()["Check"])


@pytest.mark.usefixtures("all_sticky")
@pytest.mark.parametrize("confirm", [CONFIRM, ""], ids=["parameter", "prompt"])
def test_only_a_prompt_that_names_the_groups_accepts_the_loss_in_the_runbook(friday, tmp_path, monkeypatch, confirm):
    prompts = []
    monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda text: prompts.append(text) or CONFIRM)
    monkeypatch.setenv("NOMAD_TOKEN", friday.token)
    run = snapkit.RestoreCluster(address=friday.address, backup=THURSDAY, work=tmp_path, confirm=confirm, timeout=0)
    run.connect(), run.choose_backup()
    if confirm:
        with pytest.raises(StepFailedError, match=DATA_LOST):
            run.plan()
        return
    assert run.plan().status == "warning"
    run.restore()
    assert "sticky disks of job shop/web, group " in " ".join(prompts[0].split())
    assert read(run.journal)[0].about["accepted"] == [DATA_LOST]
