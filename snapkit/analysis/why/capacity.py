"""Finds the resources that a node is short of, and the changes that made other jobs take them.

Source: the BinPackIterator in scheduler/feasible/rank.go, and AllocsFit in nomad/structs/funcs.go, in Nomad.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from itertools import accumulate, pairwise
from typing import Any, NamedTuple

import msgspec

from snapkit.analysis.actions import Action
from snapkit.analysis.health.constraints import constraints_of, is_in_datacenter, is_in_pool
from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.records import Alloc, Job, JobGroup, Node, decoded, read
from snapkit.analysis.health.specs import Task
from snapkit.analysis.why.inquiry import Edit, Inquiry, is_off
from snapkit.schema.codec import Buffer
from snapkit.snapshot.ids import job_of_run

#: The resources, as messages name them. The others are `port 80`, `device nvidia/gpu` and `volume data`.
MEMORY, CPU, CORES, DISK, ALLOCATIONS = "memory", "CPU", "CPU cores", "disk space", "allocation slots"
UNLIMITED = 2**63
#: The actions after which the allocations of a node move elsewhere.
EVACUATIONS = ("drained", "lost contact with", "removed")


def ask_of(group: JobGroup) -> Counter[str]:
    """Return the resources that one allocation of a task group takes."""
    phases: dict[str, Counter[str]] = defaultdict(Counter)
    for task in group.tasks:
        phases[_phase(task)] += _ask_of_task(task)
    ask = phases["sidecar"] + (phases["prestart"] | phases["main"] | phases["poststop"])
    ask[ALLOCATIONS] = 1
    ask[DISK] = _number(group.EphemeralDisk, "SizeMB")
    ask.update(f"port {port}" for port in set(group.static_ports))
    for volume in group.volumes:
        if volume.Type == "host" and not volume.ReadOnly:
            # A single writer needs the whole volume, and any other writer takes it.
            ask[f"volume {volume.first_source}"] = UNLIMITED if volume.AccessMode.endswith("single-writer") else 1
    return +ask


def _phase(task: Task) -> str:
    """Return when a task runs. Tasks of different phases share their resources."""
    if task.Lifecycle is None or task.Lifecycle.Hook == "poststart":
        return "main"
    return "sidecar" if task.Lifecycle.Sidecar else task.Lifecycle.Hook


def _ask_of_task(task: Task) -> Counter[str]:
    resources = task.resources
    ask = Counter({MEMORY: resources.MemoryMB, CPU: resources.CPU, CORES: resources.Cores})
    for device in resources.Devices or ():
        ask[f"device {device.Name}"] += device.Count
    return ask


def _field(packed: Buffer, *path: str) -> Any:
    value = decoded(packed, dict[str, msgspec.Raw]) or {}
    name, *rest = path
    if name not in value:
        return None
    return _field(value[name], *rest) if rest else decoded(value[name], int | str | list[int])


def _number(packed: Buffer, *path: str) -> int:
    value = _field(packed, *path)
    return value if isinstance(value, int) else 0


def _capacity(node: Node, resource: str) -> int:
    """Return how much of a resource a node offers to allocations. An unknown amount is unlimited."""
    kind, _, name = resource.partition(" ")
    if kind == "port":
        return 0 if _is_reserved(node, int(name)) else 1
    if kind == "device":
        return node.resources.count(name) or UNLIMITED  # a node without any lacks equipment
    if resource == ALLOCATIONS:
        return node.NodeMaxAllocs or UNLIMITED
    if resource == CORES:
        return len(_cores(node) - set(_list(node.ReservedResources, "Cpu", "ReservedCpuCores"))) or UNLIMITED
    path = {MEMORY: ("Memory", "MemoryMB"), CPU: ("Cpu", "CpuShares"), DISK: ("Disk", "DiskMB")}.get(resource)
    if path is None or not (total := _number(node.NodeResources, *path)):
        return UNLIMITED
    return total - _number(node.ReservedResources, *path)


def _list(packed: Buffer, *path: str) -> list[int]:
    value = _field(packed, *path)
    return value if isinstance(value, list) else []


def _cores(node: Node) -> set[int]:
    return set(_list(node.NodeResources, "Cpu", "ReservableCpuCores"))


def _is_reserved(node: Node, port: int) -> bool:
    """Whether the configuration of a node keeps a port from allocations, as in `22,8000-8100`."""
    addresses = [address for network in node.resources.NodeNetworks or () for address in network.Addresses or ()]
    texts = [str(_field(node.ReservedResources, "Networks", "ReservedHostPorts"))]
    texts += [address.ReservedPorts for address in addresses]
    for first, last in re.findall(r"(\d{1,5})(?:-(\d{1,5}))?", ",".join(texts)):
        if int(first) <= port <= int(last or first):
            return True
    return False


def _amount(ask: Mapping[str, int], resource: str, node: Node) -> int:
    """Return how much of a resource an allocation takes on a node. Reserved cores also take their share of the CPU."""
    amount = ask.get(resource, 0)
    if resource == CPU and ask.get(CORES) and (cores := _cores(node)):
        amount += ask[CORES] * _number(node.NodeResources, "Cpu", "CpuShares") // len(cores)
    return amount


class Tenant(NamedTuple):
    """An allocation that holds resources."""

    alloc: Alloc
    ask: Counter[str]
    priority: int


class Taker(NamedTuple):
    """A change after which allocations hold more of a resource on a node."""

    action: Action
    amount: int
    job: JobKey  # of the allocations


class Capacity:
    """The use of the nodes' resources in the last snapshot."""

    def __init__(self, inquiry: Inquiry, own: Job) -> None:
        """`own`: the job or run that lacks a node."""
        self._inquiry = inquiry
        self._own = own
        self._tenants: dict[str, list[Tenant]] = {}
        self._asks: dict[tuple[JobKey, tuple[int, int], str], tuple[Counter[str], int]] = {}

    @cached_property
    def _allocs_on(self) -> Mapping[str, list[Alloc]]:
        allocs = defaultdict(list)
        for alloc in self._inquiry.evidence.allocs:
            # A new version replaces the old allocations, and gets their resources.
            is_outdated = (alloc.Namespace, alloc.JobID) == self._own.key and alloc.version != self._own.version
            if alloc.is_live and not is_outdated:
                allocs[alloc.NodeID].append(alloc)
        return allocs

    def tenants(self, node: Node) -> list[Tenant]:
        if node.is_unreachable:
            return []
        if node.ID not in self._tenants:
            self._tenants[node.ID] = [self._tenant(alloc) for alloc in self._allocs_on.get(node.ID, ())]
        return self._tenants[node.ID]

    def _tenant(self, alloc: Alloc) -> Tenant:
        key = (alloc.Namespace, alloc.JobID), alloc.version, alloc.TaskGroup
        if key not in self._asks:
            job: Job = decoded(alloc.Job, Job) or Job()
            self._asks[key] = ask_of(job.group(alloc.TaskGroup) or JobGroup()), job.Priority
        ask, priority = self._asks[key]
        return Tenant(alloc, ask | Counter(f"port {port}" for port in alloc.ports), priority)

    def shortages(self, ask: Mapping[str, int], node: Node) -> dict[str, int]:
        """Return by how much a node is short of each resource for one more allocation."""
        shortages = {}
        for resource in dict.fromkeys([*ask, CPU]):
            used = sum(_amount(tenant.ask, resource, node) for tenant in self.tenants(node))
            shortage = used + _amount(ask, resource, node) - _capacity(node, resource)
            if shortage > 0:
                shortages[resource] = shortage
        return shortages

    def could_preempt(self, priority: int, node: Node, resource: str, shortage: int) -> bool:
        """Whether a job can get a resource from those whose priority is lower by 10 or more."""
        weaker = [tenant for tenant in self.tenants(node) if tenant.priority <= priority - 10]
        return sum(_amount(tenant.ask, resource, node) for tenant in weaker) >= shortage

    def takers(self, node: Node, resource: str, shortage: int) -> list[Taker]:
        """Return the fewest changes without which the node would have enough. Empty if there are none."""
        holders: dict[JobKey, list[Tenant]] = defaultdict(list)
        for tenant in self.tenants(node):
            job = tenant.alloc.Namespace, job_of_run(tenant.alloc.JobID)
            if job != self._inquiry.owner and _amount(tenant.ask, resource, node):
                holders[job].append(tenant)
        takers = [taker for job, tenants in holders.items() for taker in self._growth(job, tenants, node, resource)]
        if enough := [taker for taker in takers if taker.amount >= shortage]:
            return [max(enough, key=lambda taker: (self._has_preempted(taker.job), taker.amount))]
        takers.sort(key=lambda taker: (self._has_preempted(taker.job), taker.amount), reverse=True)
        for count, total in enumerate(accumulate(taker.amount for taker in takers), 1):
            if total >= shortage:
                return takers[:count]
        return []

    def _has_preempted(self, job: JobKey) -> bool:
        evidence = self._inquiry.evidence
        ids = (alloc.PreemptedByAllocation for alloc in evidence.allocs_of.get(self._own.key, ()))
        others = filter(None, map(evidence.allocs_by_id.get, ids))
        return any((other.Namespace, job_of_run(other.JobID)) == job for other in others)

    def _growth(self, job: JobKey, tenants: Sequence[Tenant], node: Node, resource: str) -> Iterator[Taker]:
        """Yield the changes that brought the allocations of a job to a node, or made them larger."""
        amounts: Counter[Action] = Counter()
        edits = self._inquiry.edits(job)
        for tenant in tenants:
            held = _amount(tenant.ask, resource, node)
            for edit in reversed(edits):
                if edit.after is not None and edit.written <= tenant.alloc.CreateIndex:
                    earlier = _held_before(edit, tenant.alloc, node, resource)
                    amounts[edit.action] += max(held - earlier, 0)
                    held = min(held, earlier)
            if held and (arrival := self._arrival(job, tenant.alloc)):
                amounts[arrival] += held
        return (Taker(action, amount, job) for action, amount in amounts.items() if amount)

    def _arrival(self, job: JobKey, alloc: Alloc) -> Action | None:
        """Return the action that placed an allocation without a change of its job: an evacuation, or a dispatch."""
        if alloc.JobID != job[1]:
            starts = [each for each in self._inquiry.actions("jobs", job) if each.action in _STARTS]
            return next((each for each in reversed(starts) if each.latest_index <= alloc.CreateIndex), None)
        evacuation = self._evacuated.get((alloc.Namespace, alloc.Name))
        is_later = evacuation is not None and evacuation.limits[0] < alloc.CreateIndex
        return evacuation if is_later else None

    @cached_property
    def _evacuated(self) -> dict[tuple[str, str], Action]:
        """The action that took away the node of each allocation, by the allocation's namespace and name."""
        evacuations = [each for each in self._inquiry.all_actions("nodes") if each.action in EVACUATIONS]
        evacuated: dict[tuple[str, str], Action] = {}
        for before, after in pairwise(self._inquiry.record.snapshots):
            since, until = before.meta.index or 0, after.meta.index or 0
            nodes = {each.key: each for each in reversed(evacuations) if since < each.latest_index <= until}
            for alloc in read(before, "allocs", Alloc) if nodes else ():
                if alloc.is_live and (alloc.NodeID,) in nodes:
                    evacuated[alloc.Namespace, alloc.Name] = nodes[alloc.NodeID,]
        return evacuated


_STARTS = ("dispatched", "forced a run of")


def _held_before(edit: Edit, alloc: Alloc, node: Node, resource: str) -> int:
    """Return how much of a resource an allocation would hold on a node without a change of its job."""
    before, after = edit.before, edit.after
    if before is None or after is None:
        return 0 if edit.is_first else UNLIMITED
    group = before.group(alloc.TaskGroup)
    if edit.is_first or is_off(before) or group is None or before.Priority < after.Priority:
        return 0
    position = alloc.Name.rpartition("[")[2].rstrip("]")
    is_additional = position.isdecimal() and len(position) < 10 and int(position) >= group.Count
    was_allowed = is_in_pool(before, node) and is_in_datacenter(before, node)
    was_allowed = was_allowed and all(each.fits(node) for each in constraints_of(before, group))
    return _amount(ask_of(group), resource, node) if was_allowed and not is_additional else 0
