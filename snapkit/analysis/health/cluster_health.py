"""Determines the health of the nodes and jobs in a snapshot.

Nomad's job status is too coarse: a job is "running" even if one of its groups has failed permanently. The rules here
follow what Nomad's scheduler, deployment watcher, drainer and clients write into the records.
Source: scheduler/reconciler and nomad/deploymentwatcher in Nomad; `aggregateAllocStatus` of its web UI.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from snapkit._internal.display.frames import typed_frame
from snapkit._internal.display.text import counted
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.shortening import first_clause
from snapkit._internal.time_units import HOUR
from snapkit.analysis.health.deployments import outdated_version, rollout_health
from snapkit.analysis.health.desired_allocations import Slot, live_slot, slots
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.inconsistencies import (
    duplicate_indexes,
    missing_registrations,
    outside_pool,
    unscheduled_version,
)
from snapkit.analysis.health.job_health import JobHealth, clock_time, reason, state_word, waiting_time
from snapkit.analysis.health.notes import restart_note, rollback_note
from snapkit.analysis.health.periodic_jobs import is_parent, parent_health
from snapkit.analysis.health.record_index import Evidence, JobKey
from snapkit.analysis.health.records import Alloc, Job, Node, nanoseconds, read
from snapkit.archive import Source
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    import pandas as pd

#: The states of a job, the worst first. `rank()` has the order of jobs.
STATES = (
    *("failed", "degraded", "recovering", "unknown", "waiting"),  # these need attention
    *("deploying", "healthy", "scheduled", "finished", "scaled down", "stopped"),
)
NOT_FINE = STATES[:5]
MAX_FAULTS = 5  # of a job
SHORT_IDENTITY_TTL = HOUR  # The default is 24 hours


class NodeHealth(NamedTuple):
    name: str
    state: str  # such as `ready`, `ineligible`, `draining` or `down`
    why: str  # an explanation of the state, or "" if none is needed
    running: int  # the number of running allocations


def health(snapshot: Source | Snapshot) -> pd.DataFrame:
    """Return the health of each job, with the reason and the supporting records, worst first.

    Example::

        jobs = snapkit.health("backup.snap")
        jobs.query("Down").Why  # the reason for each job that is down

    Args:
        snapshot: Anything that `open()` accepts, or an open Snapshot (which stays open).

    Returns:
        Index Namespace, ID; State (healthy, degraded, failed, recovering, deploying, waiting, finished, scheduled,
        stopped, scaled down or unknown), Why (the reason, in at most 12 words), Proof (paths for `snapkit show`,
        such as `allocs/8f3c12ab-…`), Type, ParentID (all str); Down (bool; it should run all the time, and no
        allocation does).

    Raises:
        SnapshotError: The snapshot can't be opened, or a record can't be decoded.
    """
    with ExitStack() as stack:
        jobs = ranked(ClusterHealth(enter_snapshot(stack, snapshot)).jobs)
    rows = [(*key, job.state, job.why, " ".join(job.proof), job.type, job.parent, job.is_down) for key, job in jobs]
    texts = dict.fromkeys(("Namespace", "ID", "State", "Why", "Proof", "Type", "ParentID"), "str")
    return typed_frame(texts | {"Down": "bool"}, rows).set_index(["Namespace", "ID"])


def ranked(jobs: Mapping[JobKey, JobHealth]) -> list[tuple[JobKey, JobHealth]]:
    """Return jobs with their health, the worst first."""
    return sorted(jobs.items(), key=lambda item: (rank(item[1]), item[0]))


def rank(job: JobHealth) -> tuple[int, float, int]:
    """Return the sort key of a job, the worst first.

    The services with nothing running come first, then failed jobs. The others that need attention follow by the share
    of their allocations that is missing.
    """
    if job.is_down:
        return 0, 0, 0
    if job.state in NOT_FINE:
        return 1 if job.is_critical else 2, -job.missing, STATES.index(job.state)
    return 3, 0, STATES.index(job.state)


def headline(states: Iterable[str]) -> str:
    """Return a summary: how many jobs need attention, and how many are in each state."""
    counts = Counter(states)
    problems = ", ".join(f"{counts[state]:,} {state_word(state)}" for state in NOT_FINE if counts[state])
    others = ", ".join(f"{counts[state]:,} {state}" for state in STATES if counts[state] and state not in NOT_FINE)
    if not problems:
        return f"all OK: {others}" if others else "none"
    count = sum(counts[state] for state in NOT_FINE)
    text = f"{count:,} of {counts.total():,} {'needs' if count == 1 else 'need'} attention: {problems}"
    return f"{text}. The rest: {others}" if others else text


class ClusterHealth:
    """The jobs, nodes and allocations of a snapshot, and their health."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.evidence = Evidence(snapshot)

    @property
    def allocs(self) -> list[Alloc]:
        return self.evidence.allocs

    @cached_property
    def backlog(self) -> str:
        """How many evaluations wait for a scheduler, and for how long. Empty if none does."""
        waits = self.evidence.backlog.values()
        if not waits:
            return ""
        return f"{len(waits):,}, the oldest for {waiting_time(max(waits))}"

    def forget_records(self) -> None:
        """Release the decoded records. Cached results are retained."""
        self.evidence = Evidence(self.snapshot)

    # -- nodes

    @cached_property
    def nodes(self) -> dict[str, NodeHealth]:
        """The health of each node by its ID."""
        running = Counter(alloc.NodeID for alloc in self.allocs if alloc.ClientStatus == "running")
        return {id: NodeHealth(node.Name, *self._node(node), running[id]) for id, node in self.evidence.nodes.items()}

    def _node(self, node: Node) -> tuple[str, str]:
        if node.is_unreachable:
            why = f"unreachable since {clock_time(node.since, self.evidence.now)}"
            ttl = self.evidence.identity_ttls.get(node.NodePool, 0)
            if 0 < ttl < SHORT_IDENTITY_TTL:
                why += f"; perhaps its identity expired (TTL {waiting_time(ttl)})"
            return node.Status, why
        if node.Status == "ready" and node.is_draining:
            return "draining", "its allocations are migrating to other nodes"
        if node.Status == "ready" and not node.is_eligible:
            return "ineligible", "it accepts no new allocations"
        unhealthy = [name for name, driver in node.drivers.items() if driver and driver.Detected and not driver.Healthy]
        return node.Status or "unknown", f"its driver {min(unhealthy)} is unhealthy" if unhealthy else ""

    # -- jobs

    @cached_property
    def jobs(self) -> dict[JobKey, JobHealth]:
        """The health of each job by namespace and ID. Deleted jobs are included while their allocations run."""
        health = self.health_of(read(self.snapshot, "jobs", Job))
        for key, allocs in self.evidence.allocs_of.items():
            live = [alloc for alloc in allocs if alloc.ClientStatus == "running"]
            if key not in health and live:
                health[key] = JobHealth("stopped", f"the job no longer exists, but {_still_run(live)}", _proof(live))
        return health

    def health_of(self, some_jobs: Iterable[Job]) -> dict[JobKey, JobHealth]:
        """Return the health of some jobs. A periodic or parameterized job is judged by its children among them."""
        jobs = {job.key: job for job in some_jobs}
        parents = {key: job for key, job in jobs.items() if not job.Stop and is_parent(job)}
        health = {key: self._judge(job) for key, job in jobs.items() if key not in parents}
        runs = defaultdict(list)
        for job in sorted(jobs.values(), key=lambda job: job.CreateIndex):
            if job.ParentID:
                runs[job.Namespace, job.ParentID].append(job)
        for key, job in sorted(parents.items(), key=lambda item: not item[1].ParentID):  # a run can have runs, too
            children = [(run, health[run.key]) for run in runs[key] if run.key in health]
            result = parent_health(self.evidence, job, children)
            health[key] = result._replace(proof=result.proof or tuple(run.path for run in runs[key][-1:]))
        return {key: result._replace(type=jobs[key].Type, parent=jobs[key].ParentID) for key, result in health.items()}

    def has_running_allocation(self, job: Job) -> bool:
        """Whether an allocation of a job runs without a fault. This quickly proves that the job is not down."""
        groups = {group.Name for group in job.TaskGroups or () if group.Count > 0}
        for alloc in self.evidence.allocs_of.get(job.key, ()):
            if alloc.is_live and alloc.TaskGroup in groups and live_slot(self.evidence, alloc).works:
                return True
        return False

    def _judge(self, job: Job) -> JobHealth:
        """Return the health of a job, based on its allocations."""
        allocs = self.evidence.allocs_of.get(job.key, [])
        groups = [group for group in job.TaskGroups or () if group.Count > 0]
        if job.Stop or not groups:
            return self._turned_off(job, allocs)
        job_slots = [slot for group in groups for slot in slots(self.evidence, job, group, allocs)]
        health = rollout_health(self.evidence, job, allocs, job_slots) or _summary(job, job_slots)
        if health.works:
            health = (
                unscheduled_version(self.evidence, job, allocs)
                or outdated_version(self.evidence, job, allocs)
                or duplicate_indexes(job, allocs)
                or missing_registrations(self.evidence, job, allocs)
                or health._replace(why=reason(health.why, outside_pool(self.evidence, job, allocs)))
            )
        if health.state in NOT_FINE:
            health = _with_extent(health, job, job_slots)
        return self._masked(self._with_notes(health, job, job_slots), job)

    def _turned_off(self, job: Job, allocs: Sequence[Alloc]) -> JobHealth:
        """Return the health of a job that is stopped, or scaled to 0."""
        state, why = ("stopped", "it was stopped") if job.Stop else ("scaled down", "its count is 0")
        live = [alloc for alloc in allocs if alloc.ClientStatus == "running"]
        fault = Fault(Kind.STOPPED, why, job=job.ID)
        health = JobHealth(state, reason(why, _still_run(live)), (job.path, *_proof(live)), faults=(fault,))
        if not job.Stop:
            return health
        evals = self.evidence.evals_of.get(job.key, ())
        delayed = [waiting for waiting in evals if waiting.Status == "pending" and nanoseconds(waiting.WaitUntil)]
        if not delayed:
            return health
        count = counted(len(delayed), "delayed evaluation")
        note = Fault(Kind.OTHER, count, f"It is waiting for {count}. Nomad collects the job only after that.")
        return health._replace(notes=(note,))

    def _with_notes(self, health: JobHealth, job: Job, job_slots: Sequence[Slot]) -> JobHealth:
        running = [slot.alloc for slot in job_slots if slot.alloc is not None and slot.state == "running"]
        rollback = rollback_note(self.evidence, job, self.evidence.allocs_of.get(job.key, ()))
        notes = tuple(filter(None, (rollback, restart_note(self.evidence, running))))
        if not notes or not health.works:
            return health._replace(notes=notes)
        why = reason(health.why, *(note.summary for note in notes))
        if why == health.why:  # the last reason for the restarts is too long
            why = reason(why, first_clause(notes[0].summary, ", "))
        return health._replace(why=why, notes=notes)

    def _masked(self, health: JobHealth, job: Job) -> JobHealth:
        """Mask the credentials in the texts of a job's health, and add the job's ID to its faults."""

        def mask(text: str) -> str:
            return text and mask_credentials(text, self.snapshot.mask, free_text=True)

        def shown(fault: Fault) -> Fault:
            return fault._replace(job=job.ID, summary=mask(fault.summary), detail=mask(fault.detail))

        faults, notes = tuple(map(shown, health.faults)), tuple(map(shown, health.notes))
        return health._replace(why=mask(health.why), faults=faults, notes=notes)


