"""Follows the runbook until its summary closes, on a real cluster whose secrets an intruder has copied."""

import os
import shlex
import sys
from contextlib import ExitStack
from operator import itemgetter
from pathlib import Path

import pytest
import requests

import snapkit
from snapkit.runbooks.verdict import Code
from tests.conftest import ROOT
from tests.runbooks.lock_out.responder import (
    READS_NODES,
    READS_VARIABLES,
    add_binding_rule,
    answer_with,
    before_lock_out,
    new_secret,
    new_tokens,
    obey,
    put_auth_method,
    put_policy,
    rows_of,
    rules_of,
    way_back,
)
from tests.runbooks.running import plain_commands, run_cells
from tests.support.agents import bootstrap, installed, real_client, servers, until, wait_for_key
from tests.support.machines import running_allocations
from tests.support.shells import PAUSE, STRICTEST, paste

SECRET = "/v1/var/nomad/jobs"  # Each workload identity can read it.


def run_job(client, name, kind="service", variable=""):
    """Start a job that runs until a file tells it to finish."""
    script = f"printenv NOMAD_TOKEN >>{Path.cwd()}/{name}.jwt; until [ -e {Path.cwd()}/{name}.end ]; do sleep 1; done"
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = {"Name": "app", "Driver": "raw_exec", "Config": config, "Identity": {"Env": True}}
    task["Resources"] = {"CPU": 10, "MemoryMB": 32}
    if variable:
        template = f'{{{{ with nomadVar "{variable}" }}}}{{{{ .password }}}}{{{{ end }}}}'
        task["Templates"] = [{"DestPath": "secrets/password", "EmbeddedTmpl": template, "ChangeMode": "noop"}]
    group = {"Name": "main", "Tasks": [task], "Update": {"MaxParallel": 0} if kind == "service" else None}
    client.put("/v1/jobs", {"Job": {"ID": name, "Type": kind, "Datacenters": ["*"], "TaskGroups": [group]}})
    until(lambda: identities(name))
    until(lambda: running_allocations(client, name))  # A lock-out checks only the jobs that the servers saw running.


def identities(job):
    """Return the workload identity of each start of a job's task."""
    file = Path(f"{job}.jwt")
    return file.read_text().split() if file.exists() else []


