"""Finds the certain obstacles of a job on a set of nodes.

A job without an obstacle can still fail to start. Free capacity and the eligibility of nodes are not checked, because
both change by themselves, and neither are conditional reads in templates.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from functools import cached_property
from itertools import chain
from typing import NamedTuple

import msgspec

from snapkit._internal.model.acl import AttachedTasks, Policy
from snapkit._internal.model.decoding import NIL, decoded
from snapkit._internal.model.jobs import Job, JobGroup
from snapkit._internal.model.nodes import Node
from snapkit._internal.model.tasks import Task
from snapkit._internal.schema.codec import Buffer, pack
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.task_reads import (
    Read,
    as_attached_to,
    certain_reads,
    has_token,
    may_read,
    workload_policies,
)
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.constraints import Constraint, resolve
from snapkit.analysis.health.feasibility import Check, Feasibility, Need
from snapkit.analysis.health.node_index import NodeIndex
from snapkit.analysis.health.resources import CORES, PORT, UNITS, capacity, is_reserved
from snapkit.analysis.starting.per_alloc import has_own_host_volumes, single_allocation

_NOMAD_SECRET = pack("Provider") + pack("nomad")  # in a packed secret block


class ObstacleKind(StrEnum):
    NO_NODE = "no-node"  # no node has its pool, datacenter, constraints and volumes
    TOO_FEW = "too-few-nodes"  # distinct_hosts or distinct_property allows only some of its allocations
    TOO_LARGE = "too-large"  # it is larger than any matching node, or its port is reserved there
    NO_VARIABLE = "no-variable"
    NO_PERMISSION = "no-permission"
    UNCERTAIN = "uncertain"  # only after the loss of a node: it may or may not be replaced


class Obstacle(NamedTuple):
    """Why a task group would not start. Its texts are masked like the snapshot."""

    kind: ObstacleKind
    reason: str  # such as `no node has the host volume data`
    need: str  # continues `needs`, such as `the host volume data`


class StartCheck:
    """Checks the jobs of a snapshot against its own nodes, or against `nodes`. Each node counts, whatever its state."""

    # The subjects of its reasons.
    _no_candidate, _no_match = "no node", "no matching node"

    def __init__(self, cluster: ClusterState, nodes: Iterable[Node] | None = None) -> None:
        self._cluster = cluster
        self._nodes = list(cluster.nodes.values() if nodes is None else nodes)
        self._node_ids = {node.ID for node in self._nodes}
        self._index = cluster.placement.index if nodes is None else NodeIndex(self._nodes)
        # Many task groups need the same.
        self._fitting: dict[bytes, list[Node]] = {}
        self._placements: dict[tuple[bytes, int], Obstacle | None] = {}
        self._shown: dict[Obstacle, Obstacle] = {}

    def version_to_start(self, job: Job, group: JobGroup) -> tuple[Job, JobGroup]:
        """Return the version with which Nomad replaces an allocation: until canaries are promoted, the old one."""
        if not group.update.Canary:
            return job, group
        deployment = self._cluster.deployments.get(job.key)
        if deployment and deployment.JobVersion == job.Version and deployment.is_promoted(group.Name):
            return job, group
        allocs = self._cluster.allocs_of.get(job.key, ())
        live = [alloc for alloc in allocs if alloc.is_live and alloc.TaskGroup == group.Name]
        if not live:
            return job, group
        oldest = min(live, key=lambda alloc: alloc.version)
        old = decoded(oldest.Job, Job) or job
        return old, old.group(group.Name) or group

    def fitting_nodes(self, job: Job, group: JobGroup) -> list[Node]:
        """Return the nodes that could take one allocation of a task group if they were empty."""
        key = _demand_key(job, group)
        if key not in self._fitting:
            self._fitting[key] = list(filter(Demand(self._cluster, job, group).fits, self._nodes))
        return self._fitting[key]

    def obstacles(self, job: Job, group: JobGroup, count: int, likely: Sequence[Node] = ()) -> list[Obstacle]:
        """Return what keeps `count` allocations from running at once. To save time, `likely` nodes are tried first."""
        if group.Name in self._cluster.spare_groups(job):
            return []
        wanted = 1 if job.is_system else count
        if has_own_host_volumes(group):
            singles = (single_allocation(group, f"[{index}]") for index in range(wanted))
            of_each = (self.obstacles(job, single, 1, likely) for single in singles)
            return next(filter(None, of_each), [])
        key = _demand_key(job, group), wanted
        likely = [node for node in likely if node.ID in self._node_ids]
        if key not in self._placements:
            self._placements[key] = self._placement_obstacle(Demand(self._cluster, job, group), wanted, likely)
        found = dict.fromkeys([self._placements[key], *self._variable_obstacles(job, group)])
        return [self._masked(each) for each in found if each is not None]

    def _masked(self, obstacle: Obstacle) -> Obstacle:
        if obstacle not in self._shown:
            mask = self._cluster.snapshot.mask
            reason, need = (mask_credentials(text, mask, free_text=True) for text in (obstacle.reason, obstacle.need))
            self._shown[obstacle] = Obstacle(obstacle.kind, reason, need)
        return self._shown[obstacle]

    # -- nodes

    def _nodes_to_check(self, demand: Demand) -> Iterator[Node]:
        """Yield the nodes that are worth a check. It is lazy, because most jobs fit on the nodes that they run on."""
        yield from self._index.sample(demand.feasibility.job, demand.feasibility.constraints)

    def _placement_obstacle(self, demand: Demand, wanted: int, likely: Iterable[Node]) -> Obstacle | None:
        # For each distinct_hosts and distinct_property, its values on the nodes that fit.
        values: dict[Constraint, set[str | None]] = {each: set() for each in demand.distinct}
        room: dict[Constraint, int] = {}
        for node in filter(demand.fits, chain(likely, self._nodes_to_check(demand))):
            for constraint, seen in values.items():
                seen.add(node.ID if constraint.operand == "distinct_hosts" else resolve(constraint.left, node))
                room[constraint] = len(seen) * constraint.distinct_limit
            if min(room.values(), default=wanted) >= wanted:
                return None
        if not room:
            return self._no_node(demand, list(self._nodes_to_check(demand)))
        tightest = min(room, key=lambda constraint: room[constraint])
        rule = tightest.operand if tightest.operand == "distinct_hosts" else f"{tightest.operand} {tightest.attribute}"
        reason = f"{rule} allows only {room[tightest]:,} of {wanted:,} allocations"
        return Obstacle(ObstacleKind.TOO_FEW, reason, f"more nodes for {rule}")

    def _no_node(self, demand: Demand, nodes: Sequence[Node]) -> Obstacle:
        """Name a need that no node meets, or else what the nodes lack that pass the most checks."""
        needs = sorted({next(demand.unmet(node)) for node in nodes})
        if not needs:
            return Obstacle(ObstacleKind.NO_NODE, f"there is {self._no_candidate}", "a node")
        last_check = needs[-1].check
        kind = ObstacleKind.TOO_LARGE if last_check == Check.RESOURCE else ObstacleKind.NO_NODE
        needs_of_closest = [need for need in needs if need.check == last_check]
        # A node stands for its class only in the constraints.
        for need in needs_of_closest if last_check == Check.CONSTRAINT else ():
            if all(need in demand.unmet(node) for node in nodes):
                return Obstacle(kind, f"{self._no_candidate} has {need.text}", need.text)
        text = " and ".join(need.text for need in needs_of_closest)
        if last_check == Check.EQUIPMENT:
            closest = [node for node in nodes if next(demand.unmet(node)).check == last_check]
            job, group = demand.feasibility.job, demand.feasibility.group
            if reason := self._cluster.placement.unusable_volume(job, group, closest):
                return Obstacle(kind, reason, text)
        subject = self._no_candidate if needs_of_closest == needs else self._no_match
        verb = "has both" if len(needs_of_closest) == 2 else "has"
        return Obstacle(kind, f"{subject} {verb} {text}", text)

    # -- variables

    @cached_property
    def _policies(self) -> dict[tuple[str, str], list[Buffer | None]] | None:
        """The policies by the namespace and job that they are attached to. None if ACLs are disabled."""
        policies = workload_policies(self._cluster.snapshot)
        if policies is None:
            return None
        by_job: dict[tuple[str, str], list[Buffer | None]] = {}
        for record in policies.values():
            policy = decoded(record or NIL, Policy) or Policy()
            attached = policy.JobACL or AttachedTasks()
            by_job.setdefault((attached.Namespace, attached.JobID), []).append(record)
        return by_job

    def _may_read(self, job: Job, read: Read) -> bool:
        if self._policies is None:
            return True
        of_namespace = self._policies.get((job.Namespace, ""), [])
        of_job = self._policies.get((job.Namespace, job.ParentID or job.ID), [])
        return may_read(job, read, of_namespace + of_job)

    def _may_read_by_prefix(self, job: Job, read: Read) -> bool:
        """Whether a task may read a variable before Nomad 1.10.2, when a policy of `shop-worker` also served `shop`."""
        job_id = job.ParentID or job.ID
        policies = []
        for (namespace, attached_id), records in (self._policies or {}).items():
            if namespace == job.Namespace and (not attached_id or attached_id.startswith(job_id)):
                policies += [as_attached_to(record, job_id) for record in records]
        return may_read(job, read, policies)

    def _variable_obstacles(self, job: Job, group: JobGroup) -> Iterator[Obstacle]:
        packed = bytes(group.Tasks)
        if b"nomadVar" not in packed and _NOMAD_SECRET not in packed:
            return
        tasks = group.tasks
        for task in tasks:
            if task.hook in ("poststart", "poststop"):  # the main tasks start without it
                continue
            for read in certain_reads(job, group.Name, task):
                name = read.path if read.namespace == job.Namespace else f"{read.path}@{read.namespace}"
                is_missing = self._cluster.variable_created(*read.key) is None
                if is_missing and read.kind == "required" and not _has_possible_writer(task, tasks):
                    reason = f"its variable {name} does not exist"
                    yield Obstacle(ObstacleKind.NO_VARIABLE, reason, f"the variable {name}")
                elif not self._may_read(job, read):
                    releases = " on Nomad 1.10.2 or later" if self._may_read_by_prefix(job, read) else ""
                    reason = f"it lacks permission to read the variable {name}{releases}"
                    yield Obstacle(ObstacleKind.NO_PERMISSION, reason, f"permission to read {name}{releases}")


def _has_possible_writer(reader: Task, tasks: Sequence[Task]) -> bool:
    """Whether another task could write a variable before the reader starts, or while it waits."""
    for task in tasks:
        if task is reader or task.Kind:  # Nomad adds the tasks that have a kind, such as Connect's proxies
            continue
        if task.hook == "prestart" or (task.hook == reader.hook and has_token(task)):
            return True
    return False


class _TaskDemand(msgspec.Struct, gc=False):
    """The fields of a task that `Demand` depends on."""

    Driver: str = ""
    Constraints: msgspec.Raw = NIL
    Resources: msgspec.Raw = NIL
    Lifecycle: msgspec.Raw = NIL
    Secrets: msgspec.Raw = NIL


def _demand_key(job: Job, group: JobGroup) -> bytes:
    """Return a key that is quicker to compute than a `Demand`. Groups with the same key fit on the same nodes."""
    of_job = job.Namespace, job.NodePool, job.Datacenters, job.Constraints
    of_group = group.Constraints, group.Volumes, group.Networks, group.EphemeralDisk
    return msgspec.msgpack.encode((of_job, of_group, decoded(group.Tasks, list[_TaskDemand])))


class Demand:
    """What one allocation of a task group needs of an empty node."""

    def __init__(self, cluster: ClusterState, job: Job, group: JobGroup) -> None:
        self.feasibility = Feasibility(cluster, job, group)
        self._sizes = {name: amount for name, amount in cluster.resources.ask(group).items() if name in UNITS}
        static_ports = [port for network in group.networks for port in network.ReservedPorts or ()]
        self._ports = [port for port in static_ports if not port.IgnoreCollision]
        self.distinct = [each for each in self.feasibility.constraints if each.distinct_limit]

    def fits(self, node: Node) -> bool:
        return next(self.unmet(node), None) is None

    def unmet(self, node: Node) -> Iterator[Need]:
        # A CSI plugin is a job itself. It starts on a new node, and comes and goes on the others.
        yield from self.feasibility.unmet(node, with_csi_plugins=False)
        for constraint in self.distinct:
            if constraint.operand == "distinct_property" and resolve(constraint.left, node) is None:
                yield Need(Check.DISTINCT, constraint.operand, constraint.attribute)
        for resource, amount in self._sizes.items():
            if amount > capacity(node, resource):
                unit = resource if resource == CORES else f"{UNITS[resource]} of {resource}"
                yield Need(Check.RESOURCE, resource, f"{amount:,} {unit}")
        for port in self._ports:
            if is_reserved(node, port.Value, resolve(port.HostNetwork, node) or "default"):
                yield Need(Check.RESOURCE, f"{PORT} {port.Value}", f"port {port.Value} unreserved")
