"""Explains a job that a constraint binds to one node, after that node has left the cluster.

Replacing nodes is routine, and no new node gets the ID of an old one. So the job has to change, and not a node.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from snapkit._internal.model.jobs import Job
from snapkit._internal.model.nodes import Node
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.health.constraints import Constraint, constraints_of
from snapkit.investigate.why.advice_to_revert_job import job_step
from snapkit.investigate.why.job_fields import paths_in
from snapkit.investigate.why.names import job_name, version_name
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.series import JobEdit
from snapkit.investigate.why.suspect_types import NextStep, Rank, SuspectChange


def broken_pin(outage: Outage) -> Constraint | None:
    """Return a constraint that binds the job, or its waiting run, to a node that the cluster does not have."""
    job = outage.now.subject if outage.now.unplaced else outage.now.spec
    for pin in _pinning_constraints(job or Job(), outage.now.unplaced):
        fitting = filter(pin.fits, outage.cluster.nodes.values())
        if all(_is_retired(outage, node) for node in fitting):
            return pin
    return None


def _is_retired(outage: Outage, node: Node) -> bool:
    """Whether a node was closed, shut down and replaced. Nomad still lists it for a day."""
    return node.is_terminal and node.is_cordoned and node.ID in outage.node_history.replacements


def _pinning_constraints(job: Job, groups: Collection[str] = ()) -> list[Constraint]:
    """Return the constraints that bind some task groups to one node. Default: all groups."""
    constraints = []
    for group in job.TaskGroups or ():
        if group.Count > 0 and (group.Name in groups or not groups):
            constraints += constraints_of(job, group)
    return [each for each in constraints if each.operand in ("=", "==", "is") and "unique." in each.attribute]


def _pinning_edit(outage: Outage, pin: Constraint) -> JobEdit | None:
    return outage.introduced(lambda job: pin in _pinning_constraints(job))


def pin_suspects(outage: Outage) -> list[SuspectChange]:
    """Return the version that bound the job to a node, and the departure of that node. Empty if no such node left."""
    pin = broken_pin(outage) if outage.now.unplaced else None
    if pin is None:
        return []
    history = outage.node_history
    node = next(filter(pin.fits, (*history.current.values(), *history.removed.values())), None)
    departure = None if node is None else history.departure(node.ID)
    if node is None or departure is None:
        return []
    link = f"The constraint {pin} binds job {outage.name} to node {node.Name}."
    edit = _pinning_edit(outage, pin)
    if edit is None and outage.is_late(departure):
        return []  # the job was already waiting for another reason
    if edit is None:
        reason = f"a constraint binds it to node {node.Name}, which is gone"
        return [SuspectChange(departure, Rank.PROVEN, [link], reason=reason)]
    reason = f"{version_name(edit.action)} bound it to node {node.Name}, which is gone"
    cause = SuspectChange(edit.action, Rank.PROVEN, [link], paths_in(edit.action.changes, "Constraints"), reason=reason)
    if departure.latest_index < edit.version:
        return [cause]
    return [cause, SuspectChange(departure, Rank.TRIGGER, [f"Only node {node.Name} met the constraint."])]


def pins_to_unavailable_nodes(outage: Outage) -> Iterator[str]:
    """Yield a note if the job waits for the one node that it is bound to, and that may come back."""
    if not outage.now.unplaced or broken_pin(outage):
        return
    for pin in _pinning_constraints(outage.now.subject or Job(), outage.now.unplaced):
        for node in filter(pin.fits, outage.cluster.nodes.values()):
            if not node.is_ready:
                fact = f"A constraint binds job {outage.name} to node {node.Name}."
                yield f"{fact} Remove the constraint if the node is gone."
                return


def pin_step(outage: Outage, pin: Constraint) -> NextStep:
    """Return the step that removes a constraint from the job, and stops the run that keeps it."""
    owner = outage if outage.key == outage.owner else Outage(outage.series, outage.owner)
    constraint = mask_credentials(str(pin), outage.series.mask, free_text=True)
    sentences = [f"The current version of job {owner.name} no longer has the constraint {constraint}."]
    commands = []
    if pin in _pinning_constraints(owner.spec):
        sentences = [f"Remove or correct the constraint {constraint} in job {owner.name}, and register the job."]
        if revert := _revert(owner, pin):
            sentences.append(f"Or revert the job to version {revert[-1]}, which also undoes all other changes since.")
            commands.append(revert)
    run = outage.now.subject
    if run is not None and run.Dispatched and outage.now.unplaced:  # a stop would lead to the loss of its payload
        sentences.append(f"The run {job_name(run.key)} keeps the constraint, so dispatch the job again.")
    elif run is not None and run.ParentID and outage.now.unplaced:
        stop = f"the run {job_name(run.key)}, which keeps the constraint and would wait forever."
        if any(alloc.is_live for alloc in outage.cluster.allocs_of.get(run.key, ())):
            sentences.append(f"When its other allocations have finished, stop {stop}")
        else:
            sentences.append(f"Stop {stop}")
            commands.insert(0, outage.command("stop", flags=["-detach"]))
    first, *others = commands or [()]
    return NextStep(" ".join(sentences), first, tuple(others))


def _revert(owner: Outage, pin: Constraint) -> tuple[str, ...]:
    """Return the command that reverts a job to the version before a pin. Empty if that would undo a later release."""
    edit = _pinning_edit(owner, pin)
    if edit is None or edit.before is None or _pinning_constraints(edit.before):
        return ()
    step = job_step(owner, [SuspectChange(edit.action, Rank.PROVEN, [])])
    command = () if step is None else step.command
    is_exact = command[:3] == ("nomad", "job", "revert") and command[-1] == str(edit.before.Version)
    return command if is_exact else ()