@pytest.mark.usefixtures("operator")
@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_the_summary_closes_only_when_no_copied_secret_works(tmp_path, monkeypatch):
    with servers(tmp_path, 1) as (server,), real_client(tmp_path, f"127.0.0.1:{server.ports['rpc']}"):
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        admin = snapkit.Client(server.address, token=secret)
        admin.put(SECRET, {"Items": {"password": "hunter2"}})
        put_policy(admin, "deploy", READS_VARIABLES)
        put_policy(admin, "web", READS_VARIABLES, job="web")
        put_policy(admin, "scaler", f"{READS_VARIABLES}\n{READS_NODES}", job="scaler")
        copied = ["", secret, new_secret(admin, "ci", "deploy"), new_secret(admin, "nightly-backup")]
        honest_login = put_auth_method(admin)
        add_binding_rule(admin)
        jobs = {"web": "service", "scaler": "service", "export": "batch", "patch": "sysbatch"}
        for path in ("shared", "gone"):
            admin.put(f"/v1/var/{path}", {"Items": {"password": "hunter2"}})
        for name, kind in jobs.items():
            run_job(admin, name, kind, variable="shared" if name == "scaler" else "")
        put_policy(admin, "orphan", READS_VARIABLES, job="orphan")
        run_job(admin, "orphan", variable="gone")
        admin.delete("/v1/var/gone")
        baseline = admin.save(tmp_path / "before.snap").path

        def log_in(login):
            response = requests.post(f"{server.address}/v1/acl/login", json=login, timeout=60)
            return response.json()["SecretID"] if response.ok else None

        def can_read(secret):
            return requests.get(server.address + SECRET, headers={"X-Nomad-Token": secret}, timeout=60).ok

        def type_in(*commands):
            """The function answers the prompt of `recover`."""
            confirmed = f'snapkit() {{ {shlex.quote(sys.executable)} -m snapkit "$@" --confirm "$NOMAD_ADDR"; }}'
            variables = {"PATH": f"{Path(server.nomad).parent}:{os.environ['PATH']}", "PYTHONPATH": str(ROOT)}
            variables |= {"HOME": str(tmp_path), "ADDRESS": server.address}
            slowly = f"\nsleep {PAUSE}\n".join(commands)
            return paste(f"{confirmed}\n{slowly}", env=variables, check=True).stdout

        def code_of(verdict):
            return [each.text for each in verdict.details if isinstance(each, Code)]

        put_policy(admin, "viewer", READS_NODES)  # an approved change
        put_policy(admin, "anonymous", READS_VARIABLES)
        run_job(admin, "planted")
        intruders_login = put_auth_method(admin)
        copied += [log_in(intruders_login), *(identities(job)[0] for job in [*jobs, "planted"])]
        assert all(map(can_read, copied))

        def run_all(accepted=()):
            given = {"address": server.address, "leaked": "management", "baseline": baseline, "work": "work"}
            run = run_cells("lost-token", **given, accepted=list(accepted))
            return run, run.verdicts["Check the lock-out"]

        monkeypatch.setenv("NOMAD_TOKEN", secret)
        answer_with(monkeypatch, obey)
        run, check = run_all()
        differences = [name for name, *_ in rows_of(check, "Not accounted for")]
        paths = [name.partition("@")[0] for name in differences]
        assert paths == ["acl_auth_methods/sso", "acl_policies/viewer", "jobs/default/planted"]
        assert not log_in(intruders_login)
        assert [name for name, _ in new_tokens("work")] == ["nightly-backup", "Bootstrap Token", "ci"]
        (setup,) = code_of(check)
        list_allocations, _ = plain_commands("lost-token")["Check the lock-out"]
        assert "running sysbatch default patch" in type_in(setup, list_allocations)
        revert_method, _, stop_job = (command.strip("`") for _, command in rows_of(check, "How to undo"))
        type_in(setup, revert_method, stop_job)

        accepted = [differences[1]]
        run, check = run_all(accepted)
        assert READS_NODES not in rules_of(run.client, "scaler")
        setup, restarts = code_of(check)
        assert "orphan" not in restarts
        assert "its variable gone does not exist" in " ".join(check.todo)
        type_in(
            setup,
            restarts,
        )  # `scaler` needs its variable to start.
        (orphan,) = run.client.get("/v1/job/orphan/allocations").value
        run.client.put(f"/v1/allocation/{orphan['ID']}/stop", {})
        until(lambda: len(rows_of(run.check_lock_out(baseline, accepted), "Jobs with old allocations")) == 2)
        assert "Do NOT store" in run.finish().text
        Path("export.end").touch()
        Path("patch.end").touch()
        until(lambda: not rows_of(run.check_lock_out(baseline, accepted), "Jobs with old allocations"))
        until(lambda: len(run.check_lock_out(baseline, accepted).todo) == 1)
        ((down, _),) = rows_of(run.verdicts["Check the lock-out"], "Jobs that are down")
        assert down == "jobs/default/orphan@down"
        assert run.verdicts["Check the lock-out"].todo[0] in run.finish().todo
        assert run.check_lock_out(baseline, [*accepted, down]).status == "ok"
        type_in(setup, "nomad job stop -detach orphan")

        run, _ = run_all(accepted)
        assert run.finish().status == "ok"
        assert READS_NODES in rules_of(run.client, "scaler")
        assert not any(map(can_read, copied))
        assert not log_in(intruders_login)
        assert can_read(log_in(honest_login))
        assert all(can_read(secret) for _, secret in new_tokens("work"))
        until(lambda: [len(identities(job)) for job in jobs] == [2, 2, 1, 1])
        policies = {each["Name"] for each in run.client.get("/v1/acl/policies").value}
        assert policies == {"deploy", "web", "scaler", "viewer", "orphan"}


