"""Predicts what a restore does on the nodes: which tasks stop, which data is deleted, and which jobs stay down.

A client stops each allocation that the servers do not list, and deletes its directory. It never starts one again that
it has finished. The live state shows both kinds. New servers know nothing of the clients, so their plan names all jobs
that may be affected.

No order of steps keeps the poststop task of such a finished allocation from running again. Nomad frees the allocation
only when its client reports the end. A client that remembers the allocation does not report it twice. One that has
forgotten it receives it as new, and runs its poststop tasks unless the servers already have that report. Source:
GetUpdatePriority in Nomad's client/allocrunner/alloc_runner.go, and shouldShutdown in its taskrunner/task_runner.go.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import read_intact
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.health.job_health import judge
from snapkit.errors import SnapshotError
from snapkit.findings import Finding
from snapkit.restore.messages import CHECKS, node_label
from snapkit.restore.planning.deployments import unfinished_deployments
from snapkit.restore.planning.job_effect_types import (
    NONE,
    AgentRestart,
    Allocations,
    CsiClaims,
    DeploymentEffect,
    JobEffect,
    JobState,
    StickyDisk,
    VolumeEffect,
)
from snapkit.restore.planning.object_effects import Effect
from snapkit.restore.planning.relocation import Relocator
from snapkit.snapshot import Snapshot

DATA_LOST = "preflight.data-lost"
MAX_LISTED = 20  # names in one sentence


def job_effects(
    live: Snapshot,
    backup: Snapshot,
    changes: Sequence[Effect],
    *,
    are_new_servers: bool = False,
    server_release: str = "",
) -> tuple[JobEffect, ...]:
    """Return the effect on each job that runs, or that the restore touches. `changes`: its effects on the objects."""
    prediction = _Prediction(live, backup, changes, are_new_servers, server_release)
    jobs = map(prediction.effect_on, prediction.job_keys())
    return tuple(job for job in jobs if job.is_affected or job.running or job.finished)


def has_ready_clients(backup: Snapshot) -> bool:
    return any(node.Status == "ready" for node in ClusterState(backup).nodes.values())


def client_names(backup: Snapshot) -> list[str]:
    """Return the names of the clients that are not down."""
    return sorted({node.Name for node in ClusterState(backup).nodes.values() if not node.is_terminal})


def absent_clients(live: Snapshot, backup: Snapshot) -> list[str]:
    return Relocator(ClusterState(backup), ClusterState(live).nodes.values()).absent_clients


def rebuilt_clients(live: Snapshot, backup: Snapshot) -> list[str]:
    """Return the names that have passed from a missing client of the backup to a client that the backup lacks."""
    old = ClusterState(backup).nodes
    present = [node for node in ClusterState(live).nodes.values() if not node.is_terminal]
    new_names = {node.Name for node in present if node.ID not in old}
    kept_names = {node.Name for node in present if node.ID in old}
    return [name for name in client_names(backup) if name in new_names and name not in kept_names]


def sticky_host_volumes(backup: Snapshot, rebuilt: Collection[str] = ()) -> Iterator[Finding]:
    """Yield a warning for each sticky host volume of a backup's jobs. Snapshots lack their claims."""
    restored = ClusterState(backup)
    for key, job in _stored_jobs(backup).items():
        for group in job.TaskGroups or ():
            sticky = [volume.Source for volume in group.volumes if volume.Type == "host" and volume.Sticky]
            if not sticky:
                continue
            live = [each for each in restored.allocs_of.get(key, ()) if each.is_live and each.TaskGroup == group.Name]
            nodes = [node_label(name, "old", rebuilt) for name in _node_names(live, restored)]
            where = f" on {listed(nodes, MAX_LISTED)}" if live else ""
            message = (
                f"The group {group.Name} has the sticky host volume {', '.join(sticky)}{where}. "
                "The backup lacks the claim, so its next allocation may get another, empty volume."
            )
            yield CHECKS["preflight.volume-claims"].finding(job_place(key), message)


