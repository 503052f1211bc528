"""Predicts where Nomad places the jobs of a backup if the clients that are not connected never return.

A snapshot can't tell a client that is gone from one that is late, so every result is conditional.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import chain

from msgspec.structs import replace

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import read_intact
from snapkit._internal.model.jobs import Job, JobGroup, JobKey
from snapkit._internal.model.nodes import Node
from snapkit._internal.model.tasks import ConstraintSpec
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.constraints import constraints_of
from snapkit.analysis.starting.obstacles import StartCheck
from snapkit.analysis.starting.per_alloc import has_own_host_volumes, single_allocation
from snapkit.restore.planning.job_effect_types import Relocation, RelocationKind
from snapkit.restore.planning.preflight_inputs import release

MAX_NODES = 5  # names that a plan stores for each task group
_SYSBATCH_STAYS_FINISHED = (1, 8, 4)  # Earlier, a change of a node evaluates it: createNodeEvals() in Nomad.
_IGNORES_OLD_SPELLINGS = (1, 10)  # of the `disconnect` block, although the state keeps them
_BATCH_STAYS_FINISHED = (1, 11, 2)  # Earlier, it counts as lost on a disconnected node: filterByTainted() in Nomad.
_HAS_DEFAULT_INELIGIBLE = (2, 0, 3)
_NEIGHBOR_HAS_TIMEOUT = "another allocation on its node has a disconnect timeout"
_MORE_HOSTS = "more nodes for distinct_hosts"


class Relocator:
    """Compares the clients of a restored state with those that the servers have."""

    def __init__(self, restored: ClusterState, live_nodes: Iterable[Node], server_release: str = "") -> None:
        self._restored = restored
        self._server_release = release(server_release)
        present = {node.ID: node for node in live_nodes if not node.is_terminal}
        ready = {node.ID for node in restored.nodes.values() if node.Status == "ready"}
        self._absent = ready - present.keys()
        self._added = present.keys() - ready
        self._are_all_absent = self._absent == ready
        self._present = present
        self._check = StartCheck(restored, filter(self._will_be_eligible, present.values()))

    @property
    def absent_clients(self) -> list[str]:
        """The names of those that are ready in the restored state, and not connected."""
        return sorted({self._restored.nodes[node].Name for node in self._absent})

    @cached_property
    def _lowest_server_release(self) -> tuple[int, ...]:
        """If the servers' release is unknown, the clients show a limit, because servers are upgraded before them."""
        return self._server_release or max(map(_release, self._present.values()))

    def _replaces_lost_allocs(self, group: JobGroup) -> bool:
        if group.PreventRescheduleOnLost and self._lowest_server_release < _IGNORES_OLD_SPELLINGS:
            return False
        return group.replaces

    def _has_timeout(self, alloc: Alloc) -> bool:
        """Whether an allocation can make its node `disconnected` instead of `down`: see nomad/heartbeat.go."""
        if alloc.group.MaxClientDisconnect and self._lowest_server_release < _IGNORES_OLD_SPELLINGS:
            return True
        return bool(alloc.group.disconnect_lost_after)

    @cached_property
    def _disconnecting(self) -> set[str]:
        """The IDs of the absent nodes that may become `disconnected` instead of `down`."""
        allocs = chain.from_iterable(self._restored.allocs_of.values())
        return {alloc.NodeID for alloc in allocs if alloc.NodeID in self._absent and self._has_timeout(alloc)}

    @cached_property
    def _maybe_ineligible(self) -> set[str]:
        """The IDs of the nodes that register anew after the restore, and may then be ineligible."""
        unknown = [node for node in self._present.values() if node.ID not in self._restored.nodes]
        return {node.ID for node in unknown if _may_have_default_ineligible(node)}

    def _will_be_eligible(self, node: Node) -> bool:
        # The restored state decides. A client that it lacks registers again, by default as eligible.
        saved = self._restored.nodes.get(node.ID)
        is_excluded = saved is not None and saved.is_cordoned
        return not is_excluded and not node.is_unresponsive

    def by_job(self) -> dict[JobKey, tuple[Relocation, ...]]:
        """Return what happens to each affected job. Servers without any client, as in a drill, place nothing."""
        if not self._absent or not self._present:
            return {}
        found = {}
        for job in read_intact(self._restored.snapshot, "jobs", Job):
            if not job.Stop and (relocations := tuple(self._of_job(job))):
                found[job.key] = relocations
        return found

    def _of_job(self, job: Job) -> Iterator[Relocation]:
        of_job = self._restored.allocs_of.get(job.key, ())
        for group in job.TaskGroups or ():
            allocs = [alloc for alloc in of_job if alloc.TaskGroup == group.Name]
            stranded = [alloc for alloc in allocs if alloc.is_live and alloc.NodeID in self._absent]
            if not group.Count:
                continue
            if job.is_parent:
                if self._are_all_absent and job.is_periodic_active:
                    yield self._predict_placement(job, group, "on schedule")
            elif job.is_system and job.is_batch:
                yield from self._repeated_sysbatch(job, group, allocs)
            elif job.is_system:
                yield from self._on_each_node(job, group, bool(stranded))
            elif stranded and not self._replaces_lost_allocs(group):
                yield self._not_replaced(job, group, stranded)
            elif any(map(self._has_timeout, stranded)):
                doubt = "with a disconnect timeout, its reschedule block decides"
                yield from (_with_doubt(each, doubt) for each in self._predict_replacements(job, group, stranded))
            elif stranded:
                yield from self._predict_replacements(job, group, stranded)
            elif _waits_for_node(job, group, allocs):
                yield from self._on_added_nodes(job, group)
            elif job.is_batch:
                yield from self._repeated_batch(job, group, allocs)

    def _not_replaced(self, job: Job, group: JobGroup, stranded: Sequence[Alloc]) -> Relocation:
        """Nomad ignores `replace = false` for the allocations that it counts as lost."""
        doubt = ""
        if any(alloc.NodeID in self._disconnecting and not self._has_timeout(alloc) for alloc in stranded):
            doubt = _NEIGHBOR_HAS_TIMEOUT
        elif any(alloc.ClientStatus == "pending" for alloc in stranded):
            doubt = "an allocation is pending in the backup"
        for replacement in self._predict_replacements(job, group, stranded) if doubt else ():
            if replacement.nodes:
                return replace(replacement, kind="not replaced", doubt=doubt)
        return Relocation("not replaced", group.Name)

    def _repeated_batch(self, job: Job, group: JobGroup, allocs: Sequence[Alloc]) -> Iterator[Relocation]:
        if self._lowest_server_release >= _BATCH_STAYS_FINISHED:
            return
        if any(alloc.NodeID in self._disconnecting and not self._has_timeout(alloc) for alloc in allocs):
            relocation = self._predict_placement(job, group, "runs again")
            if relocation.nodes:
                yield _with_doubt(relocation, _NEIGHBOR_HAS_TIMEOUT)

    def _repeated_sysbatch(self, job: Job, group: JobGroup, allocs: Sequence[Alloc]) -> Iterator[Relocation]:
        ran_on = {alloc.NodeID for alloc in allocs}
        if self._lowest_server_release < _SYSBATCH_STAYS_FINISHED and ran_on & self._absent:
            relocation = self._predict_placement(job, group, "runs again", taken=ran_on)
            if relocation.nodes:
                yield _with_doubt(relocation, "servers before Nomad 1.8.4 repeat sysbatch jobs")

    def _predict_replacements(self, job: Job, group: JobGroup, stranded: Sequence[Alloc]) -> Iterator[Relocation]:
        kind: RelocationKind = "runs again" if job.is_batch else "placed"
        if has_own_host_volumes(group):
            names = sorted(alloc.Name for alloc in stranded)
            singles = [single_allocation(group, name[name.rfind("[") :]) for name in names]
            yield from dict.fromkeys(self._predict_placement(job, single, kind) for single in singles)
        else:
            taken = {alloc.NodeID for alloc in self._staying_allocs(job, _kept_apart(job, group))}
            yield self._predict_placement(job, group, kind, taken)

    def _staying_allocs(self, job: Job, groups: Iterable[JobGroup]) -> list[Alloc]:
        """Return the live allocations of some groups, except those on absent nodes."""
        names = {group.Name for group in groups}
        live = (alloc for alloc in self._restored.allocs_of.get(job.key, ()) if alloc.is_live)
        return [alloc for alloc in live if alloc.TaskGroup in names and alloc.NodeID not in self._absent]

    def _competes_for_hosts(self, job: Job, group: JobGroup, nodes: Sequence[Node]) -> bool:
        """Whether the job's `distinct_hosts` lets its other groups take nodes that this group needs."""
        ids = {node.ID for node in nodes}
        rivals = []
        for other in _kept_apart(job, group):
            if other.Name != group.Name and any(node.ID in ids for node in self._check.fitting_nodes(job, other)):
                rivals.append(other)
        if not rivals:
            return False
        groups = [group, *rivals]
        to_place = sum(each.Count for each in groups) - len(self._staying_allocs(job, groups))
        return to_place > len(nodes)

    def _on_each_node(self, job: Job, group: JobGroup, is_stranded: bool) -> Iterator[Relocation]:
        if is_stranded and not self._check.fitting_nodes(job, group):
            yield self._predict_placement(job, group, "no client")
        yield from self._on_added_nodes(job, group)

    def _on_added_nodes(self, job: Job, group: JobGroup) -> Iterator[Relocation]:
        if nodes := [node for node in self._check.fitting_nodes(job, group) if node.ID in self._added]:
            yield self._make_relocation(job, group, "at once", nodes)

    def _predict_placement(
        self, job: Job, group: JobGroup, kind: RelocationKind, taken: Collection[str] = ()
    ) -> Relocation:
        job, group = self._check.version_to_start(job, group)
        nodes = [node for node in self._check.fitting_nodes(job, group) if node.ID not in taken]
        return self._make_relocation(job, group, kind if nodes else "no client", nodes)

    def _make_relocation(self, job: Job, group: JobGroup, kind: RelocationKind, nodes: Sequence[Node]) -> Relocation:
        names = sorted(node.Name for node in nodes)
        needs = tuple(obstacle.need for obstacle in self._check.obstacles(job, group, group.Count))
        if not nodes and not needs:  # Some nodes fit, but other groups of the job have them.
            needs = (_MORE_HOSTS,)
        leaves_data = kind in ("placed", "runs again") and _has_local_data(group)
        relocation = Relocation(kind, group.Name, tuple(names[:MAX_NODES]), len(names), needs, leaves_data)
        if self._competes_for_hosts(job, group, nodes):
            relocation = _with_doubt(relocation, f"its groups together need {_MORE_HOSTS}")
        if all(node.ID in self._maybe_ineligible for node in nodes):
            relocation = _with_doubt(relocation, "a new client with default_ineligible becomes ineligible again")
        return relocation


