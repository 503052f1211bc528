"""Determines which jobs are actually running after a restore or a recovery. It reads only the API, so it can poll.

After a restore, Nomad reports each allocation's status from the snapshot. That status proves nothing: only the client
knows whether the allocation is running. `_state()` has a table of the cases.
"""

from __future__ import annotations

import copy
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, Literal, TypeAlias
from urllib.parse import quote

from snapkit.analysis.health.records import Alloc, Node, read
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.task_probe import is_task_running
from snapkit.errors import SnapshotError
from snapkit.progress import phase
from snapkit.report.text import listed
from snapkit.restore.clients.job_goals import LONG_RUNNING_TYPES, Goals, JobCount, JobGoal, JobKey, last_event_time
from snapkit.snapshot import Snapshot

CLIENT_TIMEOUT = 10.0  # seconds for a client to respond
MAX_CONCURRENT = 8  # concurrent requests to clients
STATS_INTERVAL = 1.5  # seconds in which a client measures a running task again. Its default is 1
MAX_LISTED = 5  # degraded jobs named in a summary

#: `lost`: Nomad lists it as running, and nothing runs. `unknown`: its client gave no conclusive response.
#: `failed`: it has ended since the backup, and Nomad does not replace it. `degraded`: a job has too few allocations.
State: TypeAlias = Literal["running", "degraded", "starting", "unknown", "failed", "lost"]
_WORST_LAST: Sequence[State] = ("running", "starting", "unknown", "failed", "lost")
#: The clients that were connected right before a restore, with the IDs of the allocations that each of them ran.
ClientWork: TypeAlias = Mapping[str, Collection[str]]
Stub: TypeAlias = Mapping[str, Any]  # an object as a list of the API has it


@dataclass(frozen=True, slots=True)
class Allocation:
    """An allocation that should run."""

    id: str  # its ID
    job: JobKey  # the namespace and ID of its job
    job_type: str  # service, system, batch or sysbatch
    state: State
    node: str = ""  # the ID of its node
    group: str = ""  # its task group
    index: int = 0  # its ModifyIndex

    @property
    def job_names(self) -> tuple[str, str]:
        """The names that users may give for its job: `web` and `shop/web`."""
        return self.job[1], "/".join(self.job)


@dataclass(frozen=True, slots=True)
class Workloads:
    """The workloads that a cluster is actually running after a restore."""

    allocations: tuple[Allocation, ...]  # all that Nomad lists as running, and those in the state `failed`
    #: Each job that should run, with the worst state of its allocations; `starting` if it has none.
    jobs: Mapping[JobKey, State]
    counts: Mapping[JobKey, JobCount] = field(default_factory=dict)  # of the service and system jobs
    newest: Mapping[JobKey, int] = field(default_factory=dict)  # the CreateIndex of each job's newest allocation

    @property
    def summary(self) -> str:
        """Count the jobs: `Jobs: 5 running, 1 degraded (shop/web: 3 of 4), 2 not running, 1 unknown.`"""
        states = Counter(self.jobs.values())
        stopped = states["lost"] + states["failed"] + states["starting"]
        degraded = [f"{'/'.join(job)}: {self.counts[job]}" for job, state in self.jobs.items() if state == "degraded"]
        parts = [f"{states['running']:,} running", f"{stopped:,} not running", f"{states['unknown']:,} unknown"]
        if degraded:
            parts.insert(1, f"{len(degraded):,} degraded ({listed(degraded, MAX_LISTED)})")
        return f"Jobs: {', '.join(parts)}."

    def to_restart(self, jobs: Collection[str] = ()) -> list[Allocation]:
        """Choose the lost and failed allocations of service and system jobs, and unknown ones of the named jobs."""
        broken = [a for a in self.allocations if a.state in ("lost", "failed", "unknown")]
        for name in jobs:
            if not any(name in a.job_names for a in broken):
                others = ", ".join(sorted({"/".join(a.job) for a in broken})) or "none"
                advice = f"Jobs with lost or unknown allocations: {others}"
                raise SnapshotError(f"The job {name} has no lost or unknown allocation", "", advice)
        return [
            a
            for a in broken
            if set(jobs) & set(a.job_names) or (a.state != "unknown" and a.job_type in LONG_RUNNING_TYPES)
        ]


