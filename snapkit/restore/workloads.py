"""Determines which jobs are actually running after a restore, and restarts those that are not.

After a restore, Nomad reports each allocation's status from the snapshot. That status proves nothing: only the client
knows whether the allocation is running. `_state()` has a table of the cases.
"""

from __future__ import annotations

import copy
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Literal, TypeAlias
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.task_probe import is_task_running
from snapkit.errors import SnapshotError
from snapkit.progress import phase
from snapkit.restore.options import Tell
from snapkit.restore.wording import nomad_command
from snapkit.snapshot import Snapshot

POLL_INTERVAL = 0.5  # seconds between two requests while a replacement starts
RESTART_TIMEOUT = 60.0  # seconds for replacements to run
CLIENT_TIMEOUT = 10.0  # seconds for a client to respond
MAX_CONCURRENT = 8  # concurrent requests to clients
#: The job types that are restarted by default. A batch job that has finished since would run a second time.
LONG_RUNNING_TYPES = ("service", "system")
#: The fields of an allocation, and of a job, that this module reads.
_STATUS = dict.fromkeys(("ID", "Namespace", "JobID", "NodeID", "ClientStatus", "DesiredStatus"))
_ALLOCATION = _STATUS | dict.fromkeys(("TaskStates", "Name", "CreateIndex", "NextAllocation", "FollowupEvalID"))
_JOB = dict.fromkeys(("ID", "Namespace", "Type", "Stop", "Periodic", "ParameterizedJob"))

#: `lost`: Nomad lists it as running, and nothing runs. `unknown`: its client gave no conclusive response.
#: `failed`: it has failed since the backup, and Nomad does not replace it.
State: TypeAlias = Literal["running", "starting", "unknown", "failed", "lost"]
_WORST_LAST: Sequence[State] = ("running", "starting", "unknown", "failed", "lost")
JobKey: TypeAlias = tuple[str, str]
#: The clients that were connected right before a restore, with the IDs of the allocations that each of them ran.
ClientWork: TypeAlias = Mapping[str, Collection[str]]


@dataclass(frozen=True, slots=True)
class Allocation:
    """An allocation that should run."""

    id: str  # its ID
    job: JobKey  # the namespace and ID of its job
    job_type: str  # service, system, batch or sysbatch
    state: State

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

    @property
    def summary(self) -> str:
        """Count the jobs: `Jobs: 5 running, 2 not running, 1 unknown.`"""
        counts = Counter(self.jobs.values())
        stopped = counts["lost"] + counts["failed"] + counts["starting"]
        return f"Jobs: {counts['running']:,} running, {stopped:,} not running, {counts['unknown']:,} unknown."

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


@phase("Reading the allocations")
def find_workloads(client: Client, live: Snapshot, restored: Snapshot, work: ClientWork | None = None) -> Workloads:
    """Query the clients for each allocation that Nomad lists as running after a restore.

    `work` has each client's running allocations from just before the restore, if known.
    """
    probing_client = copy.copy(client)
    probing_client.timeout = client.timeout or CLIENT_TIMEOUT
    ran_before = {allocation for ids in (work or {}).values() for allocation in ids}
    restored_starts = {
        record["ID"]: _last_event_time(record, "Started") for record in restored.objects("allocs", _ALLOCATION)
    }

    def state_of(allocation: Mapping[str, Any]) -> State:
        ran_right_before = allocation["ID"] in ran_before
        has_started_since = _last_event_time(allocation, "Started") > restored_starts.get(allocation["ID"], 0)
        return _state(probing_client, allocation, is_reported=ran_right_before or has_started_since)

    records = list(live.objects("allocs", _ALLOCATION))
    listed = [allocation for allocation in records if _should_run(allocation)]
    states: list[State] = []
    with phase("Querying the clients") as progress, ThreadPoolExecutor(MAX_CONCURRENT) as pool:
        for state in pool.map(state_of, listed):
            states.append(state)
            progress(len(states), len(listed))
    jobs = {(job["Namespace"], job["ID"]): job for job in live.objects("jobs", _JOB)}
    allocations = []
    for record, state in zip(listed, states, strict=True):
        key = (record["Namespace"], record["JobID"])
        allocations.append(Allocation(record["ID"], key, jobs.get(key, {}).get("Type", ""), state))
    for failed in _not_replaced(records, jobs, restored):
        key = (failed["Namespace"], failed["JobID"])
        allocations.append(Allocation(failed["ID"], key, jobs[key]["Type"], "failed"))
    job_states: dict[JobKey, State] = {key: "starting" for key, job in jobs.items() if _needs_allocation(job)}
    for allocation in sorted(allocations, key=lambda allocation: _WORST_LAST.index(allocation.state)):
        job_states[allocation.job] = allocation.state
    return Workloads(tuple(allocations), job_states)


