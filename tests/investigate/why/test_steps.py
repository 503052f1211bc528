"""The command of the next step for each kind of past. `test_next_step.py` pastes such commands into real Nomad."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

import snapkit
from tests.conftest import path_of
from tests.investigate.why.cluster import EXIT, OUT_OF_MEMORY, Cluster, at

HISTORY = "nomad job history -p -namespace=default web"


def revert(version):
    return f"nomad job revert -namespace=default web {version}"


def scale(count):
    return f"nomad job scale -namespace=default web web {count}"


def play(past):
    """Return the explanation after some events. A number is a scaling."""
    cluster = Cluster()
    for number, event in enumerate(past.split(), 2):
        if event in ("good", "bad", "unstarted"):
            cluster.release(f"r/web:{number}")
        elif event in ("harmful", "lean"):
            cluster.release(**{"User": f"user{number}"} if event == "harmful" else {"Resources": {"MemoryMB": 16}})
        elif event.isdecimal():
            cluster.scale(int(event))
        elif event in ("stop", "purge", "save"):
            getattr(cluster, event)()
        elif event == "gc":
            cluster.allocs = []
        if event in ("good", "harmful", "lean"):
            cluster.run()
        elif event in ("bad", "crash", "oom"):
            cluster.run(OUT_OF_MEMORY if event == "oom" else EXIT)
    return cluster.why()


@pytest.mark.parametrize("past", ["good bad", "good stop", "good 0"])
def test_the_advice_after_an_edit_allows_that_it_was_intended(past):
    assert play(past).advice.startswith("Unless ")


@pytest.mark.parametrize(
    ("past", "command"),
    [
        ("good bad", revert(1)),
        ("stop bad", revert(0)),
        ("bad bad", revert(0)),
        ("bad 3", HISTORY),
        ("harmful crash save bad", revert(0)),
        ("lean save good oom", HISTORY),
        ("good stop", revert(1)),
        ("bad stop", revert(0)),
        ("bad stop gc", revert(0)),
        ("harmful crash stop", revert(0)),
        ("crash stop", HISTORY),
        ("good 0", scale(1)),
        ("0 unstarted", scale(1)),
        ("0 stop", revert(0)),
        ("bad 0", revert(0)),
        ("bad 0 gc", revert(0)),
        ("crash 0", HISTORY),
    ],
)
def test_the_command_for_a_job_with_versions(past, command):
    assert play(past).command == command


@pytest.mark.parametrize(
    ("past", "flags"),
    [
        ("purge", []),
        ("stop save purge", []),
        ("purge bad", ["--overwrite"]),
        ("bad save purge", []),
        ("crash save purge", ["--overwrite", "--dry-run"]),
        ("purge bad 3", ["--overwrite", "--dry-run"]),
    ],
)
def test_a_purged_job_is_recovered_only_if_that_loses_nothing_else(past, flags):
    words = shlex.split(play(past).command)
    assert (words[:2], words[3:]) == (["snapkit", "recover"], ["jobs/default/web", *flags])


def test_the_step_says_what_else_it_undoes():
    assert "version 2" in play("bad bad").advice
    assert "scaling of group web to 3" in play("bad 3").advice


def test_a_stopped_job_names_the_version_that_was_failing():
    changes = play("bad stop").changes
    assert [(change.role, change.verb) for change in changes] == [("cause", "stopped"), ("likely cause", "registered")]


def test_a_revert_does_not_wait_for_a_promotion():
    cluster = Cluster(group={"Update": {"MaxParallel": 1, "Canary": 1}})
    cluster.release("r/web:2")
    cluster.run(EXIT)
    explanation = cluster.why()
    assert explanation.command == "nomad job revert -detach -namespace=default web 0"
    assert "promote" in explanation.advice


def test_the_revert_of_a_system_job_does_not_monitor_the_failed_deployment():
    cluster = Cluster()
    cluster.release("r/web:2")
    for version in cluster.versions:
        version["Type"] = "system"
    cluster.run(EXIT)
    assert cluster.why().command == "nomad job revert -detach -namespace=default web 0"


@pytest.mark.parametrize(("status", "is_blamed"), [("failed", True), ("successful", False)])
def test_a_stable_version_whose_last_deployment_failed_is_not_cleared(status, is_blamed):
    cluster = Cluster()
    cluster.release("r/web:2")
    job = cluster.versions[-1]
    job["Stable"] = True
    deployment = {"ID": "d1", "Namespace": "default", "JobID": "web", "Status": status, "JobVersion": 1}
    cluster.tables["deployments"] = [deployment | {"JobCreateIndex": job["CreateIndex"]} | cluster.write()]
    cluster.run(EXIT)
    assert (cluster.why().cause is not None) == is_blamed


def test_a_release_that_reads_a_missing_variable_shows_its_template():
    cluster = Cluster()
    cluster.release("r/web:2", Templates=[{"EmbeddedTmpl": '{{ with nomadVar "db" }}{{ end }}'}])
    cluster.hang([{"Type": "Template", "DisplayMessage": "Missing: nomad.var.block(db@default.global)"}])
    cause = cluster.why().cause
    assert "needs variable db, which does not exist" in cause.link
    assert "Templates" in cause.difference


def test_nomad_does_not_scale_during_a_deployment():
    cluster = Cluster()
    cluster.scale(0)
    cluster.tables["deployments"] = [{"ID": "d1", "Namespace": "default", "JobID": "web", "Status": "running"}]
    assert cluster.why().command == revert(0)


def test_a_version_that_awaited_rescheduling_is_not_started_again():
    cluster = Cluster()
    retry = {"ID": "e1", "Namespace": "default", "JobID": "web", "Status": "pending", "TriggeredBy": "alloc-failure"}
    cluster.tables["evals"] = [retry | cluster.write() | {"CreateTime": at(cluster.index)}]
    cluster.stop()
    assert cluster.why().command == HISTORY


@pytest.mark.parametrize(
    ("job", "arguments", "fact"),
    [
        ("computed", "variables/default/nomad/jobs/computed", "deleted on purpose"),
        ("noop", "variables/default/nomad/jobs/noop --overwrite --dry-run", "No other running job"),
        ("detached", "acl_policies/shared-db --overwrite --dry-run", "every job and token"),
        ("denied", "nomad acl policy info lockdown", "policy lockdown"),
        ("cache-user", "nomad job history -p -namespace=default cache", "other jobs may rely"),
    ],
)
def test_what_others_depend_on_is_not_written(recorded, job, arguments, fact):
    explanation = snapkit.why(job, *recorded)
    assert explanation.command.endswith(arguments)
    assert fact in explanation.advice


@pytest.fixture(scope="module")
def recorded():
    snapshots = [snapkit.open(path) for path in sorted(Path(__file__).parent.glob("recorded/day*.snap"))]
    yield snapshots
    for snapshot in snapshots:
        snapshot.close()


def test_a_stopped_provider_is_started_again():
    files = [path_of(f"outage/{day}") for day in ("thursday", "friday")]
    assert snapkit.why("storefront", *files).command == "nomad job revert -namespace=default catalog 0"


def test_a_variable_without_its_root_key_gets_no_command():
    cluster = Cluster(Templates=[{"EmbeddedTmpl": '{{ with nomadVar "db" }}{{ end }}'}])
    cluster.tables["variables"] = [{"Namespace": "default", "Path": "db", "KeyID": "k1", "CreateIndex": 1}]
    cluster.save()
    cluster.tables["variables"] = []
    cluster.run(EXIT)
    explanation = cluster.why()
    assert (explanation.cause.verb, explanation.command) == ("deleted", "")
    assert "--keystore" in explanation.advice


@pytest.mark.parametrize(("is_stopped", "fact"), [(False, "including job other."), (True, "No other running job")])
def test_only_running_jobs_count_as_other_readers_of_a_variable(is_stopped, fact, monkeypatch):
    monkeypatch.setattr("snapkit.investigate.why.advice_to_recover._can_decrypt", lambda *_: True)
    cluster = Cluster(Templates=[{"EmbeddedTmpl": '{{ with nomadVar "db" }}{{ end }}'}])
    cluster.others = [cluster.versions[0] | {"ID": "other", "Stop": is_stopped}]
    variable = {"Namespace": "default", "Path": "db", "KeyID": "k1", "CreateIndex": 1, "ModifyIndex": 1, "Data": b"a"}
    cluster.tables["variables"] = [variable]
    cluster.save()
    cluster.write()
    changed = {"Data": b"b", "ModifyIndex": cluster.index, "ModifyTime": at(cluster.index)}
    cluster.tables["variables"] = [variable | changed]
    cluster.run(EXIT)
    assert fact in cluster.why().advice


@pytest.mark.parametrize(("is_deleted", "needs"), [(False, []), (True, ["namespaces/default"])])
def test_the_namespace_of_a_purged_job_is_recovered_only_if_it_is_gone(is_deleted, needs):
    cluster = Cluster()
    cluster.tables["namespaces"] = [{"Name": "default", "CreateIndex": 1, "ModifyIndex": 1}]
    cluster.save()
    cluster.purge()
    if is_deleted:
        cluster.tables["namespaces"] = []
    assert shlex.split(cluster.why().command)[3:] == [*needs, "jobs/default/web"]


@pytest.mark.parametrize(("event", "ending"), [("stop", HISTORY), ("purge", "--dry-run")])
def test_a_job_that_fits_on_no_node_is_not_started_again(event, ending):
    cluster = Cluster()
    getattr(cluster, event)()
    cluster.nodes[0]["NodeResources"] = {"Memory": {"MemoryMB": 100}}
    explanation = cluster.why()
    assert explanation.command.endswith(ending)
    assert "no node meets the needs" in explanation.advice


def test_a_job_whose_variable_is_gone_is_not_started_again():
    cluster = Cluster(Templates=[{"EmbeddedTmpl": '{{ with nomadVar "db" }}{{ end }}'}])
    cluster.stop()
    assert cluster.why().command == HISTORY


def test_a_version_that_ran_is_the_target_although_the_next_one_cancelled_its_deployment():
    cluster = Cluster()
    cluster.release("r/web:2")
    cluster.run()
    cluster.versions[-1]["Stable"] = False
    cluster.save()
    cluster.release("r/web:3")
    cluster.run(EXIT)
    assert cluster.why().command == revert(1)


@pytest.mark.parametrize(
    ("trigger", "is_preview"), [("job-register", True), ("job-scaling", True), ("alloc-stop", False)]
)
def test_a_write_that_only_its_evaluation_shows_prevents_a_recovery(trigger, is_preview):
    cluster = Cluster()
    evaluation = {"ID": "e1", "Namespace": "default", "JobID": "web", "TriggeredBy": trigger} | cluster.write()
    cluster.tables["evals"] = [evaluation | {"JobModifyIndex": cluster.index}]
    cluster.purge()
    assert cluster.why().command.endswith("--dry-run") is is_preview