class JobWatch:
    """Compares what a cluster runs with the goals of a snapshot, as often as `look()` is called."""

    def __init__(self, client: Client, goals: Goals, work: ClientWork | None = None) -> None:
        """`work` has each client's running allocations from just before the restore, if known."""
        self._client = client
        self._probing_client = copy.copy(client)
        self._probing_client.timeout = client.timeout or CLIENT_TIMEOUT
        self._goals = goals
        self._job_goals = dict(goals.jobs)
        self._ran_before = {allocation for ids in (work or {}).values() for allocation in ids}
        self._seen_running: set[tuple[str, int]] = set()  # IDs and ModifyIndexes: a client reports a task that ends

    def continue_from(self, allocations: Iterable[Allocation]) -> None:
        """Take over the results of a recent look, so that running allocations are queried only if they change."""
        self._seen_running = {(each.id, each.index) for each in allocations if each.state == "running"}

    @phase("Reading the allocations")
    def look(self, only: Collection[JobKey] | None = None) -> Workloads:
        """Query the clients for each allocation that Nomad lists as running. `only` selects jobs."""
        jobs = {(job["Namespace"], job["ID"]): job for job in self._client.jobs() or ()}
        stubs = list_allocations(self._client)
        if only is not None:
            jobs = {key: job for key, job in jobs.items() if key in only}
            stubs = [stub for stub in stubs if _job_of(stub) in only]
        nodes = {node["ID"]: node for node in self._client.nodes() or () if node["Status"] == "ready"}
        goals = {key: self._goal(key, job) for key, job in jobs.items() if _needs_allocation(job)}
        goals = {key: goal for key, goal in goals.items() if goal.places}  # otherwise it is scaled to zero

        live = [stub for stub in stubs if should_run(stub)]
        with_states = list(zip(live, self._states(live), strict=True))
        with_states += [(stub, "failed") for stub in self._not_replaced(stubs, goals, nodes)]
        by_job = defaultdict(list)
        for stub, state in with_states:
            key = _job_of(stub)
            job_type = jobs.get(key, {}).get("Type", "")
            place = stub["NodeID"], stub["TaskGroup"]
            by_job[key].append(Allocation(stub["ID"], key, job_type, state, *place, stub["ModifyIndex"]))

        counts = {}
        for key, goal in goals.items():
            existing = [(each.group, each.node) for each in by_job[key]]
            running = [(each.group, each.node) for each in by_job[key] if each.state == "running"]
            counts[key] = goal.count(existing, running, nodes)
            if counts[key].running >= counts[key].desired:  # such as a job that was scaled down
                by_job[key] = [each for each in by_job[key] if each.state != "failed"]
        job_states = {key: _job_state(by_job[key], counts.get(key)) for key in {**goals, **by_job}}
        allocations = tuple(each for of_job in by_job.values() for each in of_job)
        oldest_first = sorted(stubs, key=lambda stub: stub["CreateIndex"])
        newest = {_job_of(stub): stub["CreateIndex"] for stub in oldest_first}
        return Workloads(allocations, job_states, counts, newest)

    def _goal(self, key: JobKey, job: Stub) -> JobGoal:
        known = self._job_goals.get(key)
        if known is None or known.index != job["JobModifyIndex"]:
            current = self._client.find(f"/v1/job/{quote(job['ID'], safe='')}", namespace=job["Namespace"])
            self._job_goals[key] = self._goals.of_newer_version(current.value if current else {**job, "TaskGroups": ()})
        return self._job_goals[key]

    def _states(self, stubs: Sequence[Stub]) -> list[State]:
        states: dict[str, State] = {}
        for stub in stubs:
            if stub["ClientStatus"] == "pending":
                states[stub["ID"]] = "starting"
            elif (stub["ID"], stub["ModifyIndex"]) in self._seen_running:
                states[stub["ID"]] = "running"
        to_query = [stub["ID"] for stub in stubs if stub["ID"] not in states]
        inconclusive: dict[str, Mapping[str, Any] | None] = {}
        with phase("Querying the clients") as progress, ThreadPoolExecutor(MAX_CONCURRENT) as pool:
            for allocation, (stats, is_recent) in zip(to_query, pool.map(self._stats, to_query), strict=True):
                if stats is _NOT_ON_CLIENT:
                    states[allocation] = "lost"
                elif is_recent:
                    states[allocation] = "running"
                else:
                    inconclusive[allocation] = stats
                progress(len(states), len(stubs))
            # Older clients keep the last stats of a task that has ended. Or the client's clock differs from ours.
            measured = {
                allocation: _timestamp(stats) for allocation, stats in inconclusive.items() if _timestamp(stats)
            }
            if measured:
                time.sleep(STATS_INTERVAL)
            for allocation, (stats, _) in zip(measured, pool.map(self._stats, measured), strict=True):
                if _timestamp(stats) > measured[allocation]:
                    states[allocation] = "running"
                    del inconclusive[allocation]
            detailed = [stub for stub in self._with_tasks() if stub["ID"] in inconclusive] if inconclusive else []
            results = pool.map(lambda stub: self._judge(stub, inconclusive[stub["ID"]]), detailed)
            for stub, state in zip(detailed, results, strict=True):
                states[stub["ID"]] = state
                progress(len(states), len(stubs))
        running = (stub for stub in stubs if states.get(stub["ID"]) == "running")
        self._seen_running = {(stub["ID"], stub["ModifyIndex"]) for stub in running}
        return [states.get(stub["ID"], "unknown") for stub in stubs]  # it may have ended between the two lists

    def _stats(self, allocation: str) -> tuple[Mapping[str, Any] | None, bool]:
        """Return the stats of an allocation, and whether its client has measured them just now."""
        stats = allocation_stats(self._probing_client, allocation)
        return stats, abs(time.time() - _timestamp(stats) / 10**9) < STATS_INTERVAL

    def _with_tasks(self) -> list[Stub]:
        """List the allocations that may be running, with their task states. These make up most of the response."""
        is_listed = 'ClientStatus == "running" or ClientStatus == "unknown"'
        return list(self._client.get("/v1/allocations", namespace="*", filter=is_listed).value or ())

    def _judge(self, allocation: Stub, stats: Mapping[str, Any] | None) -> State:
        has_started_since = _last_event_time(allocation, "Started") > self._goals.started.get(allocation["ID"], 0)
        is_reported = has_started_since or allocation["ID"] in self._ran_before
        return _state(self._probing_client, allocation, stats, is_reported=is_reported)

    def _not_replaced(
        self, stubs: Sequence[Stub], goals: Mapping[JobKey, JobGoal], ready_nodes: Mapping[str, Stub]
    ) -> Iterator[Stub]:
        """Yield the allocations of service and system jobs that have ended since the backup, and have no successor."""
        newest: dict[tuple[str, ...], Stub] = {}
        for stub in sorted(stubs, key=lambda stub: stub["CreateIndex"]):
            if goal := goals.get(_job_of(stub)):
                node = stub["NodeID"] if goal.is_system else ""  # a system job has the same name on every node
                newest[(*_job_of(stub), stub["Name"], node)] = stub
        for stub in newest.values():
            is_rescheduled = stub.get("NextAllocation") or stub.get("FollowupEvalID")
            if is_rescheduled or stub["ID"] in self._goals.ended:
                continue
            # A restarted client reports as complete what it stopped after the backup. That triggers no evaluation.
            has_ended = stub["DesiredStatus"] == "run" and stub["ClientStatus"] in ("failed", "complete")
            goal = goals[_job_of(stub)]
            if goal.is_system:
                is_eligible = ready_nodes.get(stub["NodeID"], {}).get("SchedulingEligibility") == "eligible"
                was_stopped = stub["DesiredStatus"] == "stop" and (stub["TaskGroup"], stub["NodeID"]) in goal.places
                has_ended = is_eligible and (has_ended or was_stopped)
            if has_ended:
                yield stub


