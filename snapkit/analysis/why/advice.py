"""Chooses the next step. Its command writes only if it is exact, and harms no other job."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit.analysis.actions import Action
from snapkit.analysis.health.faults import WITHOUT_EVIDENCE, Fault, Kind
from snapkit.analysis.health.records import Job, decoded
from snapkit.analysis.why.outage import Outage
from snapkit.analysis.why.series import is_off
from snapkit.analysis.why.suspects import Rank, Step, Suspect
from snapkit.raftlog.verbs import Verb
from snapkit.report.text import key_text

_WITHOUT_NODE = (Kind.UNPLACED, Kind.NODE_LOST, Kind.PREEMPTED)
#: The tables whose objects `snapkit recover` can bring back.
_RECOVERABLE = ("jobs", "variables", "namespaces", "acl_policies", "acl_roles", "acl_tokens")
#: A fault -> where to look, if no change in Nomad explains it.
_OUTSIDE = {
    Kind.IMAGE: "Check that the registry has the image.",
    Kind.REGISTRY_AUTH: "Check the credentials for the registry, in the job and on the node.",
    Kind.REGISTRY_DOWN: "Check that the node can reach the registry.",
    Kind.VAULT: "Check the job's role, policy and secret in Vault.",
    Kind.TEMPLATE: "Check that the variables, services and keys in its template exist.",
    Kind.ARTIFACT: "Check that the node can download the artifact.",
    Kind.OUT_OF_MEMORY: "Increase its memory limit, or find out why its memory usage has grown.",
    Kind.EXITED_ZERO: "Run the task in the foreground, or give it a lifecycle block.",
    Kind.DRIVER: "Check the task's config, and the driver on its node.",
    Kind.SETUP: "Read the log of the Nomad client on its node.",
}


def next_step(outage: Outage, suspects: Sequence[Suspect]) -> Step:
    """Return what to do next. It has no text if there is nothing to do."""
    if outage.now.works and not suspects:
        return Step("")
    causes = [suspect for suspect in suspects if suspect.rank < Rank.LATE]
    fault = _fault(outage)
    namespace = f"-namespace={outage.spec.Namespace}"
    if fault.kind == Kind.AWAITS_PROMOTION:
        return Step("Promote the canary:", ("nomad", "deployment", "promote", namespace, fault.deployment))
    if fault.kind == Kind.HUNG_RUN:
        return Step("Read the logs of the run, and then stop it:", ("nomad", "job", "stop", namespace, "--", fault.job))
    if causes:
        return causes[0].step or _undo(outage, causes[0].action)
    if is_off(outage.now.spec):
        return Step("To run it, register it again with a count above 0.")
    for key, provided in outage.down_providers.items():
        sources = [seen.source for seen in outage.observations]
        text = f"{key_text(key)} provides {provided}, and is down. Find out why:"
        return Step(text, ("snapkit", "why", "--", key_text(key), *sources))
    return _investigate(outage, fault)


def _fault(outage: Outage) -> Fault:
    """Return the worst fault, from the last snapshot that still has its evidence."""
    faults = (fault for fault in outage.faults if fault.kind not in WITHOUT_EVIDENCE)
    kind = outage.failures[-1].fault if outage.failures else None
    return next(faults, Fault(kind or Kind.OTHER, ""))


def _investigate(outage: Outage, fault: Fault) -> Step:
    """Return where to look if no change explains a fault."""
    namespace = f"-namespace={outage.spec.Namespace}"
    has_alloc = fault.alloc in outage.evidence.allocs_by_id
    # An allocation can crash, and lose its node later. Another node would not help then.
    if outage.now.unplaced and not outage.now.kinds.isdisjoint(_WITHOUT_NODE):
        text = "Provide the missing node, capacity or volume, or change the job. To see the placement failures:"
        return Step(text, outage.command("status"))
    if fault.kind in _OUTSIDE:
        status = ("nomad", "alloc", "status", namespace, fault.alloc)
        return Step(f"{_OUTSIDE[fault.kind]} To see the events:", status) if has_alloc else Step(_OUTSIDE[fault.kind])
    if fault.started and has_alloc:
        subject = "its health check fails" if fault.kind in (Kind.CHECK_FAILED, Kind.UNHEALTHY) else "a process exits"
        command = ("nomad", "alloc", "logs", "-stderr", namespace, fault.alloc, *filter(None, [fault.task]))
        return Step(f"Snapshots can't tell why {subject}. Check its external dependencies and its logs:", command)
    if Kind.COLLECTED in outage.now.kinds and not outage.spec.is_batch:
        return Step(
            "Its allocations were garbage-collected with their logs. Reschedule it, and read the new logs:",
            outage.command("eval", flags=["-force-reschedule"]),
        )
    return Step("Check its current status:", outage.command("status"))


def _undo(outage: Outage, action: Action) -> Step:
    """Return how to undo an action."""
    if action.table == "nodes":
        return _undo_departure(outage, action)
    if action.table == "jobs" and outage.reverted and action.key == outage.owner:
        return Step("Nomad has already rolled the job back. Fix this change before the next deployment.")
    if action.table == "jobs" and (revert := _revert(outage, action)):
        return revert
    if action.table == "acl_policies" and action.action == Verb.CREATED:
        return Step("Fix the policy, or delete it:", ("nomad", "acl", "policy", "delete", "--", *action.key))
    earlier = outage.series.snapshots[: outage.series.position(action)]
    if action.table in _RECOVERABLE and earlier and action.key in earlier[-1].records(action.table):
        path = f"{action.table}/{key_text(action.key)}"
        command = ("snapkit", "recover", earlier[-1].meta.source, path, "--overwrite", "--dry-run")
        return Step("Undo this change. To preview the recovery from the snapshot before it:", command)
    return Step("Undo this change, or adapt the job to it.")


def _revert(outage: Outage, action: Action) -> Step | None:
    """Return the revert of a job to the last version before an action, if Nomad still has one."""
    before: Job | None = decoded(action.before or b"", Job)
    versions = outage.evidence.snapshot.records("job_versions")
    for key, record in versions.items() if before is not None else ():
        job: Job | None = decoded(record, Job) if key[:2] == action.key else None
        if before is not None and job is not None and job.version == before.version:
            command = ("nomad", "job", "revert", f"-namespace={job.Namespace}", "--", job.ID, str(job.Version))
            return Step("Fix this change, or revert the job to the version before it:", command)
    return None


def _undo_departure(outage: Outage, action: Action) -> Step:
    node = outage.evidence.nodes.get(action.key[0]) if action.key else None
    if node is None:
        return Step("Add a node like this one, or change the job's requirements.")
    if node.is_unreachable:
        return Step(f"Start the Nomad client on {node.Name}, or add a node like it.")
    command = (
        ("nomad", "node", "drain", "-disable") if node.is_draining else ("nomad", "node", "eligibility", "-enable")
    )
    return Step(f"Add a node like {node.Name}, or make it eligible again:", (*command, node.ID))
