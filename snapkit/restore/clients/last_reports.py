"""What the clients had reported to the servers right before a restore.

It decides where a client shows no signal, and where the signal comes from a task that the client is still stopping.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import read
from snapkit._internal.model.nodes import Node
from snapkit.snapshot import Snapshot

#: The clients that were connected right before a restore, with the IDs of the allocations that each of them ran.
ClientWork: TypeAlias = Mapping[str, Collection[str]]


@dataclass(frozen=True, slots=True)
class LastReports:
    running: Collection[str] = ()  # the IDs of allocations
    ended: Mapping[str, int] = field(default_factory=dict)  # by ID: when the end was reported, in Unix nanoseconds
    gone: Collection[str] = ()  # the IDs of the nodes that were down, or that the servers no longer listed
    stopping: Collection[str] = ()  # the IDs of the allocations that the servers had stopped, and that still ran
    #: By ID: the time of the last event of an allocation with a task that waited for a start, as after a crash.
    waiting: Mapping[str, int] = field(default_factory=dict)


def last_reports(work: ClientWork | None, replaced: Snapshot | None, restored: Snapshot) -> LastReports:
    """Combine the work that the journal recorded with the state that the restore replaced. Either can be unknown."""
    running: set[str] = set()
    for allocations in (work or {}).values():
        running.update(allocations)
    ended = {}
    stopping = set()
    waiting = {}
    for alloc in read(replaced, "allocs", Alloc) if replaced is not None else ():
        if alloc.has_exited:
            ended[alloc.ID] = alloc.ModifyTime
        elif alloc.is_stopping:
            stopping.add(alloc.ID)
        elif not alloc.has_only_running_tasks and any(task.State == "pending" for task in alloc.lasting_tasks.values()):
            waiting[alloc.ID] = alloc.last_event_time()
    gone: set[str] = set()
    if replaced is not None and replaced.meta.cluster_id == restored.meta.cluster_id:  # New servers know no node.
        present = {node.ID for node in read(replaced, "nodes", Node) if not node.is_terminal}
        if present:  # Otherwise the servers were cut off.
            gone = {node.ID for node in read(restored, "nodes", Node)} - present
    return LastReports(running, ended, gone, stopping, waiting)


def client_work(snapshot: Snapshot, seen_idle: Mapping[str, int]) -> ClientWork:
    """Return each client's running allocations at the time of a snapshot.

    After an earlier restore, Nomad may list an allocation as running that never started again. So one counts only if it
    started after its client received it, and after the last check that did not find it running. `seen_idle` has the
    times of these checks.
    """
    nodes = read(snapshot, "nodes", Node)
    work: dict[str, list[str]] = {node.ID: [] for node in nodes if node.is_connected}
    for alloc in read(snapshot, "allocs", Alloc):
        if not alloc.is_live or alloc.ClientStatus != "running" or alloc.NodeID not in work:
            continue
        if _has_started(alloc, seen_idle.get(alloc.ID, 0)):
            work[alloc.NodeID].append(alloc.ID)
    return work


def _has_started(alloc: Alloc, seen_idle: int) -> bool:
    """Whether an allocation started after its client received it, and after it was last seen without a process."""
    if alloc.was_received_again:
        return False
    started = alloc.last_event_time("Started")
    return started >= seen_idle or started == 0  # 0: clients keep only the last 10 events, so it started long ago
