"""Describes what is wrong with a job, from what Nomad recorded."""

from __future__ import annotations

from snapkit.analysis.health.faults import Fault, Kind
from snapkit.investigate.why.fault_facts import facts_of
from snapkit.investigate.why.observations import Observation
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.series import is_off


def evidence(outage: Outage) -> str:
    """Return Nomad's evidence of the worst fault. After a garbage collection, an earlier snapshot has it."""
    seen, fault = recorded_fault(outage)
    if seen is outage.now:
        return fault.detail
    return f"{fault.detail or fault.summary} (from {seen.source})"


def symptom_lines(outage: Outage) -> list[str]:
    """Return the reason for the job's state in sentences, and the evidence that only an earlier snapshot has."""
    now = outage.now
    reason = now.health.why
    if now.spec is None or (now.spec.Stop and any(fault.summary == reason for fault in now.health.faults)):
        return []  # the answer says that the job is gone or stopped
    seen, fault = recorded_fault(outage)
    lines = list(now.health.description)
    if seen is not now:
        lines += [f"The following is from {seen.source}, which still has the details.", *fault.sentences]
    return lines


def first_symptom(outage: Outage) -> str:
    """Return the reason in the first snapshot of the outage, if its fault is not among the present symptoms."""
    _, recorded = recorded_fault(outage)
    shown = {fault.summary for fault in (recorded, *outage.now.health.faults)}
    health = outage.first_bad.health
    telling = [fault for fault in health.faults if facts_of(fault.kind).has_evidence]
    return health.why if telling and telling[0].summary not in shown else ""


def recorded_fault(outage: Outage) -> tuple[Observation, Fault]:
    """Return the last snapshot with evidence of a fault, and that fault. Without evidence, the fault has no text."""
    for seen in () if is_off(outage.now.spec) else reversed(outage.since_good):
        reverts = [note for note in seen.health.notes if note.kind == Kind.ROLLED_BACK and seen is not outage.now]
        for fault in (*seen.health.faults, *reverts):
            if facts_of(fault.kind).has_evidence:
                return seen, fault
    return outage.now, Fault(Kind.OTHER, "")
