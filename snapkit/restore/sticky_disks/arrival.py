"""Finds out where each saved disk is after an upload, and reports those that their replicas lack."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Literal, NamedTuple, TypeAlias

from snapkit._internal.display.text import key_text
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.remedies import remedy
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.client.client import Client
from snapkit.findings import JOB_DATA, Finding, Severity
from snapkit.restore.clients.dead_allocations import is_system
from snapkit.restore.clients.job_watch_result import Allocation, Workloads
from snapkit.restore.messages import CHECKS, RUNS_WITHOUT_DATA
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk
from snapkit.restore.sticky_disks.hand_over import leaves_disk_behind
from snapkit.restore.sticky_disks.markers import has_saved_data, uses_saved_directory
from snapkit.snapshot import Snapshot

#: `waiting`, `ready`: the restored allocation has no process, and lacks or has the data. `missing`, `arrived`: the same
#: for the allocation that runs. `unknown`: none has started, or its client does not show its files. `stranded`: the
#: restored allocation has completed, so it hands no disk to its replacement.
Progress: TypeAlias = Literal["waiting", "ready", "missing", "arrived", "unknown", "stranded"]


class Arrival(NamedTuple):
    """How far a saved disk has got."""

    disk: SavedDisk
    job: JobKey
    progress: Progress
    node: str  # the name of the node of the allocation that was asked


def read_arrivals(
    client: Client, disks: Iterable[SavedDisk], restored: Snapshot, workloads: Workloads
) -> list[Arrival]:
    """Ask the clients for each disk that has a target."""
    targets = ClusterState(restored).allocs_by_id
    by_replica = defaultdict(list)
    for allocation in workloads.allocations:
        by_replica[allocation.job, allocation.name].append(allocation)
    arrivals = []
    for disk in disks:
        if (target := targets.get(disk.target)) is None:
            continue
        job = target.job_key
        # A system job has the same name on each node.
        current = [each for each in by_replica[job, target.Name] if not is_system(each) or each.node == target.NodeID]
        arrivals.append(Arrival(disk, job, *_replica_progress(client, disk, current)))
    return arrivals


def _replica_progress(client: Client, disk: SavedDisk, current: Sequence[Allocation]) -> tuple[Progress, str]:
    """Judge the allocations of a replica. There are two during a canary deployment, and one with the data is enough."""
    nodes: dict[Progress, str] = {}
    for allocation in current:
        nodes[_progress_in(client, disk, allocation)] = allocation.node_name
    best_first: Sequence[Progress] = ("arrived", "ready", "waiting", "unknown", "missing", "stranded")
    for progress in best_first:
        if progress in nodes:
            return progress, nodes[progress]
    return "unknown", disk.to_node


def _progress_in(client: Client, disk: SavedDisk, allocation: Allocation) -> Progress:
    if allocation.id == disk.target and leaves_disk_behind(allocation):
        return "stranded"
    has_data = None if allocation.sign == "silent" else has_saved_data(client, allocation.id, disk)
    if allocation.id == disk.target and allocation.state in ("lost", "failed", "unknown"):
        return "ready" if has_data else "waiting"
    is_pending = allocation.state == "starting" and allocation.sign != "alive"
    if has_data is False and allocation.id == disk.source:  # A rollback can come before the client has stopped it.
        has_data = uses_saved_directory(client, allocation.id)
    if is_pending or has_data is None:
        return "unknown"
    return "arrived" if has_data else "missing"


def arrival_findings(arrivals: Sequence[Arrival], record: DiskRecord, held: Collection[str]) -> Iterator[Finding]:
    """Report the disks that are not where they belong. `held`: the allocations that a repair has just held back."""
    for arrival in arrivals:
        disk = arrival.disk
        by_name = remedy("restart_job", job=shlex.quote(key_text(arrival.job)))
        if arrival.progress == "missing":
            problem = f"{disk.name} has started on {arrival.node} WITHOUT its saved data."
            advice = f"Stop its writers, and follow {RUNS_WITHOUT_DATA}. To accept its current disk, {by_name}"
            if disk.source in record.waived:
                yield _arrival_finding(arrival, problem, "", "warning")
            else:
                yield _arrival_finding(arrival, problem, advice, "error")
        elif arrival.progress == "waiting" and disk.target in held:
            problem = f"{disk.name} was not restarted, because its saved data was not found on {arrival.node}."
            advice = f"Put the data back, even if you did before. To start the job without it, {by_name}"
            yield _arrival_finding(arrival, problem, advice, "error")
        elif arrival.progress == "stranded" and disk.source not in record.waived:
            problem = f"{disk.name} stays down, because its allocation has completed: a new one gets an EMPTY disk."
            advice = f"To start it with an empty disk, {by_name}. Then load its data as in {RUNS_WITHOUT_DATA}"
            yield _arrival_finding(arrival, problem, advice, "error")
        elif arrival.progress == "unknown":
            problem = f"{disk.name} does not run, or its client does not show whether it has its saved data."
            yield _arrival_finding(
                arrival, problem, f"Keep the copy. When the job runs, {remedy('check_again')}", "warning"
            )

    with_target = {arrival.disk for arrival in arrivals}
    for disk in record.disks:
        if disk not in with_target:
            message = f"No restored allocation gets this saved disk: {disk.location}."
            yield CHECKS[JOB_DATA].finding(f"replica {key_text(disk.replica)}", message)


def _arrival_finding(arrival: Arrival, problem: str, advice: str, severity: Severity) -> Finding:
    message = f"{problem} The saved copy is {arrival.disk.location}."
    finding = CHECKS[JOB_DATA].finding(f"job {key_text(arrival.job)}", message, advice, severity)
    return replace(finding, job=arrival.job)
