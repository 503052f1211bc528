"""Reads the ports, CPU and memory that an allocation holds on its node. A dead one can block others with them."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from snapkit._internal.model.allocated_resources import AllocatedResources
from snapkit._internal.model.nodes import Node


class StaticPort(NamedTuple):
    """A static port as a job asks for it. The host network can have several addresses on one node."""

    host_network: str
    number: int


def ports(allocated: AllocatedResources) -> frozenset[tuple[str, int]]:
    """Return the addresses and ports of the node that an allocation reserves."""
    if allocated.shared.Ports:
        return frozenset((port.HostIP, port.Value) for port in allocated.shared.Ports)
    found = set()
    for network in allocated.networks:  # those of tasks, which are deprecated
        for port in (*(network.ReservedPorts or ()), *(network.DynamicPorts or ())):
            found.add((network.IP, port.Value))
    return frozenset(found)


def static_ports(allocated: AllocatedResources) -> frozenset[tuple[str, int]]:
    """Return those of `ports()` that the job has asked for by number."""
    static = {number for network in allocated.networks for number in network.ports}
    return frozenset((address, number) for address, number in ports(allocated) if number in static)


def static_addresses(allocated: AllocatedResources) -> dict[StaticPort, str]:
    """Return the address that the scheduler chose for each static port of an allocation."""
    address_of_number = {number: address for address, number in static_ports(allocated)}
    # Two ports of a group can have the same number in different host networks. Their labels differ.
    address_of_label = {port.Label: port.HostIP for port in allocated.shared.Ports or ()}
    addresses = {}
    for network in allocated.networks:
        for port in network.ReservedPorts or ():
            static_port = StaticPort(port.HostNetwork or "default", port.Value)
            addresses[static_port] = address_of_label.get(port.Label) or address_of_number.get(port.Value, "")
    return addresses


def claimed(allocated: AllocatedResources) -> Counter[str]:
    """Return the CPU and memory that the scheduler counts for an allocation."""
    cpu = allocated.comparable_cpu(counts_poststart=True)
    memory = allocated.comparable_memory(counts_poststart=True)
    return Counter(cpu=cpu, memory=memory)


def capacity(node: Node) -> Counter[str]:
    """Return the CPU and memory that a node has for allocations. What it does not report is missing."""
    total = node.resources
    reserved = node.reserved
    return Counter(cpu=total.cpu, memory=total.memory) - Counter(cpu=reserved.cpu, memory=reserved.memory)
