"""Checks whether a node has what a task group mounts and uses: volumes, networks, devices, drivers and plugins.

Source: the checkers in scheduler/feasible/feasible.go in Nomad. `constraints.py` has the check of constraints.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping

from snapkit._internal.model.jobs import JobGroup
from snapkit._internal.model.nodes import Node, NodeResources
from snapkit._internal.model.tasks import Task, VolumeRequest
from snapkit._internal.model.volumes import Capability, HostVolume
from snapkit.analysis.health.constraints import resolve

BUILT_IN_SECRETS = ("nomad", "vault")  # other secrets providers are plugins
_SECRETS_PLUGIN = "plugins.secrets."  # begins the attributes of such a plugin
#: The kinds of equipment that are also properties of a node. With a name after it, each identifies one piece.
HOST_VOLUME, HOST_NETWORK, HEALTHY_DRIVER = "host volume", "host network", "healthy driver"
WRITABLE = "writable"  # before a host volume that a task group writes to


def lacking(group: JobGroup, node: Node, volumes: Mapping[str, HostVolume] | None = None) -> list[str]:
    """Return what a task group needs and a node lacks, such as `host volume backups`.

    `volumes` are the dynamic host volumes in the job's namespace, by ID. None: those that the node reports exist.
    """
    resources = node.resources
    tasks = group.tasks
    missing = [text for request in group.volumes for text in _host_volume(request, node, volumes)]
    missing += _missing_network_parts(group, node, resources)
    for task in tasks:
        missing += _missing_devices(task, resources)
        missing += _missing_plugins(task, node)
    return missing


def equipment_kind(node: Node) -> Hashable:
    """Return all that `lacking()` reads of a node, apart from its host volumes and the targets in `host_networks()`."""
    resources = node.resources
    devices = frozenset((device.names, device.healthy) for device in resources.Devices or ())
    unhealthy = frozenset(name for name, driver in node.drivers.items() if driver is not None and not driver.Healthy)
    providers = frozenset(name for name in node.attributes if name.startswith(_SECRETS_PLUGIN))
    return _network_modes(resources), _network_aliases(resources), devices, unhealthy, providers


def host_networks(group: JobGroup) -> list[str]:
    """Return the host networks of a task group's ports, other than the default one."""
    ports = [port for each in group.networks[:1] for port in (*(each.ReservedPorts or ()), *(each.DynamicPorts or ()))]
    return [port.HostNetwork for port in ports if port.HostNetwork not in ("", "default")]


def with_article(equipment: str) -> str:
    """Return a name from `lacking()` for a sentence: `the host volume data`, or `a healthy docker driver`."""
    driver = equipment.removeprefix(f"{HEALTHY_DRIVER} ")
    return f"the {equipment}" if driver == equipment else f"a healthy {driver} driver"


def _host_volume(request: VolumeRequest, node: Node, volumes: Mapping[str, HostVolume] | None) -> Iterator[str]:
    if request.Type != "host":
        return
    offered = node.host_volumes.get(request.first_source)
    is_dynamic = offered is not None and bool(offered.ID)
    if offered is None or (is_dynamic and volumes is not None and why_unusable(volumes.get(offered.ID), request)):
        yield f"{HOST_VOLUME} {request.Source}"
    if not request.ReadOnly and (offered is None or offered.ReadOnly):
        yield f"{WRITABLE} {HOST_VOLUME} {request.Source}"


def why_unusable(volume: HostVolume | None, request: VolumeRequest) -> str:
    """Return why a dynamic host volume can't serve a request, such as `it is not ready`. Empty if it can."""
    if volume is None:
        return "it is not registered"
    if volume.State != "ready":
        return "it is not ready"
    default = "single-node-reader-only" if request.ReadOnly else "single-node-writer"
    wanted = Capability(request.AccessMode or default, request.AttachmentMode or "file-system")
    if volume.RequestedCapabilities is None or wanted in volume.RequestedCapabilities:
        return ""
    return f"not as {wanted.AccessMode} ({wanted.AttachmentMode})"


def _missing_network_parts(group: JobGroup, node: Node, resources: NodeResources) -> Iterator[str]:
    for network in group.networks[:1]:
        if network.Mode not in ("", "host", "none", *_network_modes(resources)):
            yield f"network mode {network.Mode}"
    for name in host_networks(group):
        if resolve(name, node) not in _network_aliases(resources):
            yield f"{HOST_NETWORK} {name}"


def _network_modes(resources: NodeResources) -> frozenset[str]:
    return frozenset(each.Mode for each in resources.Networks or ())


def _network_aliases(resources: NodeResources) -> frozenset[str]:
    return frozenset(address.Alias for each in resources.NodeNetworks or () for address in each.Addresses or ())


def _missing_devices(task: Task, resources: NodeResources) -> Iterator[str]:
    for request in task.resources.Devices or ():
        available = resources.largest_model(request.Name)
        if not available:
            yield f"device {request.Name}"
        if request.Count > max(available, 1):
            yield f"set of {request.Count:,} {request.Name} devices of one model"


def _missing_plugins(task: Task, node: Node) -> Iterator[str]:
    driver = node.drivers.get(task.Driver)
    if driver is not None and not driver.Healthy:
        yield f"{HEALTHY_DRIVER} {task.Driver}"
    for secret in task.Secrets or ():
        is_plugin = secret.Provider not in BUILT_IN_SECRETS
        if is_plugin and f"{_SECRETS_PLUGIN}{secret.Provider}.version" not in node.attributes:
            yield f"secrets provider {secret.Provider}"
