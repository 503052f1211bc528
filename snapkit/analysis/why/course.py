"""Follows the health of one job through a series of snapshots: when it last worked, and how it fails."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.records import Alloc, Job, JobVersion, TaskRun, decoded
from snapkit.analysis.health.schedule import is_parent
from snapkit.analysis.health.slots import DRAINED, slots
from snapkit.analysis.health.tasks import crash, unplanned_events
from snapkit.analysis.health.words import JobHealth
from snapkit.analysis.health.workload import Workload
from snapkit.snapshot import Snapshot

ABSENT = "absent"  # the state of a job that a snapshot does not have
WORKING = ("healthy", "finished")
LONG_RUN = 600 * 10**9  # nanoseconds. A task that ran this long started with a good configuration
TaskKey = tuple[str, str]  # the names of a task group and a task


class Crash(NamedTuple):
    """A task that ended by itself, or failed to start."""

    time: int
    started: int  # when this run began; 0 if it never did, or if the event is gone
    version: int  # as `Day.proven`
    follows_restart: bool  # whether a template or a user had restarted the task

    @property
    def length(self) -> int:
        """How long the task ran, in nanoseconds."""
        return self.time - self.started if self.started else 0


@dataclass
class Day:
    """What one snapshot shows of a job. For a periodic or parameterized job, its runs stand for it."""

    source: str
    index: int
    time: int  # Unix nanoseconds
    state: str = ABSENT
    why: str = "it does not exist"
    works: bool | None = False  # None: the snapshot can't tell, for example during a deployment
    spec: Job | None = None
    subject: Job | None = None  # the job itself, or its newest run that has not succeeded, or its newest run
    nodes: set[str] = field(default_factory=set)  # the IDs of those on which it runs, finished, or was displaced
    allocs: set[str] = field(default_factory=set)  # the IDs of these allocations
    #: A Raft index. The job worked with the specification that it had then.
    proven: int = 0
    stable: int = 0  # the index of the newest version that passed a deployment
    starts: dict[TaskKey, int] = field(default_factory=dict)  # when each task last started and then worked
    crashes: list[Crash] = field(default_factory=list)
    messages: set[str] = field(default_factory=set)  # of the events in which a template waits or fails
    unplaced: dict[str, int] = field(default_factory=dict)  # by task group: the allocations that have no node
    stops: list[int] = field(default_factory=list)  # when somebody ran `nomad alloc stop`
    fails_to_run: bool = False  # whether an allocation has a node, and does not work there


def day_of(workload: Workload, key: JobKey) -> Day:
    """Return what a snapshot shows of a job."""
    snapshot, evidence = workload.snapshot, workload.evidence
    day = Day(snapshot.meta.source, snapshot.meta.index or 0, evidence.now)
    family = _family(snapshot, key)
    day.spec = next((job for job in family if job.key == key), None)
    if day.spec is None:
        return day
    health = workload.health_of(family)
    day.state, day.why = health[key].state, health[key].why
    runs = [job for job in family if not is_parent(job)]
    day.subject = _subject(runs, health)
    if day.state == "scheduled":
        day.works = None if day.subject is None else _works(health[day.subject.key])
    else:
        day.works = _works(health[key])
    allocs = [alloc for alloc in evidence.allocs_of.get(key, ()) if alloc.is_live]
    if day.state == "deploying" and _are_all_healthy(day.spec, allocs):
        day.works = True  # for example, a canary waits for its promotion
    day.stable = _last_stable(snapshot, day.spec)
    for run in runs:
        for alloc in evidence.allocs_of.get(run.key, ()):
            version = run.CreateIndex if run.key != key else _version_index(alloc)
            _add_alloc(
                day, alloc, version, works=health[run.key].state in WORKING or bool(run.key == key and day.works)
            )
    if day.subject is not None and not day.subject.Stop:
        _add_symptoms(day, workload, day.subject)
        if day.works is None and any(each.version >= day.subject.JobModifyIndex for each in day.crashes):
            day.works = False  # it starts again after a failure
    return day


def _family(snapshot: Snapshot, key: JobKey) -> list[Job]:
    """Return a job and its runs, oldest first."""
    namespace, name = key
    family = []
    for (other_namespace, other), record in snapshot.records("jobs").items():
        if other_namespace == namespace and (other == name or str(other).startswith(f"{name}/")):
            job: Job | None = decoded(bytes(record), Job)  # a view would keep the whole table in memory
            if job is not None and (other == name or job.ParentID):
                family.append(job)
    return sorted(family, key=lambda job: job.CreateIndex)


def _subject(runs: Sequence[Job], health: dict[JobKey, JobHealth]) -> Job | None:
    """Return the newest run that shows whether the job works, or else the newest."""
    telling = [run for run in runs if _works(health[run.key]) is not None]
    return next(reversed(telling or runs), None)


def _works(health: JobHealth) -> bool | None:
    if health.state == "deploying":
        return None
    return health.state in WORKING


def _are_all_healthy(spec: Job, allocs: Sequence[Alloc]) -> bool:
    """Whether a job has all its allocations, and those of its current version have passed their health checks."""
    is_complete = len(allocs) >= sum(group.Count for group in spec.TaskGroups or ())
    new = [alloc for alloc in allocs if alloc.version == spec.version]
    return is_complete and bool(new) and all(alloc.was_healthy for alloc in new)


def _last_stable(snapshot: Snapshot, spec: Job) -> int:
    if spec.Stable:
        return spec.JobModifyIndex
    versions = (record for key, record in snapshot.records("job_versions").items() if key[:2] == spec.key)
    jobs = (decoded(record, Job) for record in versions)
    return max((job.JobModifyIndex for job in jobs if job is not None and job.Stable), default=0)


def _version_index(alloc: Alloc) -> int:
    version: JobVersion = decoded(alloc.Job, JobVersion) or JobVersion()
    return version.JobModifyIndex


def _add_alloc(day: Day, alloc: Alloc, version: int, *, works: bool) -> None:
    """Add what an allocation shows. `works`: whether its job does."""
    has_finished = alloc.ClientStatus == "complete" and alloc.DesiredStatus == "run"
    is_good = works and (has_finished or (alloc.is_live and alloc.ClientStatus == "running"))
    was_removed = alloc.is_lost or alloc.DesiredStatus == "evict" or alloc.DesiredDescription in DRAINED
    if alloc.is_live or has_finished or (was_removed and not works and not alloc.NextAllocation):
        day.nodes.add(alloc.NodeID)
        day.allocs.add(alloc.ID)
    if is_good:
        day.proven = max(day.proven, version)
    for name, task in alloc.tasks.items():
        crashes = [] if is_good else list(_crashes(task, version))
        day.crashes += crashes
        starts = [each.started for each in crashes if each.length > LONG_RUN]
        starts += [event.Time for event in task.Events or () if is_good and event.Type == "Started"]
        key = alloc.TaskGroup, name
        day.starts[key] = max([day.starts.get(key, 0), *starts])
        if task.State != "running" and (alloc.is_live or alloc.ClientStatus == "failed"):
            texts = (event.DisplayMessage for event in unplanned_events(task))
            day.messages.update(text for text in texts if text.startswith(("Missing:", "Template failed:")))


def _crashes(task: TaskRun, version: int) -> Iterator[Crash]:
    """Yield the failures of a task. An exit after Nomad killed the task is none."""
    if not (task.Failed or task.Restarts) or not crash(task):
        return
    events = unplanned_events(task)
    started, was_killed = 0, False
    for event in events:
        if event.Type == "Started":
            started, was_killed = event.Time, False
        elif event.Type == "Killing" and (event.Details or {}).get("fails_task") != "true":
            was_killed = True
        elif not was_killed and (event.Type in ("Terminated", "Killing") or "fail" in event.Type.lower()):
            yield Crash(event.Time, started, version, len(events) < len(task.Events or ()))
            started = 0


def _add_symptoms(day: Day, workload: Workload, job: Job) -> None:
    """Add whether a job lacks nodes, or fails on them."""
    evidence = workload.evidence
    allocs = evidence.allocs_of.get(job.key, [])
    evals = evidence.evals_of.get(job.key, ())
    blocked = [each for each in evals if each.Status == "blocked"]
    day.stops = [each.CreateTime for each in evals if each.TriggeredBy == "alloc-stop"]
    for group in job.TaskGroups or ():
        missing = 0
        for slot in slots(evidence, job, group, allocs) if group.Count > 0 else ():
            if slot.works:
                continue
            alloc = slot.alloc
            node = None if alloc is None else evidence.nodes.get(alloc.NodeID)
            has_node = node is not None and not node.is_unreachable
            was_removed = alloc is None or alloc.is_lost or alloc.DesiredStatus != "run"
            missing += not has_node or was_removed
            # Without an allocation, `failed` means that the garbage collector has deleted it.
            day.fails_to_run |= (has_node and not was_removed) or (alloc is None and slot.state == "failed")
        if missing or any(group.Name in each.failed for each in blocked):
            day.unplaced[group.Name] = max(missing, 1)
    day.fails_to_run |= not day.works and any(each.version >= job.JobModifyIndex for each in day.crashes)


@dataclass(frozen=True)
class Course:
    """The days of a job, oldest first."""

    days: Sequence[Day]
    looks_back: bool = False  # whether the changes up to the first snapshot count in any case

    @property
    def today(self) -> Day:
        return self.days[-1]

    @cached_property
    def last_good(self) -> Day | None:
        """The last day on which the job worked."""
        return next((day for day in reversed(self.days) if day.works), None)

    @cached_property
    def outage(self) -> Sequence[Day]:
        """The days since the first one on which it no longer worked. At least today."""
        since = -1 if self.last_good is None else self.last_good.index
        later = [day for day in self.days if day.index > since and (day.spec or self.last_good)]
        first = next((position for position, day in enumerate(later) if day.works is False), -1)
        return later[first:] or [self.today]

    @cached_property
    def baseline(self) -> int:
        """The Raft index after which a change can be the cause. 0 if the job may have failed in the first snapshot."""
        first = self.days[0]
        has_failed_from_start = self.outage[0] is first and self.last_good is None
        return 0 if self.looks_back or has_failed_from_start else first.index

    @cached_property
    def crashes(self) -> list[Crash]:
        """The failures since the job last worked, oldest first."""
        since = 0 if self.last_good is None else self.last_good.time
        return sorted({each for day in self.days for each in day.crashes if each.time > since})

    @cached_property
    def nodes(self) -> set[str]:
        """The IDs of the nodes on which the job has run since it last worked."""
        since = 0 if self.last_good is None else self.last_good.index
        return {node for day in self.days if day.index >= since for node in day.nodes}

    def last_start(self, task: TaskKey) -> int:
        """Return when a task last started and then worked, in Unix nanoseconds; 0 if it is unknown."""
        return max(day.starts.get(task, 0) for day in self.days)
