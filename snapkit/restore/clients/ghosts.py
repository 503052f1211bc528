"""Replaces ghosts: allocations that the restored state lists as running, although their clients have finished them.

`nomad alloc stop` is not enough. A replacement on another node waits until Nomad lists its predecessor as terminal,
and a client does not report an allocation twice. So the client is first asked to collect the ghost. Some releases
report it then, and an evaluation of the job is enough. Each other ghost is stopped. The first matching row applies:

| the ghost                     | nodes that are ineligible during the stop | why its replacement starts             |
| ----------------------------- | ----------------------------------------- | -------------------------------------- |
| its client has forgotten it   | none                                      | the client reports the stop            |
| it belongs to a system job    | none                                      | on the same node, it does not wait     |
| it has ports, no sticky disk  | all that the job may use                  | it is placed later, without the link   |
| anything else                 | the others that the job may use           | on the same node, it does not wait     |

Except in the first case, Nomad lists the ghost as running until the client restarts, and so forgets what it collected.
A replacement in the same plan as the stop could get the ghost's port. Nomad then places nothing more on that node.
The directory of a batch job or of a sticky disk has data, and is never collected.
Source: destroyImpl in Nomad's client/allocrunner/alloc_runner.go, and client/allocwatcher.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.client.polling import poll
from snapkit.progress import phase
from snapkit.restore.clients.eligibility import excluding_nodes
from snapkit.restore.clients.job_goals import LONG_RUNNING_TYPES, JobKey
from snapkit.restore.clients.workloads import Allocation, Stub, is_forgotten, list_allocations, should_run
from snapkit.restore.journal import Journal
from snapkit.restore.options import Tell
from snapkit.restore.wording import nomad_command

REPORT_TIMEOUT = 5.0  # seconds for a client to report a collected allocation, if its release does that
SCHEDULER_TIMEOUT = 30.0  # seconds for the scheduler to process an evaluation
RESTART_TIMEOUT = 60.0  # seconds for replacements to run


def restart_command(allocations: Sequence[Allocation]) -> str:
    """Return the shell command that restarts allocations of one job."""
    namespace, job = allocations[0].job
    commands = [nomad_command("alloc stop", a.id, namespace=namespace) for a in allocations if a.state != "failed"]
    if _is_system(allocations[0]):  # Nomad places a system job again only when it is evaluated
        commands.append(nomad_command("job eval", job, namespace=namespace))
    elif any(a.state == "failed" for a in allocations):
        commands.append(nomad_command("job eval", job, namespace=namespace, force_reschedule=True))
    return " && ".join(commands)


@phase("Restarting jobs")
def restart(client: Client, journal: Journal, allocations: Sequence[Allocation], tell: Tell = lambda _: None) -> None:
    """Have Nomad replace lost and failed allocations. This does not wait for the replacements to run."""
    with journal.step("restart-lost", allocations=[allocation.id for allocation in allocations]):
        ghosts = [allocation for allocation in allocations if allocation.state != "failed"]
        records = {ghost.id: _read(client, ghost) for ghost in ghosts}
        collected = _collect(client, [ghost for ghost in ghosts if _is_disposable(ghost, records[ghost.id])])
        remaining = [ghost for ghost in ghosts if ghost.id not in collected]

        nodes = client.nodes()
        to_exclude = {ghost: _nodes_to_exclude(client, ghost, records[ghost.id], nodes) for ghost in remaining}
        _stop(client, [ghost for ghost in remaining if not to_exclude[ghost]])
        ended = [each for each in allocations if each.state == "failed" or each.id in collected or _is_system(each)]
        _evaluate_jobs(client, ended)
        _stop_with_exclusions(client, journal, {ghost: nodes for ghost, nodes in to_exclude.items() if nodes})
        for ghost in ghosts:
            tell(f"Stopped allocation {ghost.id[:8]} of {'/'.join(ghost.job)}.")


def _stop_with_exclusions(client: Client, journal: Journal, to_exclude: Mapping[Allocation, set[str]]) -> None:
    """Stop each ghost while its nodes are ineligible. Those whose replacement stays on its node come first."""
    rounds = defaultdict(list)
    unlinked = []
    for ghost, nodes in to_exclude.items():
        if ghost.node in nodes:
            unlinked.append(ghost)
        else:
            rounds[ghost.node].append(ghost)
    with excluding_nodes(client, journal, set().union(*to_exclude.values())) as exclude:
        for ghosts in filter(None, [*rounds.values(), unlinked]):
            exclude(set().union(*(to_exclude[ghost] for ghost in ghosts)))
            _stop(client, ghosts)
    _evaluate_jobs(client, unlinked)


def _is_system(allocation: Allocation) -> bool:
    return allocation.job_type in ("system", "sysbatch")


def _path(allocation: Allocation) -> str:
    return f"allocation/{quote(allocation.id, safe='')}"


def _read(client: Client, allocation: Allocation) -> Stub:
    return dict(client.get(f"/v1/{_path(allocation)}", namespace=allocation.job[0]).value)


def _is_disposable(ghost: Allocation, record: Stub) -> bool:
    """Whether nothing needs the directory of an allocation."""
    return ghost.job_type in LONG_RUNNING_TYPES and not _is_sticky(record)


def _is_sticky(record: Stub) -> bool:
    groups = (record.get("Job") or {}).get("TaskGroups") or ()
    disks = [group.get("EphemeralDisk") or {} for group in groups if group["Name"] == record["TaskGroup"]]
    return any(disk.get("Sticky") or disk.get("Migrate") for disk in disks)


def _has_ports(record: Stub) -> bool:
    resources = record.get("AllocatedResources") or {}
    tasks = (resources.get("Tasks") or {}).values()
    shared = resources.get("Shared") or {}
    return bool(shared.get("Ports")) or any(task.get("Networks") for task in tasks)


def _collect(client: Client, ghosts: Iterable[Allocation]) -> set[str]:
    """Have clients collect allocations, and return the IDs of those that Nomad lists as terminal afterwards."""
    accepted = set()
    for ghost in ghosts:
        with suppress(ServerError):  # A client refuses one that is running, unknown, or already collected.
            client.put(f"/v1/client/{_path(ghost)}/gc", {}, namespace=ghost.job[0])
            accepted.add(ghost.id)
    if not accepted:
        return accepted

    def still_listed() -> set[str]:
        return accepted & {stub["ID"] for stub in list_allocations(client) if should_run(stub)}

    return accepted - poll(still_listed, REPORT_TIMEOUT)


def _nodes_to_exclude(client: Client, ghost: Allocation, record: Stub, nodes: Iterable[Stub]) -> set[str]:
    """Return the eligible nodes that must not get the replacement of a ghost while it is stopped."""
    if _is_system(ghost) or is_forgotten(client, record):
        return set()
    job = record.get("Job") or {}
    pool = job.get("NodePool") or "all"  # Nomad has node pools since 1.6
    usable = set()
    for node in nodes:
        is_eligible = node["Status"] == "ready" and node["SchedulingEligibility"] == "eligible"
        is_in_datacenter = any(fnmatchcase(node["Datacenter"], pattern) for pattern in job.get("Datacenters") or "*")
        if is_eligible and is_in_datacenter and pool in ("all", node.get("NodePool")):
            usable.add(node["ID"])
    if _has_ports(record) and not _is_sticky(record):
        return usable
    return usable - {ghost.node}


def _stop(client: Client, ghosts: Iterable[Allocation]) -> None:
    responses = [client.put(f"/v1/{_path(ghost)}/stop", {}, namespace=ghost.job[0]) for ghost in ghosts]
    _wait_for_scheduler(client, [response.value["EvalID"] for response in responses])


def _evaluate_jobs(client: Client, allocations: Iterable[Allocation]) -> None:
    one_per_job = {allocation.job: allocation for allocation in allocations}
    _wait_for_scheduler(client, [_evaluate(client, allocation) for allocation in one_per_job.values()])


def _evaluate(client: Client, allocation: Allocation) -> str:
    """Evaluate the job of an allocation, and return the ID of the evaluation."""
    namespace, name = allocation.job
    body = {"JobID": name, "Namespace": namespace, "EvalOptions": {"ForceReschedule": not _is_system(allocation)}}
    return str(client.put(f"/v1/job/{quote(name, safe='')}/evaluate", body, namespace=namespace).value["EvalID"])


def _wait_for_scheduler(client: Client, evaluations: Collection[str]) -> None:
    def pending() -> set[str]:
        listed = client.get("/v1/evaluations", namespace="*", status="pending").value or ()
        return {evaluation["ID"] for evaluation in listed}.intersection(evaluations)

    if evaluations:
        poll(pending, SCHEDULER_TIMEOUT)


def unreported(client: Client, replaced: Collection[str]) -> list[str]:
    """Return the client's name for each of these stopped allocations that Nomad still lists as running."""
    stubs = list_allocations(client) if replaced else ()
    stopped = (stub for stub in stubs if (stub["DesiredStatus"], stub["ClientStatus"]) == ("stop", "running"))
    return [stub["NodeName"] for stub in stopped if stub["ID"] in replaced]


@phase("Waiting for the replacements")
def wait_for_replacements(client: Client, replaced: Sequence[Allocation], tell: Tell) -> None:
    """Wait until Nomad lists a running successor for each allocation."""
    waiting: dict[JobKey, set[str]] = defaultdict(set)
    for allocation in replaced:
        waiting[allocation.job].add(allocation.id)

    def not_running() -> list[JobKey]:
        for job, old in list(waiting.items()):
            stubs = client.get(f"/v1/job/{quote(job[1], safe='')}/allocations", namespace=job[0]).value or ()
            newest = max((stub["CreateIndex"] for stub in stubs if stub["ID"] in old), default=0)
            running = [stub for stub in stubs if stub["CreateIndex"] > newest and stub["ClientStatus"] == "running"]
            if len(running) >= len(old):
                tell(f"{'/'.join(job)} is running again.")
                del waiting[job]
        return list(waiting)

    for namespace, name in poll(not_running, RESTART_TIMEOUT):
        status = nomad_command("job status", name, namespace=namespace)
        tell(f"{namespace}/{name} is not running yet. Run `{status}` to see why.")
