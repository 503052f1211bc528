"""Reads allocations as the API returns them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple, TypeAlias

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.reservations import PHASES, phases_of
from snapkit.client.client import Client

Stub: TypeAlias = Mapping[str, Any]  # an object as a list of the API has it


class StaticPort(NamedTuple):
    """A static port as a job asks for it. The host network can have several addresses on one node."""

    host_network: str
    number: int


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


def static_addresses(allocation: Stub) -> dict[StaticPort, str]:
    """Return the address that the scheduler chose for each static port of an allocation."""
    address_of = {number: address for address, number in ports(allocation, only_static=True)}
    shared = (allocation.get("AllocatedResources") or {}).get("Shared") or {}
    # Two ports of a group can have the same number in different host networks. Their labels differ.
    address_of_label = {port.get("Label"): port.get("HostIP") or "" for port in shared.get("Ports") or ()}
    addresses = {}
    for network in _networks(allocation.get("AllocatedResources") or {}):
        for port in network.get("ReservedPorts") or ():
            static_port = StaticPort(port.get("HostNetwork") or "default", port["Value"])
            addresses[static_port] = address_of_label.get(port.get("Label")) or address_of.get(port["Value"], "")
    return addresses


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
    """Whether a client that had forgotten an allocation received it again. It then never starts the tasks.

    Only a task in the state `running` can show that, because it must have started once. Nomad keeps ten events for each
    task, so a task that waits for its turn still has its first `Received` when the `Started` of another is gone.
    """
    last_start = last_event_time(allocation, "Started")
    for task in (allocation.get("TaskStates") or {}).values():
        if task["State"] == "running" and _last_time_in(task, "Received") > last_start:
            return True
    return False


def last_event_time(allocation: Stub, event_type: str = "") -> int:
    """Return when a task last had an event of this type, or of any, in Unix nanoseconds; 0 for never."""
    tasks = (allocation.get("TaskStates") or {}).values()
    return max((_last_time_in(task, event_type) for task in tasks), default=0)


def _last_time_in(task: Stub, event_type: str) -> int:
    latest = 0
    for event in task.get("Events") or ():
        if event_type in ("", event["Type"]):
            latest = max(latest, event["Time"])
    return latest
