"""Predicts where Nomad places the jobs of a backup if the clients that are not connected never return.

A snapshot can't tell a client that is gone from one that is late, so every result is conditional.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

import msgspec

from snapkit.analysis.health.constraints import constraints_of
from snapkit.analysis.health.evidence import Evidence
from snapkit.analysis.health.records import Alloc, Job, JobGroup, Node, decoded
from snapkit.analysis.starting.obstacles import StartCheck
from snapkit.analysis.starting.per_alloc import has_own_host_volumes, single_allocation
from snapkit.restore.planning.job_effect import Relocation, RelocationKind

MAX_NODES = 5  # names that a plan stores for each task group


class _Disconnect(msgspec.Struct, gc=False):
    Replace: bool | None = None


class _GroupPolicy(msgspec.Struct, gc=False):
    Name: str = ""
    Disconnect: _Disconnect | None = None
    PreventRescheduleOnLost: bool = False  # the older spelling of `replace = false`

    @property
    def replaces(self) -> bool:
        return not self.PreventRescheduleOnLost and (self.Disconnect is None or self.Disconnect.Replace is not False)


class _JobPolicy(msgspec.Struct, gc=False):
    Status: str = ""
    TaskGroups: list[_GroupPolicy] | None = None


class Relocator:
    """Compares the clients of a restored state with those that the servers have."""

    def __init__(self, restored: Evidence, live_nodes: Iterable[Node]) -> None:
        self._restored = restored
        present = {node.ID: node for node in live_nodes if node.Status != "down"}
        ready = {node.ID for node in restored.nodes.values() if node.Status == "ready"}
        self._absent = ready - present.keys()
        self._added = present.keys() - ready
        self._are_all_absent = self._absent == ready
        self._has_clients = bool(present)
        self._check = StartCheck(restored, filter(self._will_be_eligible, present.values()))

    @property
    def absent_clients(self) -> list[str]:
        """The names of those that are ready in the restored state, and not connected."""
        return sorted({self._restored.nodes[node].Name for node in self._absent})

    def _will_be_eligible(self, node: Node) -> bool:
        # The restored state decides. A client that it lacks registers again as eligible.
        saved = self._restored.nodes.get(node.ID)
        is_excluded = saved is not None and (saved.SchedulingEligibility == "ineligible" or saved.is_draining)
        return not is_excluded and not node.is_unreachable

    def by_job(self) -> dict[tuple[str, str], tuple[Relocation, ...]]:
        """Return what happens to each affected job. Servers without any client, as in a drill, place nothing."""
        if not self._absent or not self._has_clients:
            return {}
        found = {}
        for record in self._restored.snapshot.records("jobs").values():
            job = decoded(record, Job)
            policy = decoded(record, _JobPolicy)
            if job and policy and not job.Stop and (relocations := tuple(self._of_job(job, policy))):
                found[job.key] = relocations
        return found

    def _of_job(self, job: Job, policy: _JobPolicy) -> Iterator[Relocation]:
        of_job = self._restored.allocs_of.get(job.key, ())
        for group, group_policy in zip(job.TaskGroups or (), policy.TaskGroups or (), strict=True):
            allocs = [alloc for alloc in of_job if alloc.TaskGroup == group.Name]
            is_stranded = any(alloc.is_live and alloc.NodeID in self._absent for alloc in allocs)
            if not group.Count:
                continue
            if _is_template(job):
                if self._are_all_absent and _is_scheduled(job):
                    yield self._placed(job, group, "on schedule")
            elif job.is_system:
                yield from self._on_each_node(job, group, is_stranded)
            elif is_stranded and not group_policy.replaces:
                yield Relocation("not replaced", group.Name)
            elif is_stranded:
                yield from self._replacements(job, group, [alloc for alloc in allocs if alloc.is_live])
            elif _waits_for_node(job, policy, group, allocs):
                yield from self._on_added_nodes(job, group)

    def _replacements(self, job: Job, group: JobGroup, live: Sequence[Alloc]) -> Iterator[Relocation]:
        kind: RelocationKind = "runs again" if job.is_batch else "placed"
        if has_own_host_volumes(group):
            names = sorted(alloc.Name for alloc in live if alloc.NodeID in self._absent)
            singles = [single_allocation(group, name[name.rfind("[") :]) for name in names]
            yield from dict.fromkeys(self._placed(job, single, kind) for single in singles)
        elif _has_distinct_hosts(job, group) and not job.is_batch:  # batch work frees its node when it ends
            yield self._placed(job, group, kind, taken={alloc.NodeID for alloc in live})
        else:
            yield self._placed(job, group, kind)

    def _on_each_node(self, job: Job, group: JobGroup, is_stranded: bool) -> Iterator[Relocation]:
        if job.is_batch:  # No change of a node evaluates a sysbatch job: createNodeEvals() in nomad/node_endpoint.go.
            return
        if is_stranded and not self._check.fitting_nodes(job, group):
            yield self._placed(job, group, "no client")
        yield from self._on_added_nodes(job, group)

    def _on_added_nodes(self, job: Job, group: JobGroup) -> Iterator[Relocation]:
        if nodes := [node for node in self._check.fitting_nodes(job, group) if node.ID in self._added]:
            yield self._relocation(job, group, "at once", nodes)

    def _placed(self, job: Job, group: JobGroup, kind: RelocationKind, taken: Collection[str] = ()) -> Relocation:
        job, group = self._check.version_to_start(job, group)
        nodes = [node for node in self._check.fitting_nodes(job, group) if node.ID not in taken]
        return self._relocation(job, group, kind if nodes else "no client", nodes)

    def _relocation(self, job: Job, group: JobGroup, kind: RelocationKind, nodes: Sequence[Node]) -> Relocation:
        names = sorted(node.Name for node in nodes)
        needs = tuple(obstacle.need for obstacle in self._check.obstacles(job, group, group.Count))
        leaves_data = kind in ("placed", "runs again") and _has_local_data(group)
        return Relocation(kind, group.Name, tuple(names[:MAX_NODES]), len(names), needs, leaves_data)


def _has_distinct_hosts(job: Job, group: JobGroup) -> bool:
    return any(each.operand == "distinct_hosts" and each.distinct_limit for each in constraints_of(job, group))


def _is_template(job: Job) -> bool:
    return decoded(job.Periodic, dict) is not None or _is_parameterized(job)


def _is_parameterized(job: Job) -> bool:
    return decoded(job.ParameterizedJob, dict) is not None and not job.Dispatched


def _is_scheduled(job: Job) -> bool:
    schedule = decoded(job.Periodic, dict) or {}
    return bool(schedule.get("Enabled")) and not _is_parameterized(job)


def _waits_for_node(job: Job, policy: _JobPolicy, group: JobGroup, allocs: Sequence[Alloc]) -> bool:
    if job.is_batch:
        return policy.Status == "pending"
    return policy.Status != "dead" and sum(alloc.is_live for alloc in allocs) < group.Count


def _has_local_data(group: JobGroup) -> bool:
    disk = decoded(group.EphemeralDisk, dict) or {}
    has_volume = any(volume.Type == "host" and not volume.ReadOnly for volume in group.volumes)
    return bool(disk.get("Sticky") or disk.get("Migrate") or has_volume)
