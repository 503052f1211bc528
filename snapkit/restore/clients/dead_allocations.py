"""Replaces dead allocations: the restored state lists them as running, although their clients have finished them.

A client does not report an allocation twice. So even after a stop, Nomad lists a dead allocation as running, and
reserves its ports and memory, until the client has collected it and its agent is restarted. Some releases report an
allocation when they collect it, and an evaluation of the job is then enough. Otherwise, `nomad alloc stop` alone fails:
a replacement on another node waits for the report, and one on the same node gets the same static port, after which
Nomad places nothing there. The first matching row applies:

| the dead allocation              | ineligible during the stop      | its replacement                               |
| -------------------------------- | ------------------------------- | --------------------------------------------- |
| its client has forgotten it      | no node                         | starts anywhere: the client reports the stop  |
| it belongs to a system job       | no node                         | starts on its node, once the port is free     |
| sticky data, and a static port   | no node, see `hand_over()`      | takes the data, and blocks its node           |
| sticky data                      | no node                         | prefers its node, and takes the data          |
| a static port                    | all that the job may use        | is placed later, wherever the port is free    |
| a newer version has failed       | all that the job may use        | is not placed until the job is reverted       |
| one of many, see `MAX_ROUNDS`    | all that the job may use        | is placed later, wherever there is room       |
| anything else                    | the others that the job may use | starts on its node, where it does not wait    |

To collect an allocation deletes its directory. That of a batch job, or with sticky data, is never collected.
Source: destroyImpl in Nomad's client/allocrunner/alloc_runner.go, and client/allocwatcher.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache
from urllib.parse import quote

from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import NIL
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.model.nodes import Node
from snapkit._internal.model.responses import WriteResponse
from snapkit._internal.model.statuses import LONG_RUNNING_TYPES, SYSTEM_TYPES
from snapkit._internal.progress import phase
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.polling import poll
from snapkit.client.typed_reads import find_as, list_allocations, list_evaluations, list_nodes, parse_response
from snapkit.restore.clients.client_probe import accepts_allocations
from snapkit.restore.clients.job_watch_result import Allocation
from snapkit.restore.clients.liveness import has_data_directory
from snapkit.restore.clients.temporary_ineligibility import excluding_nodes
from snapkit.restore.journal import Journal
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.node_requests import with_short_timeout

REPORT_TIMEOUT = 5.0  # seconds for a client to report an allocation, if it does that
MAX_ROUNDS = 100  # More would keep the nodes ineligible for minutes. So large a cluster has room on other nodes
SCHEDULER_TIMEOUT = 30.0  # seconds for the scheduler to process an evaluation


@dataclass(frozen=True, slots=True)
class DeadAllocation:
    """A dead allocation, stopped or not, with the facts from its job that decide how it is treated."""

    allocation: Allocation
    pool: str
    datacenters: tuple[str, ...]  # patterns
    is_distinct: bool  # whether its job allows only some allocations on each node, and counts a stopped one
    is_sticky: bool
    has_sticky_data: bool

    @property
    def is_disposable(self) -> bool:
        """Whether nothing needs its directory."""
        return self.allocation.job_type in LONG_RUNNING_TYPES and not self.has_sticky_data

    @property
    def must_stay(self) -> bool:
        """Whether its data would be left behind if the scheduler chose another node."""
        return self.has_sticky_data and not is_system(self.allocation)

    @property
    def is_forgotten(self) -> bool:
        return self.allocation.sign == "forgotten"

    @property
    def needs_ineligible_nodes(self) -> bool:
        """Whether nodes have to be ineligible while it is stopped. See the table above."""
        if is_system(self.allocation):
            return False
        return self.allocation.is_superseded or not self.is_forgotten


def read_dead_allocations(client: Client, allocations: Sequence[Allocation]) -> list[DeadAllocation]:
    dead_allocs = []
    with phase("Reading the allocations without a process") as progress:
        for allocation in allocations:
            record = find_as(client, f"/v1/{_allocation_api_path(allocation)}", Alloc, namespace=allocation.job[0])
            if record is None:  # The servers have collected it since.
                continue
            job = record.job
            pool = job.NodePool or "all"  # Nomad has node pools since 1.6
            datacenters = tuple(job.Datacenters or "*")
            group = job.group(allocation.group)
            # If the disk is unknown, its data must not be deleted.
            is_sticky = group is None or group.EphemeralDisk == NIL or group.disk.is_sticky
            has_data = is_sticky and (allocation.sign == "silent" or has_data_directory(client, allocation.id))
            dead_allocs.append(DeadAllocation(allocation, pool, datacenters, _is_distinct(job), is_sticky, has_data))
            progress(len(dead_allocs), len(allocations))
    return dead_allocs


def _is_distinct(job: Job) -> bool:
    constraints = job.constraints
    for group in job.TaskGroups or ():
        constraints += group.constraints
    return any(constraint.operand in ("distinct_hosts", "distinct_property") for constraint in constraints)


@phase("Restarting jobs")
def replace_allocations(client: Client, journal: Journal, allocations: Sequence[Allocation]) -> list[Allocation]:
    """Have Nomad replace lost and failed allocations. Return them, without the sticky ones that have to wait."""
    with journal.step(JournalStep.RESTART_LOST, allocations=[allocation.id for allocation in allocations]) as details:
        # Nomad already knows that a failed allocation has ended, so it needs no stop.
        dead_allocs = read_dead_allocations(
            client, [allocation for allocation in allocations if allocation.state != "failed"]
        )

        # These come first: a later stop can fill their nodes, and their replacements would start elsewhere, empty.
        left = set()
        for dead in dead_allocs:
            if dead.must_stay and not _stop_sticky(client, dead):
                left.add(dead.allocation.id)
        details["left"] = sorted(left)

        others = [dead for dead in dead_allocs if not dead.must_stay]
        reported = _wait_for_reports(client, collect(client, others))
        unreported = [dead for dead in others if dead.allocation.id not in reported]
        still_blocked = _stop_unreported(client, journal, unreported)

        # No stop has placed the replacements of these, so their jobs need an evaluation.
        unplaced = []
        for allocation in allocations:
            if allocation.state == "failed" or allocation.id in reported or is_system(allocation):
                unplaced.append(allocation)
        _evaluate_jobs(client, [*unplaced, *still_blocked])
    return [allocation for allocation in allocations if allocation.id not in left]


def hand_over(client: Client, journal: Journal, left: Iterable[Allocation]) -> list[Allocation]:
    """Stop at most one of these sticky allocations on each node, and return them.

    The replacement shares its static port with the dead allocation, so Nomad places nothing more on the node until its
    agent is restarted. The next replacement would start elsewhere, without its data.
    """
    one_per_node = {allocation.node: allocation for allocation in left}
    stopped = []
    for allocation in one_per_node.values():
        if accepts_allocations(client, allocation.node):
            with journal.step(JournalStep.RESTART_LOST, allocations=[allocation.id]):
                stop(client, [allocation])
            stopped.append(allocation)
    return stopped


def stop_completed(client: Client, jobs: Collection[JobKey]) -> None:
    """Stop the allocations of these services that have completed by themselves, and were replaced.

    A client that received one again while it was still stopping it does not learn of its end, and would start it at the
    next restart of the agent. A stop raises its AllocModifyIndex, so that the client reads it again.
    """
    stubs = list_allocations(client) if jobs else []
    completed = [stub for stub in stubs if stub.has_completed_unasked and stub.job_key in jobs]
    stop(client, [Allocation(stub.ID, stub.job_key, stub.JobType, "failed") for stub in completed])


def _stop_unreported(client: Client, journal: Journal, dead_allocs: Sequence[DeadAllocation]) -> list[Allocation]:
    """Stop allocations that Nomad still lists as running. Return those whose replacements are then blocked."""
    at_once = [dead for dead in dead_allocs if not dead.needs_ineligible_nodes]
    stop(client, [dead.allocation for dead in at_once])
    _wait_for_reports(client, {dead.allocation.id for dead in at_once if dead.is_forgotten})

    in_rounds = [dead for dead in dead_allocs if dead.needs_ineligible_nodes]
    if not in_rounds:
        return []
    _stop_in_rounds(client, journal, in_rounds)
    blocked_jobs = {evaluation.job_key for evaluation in list_evaluations(client, "blocked")}
    return [dead.allocation for dead in in_rounds if dead.allocation.job in blocked_jobs]


def _stop_sticky(client: Client, dead: DeadAllocation) -> bool:
    """Stop an allocation if its replacement will get its node and data, and will not share a port with it for long."""
    allocation = dead.allocation
    if allocation.static_ports and not dead.is_forgotten:
        return False
    if not accepts_allocations(client, allocation.node):
        return False
    stop(client, [allocation])
    if dead.is_forgotten:  # Until the report, a shared port blocks the node for the next one.
        _wait_for_reports(client, {allocation.id})
    return True


def _stop_in_rounds(client: Client, journal: Journal, dead_allocs: Sequence[DeadAllocation]) -> None:
    """Stop the allocations of one node at a time, while the other nodes that their jobs may use are ineligible."""
    eligible = [node for node in list_nodes(client) if node.is_ready]

    @cache
    def usable(pool: str, datacenters: tuple[str, ...]) -> frozenset[str]:
        return frozenset(node.ID for node in eligible if _may_use(node, pool, datacenters))

    groups = defaultdict(list)  # by the node that stays eligible, or else by the nodes that the job may use
    is_large = len({dead.allocation.node for dead in dead_allocs}) > MAX_ROUNDS
    for dead in dead_allocs:
        if dead.allocation.static_ports or dead.allocation.is_superseded or (is_large and not dead.is_distinct):
            groups["", usable(dead.pool, dead.datacenters)].append(dead)
        else:
            groups[dead.allocation.node, frozenset[str]()].append(dead)
    # Rounds with the same nodes follow each other, so that only two nodes change between them.
    rounds: defaultdict[frozenset[str], list[tuple[str, list[DeadAllocation]]]] = defaultdict(list)
    for (open_node, _), group in sorted(groups.items(), key=lambda item: item[0][0], reverse=True):
        nodes = frozenset[str]().union(*(usable(dead.pool, dead.datacenters) for dead in group))
        rounds[nodes].append((open_node, group))

    done = 0
    all_nodes = frozenset[str]().union(*rounds)
    with phase("Replacing allocations") as progress, excluding_nodes(client, journal, all_nodes) as exclude:
        for nodes, of_nodes in rounds.items():
            for open_node, group in of_nodes:
                exclude(nodes - {open_node})
                stop(client, [dead.allocation for dead in group])
                done += len(group)
                progress(done, len(dead_allocs))


def _may_use(node: Node, pool: str, datacenters: Iterable[str]) -> bool:
    is_in_datacenter = any(fnmatchcase(node.Datacenter, pattern) for pattern in datacenters)
    return is_in_datacenter and pool in ("all", node.NodePool)


def is_system(allocation: Allocation) -> bool:
    return allocation.job_type in SYSTEM_TYPES


def _allocation_api_path(allocation: Allocation) -> str:
    return f"allocation/{quote(allocation.id, safe='')}"


def collect(client: Client, dead_allocs: Sequence[DeadAllocation]) -> set[str]:
    """Have the clients delete the directories that nothing needs. Return the IDs of the allocations that they did."""
    collected = set()
    with phase("Collecting allocations without a process") as progress:
        for number, dead in enumerate(dead_allocs, 1):
            allocation = dead.allocation
            if dead.is_disposable and allocation.sign not in ("forgotten", "silent"):
                with suppress(ClusterError):  # A client refuses one that is running, unknown, or already collected.
                    with_short_timeout(client).put(
                        f"/v1/client/{_allocation_api_path(allocation)}/gc", {}, namespace=allocation.job[0]
                    )
                    collected.add(allocation.id)
            progress(number, len(dead_allocs))
    return collected


def _wait_for_reports(client: Client, allocations: set[str]) -> set[str]:
    """Return those of these IDs that Nomad lists as ended after a short wait."""

    def unreported() -> set[str]:
        listed = {stub.ID for stub in list_allocations(client) if stub.is_running_or_pending}
        return allocations & listed

    return allocations - poll(unreported, REPORT_TIMEOUT) if allocations else set()


def stop(client: Client, allocations: Iterable[Allocation]) -> None:
    """Stop allocations, and wait until the scheduler has placed their replacements, or has given up."""
    evaluations = []
    for allocation in allocations:
        evaluations.append(_write(client, f"/v1/{_allocation_api_path(allocation)}/stop", {}, allocation.job[0]))
    _wait_for_scheduler(client, evaluations)


def _evaluate_jobs(client: Client, allocations: Iterable[Allocation]) -> None:
    one_per_job = {allocation.job: allocation for allocation in allocations}
    _wait_for_scheduler(client, [_evaluate(client, allocation) for allocation in one_per_job.values()])


def _evaluate(client: Client, allocation: Allocation) -> str:
    """Evaluate the job of an allocation, and return the ID of the evaluation."""
    namespace, name = allocation.job
    body = {"JobID": name, "Namespace": namespace, "EvalOptions": {"ForceReschedule": not is_system(allocation)}}
    return _write(client, f"/v1/job/{quote(name, safe='')}/evaluate", body, namespace)


def _write(client: Client, path: str, body: Mapping[str, object], namespace: str) -> str:
    """Send a write, and return the ID of its evaluation, or "" if the response lacks it."""
    response = client.put(path, body, namespace=namespace)
    return parse_response(client, path, response.value, WriteResponse).EvalID


def _wait_for_scheduler(client: Client, evaluations: Collection[str]) -> None:
    def pending() -> set[str]:
        return {evaluation.ID for evaluation in list_evaluations(client, "pending")}.intersection(evaluations)

    if evaluations:
        poll(pending, SCHEDULER_TIMEOUT, pause=0.1)
