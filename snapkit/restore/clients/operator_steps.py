"""Lists what the operator has to do after a repair, in order, with as few restarts of agents as possible.

1. Stopped allocations that still have data are collected, with a copy of the data.
2. The nodes are restarted whose stopped allocations keep a job down, or block them. An unattended repair blocks no
   node, so its list also replaces the sticky jobs with static ports, one at a time, each with a restart.
3. CSI volumes are freed, which Nomad does only after that restart.
4. Deployments are ended last. Earlier, a new version would replace dead allocations in ways that the repair avoids.
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from urllib.parse import quote

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.model.responses import JobVersions
from snapkit._internal.model.scheduling import Deployment
from snapkit._internal.model.statuses import LONG_RUNNING_TYPES
from snapkit._internal.procedures import RESTART_AGENT
from snapkit.analysis.health.reverts import choose_revert
from snapkit.client.client import Client
from snapkit.client.typed_reads import find_as, list_nodes, parse_response
from snapkit.restore.clients.client_probe import accepts_allocations
from snapkit.restore.clients.dead_allocations import DeadAllocation, read_dead_allocations
from snapkit.restore.clients.displaced_ports import displacing_allocations, replace_displaced
from snapkit.restore.clients.job_watch_result import Allocation, OperatorStep, Workloads
from snapkit.restore.clients.restart_safety import live_traits
from snapkit.restore.messages import (
    SET_DIRECTORIES,
    STAYS_DOWN,
    STOPS_NEWER_TASKS,
    nomad_command,
    put_disk_command,
    save_disk_command,
    status_command,
)
from snapkit.restore.planning.deployments import COLLECTED, UnfinishedDeployment, collected_deployment, if_unfinished

COLLECT_FIRST = "First have the clients delete the directories of the batch jobs, with their files and logs:"


def operator_steps(
    client: Client,
    workloads: Workloads,
    left: Sequence[Allocation],
    restored_index: int,
    unproven: Collection[str] = (),
    *,
    hands_over: bool = False,
    in_place: Sequence[Allocation] = (),
) -> list[OperatorStep]:
    """Return the steps.

    Args:
        client: The live cluster.
        workloads: The latest status of the jobs.
        left: The dead allocations with sticky data that were not stopped.
        restored_index: Later Raft indexes are new writes.
        unproven: The IDs of the nodes that have accepted no probe, and so may run tasks that Nomad does not list.
        hands_over: Whether the next repair replaces `left`. Otherwise, the steps have the commands.
        in_place: The dead allocations that a restart of their agents starts, with their data.
    """
    deployments = []
    for job in workloads.down:
        if deployment := _unfinished_deployment(client, job, is_halted=job in workloads.halted):
            deployments.append(deployment)
    explained = {allocation.job for allocation in (*left, *workloads.leftovers)}
    explained.update(deployment.job for deployment in deployments)
    blocking = _blocking_allocations(workloads, explained)

    steps: list[OperatorStep] = []
    for stopped in read_dead_allocations(client, blocking):
        if not stopped.is_disposable:
            steps += _collect_with_copy(client, stopped)

    full = {dead.node for dead in left if dead.sign == "silent" or not accepts_allocations(client, dead.node)}
    names = {allocation.node: allocation.node_name for allocation in (*left, *in_place, *workloads.leftovers)}

    def restart(nodes: Collection[str]) -> Iterator[OperatorStep]:
        if nodes:
            yield restart_step([names[node] for node in nodes], is_first=any(node in unproven for node in nodes))

    blocked = {allocation.node for allocation in (*blocking, *in_place)}
    freed = {stopped.node for stopped in workloads.leftovers} & full
    opening = _open_nodes(client, [dead for dead in left if dead.node in full], restarted=freed)
    if hands_over:
        due = blocked | freed
        if due and not (left or in_place):  # This is the last round of restarts, so it can do the tidying up too.
            due |= _nodes_to_tidy(client, workloads).difference(unproven)
        steps += [*restart(due), *opening]
    else:
        steps += [*restart(freed), *_wait_for_reports([stopped for stopped in blocking if stopped.node in freed])]
        steps += [step for step in opening if step.command]
        for dead in left:
            steps += [_replace_sticky(dead), *restart([dead.node]), *_wait_for_reports([dead])]
        steps += restart(blocked - freed - {dead.node for dead in left})

    waiting = {dead.job for dead in left if hands_over}
    replacing = list(replace_displaced(workloads))
    ending = [_end_deployment(each, restored_index) for each in deployments if each.job not in waiting]
    if replacing or ending:  # The next repair waits by itself, but these commands come before it.
        sharing = [stopped for _, stopped in workloads.shared_ports()]
        steps += _wait_for_reports([*displacing_allocations(workloads), *sharing])
    return [*steps, *replacing, *_free_volumes(client, workloads.down), *ending]


def _blocking_allocations(workloads: Workloads, explained: set[JobKey]) -> list[Allocation]:
    """Return the stopped allocations that keep a job down, or a node from accepting allocations."""
    down = set(workloads.down)
    placed = Counter(allocation.job for allocation in workloads.allocations)
    if any(placed[job] < workloads.counts[job].desired for job in down - explained):
        return list(workloads.leftovers)  # Any of them may hold the resources that such a job waits for.
    colliding = {stopped for _, stopped in workloads.shared_ports()}
    colliding.update(workloads.overbooking, displacing_allocations(workloads))
    return [stopped for stopped in workloads.leftovers if stopped.job in down or stopped in colliding]


def _nodes_to_tidy(client: Client, workloads: Workloads) -> set[str]:
    """Return the IDs of the nodes on which a restart of the agent frees the stopped allocations, and starts nothing."""
    stopped = read_dead_allocations(client, workloads.leftovers)
    busy = {each.node for each in workloads.allocations if each.state != "running"}
    busy.update(each.allocation.node for each in stopped if not each.is_disposable)
    return {each.allocation.node for each in stopped} - busy


def restart_step(nodes: Iterable[str], *, is_first: bool, last: str = "") -> OperatorStep:
    """Return the step that restarts agents. `is_first`: one of them may not have acted on the restored state yet."""
    names = tuple(sorted(nodes, key=lambda name: (name == last, name)))
    # `drain_caveat()` has the step that this omits.
    instructions = RESTART_AGENT.instructions({"nodes": ", ".join(names)}, drains=False, several=len(names) > 1)
    text = " ".join(instruction.text for instruction in instructions)
    if is_first:
        text += f" This {STOPS_NEWER_TASKS}."
    return OperatorStep(text, restart_nodes=names, kind="restart agents")


def drain_caveat() -> OperatorStep:
    """Return what a list says once, before its first restart."""
    return OperatorStep(RESTART_AGENT.instructions()[0].text, kind="caveat")


def _free_volumes(client: Client, down: Iterable[JobKey]) -> Iterator[OperatorStep]:
    """Name the jobs that may wait for a CSI volume. snapkit sees neither what holds it, nor whether it still exists."""
    names = [key_text(job) for job in down if live_traits(client, job).has_csi_volume]
    if names:
        yield OperatorStep(
            f"If {listed(names, len(names))} stays down, a dead allocation may hold its CSI volume: see {STAYS_DOWN}"
        )


def _print_field_command(allocation: str, namespace: str, name: str) -> str:
    """Return the command that prints a field of an allocation. `allocation` is a word for the shell."""
    return f"{nomad_command('alloc status', namespace=namespace, t='{{.' + name + '}}')} {allocation}"


def _wait_for_reports(allocations: Sequence[Allocation]) -> Iterator[OperatorStep]:
    loops = []
    for allocation in allocations:
        status = _print_field_command(shlex.quote(allocation.id), allocation.job[0], "ClientStatus")
        loops.append(f"until {status} | grep -qxE 'complete|failed'; do sleep 1; done")
    if loops:
        yield OperatorStep("Wait until Nomad has noticed the restart.", " && ".join(loops))


def _collect_command(allocation: Allocation) -> str:
    path = f"/v1/client/allocation/{quote(allocation.id, safe='')}/gc?namespace={quote(allocation.job[0], safe='')}"
    return f"nomad operator api -X PUT {shlex.quote(path)} </dev/null"


def collect_commands(leftovers: Iterable[Allocation]) -> list[str]:
    """Return the commands for stopped batch allocations. No repair collects these, so a restart alone frees nothing."""
    batch = [each for each in leftovers if each.job_type not in LONG_RUNNING_TYPES and each.sign != "forgotten"]
    return [_collect_command(allocation) for allocation in batch]


def _replace_sticky(dead: Allocation) -> OperatorStep:
    namespace = dead.job[0]
    stop = nomad_command("alloc stop", dead.id, namespace=namespace, detach=True)
    successor = f'"$({_print_field_command(shlex.quote(dead.id), namespace, "NextAllocation")})"'
    wait = (
        f"until {_print_field_command(successor, namespace, 'ClientStatus')} 2>/dev/null | grep -qx running; do sleep "
        "1; done"
    )
    text = (
        f"Replace {key_text(dead.job)} on {dead.node_name}. The command waits until the replacement runs with the "
        "sticky data, and then deletes the old directory. If it does not end, do not go on: "
        f"see `{status_command(dead.job)}`."
    )
    return OperatorStep(text, f"{stop} && {wait} && {_collect_command(dead)}", job=dead.job)


def _open_nodes(client: Client, left: Sequence[Allocation], restarted: Collection[str]) -> Iterator[OperatorStep]:
    """Yield the steps for the sticky allocations whose nodes accept no replacement."""
    ineligible = {node.ID for node in list_nodes(client) if node.is_cordoned} if left else ()
    for dead in {dead.node: dead for dead in left}.values():
        if dead.node in ineligible:
            text = f"Make {dead.node_name} eligible. It has sticky data, which a replacement elsewhere would not get."
            yield OperatorStep(text, nomad_command("node eligibility", dead.node, enable=True))
        elif dead.node not in restarted:
            stop = nomad_command("alloc stop", dead.id, namespace=dead.job[0], detach=True)
            text = (
                f"{dead.node_name} has the sticky data of {key_text(dead.job)}, but is full or does not respond. "
                f"Fix that, or risk a replacement without the data: `{stop}`"
            )
            yield OperatorStep(text, job=dead.job)


def _collect_with_copy(client: Client, dead: DeadAllocation) -> Iterator[OperatorStep]:
    """Have a client forget a stopped allocation, but keep its data where the client finds it after a restart.

    Up to Nomad 1.9, the client reports the allocation as it collects it, and Nomad starts the replacement at once. So
    the node is ineligible until the data is back. One that was ineligible before stays so.
    """
    allocation = dead.allocation
    node = allocation.node_name
    text = f"On {node}, save the data of {key_text(allocation.job)}. {SET_DIRECTORIES}"
    yield OperatorStep(text, save_disk_command(allocation.id), node=node, job=allocation.job)

    is_cordoned = any(allocation.node == each.ID and each.is_cordoned for each in list_nodes(client))
    action = "delete the directory of the stopped allocation, with its logs"
    command = _collect_command(allocation)
    rest = "the next step before any `--resume`, which does not repeat it"
    if not is_cordoned:
        action = f"make {node} ineligible, and {action}"
        command = f"{nomad_command('node eligibility', allocation.node, disable=True)} && {command}"
        rest = "the next two steps before any `--resume`, which does not repeat them"
    risk = f"If {node} becomes eligible before its data is back, the job starts empty."
    yield OperatorStep(f"If that has worked, {action}. Do {rest}. {risk}", command)

    text = f"On {node}, put the data back. Keep the copy until the job has it."
    yield OperatorStep(text, put_disk_command(allocation.id, allocation.id), node=node)
    if not is_cordoned:
        enable = nomad_command("node eligibility", allocation.node, enable=True)
        yield OperatorStep(f"If that has worked, make {node} eligible again.", enable)


def _unfinished_deployment(client: Client, job: JobKey, *, is_halted: bool) -> UnfinishedDeployment | None:
    """Return the deployment that keeps a job down. `is_halted`: that of its version had failed in the snapshot."""
    namespace, name = job
    path = f"/v1/job/{quote(name, safe='')}"
    deployment = find_as(client, f"{path}/deployment", Deployment, namespace=namespace)
    if deployment is None and not is_halted:
        return None
    history = find_as(client, f"{path}/versions", JobVersions, namespace=namespace)
    if history is None or not history.Versions:
        return None
    versions = parse_response(client, f"{path}/versions", history.Versions, list[Job])
    current = max(versions, key=lambda version: version.Version)
    revert = choose_revert(history.Versions)
    unfinished = if_unfinished(deployment or Deployment(), current, versions, revert)
    if unfinished is not None and (unfinished.status != "running" or unfinished.needs_promotion):
        return unfinished
    # If the version is stable, another deployment of it may have succeeded since the snapshot.
    return collected_deployment(current, revert) if is_halted and not current.Stable else None


def _end_deployment(deployment: UnfinishedDeployment, restored_index: int) -> OperatorStep:
    name = key_text(deployment.job)
    if deployment.status == "running" and deployment.index > restored_index:  # such as that of a revert
        command = nomad_command("deployment promote", deployment.id, namespace=deployment.job[0], detach=True)
        return OperatorStep(f"When the canaries of {name} are healthy, promote them.", command, job=deployment.job)
    state = {"running": "waits for a promotion", "failed": "has failed"}.get(deployment.status, "is paused")
    problem = f"{state}, so Nomad does not complete the job"
    if deployment.status == COLLECTED:
        problem = "had failed in the snapshot, and the job still has that version"
    action, command = deployment.way_out
    text = f"The deployment of version {deployment.version} of {name} {problem}. {action}"
    return OperatorStep(text, command, job=deployment.job)
