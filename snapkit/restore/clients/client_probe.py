"""Tests whether each client obeys the scheduler.

A client ignores every list of allocations whose Raft index is not above the highest one that it has seen
(watchAllocations in Nomad's client/client.go). It still sends heartbeats and answers requests, so Nomad lists it as
ready. The only proof is an allocation that the client reports.

The probe is a sysbatch job with an invalid driver configuration, so it runs nothing. Its priority is 1, so it preempts
nothing. It also wakes the clients: after a restore, a client reads its list only once one of its allocations is
written. It then stops the tasks that the restored state lacks.
"""

from __future__ import annotations

import re
import secrets
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any, Literal, NamedTuple

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError, ServerError
from snapkit.client.polling import poll
from snapkit.progress import phase
from snapkit.report.findings import Finding
from snapkit.restore.clients.workloads import MAX_CONCURRENT, Stub
from snapkit.restore.journal import Journal
from snapkit.restore.wording import CHECKS

PREFIX = "snapkit-probe-"
NAMESPACE = "default"
STEP = "probe"
MIN_WAIT = 10.0  # seconds for the scheduler and for a connected client. Both usually need less than one
#: The drivers that are known to reject an unknown setting, in the order of preference.
DRIVERS = ("raw_exec", "exec", "docker", "java", "qemu", "podman", "exec2")


class Probed(NamedTuple):
    """The result for one client."""

    name: str
    node: str  # its ID
    result: Literal["obeys", "ignores", "not probed"]
    reason: str = ""  # why it was not probed


def is_connected(client: Client, node: str) -> bool:
    """Whether a client responds. Its status does not show this, because it is `ready` before it connects."""
    with suppress(ClusterError):
        client.get("/v1/client/stats", node_id=node)
        return True
    return False


@phase("Waiting for clients to connect")
def wait_for_connections(client: Client, nodes: Collection[str], deadline: float) -> set[str]:
    """Wait until these clients respond or are down, or until a `time.monotonic()`. Return those that don't respond."""
    missing = set(nodes)

    def expected() -> set[str]:
        asked = list(missing)
        with ThreadPoolExecutor(MAX_CONCURRENT) as pool:
            responses = pool.map(partial(is_connected, client), asked)
            missing.difference_update(node for node, responds in zip(asked, responses, strict=True) if responds)
        with suppress(ClusterError):
            return missing & {node["ID"] for node in client.nodes() if node["Status"] in ("ready", "initializing")}
        return missing

    if missing:
        poll(expected, deadline - time.monotonic(), pause=1)
    return missing


@phase("Probing the clients")
def probe_clients(client: Client, journal: Journal, seconds: float) -> list[Probed]:
    """Place an allocation on each connected client, and wait for up to `seconds` until the client reports it."""
    nodes = client.nodes()
    silent = wait_for_connections(client, [node["ID"] for node in nodes if node["Status"] == "ready"], deadline=0)
    obstacles = {node["ID"]: _obstacle(node, silent) for node in nodes}
    targets = [node for node in nodes if not obstacles[node["ID"]]]
    with journal.step(STEP) as details:
        reported: Mapping[str, bool] = {}
        unplaced = ""
        if targets:
            reported, unplaced = _run_probe(client, targets, max(seconds, MIN_WAIT))
        results = []
        for node in nodes:
            if node["ID"] in reported:
                results.append(Probed(node["Name"], node["ID"], "obeys" if reported[node["ID"]] else "ignores"))
            else:
                results.append(Probed(node["Name"], node["ID"], "not probed", obstacles[node["ID"]] or unplaced))
        details["obeying"] = [each.node for each in results if each.result == "obeys"]
        details["ignoring"] = [each.node for each in results if each.result == "ignores"]
        details["not_probed"] = [each.node for each in results if each.result == "not probed"]
    return sorted(results)


