"""Turns the state of the jobs after a restore into findings."""

from __future__ import annotations

import shlex
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.remedies import remedy
from snapkit.findings import JOB_DATA, JOB_DOWN, JOB_FAILED, JOB_IDLE, JOB_LOST, NODE_BLOCKED, Finding
from snapkit.restore.clients.dead_addresses import ADDRESS_KEPT
from snapkit.restore.clients.displaced_ports import displaced_reasons
from snapkit.restore.clients.job_goals import LONG_RUNNING_TYPES
from snapkit.restore.clients.job_traits import saved_traits
from snapkit.restore.clients.repair import Repair
from snapkit.restore.clients.running_jobs import Allocation, Workloads
from snapkit.restore.clients.singleton_wait import NewerTask
from snapkit.restore.messages import CHECKS, FOLLOW_STEPS, nomad_command, purge_node_command, status_command
from snapkit.snapshot import Snapshot

MAX_LISTED = 10  # names in one sentence
JOB_UNKNOWN = "check.job-unknown"
ONE_NODE = "check.job-on-one-node"
STILL_RESERVED = "check.job-leftovers"
CONSUL_NOT_READ = "check.consul-not-read"
#: The checks that are repeated whenever the status of the jobs is read.
JOB_CHECKS = (
    *(JOB_LOST, JOB_FAILED, JOB_DOWN, JOB_IDLE, JOB_UNKNOWN),
    *(ONE_NODE, STILL_RESERVED, NODE_BLOCKED, CONSUL_NOT_READ, ADDRESS_KEPT, JOB_DATA),
)


class _Advice(NamedTuple):
    text: str
    command: str = ""  # as the text quotes it


def job_findings(
    workloads: Workloads,
    *,
    is_final: bool = False,
    may_have_newer: bool = False,
    repair: Repair | None = None,
    waiting_for_data: Collection[JobKey] = (),
    held_for_data: Collection[JobKey] = (),
    newer: Mapping[JobKey, NewerTask] | None = None,
    lacks_clients: bool = False,
) -> Iterator[Finding]:
    """Report the jobs that are not running.

    Args:
        workloads: The latest status of the jobs.
        is_final: Whether they have had their time, so that one that is down is an error.
        may_have_newer: Whether clients may run allocations that were started since the backup, unknown to Nomad.
        repair: What was done about them, if anything.
        waiting_for_data: The jobs whose saved sticky data has to be put back before they are restarted.
        held_for_data: Those of them that are seen to lack it. A restart by name would start them empty.
        newer: The lost jobs of which a newer task may still run.
        lacks_clients: Whether the jobs that are down wait for the step that makes the clients eligible.
    """
    by_job = defaultdict(list)
    for allocation in workloads.allocations:
        by_job[allocation.job].append(allocation)
    down = set(workloads.down if is_final else ())
    held = repair.held if repair is not None else set()
    restarted = repair.restarted if repair is not None else {}
    awaits_repair = repair is None or may_have_newer  # Then the numbered list has one.
    in_steps = {step.job for step in workloads.steps}
    in_steps.update(held_for_data)
    if repair is not None:
        in_steps.update(dead.job for dead in repair.left)
    if workloads.steps:
        in_steps.update(stopped.job for stopped in workloads.leftovers)
    if lacks_clients:
        in_steps.update(down)
    data_first = _data_first(waiting_for_data)
    for job, state in workloads.jobs.items():
        affected = [allocation for allocation in by_job[job] if allocation.state == state]
        see_status = _Advice(f"For the reason, run `{status_command(job)}`", status_command(job))
        if_idle = _Advice(FOLLOW_STEPS) if may_have_newer else see_status
        find_out = _how_to_find_out(job, waits_for_data=job in waiting_for_data)
        if job not in waiting_for_data:
            find_out = data_first + find_out
        if state in ("lost", "failed"):
            message = _what_has_ended(affected, may_have_newer=may_have_newer)
            if newer and job in newer:
                message += f" {newer[job].text}"
            if job in held and may_have_newer:
                message += " Its repair follows after the restart."
            elif job in waiting_for_data:
                message += " It waits for its data."
            has_step = job in in_steps or job in held or (awaits_repair and affected[0].job_type in LONG_RUNNING_TYPES)
            advice = FOLLOW_STEPS if has_step else _how_to_restart(affected[0])
            if advice and job in waiting_for_data and not has_step:
                advice = f"Put its saved data back first. {advice}"
            elif advice and not has_step and affected[0].job_type == "batch":
                advice = data_first + advice
            yield _finding(JOB_LOST if state == "lost" else JOB_FAILED, job, message, advice)
        elif job in down:
            count = workloads.counts[job]
            message = f"{count} allocations running; the snapshot had {count.in_snapshot:,}. {_reasons(by_job[job])}"
            if job in in_steps:
                yield _finding(JOB_DOWN, job, message, FOLLOW_STEPS)
            else:
                text, command = _purge_silent_node(by_job[job]) or see_status
                yield _finding(JOB_DOWN, job, message, f"{text}. {remedy('repair_again')}", command)
        elif state == "unknown" and job in workloads.elsewhere:
            message = f"It may still run on {listed(workloads.elsewhere[job], MAX_LISTED)}, so it is not restarted."
            yield _finding(JOB_UNKNOWN, job, message, find_out)
        elif state == "unknown":
            yield _finding(JOB_UNKNOWN, job, _why_unknown(affected), find_out)
        elif state != "running" and may_have_newer and job in restarted:
            yield _finding(JOB_IDLE, job, "It is repaired, and starts with the restart of the agents.", FOLLOW_STEPS)
        elif state == "degraded":
            message = f"Only {workloads.counts[job]} allocations are running. {_reasons(by_job[job])}"
            yield _finding(JOB_IDLE, job, message, *if_idle)
        elif state == "starting":
            yield _finding(JOB_IDLE, job, _why_starting(affected), *if_idle)
    yield from _stopped_allocation_findings(workloads)