class _Prediction:
    """The differences between two states, by job."""

    def __init__(
        self, live: Snapshot, backup: Snapshot, changes: Sequence[Effect], are_new_servers: bool, server_release: str
    ) -> None:
        now = self._now = ClusterState(live)
        restored = self._restored = ClusterState(backup)
        self._has_unknown_clients = are_new_servers and has_ready_clients(backup)
        self._live_jobs = _stored_jobs(live)
        self._restored_jobs = _stored_jobs(backup)
        self._definitions = {change.key: change.happens for change in changes if change.table == "jobs"}
        self._volumes = _changed_volumes(changes)
        self._removed = _by_job(_removed_allocs(now, restored))
        self._dead = {} if are_new_servers else _by_job(_dead_allocations(now, restored))
        self._on_lost_nodes = {} if are_new_servers else _by_job(_on_lost_nodes(now, restored))
        self._relocations = Relocator(restored, now.nodes.values(), server_release).by_job()
        self._disk_holders = _by_job(disk_holders(now, restored))
        self._deployments = {
            each.job: DeploymentEffect(each.status, each.prediction, *each.way_out)
            for each in unfinished_deployments(backup)
        }

    def job_keys(self) -> list[JobKey]:
        # The allocations of a purged job outlive its record.
        return sorted({*self._live_jobs, *self._restored_jobs, *self._now.allocs_of, *self._restored.allocs_of})

    def effect_on(self, key: JobKey) -> JobEffect:
        now = self._now
        restored = self._restored
        removed = self._removed.get(key, [])
        dead = self._dead.get(key, [])
        running = self._running_allocs(key)
        wanted = [alloc for alloc in restored.allocs_of.get(key, ()) if alloc.is_live]
        unseen = wanted if self._has_unknown_clients else []
        # A client forgets what the servers have collected, and then reports a stop as usual.
        remembered = [alloc for alloc in dead if alloc.ID in now.allocs_by_id]
        # These end too, or an earlier restore has left them behind.
        stopped = [alloc for alloc in wanted if alloc.ID in now.allocs_by_id and now.allocs_by_id[alloc.ID].is_stopping]
        collected = {alloc.ID for alloc in dead if alloc.ID not in now.allocs_by_id and alloc.has_sticky_disk}
        stopping = [alloc for alloc in running if not _still_runs(alloc, restored) and not _is_cut_off(alloc, now)]
        disks = tuple(self._sticky_disks(key))
        state = _job_state(self._live_jobs.get(key), running)
        effect = JobEffect(
            *key,
            type=mask_credentials(self._job_type(key), restored.snapshot.mask),
            now="unknown" if self._has_unknown_clients and state == "absent" else state,
            after=_job_state(self._restored_jobs.get(key), wanted),
            definition=self._definitions.get(key),
            running=_summarize_allocs(running, now),
            restored=_summarize_allocs(wanted, restored),
            stopping=_summarize_allocs(stopping, now),
            disconnected=_summarize_allocs([alloc for alloc in removed if _is_cut_off(alloc, now)], now),
            finished=_summarize_allocs([alloc for alloc in removed if not alloc.is_live], now),
            dead=_summarize_allocs(dead, restored),
            reserving=_summarize_allocs([*remembered, *stopped], restored),
            on_lost_nodes=_summarize_allocs(self._on_lost_nodes.get(key, []), restored),
            may_be_replaced=bool(unseen),
            disks=disks,
            possible_disks=tuple(_sticky_disk(alloc, restored) for alloc in unseen if alloc.has_sticky_disk),
            may_lack_disk=bool(collected - {disk.to_allocation for disk in disks}),
            agent_restart=_agent_restart(unseen or remembered, restored, is_deploying=key in self._deployments),
            csi_claims=_csi_claims(unseen or dead, restored),
            repeats_poststop=any(map(_has_poststop_task, (*unseen, *dead, *stopped))),
            volumes=tuple(dict.fromkeys(self._volumes_of(key))),
            deployment=self._deployments.get(key),
            relocations=self._relocations.get(key, ()),
        )
        if effect.is_affected and self._is_down_despite(running, key):
            return msgspec.structs.replace(effect, is_down=True)
        return effect

    def _is_down_despite(self, running: Sequence[Alloc], key: JobKey) -> bool:
        """Whether none of a live job's allocations serves, as in a crash loop."""
        job = self._live_jobs.get(key)
        if job is None or job.is_batch or not running:
            return False
        if any(alloc.ClientStatus == "running" and alloc.has_only_running_tasks for alloc in running):
            return False  # This spares most jobs the full judgement.
        try:
            return judge(self._now, job).is_down
        except SnapshotError:  # A corrupt record may be the reason for the restore.
            return False

    def _running_allocs(self, key: JobKey) -> list[Alloc]:
        """Return the allocations that run now, without newer ones whose nodes are gone."""
        kept = [alloc for alloc in self._now.allocs_of.get(key, ()) if alloc.ID in self._restored.allocs_by_id]
        return [alloc for alloc in (*kept, *self._removed.get(key, ())) if alloc.is_live]

    def _job_type(self, key: JobKey) -> str:
        if job := self._restored_jobs.get(key) or self._live_jobs.get(key):
            return job.Type
        allocs = self._restored.allocs_of.get(key) or self._now.allocs_of[key]
        return allocs[0].job.Type

    def _sticky_disks(self, key: JobKey) -> Iterator[StickyDisk]:
        holders = self._disk_holders.get(key, [])
        heirs = _successors_by_holder(holders, self._now, self._restored)
        for holder in holders:
            disk = _sticky_disk(holder, self._now)
            if heir := heirs.get(holder.ID):
                to_node = "" if heir.NodeID == holder.NodeID else node_name(heir, self._restored)
                is_late = _may_rebuild_directory(heir, self._now)
                ended = self._now.allocs_by_id.get(heir.ID)
                started_empty = ended is not None and _has_left_data_behind(ended, self._now)
                disk = msgspec.structs.replace(
                    disk, to_allocation=heir.ID, to_node=to_node, is_late=is_late, started_empty=started_empty
                )
            yield disk

    def _volumes_of(self, key: JobKey) -> Iterator[VolumeEffect]:
        if not self._volumes:
            return
        for job in filter(None, (self._live_jobs.get(key), self._restored_jobs.get(key))):
            for group in job.TaskGroups or ():
                for request in group.volumes:
                    yield from self._volumes.get((f"{request.Type}_volumes", job.Namespace, request.Source), ())