def _obstacle(node: Stub, silent: Collection[str]) -> str:
    """Return why a node can't get a probe, or ""."""
    if node["Status"] != "ready":
        return f"it is {node['Status']}"
    if node["ID"] in silent:
        return "it does not respond"
    if node.get("Drain"):
        return "it is draining"
    if node["SchedulingEligibility"] != "eligible":
        return "it is ineligible"
    if not _driver(node):
        return "it has no healthy task driver that snapkit knows"
    return ""


def _driver(node: Stub) -> str:
    drivers = node.get("Drivers") or {}
    return next((name for name in DRIVERS if (drivers.get(name) or {}).get("Healthy")), "")


def _run_probe(client: Client, nodes: Sequence[Stub], seconds: float) -> tuple[dict[str, bool], str]:
    """Return whether each node with an allocation has reported it, and the reason why the others have none."""
    name = PREFIX + secrets.token_hex(4)
    reported: dict[str, bool] = {}

    def is_pending() -> bool:
        evaluations = client.get(f"/v1/job/{name}/evaluations", namespace=NAMESPACE).value or ()
        return any(each["Status"] == "pending" and each["TriggeredBy"] == "job-register" for each in evaluations)

    def unreported() -> bool:
        for stub in client.get(f"/v1/job/{name}/allocations", namespace=NAMESPACE).value or ():
            is_reported = bool(stub.get("TaskStates")) or stub["ClientStatus"] == "failed"
            reported[stub["NodeID"]] = reported.get(stub["NodeID"], False) or is_reported
        return not all(reported.values())

    try:
        try:
            client.put("/v1/jobs", {"Job": _job(name, nodes)}, namespace=NAMESPACE)
        except ServerError as error:
            if isinstance(error, PermissionDeniedError):
                raise
            return {}, f"Nomad rejected the probe ({error.message.rstrip('.')})"
        is_stuck = poll(is_pending, seconds)
        poll(unreported, seconds)
    finally:
        purge_probes(client)
    if is_stuck:
        return reported, "the scheduler did not process the probe"
    return reported, "the scheduler placed nothing there, as on a full node"


def _job(name: str, nodes: Iterable[Stub]) -> dict[str, Any]:
    by_driver = defaultdict(list)
    for node in nodes:
        by_driver[_driver(node)].append(node["ID"])
    return {
        "ID": name,
        "Name": name,
        "Namespace": NAMESPACE,
        "Type": "sysbatch",
        "Priority": 1,
        "Datacenters": sorted({node["Datacenter"] for node in nodes}),
        "NodePool": "all",  # releases before 1.6 ignore it
        "TaskGroups": [_group(driver, ids) for driver, ids in by_driver.items()],
    }


def _group(driver: str, nodes: Iterable[str]) -> dict[str, Any]:
    task = {
        "Name": "probe",
        "Driver": driver,
        "Config": {"snapkit_probe": True},
        "Resources": {"CPU": 1, "MemoryMB": 10},
        "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
    }
    return {
        "Name": driver,
        "Constraints": [{"LTarget": "${node.unique.id}", "Operand": "set_contains_any", "RTarget": ",".join(nodes)}],
        "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        "EphemeralDisk": {"SizeMB": 10},
        "Tasks": [task],
    }


def purge_probes(client: Client) -> None:
    """Purge the probe, and any that a killed process has left."""
    for job in client.get("/v1/jobs", namespace=NAMESPACE, prefix=PREFIX).value or ():
        if job["Type"] == "sysbatch" and re.fullmatch(f"{PREFIX}[0-9a-f]{{8}}", job["ID"]):
            client._request("DELETE", f"/v1/job/{job['ID']}", {"namespace": NAMESPACE, "purge": "true"})


def probe_findings(results: Iterable[Probed]) -> Iterator[Finding]:
    """Report the clients that are not proven to obey."""
    for each in results:
        place = f"node {each.node}"
        if each.result == "ignores":
            yield CHECKS["check.client-ignores"].finding(place, f"The client {each.name} ignored its probe.")
        elif each.result == "not probed":
            message = f"The client {each.name} was not probed: {each.reason}."
            yield CHECKS["check.client-not-probed"].finding(place, message)