Workload = ClusterHealth  # its name in notebook cells that the explorer has generated


def _with_extent(health: JobHealth, job: Job, job_slots: Sequence[Slot]) -> JobHealth:
    """Add how much of a job that needs attention is affected."""
    if job.is_batch:  # work that is queued is not missing
        missing = sum(slot.state in ("failed", "recovering") for slot in job_slots)
    else:
        missing = sum(not slot.works for slot in job_slots)
    return health._replace(
        missing=max(health.missing, missing / len(job_slots)),
        is_down=not job.is_batch and not any(slot.may_serve for slot in job_slots),
        faults=health.faults or (Fault(Kind.OTHER, health.why),),
    )


def _summary(job: Job, slots: Sequence[Slot]) -> JobHealth:
    """Return the state of a job from its allocations."""
    working = [slot for slot in slots if slot.works]
    if len(working) == len(slots):
        is_finished = job.is_batch and all(slot.state == "finished" for slot in slots)
        return JobHealth("finished" if is_finished else "healthy", _counted(job, slots), works=True)
    worst = min(slots, key=lambda slot: slot.rank)
    state, why, lead = worst.state, worst.why, ""
    if len({slot.group for slot in slots}) > 1:
        why = f"{worst.group}: {why}"
    if state == "starting":  # if a batch job has other allocations, some of its work is done or under way
        state = "healthy" if job.is_batch and working else "deploying"
    elif working or state == "degraded":
        state = "degraded"
        if len(slots) > 1:
            lead = _counted(job, slots)
    works = {"healthy": True, "deploying": None, "unknown": None}.get(state, False)
    return JobHealth(state, reason(why, lead=lead), worst.proof, works=works, faults=_faults(slots))