def _stored_jobs(snapshot: Snapshot) -> dict[JobKey, Job]:
    return {job.key: job for job in read_intact(snapshot, "jobs", Job)}


def _changed_volumes(changes: Iterable[Effect]) -> Mapping[tuple[str, str, str], list[VolumeEffect]]:
    """Return the changes to volumes by their table, their namespace, and the source by which a job asks for them."""
    volumes = defaultdict(list)
    for change in changes:
        if change.table not in ("csi_volumes", "host_volumes"):
            continue
        name = change.key[-1] if change.table == "csi_volumes" else change.name
        source = re.sub(r"\[\d+]$", "", name)  # With `per_alloc`, each replica has its own.
        volume = VolumeEffect(change.table, change.key, name, change.happens)
        volumes[change.table, change.key[0], source].append(volume)
    return volumes


def _job_state(job: Job | None, running: Sequence[Alloc]) -> JobState:
    if running:
        return "running"
    if job is None:
        return "absent"
    if job.Stop:
        return "stopped"
    if job.is_parent or not any(group.Count for group in job.TaskGroups or ()):
        return "idle"
    return "finished" if job.has_completed else "down"


def _summarize_allocs(allocs: Sequence[Alloc], cluster: ClusterState) -> Allocations:
    if not allocs:
        return NONE
    versions = sorted({alloc.version[1] for alloc in allocs})
    return Allocations(len(allocs), tuple(versions), _node_names(allocs, cluster))


def _sticky_disk(alloc: Alloc, cluster: ClusterState) -> StickyDisk:
    return StickyDisk(alloc.TaskGroup, alloc.ID, node_name(alloc, cluster), name=alloc.Name)


def deleted_data(replaced: Snapshot, restored: Snapshot, saved: Collection[str] = ()) -> Iterator[Finding]:
    """Yield a warning for each task group with a sticky disk that an upload has removed, unless it is `saved`."""
    before = ClusterState(replaced)
    unsaved = [alloc for alloc in _removed_holders(before, ClusterState(restored)) if alloc.ID not in saved]
    for place, allocs in _by_group(unsaved).items():
        nodes = listed(_node_names(allocs, before), MAX_LISTED)
        removed = f"{counted(len(allocs), 'allocation')} with sticky data on {nodes}"
        message = f"The upload has removed {removed}. A client deletes that data as soon as it notices."
        yield CHECKS["check.data-lost"].finding(place, message)


def job_place(job: JobKey, group: str = "") -> str:
    return f"job {key_text(job)}, group {group}" if group else f"job {key_text(job)}"


