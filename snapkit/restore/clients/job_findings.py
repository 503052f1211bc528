"""Turns the state of the jobs after a restore into findings."""

from __future__ import annotations

import shlex
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence

from snapkit.remedies import remedy
from snapkit.report.findings import JOB_DOWN, JOB_FAILED, JOB_IDLE, JOB_LOST, NODE_BLOCKED, Finding
from snapkit.report.text import counted, key_text, listed
from snapkit.restore.clients.job_goals import LONG_RUNNING_TYPES, JobKey
from snapkit.restore.clients.workloads import Allocation, Workloads
from snapkit.restore.wording import CHECKS, nomad_command

MAX_LISTED = 10  # names in one sentence
JOB_UNKNOWN = "check.job-unknown"
ONE_NODE = "check.job-on-one-node"
LEFTOVERS = "check.job-leftovers"
#: The checks that each look at the jobs decides anew.
JOB_CHECKS = (JOB_LOST, JOB_FAILED, JOB_DOWN, JOB_IDLE, JOB_UNKNOWN, ONE_NODE, LEFTOVERS, NODE_BLOCKED)
_FOLLOW_STEPS = "Follow the numbered steps"


def job_findings(workloads: Workloads, *, is_final: bool = False) -> Iterator[Finding]:
    """Report the jobs that are not running. `is_final`: they have had their time, so one that is down is an error."""
    by_job = defaultdict(list)
    for allocation in workloads.allocations:
        by_job[allocation.job].append(allocation)
    down = set(workloads.down if is_final else ())
    in_steps = {step.job for step in workloads.steps}
    in_steps.update(leftover.job for leftover in workloads.leftovers if workloads.steps)
    for job, state in workloads.jobs.items():
        affected = [allocation for allocation in by_job[job] if allocation.state == state]
        number = counted(len(affected), "allocation")
        place = f"job {key_text(job)}"
        advice = _FOLLOW_STEPS if job in in_steps else ""
        if state == "lost":
            message = f"Nomad lists {number} as running, but nothing runs."
            yield CHECKS[JOB_LOST].finding(place, message, advice or _how_to_restart(affected[0]))
        elif state == "failed":
            message = f"{number} failed, and Nomad starts no replacement."
            yield CHECKS[JOB_FAILED].finding(place, message, advice or _how_to_restart(affected[0]))
        elif job in down:
            count = workloads.counts[job]
            message = f"{count} allocations running; the snapshot had {count.in_snapshot:,}. {_reasons(by_job[job])}"
            yield CHECKS[JOB_DOWN].finding(place, message.strip(), advice)
        elif state == "unknown":
            yield CHECKS[JOB_UNKNOWN].finding(place, _why_unknown(affected), _how_to_find_out(job))
        elif state == "degraded":
            message = f"Only {workloads.counts[job]} allocations are running. {_reasons(by_job[job])}"
            yield CHECKS[JOB_IDLE].finding(place, message.strip())
        elif state == "starting" and affected:
            yield CHECKS[JOB_IDLE].finding(place, _reasons(affected) or f"It is starting ({number}).")
        elif state == "starting":
            yield CHECKS[JOB_IDLE].finding(place, "The job has no running allocation.")
    yield from _leftover_findings(workloads)


def _reasons(allocations: Sequence[Allocation]) -> str:
    """Name the tasks and checks that keep allocations from working."""
    tasks: set[str] = set()
    checks: set[str] = set()
    for allocation in allocations:
        tasks.update(allocation.waiting_tasks)
        checks.update(allocation.failing_checks)
    sentences = [f"The task {task} is not running." for task in sorted(tasks)]
    sentences += [f"The check {check} does not pass." for check in sorted(checks)]
    if silent := sorted({each.node_name or each.node for each in allocations if each.sign == "silent"}):
        nodes = listed(silent, MAX_LISTED)
        sentences.append(f"There is no response from {nodes}. Nomad replaces a lost node's work after about 5 minutes.")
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
    nodes = listed(sorted({allocation.node_name or allocation.node for allocation in allocations}), MAX_LISTED)
    is_silent = all(allocation.sign == "silent" for allocation in allocations)
    reason = "no response" if is_silent else "no conclusive response"
    return f"{counted(len(allocations), 'allocation')} may or may not be running: {reason} from {nodes}."


def _how_to_find_out(job: JobKey) -> str:
    return f"Look for its processes on the node. If there are none, restart the job: {_restart_by_name(job)}"


def _leftover_findings(workloads: Workloads) -> Iterator[Finding]:
    advice = _FOLLOW_STEPS if workloads.steps else ""
    for allocation, leftover in workloads.shared_ports():
        port = min(allocation.ports & leftover.ports)[1]
        message = f"{key_text(allocation.job)} and the stopped allocation {leftover.id[:8]} both have the port {port}."
        yield CHECKS[NODE_BLOCKED].finding(f"node {allocation.node_name}", message, advice)
    for node, count in Counter(leftover.node_name for leftover in workloads.overbooking).items():
        message = f"With {counted(count, 'stopped allocation')}, more CPU or memory is reserved than the node has."
        yield CHECKS[NODE_BLOCKED].finding(f"node {node}", message, advice)
    restarted = {node for step in workloads.steps for node in step.restart_nodes}
    if others := [leftover for leftover in workloads.leftovers if leftover.node_name not in restarted]:
        nodes = listed(sorted({leftover.node_name for leftover in others}), MAX_LISTED)
        message = (
            f"Nomad still lists {counted(len(others), 'stopped allocation')} as running, and reserves their ports and "
            f"memory until you restart the Nomad agent of {nodes}."
        )
        yield CHECKS[LEFTOVERS].finding("the clients", message)


def crowded_jobs(workloads: Workloads, restarted: Collection[JobKey]) -> Iterator[Finding]:
    """Report the restarted jobs whose replicas are all on one node."""
    nodes = defaultdict(list)
    for allocation in workloads.allocations:
        if allocation.job in restarted and allocation.job_type == "service":
            nodes[allocation.job, allocation.group].append(allocation.node_name)
    for (job, group), names in nodes.items():
        if len(names) > 1 and len(set(names)) == 1:
            message = f"All {len(names):,} allocations of the group {group} are on {names[0]}."
            yield CHECKS[ONE_NODE].finding(f"job {key_text(job)}", message)