def _finding(check: str, job: JobKey, message: str, advice: str, command: str = "") -> Finding:
    finding = CHECKS[check].finding(f"job {key_text(job)}", message.strip(), advice)
    return replace(finding, job=job, command=command)


def _purge_silent_node(allocations: Sequence[Allocation]) -> _Advice | None:
    """Return the advice for a job that waits for a silent node. A `disconnect` block can make Nomad wait for good."""
    for allocation in allocations:
        if allocation.sign == "silent":
            purge = purge_node_command(allocation.node)
            return _Advice(f"If {allocation.node_name} is gone for good, purge it: `{purge}`", purge)
    return None


def _data_first(waiting_for_data: Collection[JobKey]) -> str:
    """Return the sentence that precedes the advice to restart another job by name."""
    if not waiting_for_data:
        return ""
    names = listed(sorted(map(key_text, waiting_for_data)), MAX_LISTED)
    return f"First put the saved data of {names} back, because a restart by name includes all lost services. "


def _what_has_ended(allocations: Sequence[Allocation], *, may_have_newer: bool) -> str:
    number = counted(len(allocations), "allocation")
    if allocations[0].state == "failed":
        message = f"{number} failed, and Nomad starts no replacement."
    elif may_have_newer:
        message = f"{number} {'has' if len(allocations) == 1 else 'have'} ended."
    else:
        message = f"Nomad lists {number} as running, without a process."
    return f"{message} A newer version may still run." if may_have_newer else message


def _why_starting(allocations: Sequence[Allocation]) -> str:
    if not allocations:
        return "The job has no running allocation."
    return _reasons(allocations) or f"It is starting ({counted(len(allocations), 'allocation')})."


def _node_names(allocations: Sequence[Allocation]) -> str:
    return listed(sorted({allocation.node_name or allocation.node for allocation in allocations}), MAX_LISTED)


def _reasons(allocations: Sequence[Allocation]) -> str:
    """Name the tasks and checks that keep allocations from working."""
    tasks: set[str] = set()
    checks: set[str] = set()
    for allocation in allocations:
        tasks.update(allocation.waiting_tasks)
        checks.update(allocation.failing_checks)
    sentences = [f"The task {task} is not running." for task in sorted(tasks)]
    sentences += [f"The check {check} does not pass." for check in sorted(checks)]
    sentences += displaced_reasons(allocations)
    if silent := [allocation for allocation in allocations if allocation.sign == "silent"]:
        nodes = _node_names(silent)
        sentences.append(f"There is no response from {nodes}.")
    return " ".join(sentences)


