"""Works out what is left to the operator after a repair, in order, with as few restarts of agents as possible.

1. Leftovers that still have data are collected, with a copy of the data.
2. A node that accepts no allocation is restarted before a sticky job is replaced on it.
3. Sticky jobs are replaced, strictly one at a time: until its agent is restarted, the shared port blocks the node, and
   the next replacement would start empty.
4. The other nodes are restarted whose leftovers keep a job down.
5. Deployments are ended last. Earlier, a new version would replace the ghosts in ways that the steps above avoid.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.report.text import key_text, listed
from snapkit.restore.clients.client_probe import accepts_allocations
from snapkit.restore.clients.ghosts import Ghost, read_ghosts
from snapkit.restore.clients.job_goals import JobKey
from snapkit.restore.clients.workloads import Allocation, OperatorStep, Workloads
from snapkit.restore.planning.deployments import UnfinishedDeployment, if_unfinished
from snapkit.restore.wording import node_path, nomad_command


def operator_steps(
    client: Client, workloads: Workloads, left: Sequence[Allocation], restored_index: int
) -> list[OperatorStep]:
    """Return the steps. `left` has the sticky ghosts that were not stopped. Later Raft indexes are new writes."""
    deployments = list(filter(None, (_unfinished_deployment(client, job) for job in workloads.down)))
    explained = {each.job for each in (*left, *workloads.leftovers)} | {each.job for each in deployments}
    blocking = _blocking_leftovers(workloads, explained)
    steps: list[OperatorStep] = []
    for leftover in read_ghosts(client, blocking):
        if not leftover.is_disposable:
            steps += _collect_with_copy(leftover)

    names = {each.node: each.node_name for each in (*left, *blocking)}
    full = {ghost.node for ghost in left if not accepts_allocations(client, ghost.node)}
    restarted = {leftover.node for leftover in workloads.leftovers} & full
    if restarted:
        steps.append(restart_step([names[node] for node in restarted]))
        steps.append(_wait_for_reports([each for each in blocking if each.node in restarted]))
    steps += _make_eligible(client, full)
    for ghost in left:
        steps += _replace_sticky(ghost)
        restarted.add(ghost.node)

    if remaining := {leftover.node for leftover in blocking} - restarted:
        steps.append(restart_step([names[node] for node in remaining]))
    for deployment in deployments:
        steps.append(_end_deployment(deployment, restored_index))
    return [step for step in steps if step.text]


def _blocking_leftovers(workloads: Workloads, explained: set[JobKey]) -> list[Allocation]:
    """Return the leftovers that keep a job down, or a node from accepting allocations."""
    down = set(workloads.down)
    placed = dict.fromkeys(down, 0)
    for allocation in workloads.allocations:
        if allocation.job in down:
            placed[allocation.job] += 1
    if any(placed[job] < workloads.counts[job].desired for job in down - explained):
        return list(workloads.leftovers)  # Any of them may hold the resources that such a job waits for.
    colliding = {leftover for _, leftover in workloads.shared_ports()}
    colliding.update(workloads.overbooking)
    return [leftover for leftover in workloads.leftovers if leftover.job in down or leftover in colliding]


def restart_step(nodes: Sequence[str]) -> OperatorStep:
    names = tuple(sorted(nodes))
    text = f"Restart the Nomad agent of {listed(names, len(names))}. Running tasks keep running."
    return OperatorStep(text, restart_nodes=names)


def _field(allocation: str, namespace: str, name: str) -> str:
    """Return the command that prints a field of an allocation. `allocation` is a word for the shell."""
    return f"{nomad_command('alloc status', namespace=namespace, t='{{.' + name + '}}')} {allocation}"


def _wait_for_reports(allocations: Sequence[Allocation]) -> OperatorStep:
    loops = []
    for allocation in allocations:
        status = _field(shlex.quote(allocation.id), allocation.job[0], "ClientStatus")
        loops.append(f"until {status} | grep -qxE 'complete|failed'; do sleep 1; done")
    if not loops:
        return OperatorStep("")
    return OperatorStep("Wait until Nomad has noticed the restart.", " && ".join(loops))


def _collect_command(allocation: Allocation) -> str:
    path = f"/v1/client/allocation/{quote(allocation.id, safe='')}/gc?namespace={quote(allocation.job[0], safe='')}"
    return f"nomad operator api -X PUT {shlex.quote(path)} </dev/null"


def _replace_sticky(ghost: Allocation) -> Iterator[OperatorStep]:
    namespace = ghost.job[0]
    stop = nomad_command("alloc stop", ghost.id, namespace=namespace, detach=True)
    successor = f'"$({_field(shlex.quote(ghost.id), namespace, "NextAllocation")})"'
    wait = f"until {_field(successor, namespace, 'ClientStatus')} 2>/dev/null | grep -qx running; do sleep 1; done"
    text = (
        f"Replace {key_text(ghost.job)} on {ghost.node_name}. The command waits until the replacement runs with the "
        "sticky data, and then deletes the old directory. If it does not end, do not go on: see `nomad job status`."
    )
    yield OperatorStep(text, f"{stop} && {wait} && {_collect_command(ghost)}", job=ghost.job)
    yield restart_step([ghost.node_name])
    yield _wait_for_reports([ghost])


def _make_eligible(client: Client, nodes: set[str]) -> Iterator[OperatorStep]:
    for node in client.nodes() if nodes else ():
        if node["ID"] in nodes and node["SchedulingEligibility"] != "eligible":
            text = f"Make {node['Name']} eligible. It has sticky data, which a replacement elsewhere would not get."
            yield OperatorStep(text, nomad_command("node eligibility", node["ID"], enable=True))


def _collect_with_copy(ghost: Ghost) -> Iterator[OperatorStep]:
    """Have a client forget a leftover without a loss. After its restart, it finds the data where it was."""
    allocation = ghost.allocation
    node = allocation.node_name
    data = node_path(allocation.id, "alloc/data")
    saved = f'"${{SAVE_DIR:?}}"/{shlex.quote(allocation.id)}'
    text = (
        f"On {node}, copy the data of {key_text(allocation.job)}. Set DATA_DIR to the agent's data_dir, and SAVE_DIR "
        "to a directory outside it."
    )
    yield OperatorStep(text, f"cp -a {data} {saved}", node=node, job=allocation.job)
    yield OperatorStep("Delete the directory of the stopped allocation, with its logs.", _collect_command(allocation))
    text = f"On {node}, put the data back. Keep the copy until the job has it."
    yield OperatorStep(text, f"mkdir -p {data} && cp -a {saved}/. {data}", node=node)


def _unfinished_deployment(client: Client, job: JobKey) -> UnfinishedDeployment | None:
    namespace, name = job
    path = f"/v1/job/{quote(name, safe='')}"
    deployment = client.find(f"{path}/deployment", namespace=namespace)
    if deployment is None or not deployment.value:
        return None
    history = client.find(f"{path}/versions", namespace=namespace)
    if history is None:
        return None
    versions = history.value["Versions"]
    unfinished = if_unfinished(deployment.value, max(versions, key=lambda each: each["Version"]), versions)
    is_progressing = unfinished is not None and unfinished.status == "running" and not unfinished.has_canaries
    return None if is_progressing else unfinished


def _end_deployment(deployment: UnfinishedDeployment, restored_index: int) -> OperatorStep:
    name = key_text(deployment.job)
    if deployment.status == "running" and deployment.index > restored_index:  # such as that of a revert
        command = nomad_command("deployment promote", deployment.id, namespace=deployment.job[0], detach=True)
        return OperatorStep(f"When the canaries of {name} are healthy, promote them.", command, job=deployment.job)
    state = {"running": "waits for a promotion", "failed": "has failed"}.get(deployment.status, "is paused")
    problem = f"The deployment of version {deployment.version} of {name} {state}, so Nomad does not complete the job."
    if not deployment.command:
        return OperatorStep(f"{problem} It has no stable version. Run a job file that works.", job=deployment.job)
    action = "Resume it." if deployment.stable_version is None else f"Go back to version {deployment.stable_version}."
    return OperatorStep(f"{problem} {action}", deployment.command, job=deployment.job)