def running_jobs(snapshot: Snapshot) -> set[JobKey]:
    """Return the service and system jobs that a snapshot lists with a running allocation."""
    long_running = {(job["Namespace"], job["ID"]) for job in snapshot.objects("jobs", _JOB) if _needs_allocation(job)}
    allocations = filter(_should_run, snapshot.objects("allocs", _STATUS))
    running = {(each["Namespace"], each["JobID"]) for each in allocations if each["ClientStatus"] == "running"}
    return long_running & running


def _not_replaced(
    records: Sequence[Mapping[str, Any]], jobs: Mapping[JobKey, Mapping[str, Any]], restored: Snapshot
) -> Iterator[Mapping[str, Any]]:
    """Yield the allocations of service and system jobs that have failed since the backup, and have no successor."""
    ended = {record["ID"] for record in restored.objects("allocs", _STATUS) if not _should_run(record)}
    newest: dict[tuple[str, ...], Mapping[str, Any]] = {}
    for record in sorted(records, key=lambda record: record.get("CreateIndex") or 0):
        key = (record["Namespace"], record["JobID"])
        if key in jobs and _needs_allocation(jobs[key]):
            # The allocations of a system job have the same name on every node.
            slot = record["NodeID"] if jobs[key]["Type"] == "system" else ""
            newest[(*key, record.get("Name", ""), slot)] = record
    for record in newest.values():
        has_failed = record["ClientStatus"] == "failed" and record["DesiredStatus"] == "run"
        is_rescheduled = record.get("NextAllocation") or record.get("FollowupEvalID")
        if has_failed and not is_rescheduled and record["ID"] not in ended:
            yield record


def _needs_allocation(job: Mapping[str, Any]) -> bool:
    """Whether a job should run all the time. A periodic or parameterized job only starts others."""
    is_launcher = job.get("Periodic") or job.get("ParameterizedJob")
    return job["Type"] in LONG_RUNNING_TYPES and not (job.get("Stop") or is_launcher)


def _should_run(allocation: Mapping[str, Any]) -> bool:
    return allocation["DesiredStatus"] == "run" and allocation["ClientStatus"] in ("running", "pending", "unknown")


def _state(client: Client, allocation: Mapping[str, Any], *, is_reported: bool) -> State:
    """Return the state of an allocation. The first matching row applies:

    | the client's response, or the status in Nomad                 | state    |
    | ------------------------------------------------------------- | -------- |
    | Nomad lists it as pending                                     | starting |
    | the client does not know it                                   | lost     |
    | the client reports current resource usage                     | running  |
    | the client has stale stats for each task, so all have ended   | lost     |
    | Nomad lists it as unknown: the client is disconnected         | unknown  |
    | the client received it again, and then never starts it        | lost     |
    | the client responds without stats, and reported it as running | running  |
    | an exec probe shows that one of the tasks is running          | running  |
    | an exec probe shows that none of the tasks is running         | lost     |
    | anything else                                                 | unknown  |

    Since 1.10.2, a client has stats only with the setting `publish_allocation_metrics`. `is_reported`: the client
    reported that the allocation runs, right before the restore or since.
    """
    if allocation["ClientStatus"] == "pending":
        return "starting"
    has_responded, stats = False, dict[str, Any]()  # such as `{"Timestamp": 1797490449, "Tasks": {"web": {…}}}`
    try:
        stats = client.get(f"/v1/client/allocation/{quote(allocation['ID'], safe='')}/stats").value or {}
        has_responded = True
    except ServerError as error:
        if error.status == 404 and "Unknown allocation" in error.body:
            return "lost"
    except ClusterError:
        pass
    if stats.get("Timestamp"):
        return "running"
    tasks = {name for name, task in (allocation["TaskStates"] or {}).items() if task["State"] == "running"}
    if tasks and tasks <= set(stats.get("Tasks") or ()):
        return "lost"
    if allocation["ClientStatus"] == "unknown":
        return "unknown"
    if _last_event_time(allocation, "Received") > _last_event_time(allocation, "Started"):
        return "lost"
    if has_responded and is_reported:
        return "running"
    probe_results = set()
    for task in sorted(tasks) if has_responded else ():
        probe_results.add(is_task_running(client, allocation["Namespace"], allocation["ID"], task))
        if True in probe_results:
            return "running"
    return "lost" if probe_results == {False} else "unknown"


