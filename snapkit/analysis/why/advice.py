"""Writes the end of an answer: what was compared, what the snapshots can't tell, and the next step."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from itertools import groupby

from snapkit.analysis.actions import Action, time_text
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.records import Job, decoded
from snapkit.analysis.why.outage import Outage
from snapkit.analysis.why.series import JobEdit, is_off
from snapkit.analysis.why.suspects import Rank, Step, Suspect
from snapkit.raftlog.verbs import Verb
from snapkit.report.text import key_text, listed

NOTHING = "No cause was found in the job's versions, nodes, variables and services."
MAX_RANGES = 4  # of versions that are not listed
_WITHOUT_NODE = (Kind.UNPLACED, Kind.NODE_LOST, Kind.PREEMPTED)
_WITHOUT_EVIDENCE = (Kind.COLLECTED, Kind.NEVER_RAN)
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


def evidence(outage: Outage) -> str:
    """Return Nomad's evidence of the worst fault. After a garbage collection, an earlier snapshot has it."""
    for seen in () if is_off(outage.now.spec) else reversed(outage.since_good):
        reverts = [note for note in seen.health.notes if note.kind == Kind.ROLLED_BACK and seen is not outage.now]
        for fault in (*seen.health.faults, *reverts):
            if fault.kind not in _WITHOUT_EVIDENCE:
                return fault.detail if seen is outage.now else f"{fault.detail or fault.summary} (from {seen.source})"
    return ""


def notes(outage: Outage, suspects: Sequence[Suspect]) -> Iterator[str]:
    """Yield the lines after the changes."""
    now = outage.now
    yield from _history_notes(outage)
    if now.works and not suspects:
        down = [seen for seen in outage.observations if seen.works is False and seen.spec is not None]
        if down:
            yield f"It works now. To explain its last outage, use the snapshots up to {down[-1].source}."
        else:
            yield "As far as Nomad knows, it works. A snapshot has no results of health checks."
        return
    causes = [suspect for suspect in suspects if suspect.rank < Rank.LATE]
    if now.works is None and not outage.failures:
        yield "The last snapshot does not show whether it works."
    elif not now.works or outage.reverted:
        yield from _comparison(outage, suspects, is_explained=bool(causes))
    if any(snapshot.salvage is not None for snapshot in outage.series.snapshots):
        yield "A salvaged snapshot lacks records, so changes may be missing."
    if causes and _has_masked_values(outage, causes[0]):
        yield "Secret values are masked. To see them, add --reveal (in Python, reveal=True)."
    step = _next_step(outage, causes)
    yield f"Next step: {step.text}"
    if step.command:
        yield _command_line(step.command)


def _command_line(words: Sequence[str]) -> str:
    """Return a command for a shell. It keeps its `--` only if a name after it looks like an option."""
    names = words[words.index("--") + 1 :] if "--" in words else ()
    needs_separator = any(name.startswith("-") for name in names)
    return shlex.join(word for word in words if word != "--" or needs_separator)


def _has_masked_values(outage: Outage, suspect: Suspect) -> bool:
    action, mask = suspect.action, outage.evidence.snapshot.mask
    is_hidden = any(change.is_hidden(mask) for change in action.changes if change.path in suspect.fields)
    return not outage.series.reveal and (is_hidden or (action.table, action.action) == ("variables", Verb.CHANGED))


def _history_notes(outage: Outage) -> Iterator[str]:
    """Yield the restarts of a job, and the automatic reverts since the first snapshot."""
    health_notes = outage.now.health.notes
    yield from (note.detail or note.summary for note in health_notes)
    if len(outage.observations) > 1 and all(note.kind != Kind.ROLLED_BACK for note in health_notes):
        reverts = [edit for edit in outage.edits if edit.action.action == Verb.ROLLED_BACK]
        reverts = [edit for edit in reverts if edit.version > outage.observations[0].index]
        if reverts:
            yield f"Nomad rolled it back {reverts[-1].action.detail}."


# -- what was compared


def _comparison(outage: Outage, suspects: Sequence[Suspect], *, is_explained: bool) -> Iterator[str]:
    good = outage.last_good
    if is_off(outage.now.spec) and suspects:
        return
    if good is None and len(outage.observations) == 1:
        yield "A single snapshot has little history. Add one from a time when the job worked."
    elif good is None:
        yield "No snapshot shows it working. If it ever did, add a snapshot from that time."
    elif not is_explained:
        yield NOTHING
    if good is None:
        return
    yield from _versions_ruled_out(outage, suspects, is_explained=is_explained)
    if not is_explained:
        yield from _nodes_ruled_out(outage)
    stops = []
    for seen in outage.since_good:
        stops += [time for time in seen.stops if time > good.time]
    if stops and not outage.reverted and all(each.rank != Rank.TRIGGER for each in suspects):
        yield f"Trigger: somebody stopped an allocation of it at {time_text(min(stops), min(stops))} UTC."


def _versions_ruled_out(outage: Outage, suspects: Sequence[Suspect], *, is_explained: bool) -> Iterator[str]:
    """Yield one line for the versions since the job last worked that are no row."""
    listed_actions = {suspect.action for suspect in suspects}
    good_index = outage.last_good.index if outage.last_good else 0
    failed_version = outage.failures[0].version if outage.failures else 2**64

    def reason(edit: JobEdit) -> str:
        if edit.action in listed_actions:
            return ""
        if edit.version <= outage.deployed_version:
            return "passed the deployment" if outage.stable_versions else "worked"
        if edit.version > failed_version or outage.is_late(edit.action):
            return "after the first failure"
        return "routine, or unrelated to the fault"

    edits = [edit for edit in outage.edits if edit.version > good_index and edit.action.action != Verb.ROLLED_BACK]
    parts = [f"{_version_range(list(same))} ({text})" for text, same in groupby(edits, reason) if text]
    if parts:
        yield f"Other job versions: {listed(parts, MAX_RANGES)}."
    elif not is_explained and not edits:
        yield f"The job is unchanged: version {outage.spec.Version} worked before."


def _version_range(edits: Sequence[JobEdit]) -> str:
    first, last = ((edit.after or Job()).Version for edit in (edits[0], edits[-1]))
    return f"version {first}" if first == last else f"versions {first} to {last}"


def _nodes_ruled_out(outage: Outage) -> Iterator[str]:
    if not outage.failures or (node := outage.node_history.node(outage.failures[0].node)) is None:
        return
    if any(each.node == node.ID for each in outage.successes):
        yield f"It first failed on {node.Name}, where it had run successfully before."
    elif outage.successes:
        yield (
            f"It first failed on {node.Name}. No snapshot shows it working there. Snapshots do not contain a node's "
            "files, so compare this node with the earlier ones."
        )


# -- the next step


def _next_step(outage: Outage, causes: Sequence[Suspect]) -> Step:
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
    faults = (fault for fault in outage.faults if fault.kind not in _WITHOUT_EVIDENCE)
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
