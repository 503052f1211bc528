"""Explains why a replacement got its static port on another address of the node, and lists the steps to fix it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from snapkit._internal.display.text import key_text
from snapkit.restore.clients.job_watch_result import Allocation, OperatorStep, Workloads
from snapkit.restore.messages import nomad_command


def displacing_allocations(workloads: Workloads) -> list[Allocation]:
    """Return the stopped allocations, of any job, that hold an address which a replacement should have."""
    identifiers: set[str] = set()
    for allocation in workloads.allocations:
        identifiers.update(port.leftover_id for port in allocation.displaced_ports)
    return [stopped for stopped in workloads.leftovers if stopped.id in identifiers]


def displaced_reasons(allocations: Iterable[Allocation]) -> Iterator[str]:
    for allocation in allocations:
        for port in allocation.displaced_ports:
            yield (
                f"On {allocation.node_name}, the job got port {port.number} at {port.address}, because a stopped "
                f"allocation holds that port at {port.expected_address}. Callers may not reach the job."
            )


def replace_displaced(workloads: Workloads) -> Iterator[OperatorStep]:
    """Return the steps that follow the restart of the agents, which frees the addresses."""
    for allocation in workloads.allocations:
        if not allocation.displaced_ports:
            continue
        namespace, name = allocation.job
        command = nomad_command("alloc stop", allocation.id, namespace=namespace, detach=True)
        if allocation.job_type == "system":  # A stop does not always place its replacement.
            command += " && " + nomad_command("job eval", name, namespace=namespace, detach=True)
        address = allocation.displaced_ports[0].expected_address
        text = f"Replace {key_text(allocation.job)} on {allocation.node_name}, so that it gets its port at {address}."
        yield OperatorStep(text, command, job=allocation.job)