def node_name(alloc: Alloc, cluster: ClusterState) -> str:
    node = cluster.nodes.get(alloc.NodeID)
    return node.Name if node is not None else alloc.NodeID


def _node_names(allocs: Iterable[Alloc], cluster: ClusterState) -> tuple[str, ...]:
    return tuple(sorted({node_name(alloc, cluster) for alloc in allocs}))


def _by_group(allocs: Iterable[Alloc]) -> Mapping[str, list[Alloc]]:
    groups = defaultdict(list)
    for alloc in allocs:
        groups[job_place(alloc.job_key, alloc.TaskGroup)].append(alloc)
    return dict(sorted(groups.items()))


def _by_job(allocs: Iterable[Alloc]) -> Mapping[JobKey, list[Alloc]]:
    jobs = defaultdict(list)
    for alloc in allocs:
        jobs[alloc.job_key].append(alloc)
    return dict(sorted(jobs.items()))


def _removed_allocs(now: ClusterState, restored: ClusterState) -> list[Alloc]:
    """Return the allocations that the restored state lacks, unless their nodes are gone."""
    present = {node.ID for node in now.nodes.values() if not node.is_terminal}
    removed = []
    for alloc in now.allocs:
        if alloc.ID not in restored.allocs_by_id and (alloc.NodeID in present or _is_cut_off(alloc, now)):
            removed.append(alloc)
    return removed


def _is_cut_off(alloc: Alloc, now: ClusterState) -> bool:
    """Whether it may be running on a client that has lost its connection, so that nothing can stop it."""
    node = now.nodes.get(alloc.NodeID)
    is_disconnected = node is not None and node.Status == "disconnected"
    return alloc.is_live and (is_disconnected or alloc.ClientStatus == "unknown")


def _dead_allocations(now: ClusterState, restored: ClusterState) -> list[Alloc]:
    """Return the allocations that a restored state lists as running, and that have ended since."""
    running = {alloc.ID for alloc in now.allocs if alloc.is_running_or_pending}
    # The other clients can't report.
    connected = {node.ID for node in now.nodes.values() if node.is_connected}
    listed_allocs = [alloc for alloc in restored.allocs if alloc.is_running_or_pending]
    return [alloc for alloc in listed_allocs if alloc.ID not in running and alloc.NodeID in connected]


def _on_lost_nodes(now: ClusterState, restored: ClusterState) -> list[Alloc]:
    """Return the allocations of services that the restored state runs on nodes that are gone."""
    present = {node.ID for node in now.nodes.values() if not node.is_terminal}
    if not present:  # The servers are cut off, and the clients may still run everything.
        return []
    lost = {node.ID for node in restored.nodes.values() if node.Status == "ready"} - present
    stranded = [alloc for alloc in restored.allocs if alloc.is_live and alloc.NodeID in lost]
    return [alloc for alloc in stranded if alloc.job.Type == "service"]


def disk_holders(now: ClusterState, restored: ClusterState) -> list[Alloc]:
    """Return the allocations whose sticky data an upload puts at risk."""
    # An agent restart after an earlier restore can start an allocation that has ended in the restored state.
    known = [alloc for alloc in now.allocs if alloc.is_live and alloc.ID in restored.allocs_by_id]
    ending = [alloc for alloc in known if not _still_runs(alloc, restored) and alloc.has_sticky_disk]
    return [*_removed_holders(now, restored), *ending]


def _removed_holders(now: ClusterState, restored: ClusterState) -> list[Alloc]:
    """Return the removed allocations whose directories have sticky data."""
    return [
        alloc for alloc in _removed_allocs(now, restored) if alloc.has_sticky_disk and not _has_passed_data(alloc, now)
    ]


class RemovedDisk(NamedTuple):
    """A disk that an upload has removed, and that a restored allocation should get."""

    job: JobKey
    saved_from: str  # the ID of the removed allocation
    heir: str  # the ID of the restored one
    node_name: str  # of the heir
    is_late: bool  # see `StickyDisk`


def removed_disks(replaced: Snapshot, restored: Snapshot) -> list[RemovedDisk]:
    before = ClusterState(replaced)
    after = ClusterState(restored)
    disks = []
    for holder, heir in _successors_by_holder(_removed_holders(before, after), before, after).items():
        is_late = _may_rebuild_directory(heir, before)
        disks.append(RemovedDisk(heir.job_key, holder, heir.ID, node_name(heir, after), is_late))
    return sorted(disks)