def _with_doubt(relocation: Relocation, doubt: str) -> Relocation:
    """Add a reason why Nomad may decide otherwise. That no client fits stays certain."""
    if not relocation.nodes:
        return relocation
    return replace(relocation, doubt=f"{doubt}; {relocation.doubt}" if relocation.doubt else doubt)


def _release(node: Node) -> tuple[int, ...]:
    return release(node.attributes.get("nomad.version", ""))


def _may_have_default_ineligible(node: Node) -> bool:
    """No record has this setting. But such a node is ineligible until somebody enables it."""
    was_enabled = any(event.Message == "Node marked as eligible for scheduling" for event in node.events)
    return _release(node) >= _HAS_DEFAULT_INELIGIBLE and (was_enabled or node.SchedulingEligibility == "ineligible")


def _kept_apart(job: Job, group: JobGroup) -> Sequence[JobGroup]:
    """Return the groups with whose allocations `distinct_hosts` lets an allocation of this group share no node."""
    if job.is_batch or job.is_system:  # Batch work frees its node when it ends.
        return []
    if _has_distinct_hosts(job.constraints):
        return job.TaskGroups or []
    return [group] if _has_distinct_hosts(constraints_of(job, group)) else []


def _has_distinct_hosts(constraints: Iterable[ConstraintSpec]) -> bool:
    return any(each.operand == "distinct_hosts" and each.distinct_limit for each in constraints)


def _waits_for_node(job: Job, group: JobGroup, allocs: Sequence[Alloc]) -> bool:
    if job.is_batch:
        return job.Status == "pending"
    return job.Status != "dead" and sum(alloc.is_live for alloc in allocs) < group.Count


def _has_local_data(group: JobGroup) -> bool:
    has_volume = any(volume.Type == "host" and not volume.ReadOnly for volume in group.volumes)
    return group.disk.is_sticky or has_volume