def _job_state(allocations: Sequence[Allocation], count: JobCount | None) -> State:
    worst: State = max((each.state for each in allocations), key=_WORST_LAST.index) if allocations else "starting"
    if worst == "running" and count is not None and count.running < count.desired:
        return "degraded"
    return worst


def list_allocations(client: Client) -> list[Stub]:
    """List the allocations of all namespaces, without their task states."""
    return list(client.get("/v1/allocations", namespace="*", task_states="false").value or ())


def _job_of(allocation: Stub) -> JobKey:
    return allocation["Namespace"], allocation["JobID"]


def _needs_allocation(job: Stub) -> bool:
    """Whether a job should run all the time. A periodic or parameterized job only starts others."""
    is_launcher = job.get("Periodic") or job.get("ParameterizedJob")
    return job["Type"] in LONG_RUNNING_TYPES and not (job.get("Stop") or is_launcher)


def should_run(allocation: Stub) -> bool:
    """Whether Nomad lists an allocation as running, or as about to start."""
    return Alloc(ClientStatus=allocation["ClientStatus"], DesiredStatus=allocation["DesiredStatus"]).is_live


_NOT_ON_CLIENT: Mapping[str, Any] = {}


def allocation_stats(client: Client, allocation: str) -> Mapping[str, Any] | None:
    """Return a client's stats, such as `{"Timestamp": 1797490449, "Tasks": {"web": {…}}}`; None without a response."""
    try:
        return client.get(f"/v1/client/allocation/{quote(allocation, safe='')}/stats").value or {}
    except ClusterError as error:
        is_unknown = isinstance(error, ServerError) and error.status == 404 and "Unknown allocation" in error.body
        return _NOT_ON_CLIENT if is_unknown else None