def _may_rebuild_directory(heir: Alloc, now: ClusterState) -> bool:
    """Whether its client may empty its directory when it receives the allocation again.

    A client that has forgotten an allocation repeats its migration, and starts afresh when that fails. It may also have
    forgotten one that the servers still list. Source: client/allocrunner/migrate_hook.go in Nomad.
    """
    has_migrated = heir.group.disk.Migrate and bool(heir.PreviousAllocation)
    return has_migrated or heir.ID not in now.allocs_by_id


def _successors_by_holder(holders: Iterable[Alloc], now: ClusterState, restored: ClusterState) -> dict[str, Alloc]:
    """Return the restored allocation that should get the data of a holder, by its ID. Each gets only one."""
    heirs: dict[str, Alloc] = {}
    taken = set()
    for holder in sorted(holders, key=_rank_as_source):
        for candidate in sorted(restored.allocs_of.get(holder.job_key, ()), key=_rank_as_source):
            is_same_replica = candidate.is_live and candidate.Name == holder.Name
            if holder.job.is_system:  # It has the same name on each node.
                is_same_replica = is_same_replica and candidate.NodeID == holder.NodeID
            is_free = candidate.ID not in taken and not _still_runs(candidate, now)
            if is_same_replica and is_free and candidate.has_sticky_disk:
                heirs[holder.ID] = candidate
                taken.add(candidate.ID)
                break
    return heirs


def _rank_as_source(alloc: Alloc) -> tuple[int, int]:
    """Rank the disks of a replica: the oldest that runs, because a canary starts empty, then the newest that ran."""
    if alloc.ClientStatus == "pending":
        return 2, -alloc.CreateIndex
    return (0, alloc.CreateIndex) if alloc.is_live else (1, -alloc.CreateIndex)


def _has_passed_data(alloc: Alloc, now: ClusterState) -> bool:
    """Whether Nomad has moved the data of an allocation into its successor."""
    successor = now.allocs_by_id.get(alloc.NextAllocation)
    if successor is None or successor.ClientStatus == "pending" or not successor.has_sticky_disk:
        return False
    return successor.NodeID == alloc.NodeID or successor.group.disk.Migrate


def _has_left_data_behind(alloc: Alloc, now: ClusterState) -> bool:
    """Whether the replica of an allocation has started again without its data."""
    successor = now.allocs_by_id.get(alloc.NextAllocation)
    is_undecided = successor is not None and successor.ClientStatus == "pending"
    return not is_undecided and not _has_passed_data(alloc, now)


def _still_runs(alloc: Alloc, now: ClusterState) -> bool:
    current = now.allocs_by_id.get(alloc.ID)
    return current is not None and current.is_live


def _has_poststop_task(alloc: Alloc) -> bool:
    return any(task.hook == "poststop" for task in alloc.group.tasks)


def _csi_volumes(alloc: Alloc) -> list[str]:
    return [volume.Source for volume in alloc.group.volumes if volume.Type == "csi"]


def _csi_claims(dead: Iterable[Alloc], restored: ClusterState) -> CsiClaims | None:
    """Return the claims of dead allocations. Nomad frees a claim only when the client reports the end."""
    claiming = [alloc for alloc in dead if _csi_volumes(alloc)]
    if not claiming:
        return None
    volumes: set[str] = set()
    for alloc in claiming:
        volumes.update(_csi_volumes(alloc))
    return CsiClaims(tuple(sorted(volumes)), _node_names(claiming, restored))


def _agent_restart(dead: Sequence[Alloc], restored: ClusterState, *, is_deploying: bool) -> AgentRestart | None:
    """Return why the replacements of a job wait until a client reports the end of a dead allocation, if they do."""
    if not dead:
        return None
    if with_ports := [alloc for alloc in dead if alloc.group.static_ports]:
        is_pinned = any(alloc.has_sticky_disk or alloc.job.is_system for alloc in with_ports)
        return AgentRestart("pinned-port" if is_pinned else "static-port", _node_names(with_ports, restored))
    if any(map(_csi_volumes, dead)):
        return AgentRestart("csi-claim", _node_names(dead, restored))
    if is_deploying or not all(alloc.is_live for alloc in dead):
        return AgentRestart("predecessor", _node_names(dead, restored))
    return None