def _faults(slots: Sequence[Slot]) -> tuple[Fault, ...]:
    """Return the different faults of some slots, the worst first."""
    faults: dict[tuple[str, str], Fault] = {}
    for slot in sorted(slots, key=lambda slot: slot.rank):
        for fault in slot.faults:
            faults.setdefault((fault.group, fault.summary), fault)
    return tuple(faults.values())[:MAX_FAULTS]


def _counted(job: Job, slots: Sequence[Slot]) -> str:
    """Summarize the healthy allocations of a job: `3 of 4 run`, `runs on 3 nodes`, or `2 of 2 finished`."""
    count = sum(slot.works for slot in slots)
    finished = sum(slot.state == "finished" for slot in slots)
    if finished == len(slots) == 1:
        return "finished successfully"
    state = ""
    if finished:
        state = "finished" if finished == count else "OK"
    if job.is_system and len({slot.group for slot in slots}) == 1:  # there is one on each node
        nodes = counted(count, "node") if count == len(slots) else f"{count:,} of {len(slots):,} nodes"
        return f"{state or 'runs'} on {nodes}"
    return f"{count:,} of {len(slots):,} {state or ('run' if len(slots) > 1 else 'runs')}"


def _still_run(allocs: Sequence[Alloc]) -> str:
    if len(allocs) == 1:
        return "1 allocation still runs"
    return f"{len(allocs):,} allocations still run" if allocs else ""


def _proof(allocs: Iterable[Alloc]) -> tuple[str, ...]:
    return tuple(f"allocs/{alloc.ID}" for alloc in allocs)
