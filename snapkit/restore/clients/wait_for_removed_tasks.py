"""Waits until the clients have stopped the tasks that an upload has removed from the state.

A client that accepts a probe has only queued these allocations for its garbage collector. It responds with 404 for
them from then on, while their tasks still work. But each has a goroutine in the collector until it has ended.
Source: removeAlloc in Nomad's client/client.go.

| the client                                       | a newer task may run                      |
| ------------------------------------------------ | ----------------------------------------- |
| has not accepted a probe                         | indefinitely                              |
| shows such a goroutine                           | yes                                       |
| shows none, and has a known release              | no                                        |
| has another release, or refuses to show them     | until the time from `stop_times.py` is up |
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import Literal, NamedTuple, TypeAlias

from snapkit._internal.display.dates import format_clock
from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.nodes import NodeStub
from snapkit._internal.nomad_releases import NEWEST_FOR_GOROUTINE_CHECK, OLDEST_FOR_GOROUTINE_CHECK
from snapkit._internal.progress import phase
from snapkit.client.agent_profile import goroutine_profile
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ClusterTimeoutError, PermissionDeniedError, is_answer
from snapkit.client.served import is_served_snapshot
from snapkit.client.typed_reads import list_nodes
from snapkit.restore.clients.client_probe import wait_for_connections
from snapkit.restore.clients.dead_allocations import is_system
from snapkit.restore.clients.job_watch_result import Allocation
from snapkit.restore.node_requests import for_each_node, with_short_timeout
from snapkit.restore.options import Tell
from snapkit.restore.planning.preflight_inputs import release

#: These names are internal to Nomad. `_internal/nomad_releases.py` has the releases that are known to use them.
COLLECTOR = b"(*AllocGarbageCollector).Run"
COLLECTING = b"(*AllocGarbageCollector).destroyAllocRunner"
MIN_STOP_TIMEOUT = 120.0  # seconds to wait in one call, unless the option `timeout` is longer
POLL_INTERVAL = 1.0
ATTEMPTS = 3  # failed requests in a row, after which a client counts as unreachable
RETRY_PAUSE = 3.0  # seconds between them, in which a client can connect again
MAX_LISTED = 5  # names in one sentence

#: Given a dead allocation, returns the IDs of the nodes that may run a newer copy, each with the `time.monotonic()` by
#: which it should have stopped. That is infinite if the client has not been told to stop it.
StopDeadlines: TypeAlias = Callable[[Allocation], Mapping[str, float]]
Collector: TypeAlias = Literal["busy", "idle", "unknown"]


class NewerTask(NamedTuple):
    """Where and how long a newer copy of a job may still run."""

    nodes: tuple[str, ...]  # their names
    seconds: float  # at most, by the settings of the jobs; negative if it is overdue, infinite if nothing stops it
    min_wait: float  # the part of these seconds that no response of a client can shorten

    @property
    def text(self) -> str:
        nodes = listed(self.nodes, MAX_LISTED)
        if math.isinf(self.seconds):
            return f"A newer task may still run on {nodes}, which got no probe job to make it stop that task."
        if self.seconds <= 0:
            return f"A newer task may still run on {nodes}, which takes longer to stop its tasks than their jobs allow."
        end = datetime.now(UTC) + timedelta(seconds=self.seconds + 1)
        seconds = math.ceil(self.seconds)
        return f"A newer task may still run on {nodes} for {seconds:,} s, until {format_clock(end)} UTC."


def combined(tasks: Collection[NewerTask]) -> NewerTask:
    """Return all the nodes of several, with the longest times."""
    nodes: set[str] = set()
    for task in tasks:
        nodes.update(task.nodes)
    return NewerTask(tuple(sorted(nodes)), max(task.seconds for task in tasks), max(task.min_wait for task in tasks))


class NewerTasks:
    """The newer copies of the jobs of one restore or rollback. Its calls of `wait()` share one time limit."""

    def __init__(
        self,
        client: Client,
        deadlines: StopDeadlines,
        timeout: float,
        tell: Tell,
        on_idle: Callable[[set[str]], object] = lambda _: None,
    ) -> None:
        """`on_idle` receives the IDs of the nodes that show that they have stopped all removed allocations."""
        self._on_idle = on_idle
        self._client = client
        self._deadlines = deadlines
        self._time_left = max(timeout, MIN_STOP_TIMEOUT)
        self._tell = tell
        self._settled: set[str] = set()  # the IDs of the nodes that there is no reason to ask again
        self._idle: set[str] = set()  # those of them that have shown that they have stopped all removed allocations

    def wait(self, dead: Collection[Allocation]) -> dict[JobKey, NewerTask]:
        """Wait for the newer copies that can end in time. Return the jobs of which one may still run."""
        limit = time.monotonic() + self._time_left
        running = self.running(dead)
        awaited = _ending_before(running, limit)
        if awaited:
            self._tell(self._waiting_message(awaited))
        while awaited:
            with phase(_countdown_text(awaited)):
                time.sleep(POLL_INTERVAL)
                running = self.running([allocation for allocation in dead if allocation.job in running])
            awaited = _ending_before(running, limit)
        self._time_left = limit - time.monotonic()
        return running

    def wait_longer(self, dead: Collection[Allocation]) -> bool:
        """Wait past the time limit for the next newer copies that have a known end. Return whether one has ended.

        This is for a person, who can give up with Ctrl-C.
        """
        jobs = {allocation.job for allocation in dead}
        running = self.running(dead)
        ends = [task.seconds for task in running.values() if 0 < task.seconds < math.inf]
        if ends and running.keys() == jobs:
            self._time_left = min(ends) + MIN_STOP_TIMEOUT  # Those that end soon after the first share its restart.
            try:
                self._tell("Ctrl-C ends the next wait, and lists the remaining steps.")
                running = self.wait(dead)
            except KeyboardInterrupt:
                return False
        return running.keys() != jobs

    def running(self, dead: Iterable[Allocation]) -> dict[JobKey, NewerTask]:
        """Ask the clients once. Return the jobs of these dead allocations of which a newer copy may run."""
        by_job = self._deadlines_by_job(dead)
        stopping: set[str] = set()
        unprobed: set[str] = set()
        for deadlines in by_job.values():
            for node, deadline in deadlines.items():
                (unprobed if math.isinf(deadline) else stopping).add(node)
        # `orphaned_allocations.py` decides about the jobs of clients that do not respond.
        self._settled |= self._unreachable_nodes(unprobed - self._settled)
        collectors = self._fetch_collectors(stopping - self._settled)
        if idle := {node for node, collector in collectors.items() if collector == "idle"}:
            self._settled |= idle
            self._idle |= idle
            self._on_idle(idle)

        running = {}
        for job, deadlines in by_job.items():
            if task := self._newer_task(deadlines, collectors):
                running[job] = task
        return running

    def unconfirmed(self, dead: Iterable[Allocation]) -> set[JobKey]:
        """Return the jobs of these dead allocations with a newer copy whose client has not shown its exit."""
        by_job = self._deadlines_by_job(dead)
        return {job for job, deadlines in by_job.items() if deadlines.keys() - self._idle}

    def _unreachable_nodes(self, nodes: set[str]) -> set[str]:
        for attempt in range(ATTEMPTS):
            if nodes and attempt and not self._is_served:
                time.sleep(RETRY_PAUSE)
            nodes = wait_for_connections(self._client, nodes, deadline=0)
        return nodes

    @cached_property
    def _is_served(self) -> bool:
        return is_served_snapshot(with_short_timeout(self._client))

    def _deadlines_by_job(self, dead: Iterable[Allocation]) -> dict[JobKey, dict[str, float]]:
        by_job: dict[JobKey, dict[str, float]] = {}
        for allocation in dead:
            deadlines = self._deadlines(allocation)
            if is_system(allocation):
                # Only its own node counts. If no probe has woken that client, nothing but the replacement will.
                own = deadlines.get(allocation.node, math.inf)
                deadlines = {} if math.isinf(own) else {allocation.node: own}
            of_job = by_job.setdefault(allocation.job, {})
            for node, deadline in deadlines.items():
                of_job[node] = max(deadline, of_job.get(node, deadline))
        return by_job

    def _newer_task(self, deadlines: Mapping[str, float], collectors: Mapping[str, Collector]) -> NewerTask | None:
        now = time.monotonic()
        seconds = {}
        min_wait = 0.0
        for node in deadlines.keys() - self._settled:
            remaining = deadlines[node] - now
            is_busy = collectors.get(node) == "busy"
            if is_busy or remaining > 0:
                seconds[node] = remaining
            if not (is_busy and self._is_trusted(node)):
                min_wait = max(min_wait, remaining)
        if not seconds:
            return None
        unprobed = [node for node in seconds if math.isinf(seconds[node])]
        names = sorted(self._nodes.get(node, NodeStub()).Name or node for node in unprobed or seconds)
        return NewerTask(tuple(names), max(seconds.values()), min_wait)

    def _fetch_collectors(self, nodes: Collection[str]) -> dict[str, Collector]:
        trusted = set(filter(self._is_trusted, nodes))
        client = with_short_timeout(self._client)

        def ask(node: str) -> Collector:
            profile = _fetch_goroutine_profile(client, node)
            if COLLECTING in profile:
                return "busy"
            return "idle" if node in trusted and COLLECTOR in profile else "unknown"

        return for_each_node("Asking the clients for newer tasks", ask, nodes)

    def _is_trusted(self, node: str) -> bool:
        version = self._nodes.get(node, NodeStub()).Version
        return OLDEST_FOR_GOROUTINE_CHECK <= release(version)[:2] <= NEWEST_FOR_GOROUTINE_CHECK

    @cached_property
    def _nodes(self) -> dict[str, NodeStub]:
        return {node.ID: node for node in list_nodes(self._client)}

    def _waiting_message(self, awaited: Mapping[JobKey, NewerTask]) -> str:
        task = combined(awaited.values())
        duration = f"up to {math.ceil(self._time_left):,} s"
        if task.min_wait == task.seconds:
            duration = f"{math.ceil(task.seconds):,} s"
        nodes = listed(task.nodes, MAX_LISTED)
        return f"Waiting {duration} for the running tasks of {_join_job_names(awaited)} to stop on {nodes}."


def _fetch_goroutine_profile(client: Client, node: str) -> bytes:
    """Return a client's goroutine profile. Without one, the time decides, so a failed request is repeated."""
    for attempt in range(ATTEMPTS):
        if attempt:
            time.sleep(RETRY_PAUSE)
        try:
            return goroutine_profile(client, node)
        except ClusterError as error:
            if is_answer(error) or isinstance(error, PermissionDeniedError | ClusterTimeoutError):
                break
    return b""


def _ending_before(tasks: Mapping[JobKey, NewerTask], limit: float) -> dict[JobKey, NewerTask]:
    time_left = limit - time.monotonic()
    return {job: task for job, task in tasks.items() if task.min_wait < time_left}


def _countdown_text(awaited: Mapping[JobKey, NewerTask]) -> str:
    task = combined(awaited.values())
    if task.seconds <= 0:
        return "Waiting for tasks that are overdue to stop"
    bound = "" if task.min_wait == task.seconds else "at most "
    return f"Waiting for tasks to stop ({bound}{math.ceil(task.seconds):,} s left)"


def _join_job_names(jobs: Iterable[JobKey]) -> str:
    return listed(sorted(map(key_text, jobs)), MAX_LISTED)
