"""The Raft log of a real, running server: who wrote what, and reading it during writes."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import requests

import snapkit
from snapkit._internal.raftlog.entries import read_entries
from snapkit._internal.schema.codec import unpack
from tests.support.agents import agent as start_agent
from tests.support.agents import bootstrap, new_ports, recorded_release, until, wait_for_key, wait_for_leader


@contextmanager
def agent(folder: Path, *, client: bool = False, wal: bool = False) -> Iterator[tuple[str, Path]]:
    """Run a server with ACLs, and a client in the same process. Yield its address and data directory."""
    server = {"enabled": True, "bootstrap_expect": 1}
    if wal:
        recorded_release()  # Older releases have no such setting.
        server["raft_logstore"] = {"backend": "wal"}
    ports = new_ports()
    as_client = {"enabled": client, "servers": [f"127.0.0.1:{ports['rpc']}"]}
    with start_agent(folder, "node1", ports=ports, server=server, client=as_client) as running:
        wait_for_leader(running.address)
        yield running.address, running.data


# -- each kind of write


class Expected(NamedTuple):
    """A write that the log must contain: its author, its object, and the beginning of its summary."""

    token: str
    table: str
    key: tuple[str, ...]
    sentence: str


def job(name: str, count: int = 1, **more: Any) -> dict[str, Any]:
    task = {"Name": "sleep", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["3600"]}}
    task["Resources"] = {"CPU": 10, "MemoryMB": 10}
    group = {"Name": "main", "Count": count, "Tasks": [task]}
    plain = {"ID": name, "Name": name, "Type": "service", "Datacenters": ["*"], "TaskGroups": [group]}
    return {"Job": {**plain, "Update": {"MaxParallel": 0}, **more}}


class Person:
    """A user with a token."""

    def __init__(self, address: str, secret: str) -> None:
        self._address = address
        self._headers = {"X-Nomad-Token": secret}

    def _send(self, method: str, path: str, body: Any, query: dict[str, Any]) -> Any:
        url = f"{self._address}{path}"
        answer = requests.request(method, url, json=body, params=query, headers=self._headers, timeout=30)
        assert answer.ok, f"{method} {path}: {answer.text}"
        return answer.json() if answer.content else None

    def get(self, path: str, **query: Any) -> Any:
        return self._send("GET", path, None, query)

    def put(self, path: str, body: Any, **query: Any) -> Any:
        return self._send("PUT", path, body, query)

    def delete(self, path: str, **query: Any) -> Any:
        return self._send("DELETE", path, None, query)


def write_everything(address: str, root: str) -> Iterator[Expected]:
    """Do every kind of write with two tokens in turn. Yield what the log must contain."""
    first = Person(address, root)
    made = [first.put("/v1/acl/token", {"Name": name, "Type": "management"}) for name in ("alice", "bob")]
    alice, bob = (Person(address, token["SecretID"]) for token in made)
    for token in made:
        yield Expected("Bootstrap Token", "acl_tokens", (token["AccessorID"],), f"created token {token['Name']}")

    alice.put("/v1/acl/policy/readers", {"Name": "readers", "Rules": 'namespace "*" { policy = "read" }'})
    yield Expected("alice", "acl_policies", ("readers",), "created policy readers")
    bob.put("/v1/acl/policy/readers", {"Name": "readers", "Rules": 'namespace "*" { policy = "write" }'})
    yield Expected("bob", "acl_policies", ("readers",), "changed policy readers: Rules ")
    role = alice.put("/v1/acl/role", {"Name": "on-call", "Policies": [{"Name": "readers"}]})["ID"]
    yield Expected("alice", "acl_roles", (role,), "created role on-call")
    other = bob.put("/v1/acl/token", {"Name": "ci", "Type": "client", "Policies": ["readers"]})
    yield Expected("bob", "acl_tokens", (other["AccessorID"],), "created token ci")
    alice.put(f"/v1/acl/token/{other['AccessorID']}", {**other, "Name": "ci2"})
    yield Expected("alice", "acl_tokens", (other["AccessorID"],), "changed token ci2: Name ci → ci2")
    bob.delete(f"/v1/acl/token/{other['AccessorID']}")
    yield Expected("bob", "acl_tokens", (other["AccessorID"],), "deleted token ci2")
    method = {
        "Name": "sso",
        "Type": "JWT",
        "TokenLocality": "local",
        "MaxTokenTTL": "1h",
        "Config": {"JWKSURL": "http://x"},
    }
    alice.put("/v1/acl/auth-method", method)
    yield Expected("alice", "acl_auth_methods", ("sso",), "created auth method sso")
    rule = bob.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"})["ID"]
    yield Expected("bob", "acl_binding_rules", (rule,), "created binding rule")
    alice.delete(f"/v1/acl/binding-rule/{rule}")
    yield Expected("alice", "acl_binding_rules", (rule,), "deleted binding rule")
    bob.delete("/v1/acl/auth-method/sso")
    yield Expected("bob", "acl_auth_methods", ("sso",), "deleted auth method sso")
    alice.delete(f"/v1/acl/role/{role}")
    yield Expected("alice", "acl_roles", (role,), "deleted role on-call")
    bob.delete("/v1/acl/policy/readers")
    yield Expected("bob", "acl_policies", ("readers",), "deleted policy readers")

    alice.put("/v1/namespace", {"Name": "shop"})
    yield Expected("alice", "namespaces", ("shop",), "created namespace shop")
    bob.put("/v1/namespace", {"Name": "shop", "Description": "the shop"})
    yield Expected("bob", "namespaces", ("shop",), "changed namespace shop: Description none → the shop")
    alice.put("/v1/node/pools", {"Name": "gpu"})
    yield Expected("alice", "node_pools", ("gpu",), "created node pool gpu")
    bob.delete("/v1/node/pool/gpu")
    yield Expected("bob", "node_pools", ("gpu",), "deleted node pool gpu")

    alice.put("/v1/var/app", {"Namespace": "shop", "Path": "app", "Items": {"key": "value"}}, namespace="shop")
    yield Expected("alice", "variables", ("shop", "app"), "created variable shop/app")
    bob.put("/v1/var/app", {"Namespace": "shop", "Path": "app", "Items": {"key": "other"}}, namespace="shop")
    yield Expected("bob", "variables", ("shop", "app"), "changed variable shop/app")
    lock = {"Namespace": "shop", "Path": "lock", "Items": {"a": "b"}, "Lock": {"TTL": "1m", "LockDelay": "15s"}}
    held = alice.put("/v1/var/lock", lock, **{"namespace": "shop", "lock-acquire": ""})
    yield Expected("alice", "variables", ("shop", "lock"), "locked variable shop/lock")
    alice.put(
        "/v1/var/lock", {**lock, "Items": None, "Lock": held["Lock"]}, **{"namespace": "shop", "lock-release": ""}
    )
    yield Expected("alice", "variables", ("shop", "lock"), "unlocked variable shop/lock")
    bob.delete("/v1/var/app", namespace="shop")
    yield Expected("bob", "variables", ("shop", "app"), "deleted variable shop/app")

    (node,) = until(lambda: [n["ID"] for n in alice.get("/v1/nodes") if n["Status"] == "ready"])
    web = job("web")
    alice.put("/v1/jobs", web)
    yield Expected("alice", "jobs", ("default", "web"), "registered default/web, version 0")
    until(lambda: [a for a in alice.get("/v1/job/web/allocations") if a["ClientStatus"] == "running"])
    bob.put("/v1/jobs", job("web", 2, Priority=60))
    yield Expected(
        "bob", "jobs", ("default", "web"), "registered default/web, version 1: Priority 50 → 60, main Count 1 → 2"
    )
    alice.put("/v1/job/web/scale", {"Count": 3, "Target": {"Group": "main"}, "Message": "more"})
    yield Expected("alice", "jobs", ("default", "web"), "registered default/web, version 2: main Count 2 → 3")
    yield Expected("alice", "jobs", ("default", "web"), "scaled default/web, group main to 3 (more)")
    bob.put("/v1/job/web/revert", {"JobID": "web", "JobVersion": 0})
    yield Expected("bob", "jobs", ("default", "web"), "registered default/web, version 3: Priority 60 → 50")
    alice.put("/v1/job/web/stable", {"JobID": "web", "JobVersion": 3, "Stable": True})
    yield Expected("alice", "jobs", ("default", "web"), "set the stability of default/web")
    bob.put("/v1/job/web/versions/good/tag", {"Version": 3, "Description": "good"})
    yield Expected("bob", "jobs", ("default", "web"), "tagged a version of default/web, good")
    alice.delete("/v1/job/web/versions/good/tag")
    yield Expected("alice", "jobs", ("default", "web"), "removed the tag of a version of default/web, good")
    allocs = until(lambda: [a for a in alice.get("/v1/job/web/allocations") if a["ClientStatus"] == "running"])
    alice.put(f"/v1/allocation/{allocs[0]['ID']}/stop", {})
    yield Expected("", "allocs", (allocs[0]["ID"],), "stopped alloc")

    canary: dict[str, Any] = {
        "Update": {"MaxParallel": 1, "Canary": 1, "MinHealthyTime": 100_000_000, "HealthCheck": "task_states"}
    }
    bob.put("/v1/jobs", job("api", **canary))
    yield Expected("bob", "jobs", ("default", "api"), "registered default/api, version 0")
    until(lambda: (alice.get("/v1/job/api/deployment") or {}).get("Status") == "successful")
    alice.put("/v1/jobs", job("api", Meta={"release": "2"}, **canary))

    def healthy() -> str | None:
        deployment = alice.get("/v1/job/api/deployment")
        ready = deployment["JobVersion"] == 1 and deployment["TaskGroups"]["main"]["HealthyAllocs"]
        return str(deployment["ID"]) if ready else None

    deployment = until(healthy)
    bob.put(f"/v1/deployment/pause/{deployment}", {"DeploymentID": deployment, "Pause": True})
    yield Expected("", "deployments", (deployment,), "paused deployment")
    bob.put(f"/v1/deployment/pause/{deployment}", {"DeploymentID": deployment, "Pause": False})
    yield Expected("", "deployments", (deployment,), "resumed deployment")
    bob.put(f"/v1/deployment/promote/{deployment}", {"DeploymentID": deployment, "All": True})
    yield Expected("bob", "deployments", (deployment,), "promoted deployment")

    report = job("report", Type="batch", Update=None, ParameterizedJob={"Payload": "optional"})
    bob.put("/v1/jobs", report)
    child = alice.put("/v1/job/report/dispatch", {})["DispatchedJobID"]
    yield Expected("alice", "jobs", ("default", child), f"registered default/{child}, version 0")
    # A batch job keeps running until the deadline, so the drain can't end by itself.
    until(lambda: [a for a in alice.get(f"/v1/job/{child}/allocations") if a["ClientStatus"] == "running"])
    bob.put(f"/v1/node/{node}/eligibility", {"NodeID": node, "Eligibility": "ineligible"})
    yield Expected("bob", "nodes", (node,), "made node node1 ineligible")
    alice.put(f"/v1/node/{node}/drain", {"NodeID": node, "DrainSpec": {"Deadline": 60_000_000_000}})
    yield Expected("alice", "nodes", (node,), "drained node node1")
    bob.put(f"/v1/node/{node}/drain", {"NodeID": node, "DrainSpec": None, "MarkEligible": True})
    yield Expected("bob", "nodes", (node,), "ended the drain of node node1")
    alice.delete("/v1/job/web")
    yield Expected("alice", "jobs", ("default", "web"), "stopped default/web")
    bob.delete("/v1/job/web", purge=True)
    yield Expected("bob", "jobs", ("default", "web"), "purged default/web")

    alice.put("/v1/operator/scheduler/configuration", {"SchedulerAlgorithm": "spread"})
    yield Expected("alice", "scheduler_config", (), "changed scheduler config")
    bob.put("/v1/operator/autopilot/configuration", {"CleanupDeadServers": False, "MaxTrailingLogs": 250})
    yield Expected("bob", "", (), "changed the Autopilot configuration")
    key = alice.put("/v1/operator/keyring/rotate", {})["Key"]["KeyID"]
    yield Expected("alice", "root_keys", (key,), "created root key")
    alice.put("/v1/acl/token/onetime", {})
    yield Expected("alice", "acl_tokens", (made[0]["AccessorID"],), "created a one-time secret for token alice")
    bob.put("/v1/system/reconcile/summaries", {})
    yield Expected("bob", "", (), "reconciled job summaries")
    bob.put("/v1/namespace", {"Name": "empty"})
    bob.delete("/v1/namespace/empty")
    yield Expected("bob", "namespaces", ("empty",), "deleted namespace empty")


def stop_everything(person: Person) -> None:
    """Stop all tasks, because they would outlive the agent, and let it delete their folders."""
    for one in person.get("/v1/jobs"):
        person.delete(f"/v1/job/{one['ID']}", purge=True)
    ended = ("complete", "failed", "lost")
    until(lambda: all(alloc["ClientStatus"] in ended for alloc in person.get("/v1/allocations")))
    person.put("/v1/system/gc", {})
    person.get("/v1/client/gc")
    until(lambda: not person.get("/v1/allocations"))
    time.sleep(1)


@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_every_kind_of_write_has_its_author_object_and_summary(tmp_path: Path) -> None:
    with agent(tmp_path, client=True) as (address, data):
        root = bootstrap(address)
        wait_for_key(address, root)
        try:
            expected = list(write_everything(address, root))
        finally:
            stop_everything(Person(address, root))
        with snapkit.open_log(data) as log:
            rows = log.writes
            every = log.entries
    assert len(expected) > 40
    columns = [rows[name] for name in ("Token", "Table", "Key", "Summary")]
    written = [Expected(token, table, tuple(key), text) for token, table, key, text in zip(*columns, strict=True)]
    missing = [
        one
        for one in expected
        if not any(other[:3] == one[:3] and other.sentence.startswith(one.sentence) for other in written)
    ]
    assert missing == [], rows.to_string()
    assert not every["Summary"].str.contains("damaged request").any(), every.to_string()
    known = {one[:3] for one in expected}
    others = [one for one in written if one[:3] not in known and one.table != "jobs"]
    assert [one for one in others if "Bootstrap Token" not in one.sentence and one.token == ""] == []


# -- rollbacks


def release(name: str, command: str = "/bin/sleep") -> dict[str, Any]:
    """Return a version of a job that Nomad rolls back as soon as one of its allocations is unhealthy."""
    update = {"AutoRevert": True, "MaxParallel": 1, "MinHealthyTime": 100_000_000, "HealthCheck": "task_states"}
    version = job("web", Meta={"release": name}, Update=update | {"HealthyDeadline": 10**11, "ProgressDeadline": 0})
    (group,) = version["Job"]["TaskGroups"]
    group["Tasks"][0]["Config"]["command"] = command
    group["RestartPolicy"] = {"Attempts": 0, "Mode": "fail"}
    return version


@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_the_log_has_the_version_to_which_nomad_rolled_back(tmp_path: Path) -> None:
    with agent(tmp_path, client=True) as (address, data):
        root = bootstrap(address)
        wait_for_key(address, root)
        person = Person(address, root)

        def version(number: int) -> dict[str, Any]:
            """Wait until the job has a version. Return it."""
            return until(lambda: person.get("/v1/job/web")["Version"] == number and person.get("/v1/job/web"))

        def successful(number: int) -> Any:
            deployments = person.get("/v1/job/web/deployments")
            return [each for each in deployments if (each["JobVersion"], each["Status"]) == (number, "successful")]

        until(lambda: [node for node in person.get("/v1/nodes") if node["Status"] == "ready"])
        try:
            person.put("/v1/jobs", release("good"))
            until(lambda: successful(0))
            person.put("/v1/jobs", release("broken", "/missing"))
            rollbacks = [version(2)]  # in a DeploymentStatusUpdate
            until(lambda: successful(2))
            rejected = release("rejected")
            rejected["Job"]["Update"]["HealthCheck"] = "manual"  # Otherwise it can succeed before it is rejected.
            person.put("/v1/jobs", rejected)
            (alloc,) = until(lambda: [a for a in person.get("/v1/job/web/allocations") if a["JobVersion"] == 3])
            failing = person.get("/v1/job/web/deployment")["ID"]
            health = {"DeploymentID": failing, "UnhealthyAllocationIDs": [alloc["ID"]]}
            person.put(f"/v1/deployment/allocation-health/{failing}", health)
            rollbacks.append(version(4))  # in a DeploymentAllocHealth
        finally:
            stop_everything(person)
            until(lambda: not any((data / "alloc").glob("*-*")))
        with snapkit.open_log(data) as log:
            for rollback in rollbacks:
                index = rollback["JobModifyIndex"]
                assert unpack(log.record("jobs", "default", "web", index=index - 1))[b"Meta"] != {b"release": b"good"}
                assert unpack(log.record("jobs", "default", "web", index=index))[b"Meta"] == {b"release": b"good"}
                assert f"rolled back default/web, version {rollback['Version']}" in str(
                    log.entries.loc[[index]].to_dict()
                )


# -- reading while the server writes


@pytest.mark.parametrize("wal", [False, True], ids=["boltdb", "wal"])
def test_a_hundred_reads_during_writes_have_no_wrong_entry(wal: bool, tmp_path: Path) -> None:
    """Each entry contains its own number, so wrong and incomplete entries are detected."""
    with agent(tmp_path, wal=wal) as (address, data):
        root = bootstrap(address)
        wait_for_key(address, root)
        stop = threading.Event()
        written = [0, 0, 0]

        def write(writer: int) -> None:
            person = Person(address, root)
            while not stop.is_set():
                number = written[writer]
                rules = f'namespace "n{number}" {{ policy = "read" }}' + "# filler" * (number % 900)
                person.put(f"/v1/acl/policy/p{writer}-{number}", {"Name": f"p{writer}-{number}", "Rules": rules})
                written[writer] += 1

        threads = [threading.Thread(target=write, args=(writer,)) for writer in range(len(written))]
        for thread in threads:
            thread.start()
        try:
            last = reads = 0
            while reads < 100 or sum(written) < 500:
                reads += 1
                before = sum(written)
                log = read_entries(data)
                assert (log.gaps, log.damage, log.entries[0].index) == ([], (), 1)
                assert log.entries[-1].index >= max(last, before)
                last = log.entries[-1].index
                for entry in log.entries:
                    if entry.data[:1] == b"\x13":  # a policy
                        (policy,) = unpack(entry.data[1:])[b"Policies"]
                        number = policy[b"Name"].rpartition(b"-")[2]
                        assert policy[b"Rules"] == b'namespace "n%b" { policy = "read" }' % number + b"# filler" * (
                            int(number) % 900
                        )
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        print(f"{reads} reads during {sum(written)} writes")