def _last_event_time(allocation: Mapping[str, Any], event: str) -> int:
    """Return when an event last happened to a task of the allocation, in Unix nanoseconds; 0 for never."""
    tasks = (allocation.get("TaskStates") or {}).values()
    return max((e["Time"] for task in tasks for e in task.get("Events") or () if e["Type"] == event), default=0)


# -- before a restore


def client_work(snapshot: Snapshot, seen_idle: Mapping[str, int]) -> ClientWork:
    """Return each client's running allocations at the time of a snapshot.

    After an earlier restore, Nomad may list an allocation as running that never started again. So one counts only if it
    started after its client received it, and after the last check that did not find it running. `seen_idle` has the
    times of these checks.
    """
    status = snapshot.table("nodes", ["Status"])["Status"]
    work: dict[str, list[str]] = {str(node): [] for node in status.index[status.isin(("ready", "initializing"))]}
    for allocation in snapshot.objects("allocs", _ALLOCATION):
        is_listed = _should_run(allocation) and allocation["ClientStatus"] == "running"
        if not is_listed or allocation["NodeID"] not in work:
            continue
        last_idle = max(seen_idle.get(allocation["ID"], 0), _last_event_time(allocation, "Received"))
        started = _last_event_time(allocation, "Started")
        if started >= last_idle or started == 0:  # 0: clients keep only the last 10 events, so it started long ago
            work[allocation["NodeID"]].append(allocation["ID"])
    return work


# -- restarting


def restart_command(allocations: Sequence[Allocation]) -> str:
    """Return the shell command that restarts allocations of one job."""
    namespace, job = allocations[0].job
    commands = [nomad_command("alloc stop", a.id, namespace=namespace) for a in allocations if a.state != "failed"]
    if allocations[0].job_type.startswith("sys"):  # Nomad places a system job again only when it is evaluated
        commands.append(nomad_command("job eval", job, namespace=namespace))
    elif any(a.state == "failed" for a in allocations):
        commands.append(nomad_command("job eval", job, namespace=namespace, force_reschedule=True))
    return " && ".join(commands)


@phase("Restarting jobs")
def restart(client: Client, allocations: Sequence[Allocation], tell: Tell = lambda _: None) -> None:
    """Stop or reschedule allocations through the API, and wait until Nomad has started their replacements."""
    waiting: dict[JobKey, set[str]] = {}
    for allocation in allocations:
        if allocation.state != "failed":
            client.put(f"/v1/allocation/{quote(allocation.id, safe='')}/stop", {}, namespace=allocation.job[0])
            tell(f"Stopped allocation {allocation.id[:8]} of {'/'.join(allocation.job)}.")
        waiting.setdefault(allocation.job, set()).add(allocation.id)
    system = {a.job for a in allocations if a.job_type.startswith("sys")}
    for job in {a.job for a in allocations if a.state == "failed"} - system:
        _evaluate(client, job, force_reschedule=True)
    deadline = time.monotonic() + RESTART_TIMEOUT
    while waiting and time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL)
        for job, stopped in list(waiting.items()):
            namespace, name = job
            path = f"/v1/job/{quote(name, safe='')}"
            job_allocations = client.get(f"{path}/allocations", namespace=namespace).value
            newest = max((a["CreateIndex"] for a in job_allocations if a["ID"] in stopped), default=0)
            running = [a for a in job_allocations if a["CreateIndex"] > newest and a["ClientStatus"] == "running"]
            if len(running) >= len(stopped):
                tell(f"{'/'.join(job)} is running again.")
                del waiting[job]
            # As in restart_command(), once and after the last one has stopped.
            elif job in system and not any(_should_run(a) for a in job_allocations if a["ID"] in stopped):
                _evaluate(client, job)
                system.remove(job)
    for job in waiting:
        status = nomad_command("job status", job[1], namespace=job[0])
        tell(f"{'/'.join(job)} is not running yet. Run `{status}` to see why.")


def _evaluate(client: Client, job: JobKey, *, force_reschedule: bool = False) -> None:
    namespace, name = job
    body = {"JobID": name, "Namespace": namespace, "EvalOptions": {"ForceReschedule": force_reschedule}}
    client.put(f"/v1/job/{quote(name, safe='')}/evaluate", body, namespace=namespace)
