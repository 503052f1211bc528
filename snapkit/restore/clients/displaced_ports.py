"""Words the reason and the steps for a replacement whose static port is on another address than its ghost's."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from snapkit._internal.display.text import key_text
from snapkit.restore.clients.running_jobs import Allocation, OperatorStep, Workloads
from snapkit.restore.messages import nomad_command


def displacing_leftovers(workloads: Workloads) -> list[Allocation]:
    """Return the leftovers that hold an address which a replacement should have. They can belong to another job."""
    identifiers: set[str] = set()
    for allocation in workloads.allocations:
        identifiers.update(port.leftover_id for port in allocation.displaced_ports)
    return [leftover for leftover in workloads.leftovers if leftover.id in identifiers]


def displaced_reasons(allocations: Iterable[Allocation]) -> Iterator[str]:
    for allocation in allocations:
        for port in allocation.displaced_ports:
            yield (
                f"On {allocation.node_name}, it got the port {port.number} at {port.address}, because a stopped "
                f"allocation holds it at {port.expected_address}. Callers may not reach it there."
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
