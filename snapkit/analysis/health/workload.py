"""Judges the nodes and jobs of a snapshot.

Nomad's own status of a job says little: a job is "running" while one of its groups has failed for good. The rules here
follow what Nomad's scheduler, deployment watcher, drainer and clients write into the records.
Source: scheduler/reconciler and nomad/deploymentwatcher in Nomad; `aggregateAllocStatus` of its web UI.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from snapkit.analysis.health.evidence import Evidence, JobKey
from snapkit.analysis.health.records import Alloc, Job, Node, read
from snapkit.analysis.health.rollout import rollout_health
from snapkit.analysis.health.schedule import parent_health, starts_others
from snapkit.analysis.health.scheduling import duplicate_indexes, unscheduled_version
from snapkit.analysis.health.slots import Slot, slots
from snapkit.analysis.health.words import JobHealth, clock_time, reason, waiting_time
from snapkit.archive import Source
from snapkit.report.frames import typed_frame
from snapkit.report.text import counted
from snapkit.schema.credentials import mask_credentials
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    import pandas as pd

#: The states of a job, the worst first.
STATES = (
    *("failed", "degraded", "recovering", "unknown", "waiting"),  # not fine
    *("deploying", "healthy", "scheduled", "finished", "scaled down", "stopped"),
)
NOT_FINE = STATES[:5]
SHORT_IDENTITY_TTL = 3600 * 10**9  # nanoseconds. The default is 24 hours


class NodeHealth(NamedTuple):
    name: str
    state: str  # such as `ready`, `ineligible`, `draining` or `down`
    why: str  # the meaning of the state. Empty: the word says enough
    running: int  # the number of running allocations


def health(snapshot: Source | Snapshot) -> pd.DataFrame:
    """Return how each job is, why, and which records show it. The worst are first.

    Args:
        snapshot: Anything that `open()` takes, or an open Snapshot (which stays open).

    Returns:
        Index Namespace, ID; State (healthy, degraded, failed, recovering, deploying, waiting, finished, scheduled,
        stopped, scaled down or unknown), Why (the reason, in at most 12 words), Proof (records as `snapkit show` takes
        them, such as `allocs/8f3c12ab-…`), Type, ParentID (all str).

    Raises:
        SnapshotError: The snapshot can't be opened, or a record can't be decoded.
    """
    with ExitStack() as stack:
        jobs = ranked(Workload(enter_snapshot(stack, snapshot)).jobs)
    rows = [(*key, job.state, job.why, " ".join(job.proof), job.type, job.parent) for key, job in jobs]
    names = ("Namespace", "ID", "State", "Why", "Proof", "Type", "ParentID")
    return typed_frame(names, rows).set_index(["Namespace", "ID"])


def ranked(jobs: Mapping[JobKey, JobHealth]) -> list[tuple[JobKey, JobHealth]]:
    """Return jobs with their health, the worst first."""
    return sorted(jobs.items(), key=lambda item: (STATES.index(item[1].state), item[0]))


def headline(states: Iterable[str]) -> str:
    """Return how many jobs are not fine, and how many there are in each state."""
    counts = Counter(states)
    bad = ", ".join(f"{counts[state]:,} {state}" for state in NOT_FINE if counts[state])
    fine = ", ".join(f"{counts[state]:,} {state}" for state in STATES if counts[state] and state not in NOT_FINE)
    if not bad:
        return f"all fine: {fine}" if fine else "none"
    count = sum(counts[state] for state in NOT_FINE)
    text = f"{count:,} of {counts.total():,} {'is' if count == 1 else 'are'} not fine: {bad}"
    return f"{text}. The rest: {fine}" if fine else text


class Workload:
    """The jobs, nodes and allocations of a snapshot, and their health."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self._evidence = Evidence(snapshot)

    @property
    def allocs(self) -> list[Alloc]:
        return self._evidence.allocs

    @cached_property
    def backlog(self) -> str:
        """How many evaluations wait for a scheduler, and for how long. Empty if none does."""
        waits = self._evidence.backlog.values()
        if not waits:
            return ""
        return f"{len(waits):,}, the oldest for {waiting_time(max(waits))}"

    def forget_records(self) -> None:
        """Free the memory of the records. What was judged stays known."""
        self._evidence = Evidence(self.snapshot)

    # -- nodes

    @cached_property
    def nodes(self) -> dict[str, NodeHealth]:
        """The health of each node by its ID."""
        running = Counter(alloc.NodeID for alloc in self.allocs if alloc.ClientStatus == "running")
        return {id: NodeHealth(node.Name, *self._node(node), running[id]) for id, node in self._evidence.nodes.items()}

    def _node(self, node: Node) -> tuple[str, str]:
        if node.is_away:
            why = f"out of contact since {clock_time(node.since, self._evidence.now)}"
            ttl = self._evidence.identity_ttls.get(node.NodePool, 0)
            if 0 < ttl < SHORT_IDENTITY_TTL:
                why += f"; perhaps its identity expired (TTL {waiting_time(ttl)})"
            return node.Status, why
        if node.Status == "ready" and node.is_draining:
            return "draining", "its allocations move to other nodes"
        if node.Status == "ready" and not node.takes_work:
            return "ineligible", "it takes no new allocations"
        return node.Status or "unknown", ""

    # -- jobs

    @cached_property
    def jobs(self) -> dict[JobKey, JobHealth]:
        """The health of each job by its namespace and ID. Jobs that are gone are there while allocations run."""
        jobs = {job.key: job for job in read(self.snapshot, "jobs", Job)}
        parents = {key: job for key, job in jobs.items() if not job.Stop and starts_others(job)}
        health = {key: self._judge(job) for key, job in jobs.items() if key not in parents}
        runs = defaultdict(list)
        for job in sorted(jobs.values(), key=lambda job: job.CreateIndex):
            if job.ParentID:
                runs[job.Namespace, job.ParentID].append(job)
        for key, job in sorted(parents.items(), key=lambda item: not item[1].ParentID):  # a run can have runs, too
            found = parent_health(job, [health[run.key] for run in runs[key] if run.key in health], self._evidence.now)
            health[key] = found._replace(proof=tuple(run.path for run in runs[key][-1:]))
        health = {key: found._replace(type=jobs[key].Type, parent=jobs[key].ParentID) for key, found in health.items()}
        for key, allocs in self._evidence.allocs_of.items():
            live = [alloc for alloc in allocs if alloc.ClientStatus == "running"]
            if key not in jobs and live:
                health[key] = JobHealth("stopped", f"the job is gone, but {_still_run(live)}", _proof(live))
        return health

    def _judge(self, job: Job) -> JobHealth:
        """Return how a job is, from its own allocations."""
        allocs = self._evidence.allocs_of.get(job.key, [])
        wanted = [group for group in job.TaskGroups or () if group.Count > 0]
        if job.Stop or not wanted:
            state, why = "scaled down", "somebody set its count to 0"
            if job.Stop:
                state, why = "stopped", "somebody stopped it"
            live = [alloc for alloc in allocs if alloc.ClientStatus == "running"]
            return JobHealth(state, reason(why, _still_run(live)), (job.path, *_proof(live)))
        found = [slot for group in wanted for slot in slots(self._evidence, job, group, allocs)]
        health = rollout_health(self._evidence, job, allocs, found) or _summary(job, found)
        if health.state in ("healthy", "finished"):
            health = unscheduled_version(self._evidence, job, allocs) or duplicate_indexes(job, allocs) or health
        return health._replace(why=mask_credentials(health.why, self.snapshot.mask, free_text=True))


def _summary(job: Job, slots: Sequence[Slot]) -> JobHealth:
    """Return the state of a job from its allocations."""
    working = [slot for slot in slots if slot.works]
    if len(working) == len(slots):
        is_finished = job.is_batch and all(slot.state == "finished" for slot in slots)
        return JobHealth("finished" if is_finished else "healthy", _counted(job, slots))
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
    return JobHealth(state, reason(why, lead=lead), worst.proof)


def _counted(job: Job, slots: Sequence[Slot]) -> str:
    """Return how many of its allocations a job has: `3 of 4 run`, `runs on 3 nodes`, or `2 of 2 finished`."""
    count = sum(slot.works for slot in slots)
    finished = sum(slot.state == "finished" for slot in slots)
    if finished == len(slots) == 1:
        return "finished with success"
    state = ""
    if finished:
        state = "finished" if finished == count else "fine"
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