@pytest.mark.usefixtures("operator")
@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_jobs_with_static_ports_are_replaced_one_node_at_a_time(tmp_path, monkeypatch):
    answer_with(monkeypatch, obey)
    nomad = installed("1.11.3")
    with servers(tmp_path, 1, nomad=nomad) as (server,), ExitStack() as clients:
        for name in ("one", "two"):
            clients.enter_context(real_client(tmp_path, f"127.0.0.1:{server.ports['rpc']}", name, nomad=nomad))
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        admin = snapkit.Client(server.address, token=secret)
        jobs = {"ingress": ("system", 1, 8080), "web": ("service", 2, 8081)}
        for name, (kind, count, port) in jobs.items():
            # The task keeps its port for a while after the signal.
            config = {"command": "/bin/sh", "args": ["-c", "trap 'sleep 1; exit' INT TERM; while sleep 1; do :; done"]}
            task = {"Name": "app", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 10, "MemoryMB": 32}}
            group = {"Name": "main", "Count": count, "Tasks": [task], "Update": {"MaxParallel": 0}}
            group["Networks"] = [{"ReservedPorts": [{"Label": "http", "Value": port}]}]
            admin.put("/v1/jobs", {"Job": {"ID": name, "Type": kind, "Datacenters": ["*"], "TaskGroups": [group]}})
        until(lambda: all(len(running_allocations(admin, name)) == 2 for name in jobs))
        baseline = admin.save("baseline.snap").path
        run = before_lock_out(server.address, secret, "work")
        run.lock_out()
        block = "\n".join(each.text for each in run.check_lock_out(baseline).details if isinstance(each, Code))
        for shell in ("bash", STRICTEST):
            paste(block, shell, env={"PATH": f"{Path(nomad).parent}:{os.environ['PATH']}"}, check=True)
        assert run.check_lock_out(baseline).status == "ok"
        for name in jobs:
            allocations = sorted(run.client.get(f"/v1/job/{name}/allocations").value, key=itemgetter("CreateIndex"))
            assert [each["ClientStatus"] for each in allocations] == ["complete", "complete", "running", "running"]
            *_, first, second = allocations
            (started,) = (each["Time"] for each in first["TaskStates"]["app"]["Events"] if each["Type"] == "Started")
            stops = [each for old in allocations[:2] for each in old["TaskStates"]["app"]["Events"]]
            assert started < max(each["Time"] for each in stops if each["Type"] == "Killing")
            assert first["NodeID"] != second["NodeID"]


@pytest.mark.usefixtures("operator")
def test_a_token_that_is_promoted_after_its_return_is_reported(tmp_path, monkeypatch):
    answer_with(monkeypatch, obey)
    with servers(tmp_path, 1) as (server,):
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        admin = snapkit.Client(server.address, token=secret)
        put_policy(admin, "nodes", READS_NODES)
        for name in ("monitor", "untouched"):
            new_secret(admin, name, "nodes")
        admin.save("baseline.snap")
        before_lock_out(server.address, secret, "work").lock_out()
        own = way_back(server.address, "work", "baseline.snap").client
        token = own.with_token(dict(new_tokens("work"))["monitor"]).self_token(reveal=True)
        own.put(f"/v1/acl/token/{token['AccessorID']}", token | {"Type": "management", "Policies": None})
        run = way_back(server.address, "work", "baseline.snap")
        states = rows_of(run.finish(), "State")

    listed = rows_of(run.verdicts["Check the lock-out"], "Tokens created since")
    assert [(row[0], row[2]) for row in listed] == [("monitor", "management")]
    assert "monitor (management)" in dict(states)["Newer tokens"]
    assert "now exists as token monitor (management)" in str(states)
    assert "NOT back" not in str(states)
