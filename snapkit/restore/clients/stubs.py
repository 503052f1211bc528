"""Reads allocations as the API returns them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, TypeAlias

from snapkit.analysis.health.records import Alloc
from snapkit.client.client import Client
from snapkit.restore.clients.job_goals import JobKey
from snapkit.snapshot.reservations import PHASES, phases_of

Stub: TypeAlias = Mapping[str, Any]  # an object as a list of the API has it


def list_allocations(client: Client) -> list[Stub]:
    """List the allocations of all namespaces, without their task states."""
    return list(client.get("/v1/allocations", namespace="*", task_states="false").value or ())


def list_details(client: Client) -> list[Stub]:
    """List the allocations that have not ended, with their task states and resources."""
    has_not_ended = 'ClientStatus == "running" or ClientStatus == "pending" or ClientStatus == "unknown"'
    return list(client.get("/v1/allocations", namespace="*", filter=has_not_ended, resources="true").value or ())


def job_of(allocation: Stub) -> JobKey:
    return allocation["Namespace"], allocation["JobID"]


def should_run(allocation: Stub) -> bool:
    """Whether Nomad lists an allocation as running, or as about to start."""
    return Alloc(ClientStatus=allocation["ClientStatus"], DesiredStatus=allocation["DesiredStatus"]).is_live


def is_stopping(allocation: Stub) -> bool:
    """Whether Nomad has stopped an allocation, and waits for its client to report the end."""
    return allocation["DesiredStatus"] != "run" and allocation["ClientStatus"] in ("running", "pending")


def task_states(allocation: Stub) -> dict[str, str]:
    """Return the state of each task: `pending`, `running` or `dead`."""
    return {name: task["State"] for name, task in (allocation.get("TaskStates") or {}).items()}


def main_tasks(allocation: Stub) -> list[str]:
    """Return the names of the tasks without a lifecycle hook."""
    lifecycles = (allocation.get("AllocatedResources") or {}).get("TaskLifecycles") or {}
    return [name for name in task_states(allocation) if not lifecycles.get(name)]


def ports(allocation: Stub, *, only_static: bool = False) -> frozenset[tuple[str, int]]:
    """Return the addresses and ports of the node that an allocation reserves."""
    resources = allocation.get("AllocatedResources") or {}
    shared = resources.get("Shared") or {}
    found = set()
    static = set()
    for network in _networks(resources):
        static |= {port["Value"] for port in network.get("ReservedPorts") or ()}
        if not shared.get("Ports"):  # a network of a task, which is deprecated
            for port in (*(network.get("ReservedPorts") or ()), *(network.get("DynamicPorts") or ())):
                found.add((network.get("IP") or "", port["Value"]))
    for port in shared.get("Ports") or ():
        found.add((port.get("HostIP") or "", port["Value"]))
    return frozenset(port for port in found if port[1] in static or not only_static)


def claimed(allocation: Stub) -> Counter[str]:
    """Return the CPU and memory that the scheduler counts for an allocation."""
    resources = allocation.get("AllocatedResources") or {}
    lifecycles = resources.get("TaskLifecycles") or {}
    by_phase: dict[str, Counter[str]] = {phase: Counter() for phase in PHASES}
    for name, task in (resources.get("Tasks") or {}).items():
        lifecycle = lifecycles.get(name) or {}
        hook = lifecycle.get("Hook") or ""
        for phase in phases_of(hook, is_sidecar=bool(lifecycle.get("Sidecar")), counts_poststart=True):
            by_phase[phase] += _cpu_and_memory(task)
    return by_phase["prestart"] | by_phase["main"] | by_phase["poststop"]


def capacity(node: Stub) -> Counter[str]:
    """Return the CPU and memory that a node has for allocations. What it does not report is missing."""
    return _cpu_and_memory(node.get("NodeResources") or {}) - _cpu_and_memory(node.get("ReservedResources") or {})


def _cpu_and_memory(resources: Stub) -> Counter[str]:
    cpu = (resources.get("Cpu") or {}).get("CpuShares") or 0
    memory = (resources.get("Memory") or {}).get("MemoryMB") or 0
    return Counter(cpu=cpu, memory=memory)


def _networks(resources: Stub) -> Iterator[Stub]:
    for part in (resources.get("Shared"), *(resources.get("Tasks") or {}).values()):
        yield from (part or {}).get("Networks") or ()


def was_received_again(allocation: Stub) -> bool:
    """Whether a client that had forgotten an allocation received it again. It then never starts the tasks."""
    return last_event_time(allocation, "Received") > last_event_time(allocation, "Started")


def last_event_time(allocation: Stub, event_type: str = "") -> int:
    """Return when a task last had an event of this type, or of any, in Unix nanoseconds; 0 for never."""
    latest = 0
    for task in (allocation.get("TaskStates") or {}).values():
        for event in task.get("Events") or ():
            if event_type in ("", event["Type"]):
                latest = max(latest, event["Time"])
    return latest