def _timestamp(stats: Mapping[str, Any] | None) -> int:
    return int((stats or {}).get("Timestamp") or 0)


def is_forgotten(client: Client, allocation: Stub) -> bool:
    """Whether a client has no record of having run an allocation. It then reports a stop as usual."""
    return was_received_again(allocation) or allocation_stats(client, allocation["ID"]) is _NOT_ON_CLIENT


def _state(client: Client, allocation: Stub, stats: Mapping[str, Any] | None, *, is_reported: bool) -> State:
    """Return the state of an allocation without current stats. The first matching row applies:

    | the client's response, or the status in Nomad                 | state    |
    | ------------------------------------------------------------- | -------- |
    | the client has reset the stats of each task, so all ended     | lost     |
    | Nomad lists it as unknown: the client is disconnected         | unknown  |
    | the client received it again, and then never starts it        | lost     |
    | the client responds, and reported it as running               | running  |
    | an exec probe shows that one of the tasks is running          | running  |
    | an exec probe shows that none of the tasks is running         | lost     |
    | anything else                                                 | unknown  |

    Since 1.10.2, a client has stats only with the setting `publish_allocation_metrics`. `is_reported`: the client
    reported that the allocation runs, right before the restore or since.
    """
    has_responded = stats is not None
    tasks = {name for name, task in (allocation["TaskStates"] or {}).items() if task["State"] == "running"}
    if tasks and not _timestamp(stats) and tasks <= set((stats or {}).get("Tasks") or ()):
        return "lost"
    if allocation["ClientStatus"] == "unknown":
        return "unknown"
    if was_received_again(allocation):
        return "lost"
    if has_responded and is_reported:
        return "running"
    probe_results = set()
    for task in sorted(tasks) if has_responded else ():
        probe_results.add(is_task_running(client, allocation["Namespace"], allocation["ID"], task))
        if True in probe_results:
            return "running"
    return "lost" if probe_results == {False} else "unknown"


def was_received_again(allocation: Stub) -> bool:
    """Whether a client that had forgotten an allocation received it again. It then never starts the tasks."""
    return _last_event_time(allocation, "Received") > _last_event_time(allocation, "Started")


def _last_event_time(allocation: Stub, event: str) -> int:
    """Return when an event last happened to a task of the allocation, in Unix nanoseconds; 0 for never."""
    tasks = (allocation.get("TaskStates") or {}).values()
    events = (each for task in tasks for each in task.get("Events") or ())
    return max((each["Time"] for each in events if each["Type"] == event), default=0)


# -- before a restore


def client_work(snapshot: Snapshot, seen_idle: Mapping[str, int]) -> ClientWork:
    """Return each client's running allocations at the time of a snapshot.

    After an earlier restore, Nomad may list an allocation as running that never started again. So one counts only if it
    started after its client received it, and after the last check that did not find it running. `seen_idle` has the
    times of these checks.
    """
    nodes = read(snapshot, "nodes", Node)
    work: dict[str, list[str]] = {node.ID: [] for node in nodes if node.Status in ("ready", "initializing")}
    for alloc in read(snapshot, "allocs", Alloc):
        if not alloc.is_live or alloc.ClientStatus != "running" or alloc.NodeID not in work:
            continue
        last_idle = max(seen_idle.get(alloc.ID, 0), last_event_time(alloc, "Received"))
        started = last_event_time(alloc, "Started")
        if started >= last_idle or started == 0:  # 0: clients keep only the last 10 events, so it started long ago
            work[alloc.NodeID].append(alloc.ID)
    return work