def _how_to_restart(allocation: Allocation) -> str:
    """Return the advice for an allocation that has ended, if the check's own advice does not fit."""
    if allocation.job_type in LONG_RUNNING_TYPES:
        return ""
    namespace, job = allocation.job
    if allocation.job_type == "sysbatch":  # Nomad runs each version only once on a node
        purge = nomad_command("job stop", job, namespace=namespace, purge=True)
        return f"If it has not finished its work, purge it, and run its file again: `{purge}`"
    advice = f"If it has not finished its work, restart it: {_restart_by_name(allocation.job)}"
    if "/periodic-" in job:  # with prohibit_overlap, Nomad waits for it to end
        stop = nomad_command("job stop", job, namespace=namespace)
        advice += f". If it has, stop it, so that Nomad starts the next one in time: `{stop}`"
    return advice


def _restart_by_name(job: JobKey) -> str:
    return remedy("restart_job", job=shlex.quote("/".join(job)))


def _why_unknown(allocations: Sequence[Allocation]) -> str:
    nodes = _node_names(allocations)
    is_silent = all(allocation.sign == "silent" for allocation in allocations)
    reason = "no response" if is_silent else "no conclusive response"
    return f"{counted(len(allocations), 'allocation')} may or may not be running: {reason} from {nodes}."


def _how_to_find_out(job: JobKey, *, waits_for_data: bool) -> str:
    action = "put its saved data back, and only then" if waits_for_data else "restart the job:"
    return f"Look for its processes on the node. If there are none, {action} {_restart_by_name(job)}"


def _stopped_allocation_findings(workloads: Workloads) -> Iterator[Finding]:
    advice = FOLLOW_STEPS if workloads.steps else ""
    for allocation, stopped in workloads.shared_ports():
        port = min(allocation.ports & stopped.ports)[1]
        message = f"{key_text(allocation.job)} and the stopped allocation {stopped.id[:8]} both have the port {port}."
        yield CHECKS[NODE_BLOCKED].finding(f"node {allocation.node_name}", message, advice)
    for node, count in Counter(stopped.node_name for stopped in workloads.overbooking).items():
        message = f"With {counted(count, 'stopped allocation')}, more CPU or memory is reserved than the node has."
        yield CHECKS[NODE_BLOCKED].finding(f"node {node}", message, advice)
    restarted = {node for step in workloads.steps for node in step.restart_nodes}
    if others := [stopped for stopped in workloads.leftovers if stopped.node_name not in restarted]:
        nodes = listed(sorted({stopped.node_name for stopped in others}), MAX_LISTED)
        message = (
            f"Nomad still lists {counted(len(others), 'stopped allocation')} as running, and reserves their ports and "
            f"memory until you restart the Nomad agent of {nodes}."
        )
        yield CHECKS[STILL_RESERVED].finding("the clients", message)


def crowded_jobs(workloads: Workloads, repair: Repair) -> Iterator[Finding]:
    """Report the groups whose replicas a repair has gathered on one node. Others may be pinned to theirs."""
    replicas = defaultdict(list)
    for allocation in workloads.allocations:
        if allocation.job in repair.restarted and allocation.job_type == "service":
            replicas[allocation.job, allocation.group].append(allocation)
    for (job, group), allocations in replicas.items():
        nodes = {allocation.node_name for allocation in allocations}
        has_moved = bool(repair.origins[job, group] - nodes)
        if len(allocations) > 1 and len(nodes) == 1 and has_moved:
            message = f"All {len(allocations):,} allocations of the group {group} are on {allocations[0].node_name}."
            stop = nomad_command("alloc stop", allocations[-1].id, namespace=job[0], detach=True)
            advice = f"To spread them, stop one at a time: `{stop}`"
            yield _finding(ONE_NODE, job, message, advice, stop)


def consul_findings(workloads: Workloads, restored: Snapshot, restored_index: int) -> Iterator[Finding]:
    """Name the services that Consul checks, of the jobs that were restarted since the upload and count as working."""
    services: set[str] = set()
    for job, state in workloads.jobs.items():
        if state in ("running", "degraded") and workloads.newest.get(job, 0) > restored_index:
            services.update(saved_traits(restored, job).consul_checks)
    if services:
        message = f"Consul's checks were not read, so these may be failing: {listed(sorted(services), len(services))}."
        yield CHECKS[CONSUL_NOT_READ].finding("the services", message)
