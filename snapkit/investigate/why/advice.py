"""Chooses the next step. Its command writes only if it is exact, and harms no other job.

`job_repairs.py` undoes the change of a job, and `recoveries.py` that of an object which an earlier snapshot has.
"""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.display.text import key_text
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.investigate.why.fault_facts import facts_of
from snapkit.investigate.why.job_repairs import job_step
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.recoveries import recovery_step
from snapkit.investigate.why.series import is_off
from snapkit.investigate.why.suspects import NextStep, Rank, SuspectChange


def next_step(outage: Outage, suspects: Sequence[SuspectChange]) -> NextStep:
    """Return what to do next. It has no text if there is nothing to do."""
    if outage.now.works and not suspects:
        return NextStep("")
    fault = _fault(outage)
    if fault.kind == Kind.AWAITS_PROMOTION:
        return NextStep("Promote the canary:", ("nomad", "deployment", "promote", _namespace(outage), fault.deployment))
    if fault.kind == Kind.HUNG_RUN:
        return _investigate(outage, fault)
    # Nobody should undo a restore for one job.
    if suspects and suspects[0].rank < Rank.LATE and suspects[0].action.action != Verb.RESTORED:
        return suspects[0].step or _undo(outage, suspects)
    if is_off(outage.now.spec):
        return NextStep("To run it, register it again with a count above 0.")
    for key, provided in outage.down_providers.items():
        sources = [seen.source for seen in outage.observations]
        text = f"{key_text(key)} provides {provided}, and is down. Find out why:"
        return NextStep(text, ("snapkit", "why", "--", key_text(key), *sources))
    return _investigate(outage, fault)


def _namespace(outage: Outage) -> str:
    return f"-namespace={outage.spec.Namespace}"


# -- without a cause


def _fault(outage: Outage) -> Fault:
    """Return the worst fault, from the last snapshot that still has its evidence."""
    faults = (fault for fault in outage.faults if facts_of(fault.kind).has_evidence)
    kind = outage.failures[-1].fault if outage.failures else None
    return next(faults, Fault(kind or Kind.OTHER, ""))


def _investigate(outage: Outage, fault: Fault) -> NextStep:
    """Return where to look if no change explains a fault."""
    namespace = _namespace(outage)
    facts = facts_of(fault.kind)
    has_alloc = fault.alloc in outage.evidence.allocs_by_id
    # An allocation can crash, and lose its node later. Another node would not help then.
    if outage.now.unplaced and any(facts_of(kind).lacks_node for kind in outage.now.kinds):
        text = "Provide the missing node, capacity or volume, or change the job. To see the placement failures:"
        return NextStep(text, outage.command("status"))
    if fault.kind == Kind.VOLUME_CLAIMED:
        # A snapshot can't prove that the other process has ended, and two writers can corrupt the volume.
        text = "Make sure that the other allocation has ended. Then detach the volume from its node. To see the claims:"
        return NextStep(text, ("nomad", "volume", "status", "-type=csi", namespace, "--", fault.volume))
    if facts.outside_advice:
        if not has_alloc:
            return NextStep(facts.outside_advice)
        status = ("nomad", "alloc", "status", namespace, fault.alloc)
        return NextStep(f"{facts.outside_advice} To see the events:", status)
    if outage.stalled is not None:
        node = outage.evidence.nodes.get(outage.stalled.node)
        client = node.Name if node is not None else "its node"
        text = f"It has not started. If that lasts, read the log of the Nomad client on {client}. To see the events:"
        return NextStep(text, ("nomad", "alloc", "status", namespace, outage.stalled.alloc))
    if fault.started and has_alloc:
        return NextStep(facts.logs_advice, _logs_command(outage, fault))
    if Kind.COLLECTED in outage.now.kinds and not outage.spec.is_batch:
        return NextStep(
            "Its allocations were garbage-collected with their logs. Reschedule it, and read the new logs:",
            outage.command("eval", flags=["-force-reschedule"]),
        )
    return NextStep("Check its current status:", outage.command("status"))


def _logs_command(outage: Outage, fault: Fault) -> tuple[str, ...]:
    """Return the command that prints the logs of a fault. Nomad needs a task's name if the group has several."""
    alloc = outage.evidence.allocs_by_id[fault.alloc]
    main_tasks = [name for name in alloc.tasks if name not in alloc.hooks]
    tasks = [fault.task] if fault.task else main_tasks[:1]
    return "nomad", "alloc", "logs", "-stderr", _namespace(outage), "--", alloc.ID, *tasks


# -- with a cause


def _undo(outage: Outage, suspects: Sequence[SuspectChange]) -> NextStep:
    """Return how to undo the first suspect."""
    action = suspects[0].action
    if action.table == "nodes":
        return _undo_departure(outage, action)
    if action.table == "acl_policies" and action.action == Verb.CREATED:
        text = "Fix the policy, or delete it. That affects every job and token that has it. To see it:"
        return NextStep(text, ("nomad", "acl", "policy", "info", "--", *action.key))
    if action.table in ("csi_volumes", "host_volumes") and action.action == Verb.DELETED:
        return NextStep("Create or register the volume again, or change the job. A snapshot does not have its data.")
    step = job_step(outage, suspects) if action.table == "jobs" else recovery_step(outage, suspects)
    return step or NextStep("Undo this change, or adapt the job to it.")


def _undo_departure(outage: Outage, action: Action) -> NextStep:
    node = outage.evidence.nodes.get(action.key[0]) if action.key else None
    if node is None:
        return NextStep("Add a node like this one, or change the job's requirements.")
    if node.is_unreachable:
        return NextStep(f"Start the Nomad client on {node.Name}, or add a node like it.")
    command = (
        ("nomad", "node", "drain", "-disable") if node.is_draining else ("nomad", "node", "eligibility", "-enable")
    )
    return NextStep(f"Add a node like {node.Name}, or make it eligible again:", (*command, node.ID))
