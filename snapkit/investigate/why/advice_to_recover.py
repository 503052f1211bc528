"""Chooses the `snapkit recover` that brings an object back from an earlier snapshot.

What was deleted is recovered, because that overwrites nothing. What others depend on, and what grants rights, is only
previewed: the change may have been right.
"""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import Job
from snapkit._internal.procedures import BRING_KEYS
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.urls import as_argument
from snapkit.analysis.access.task_reads import variables_read
from snapkit.analysis.actions import Action, object_name
from snapkit.analysis.health.desired_allocations import current_deployment
from snapkit.analysis.health.faults import Kind
from snapkit.archive.copy_marks import is_redacted
from snapkit.investigate.why.malicious_jobs import is_malicious, review_step
from snapkit.investigate.why.names import job_name
from snapkit.investigate.why.observations import Observation
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.restart_obstacles import missing_node
from snapkit.investigate.why.series import JobEdit, is_off
from snapkit.investigate.why.suspect_types import NextStep, Rank, SuspectChange
from snapkit.snapshot import Snapshot

MAX_LISTED = 4  # jobs or items in a sentence
CORRECT = "Unless the change was intended, register a corrected version of job"
#: The tables whose objects `snapkit recover` can bring back, apart from jobs -> who else depends on one.
_AFFECTED = {
    "variables": "every job that reads the variable",
    "namespaces": "every job in the namespace",
    "acl_policies": "every job and token that has the policy",
    "acl_roles": "every token that has the role",
    "acl_tokens": "everybody who has the token",
}
_ASKS = "The command shows the change, and asks before it writes:"
_PREVIEW = "Preview the recovery:"


def recovery_step(outage: Outage, suspects: Sequence[SuspectChange]) -> NextStep | None:
    """Return how to recover the object of the first suspect. None if no snapshot has it as it was before."""
    action = suspects[0].action
    source = _snapshot_before(outage, action)
    if source is None or action.table not in _AFFECTED:
        return None
    if is_redacted(source.archive.meta):
        return _use_original(source, action)
    if action.table == "variables":
        return _variable_step(outage, suspects, source)
    name = object_name(action, outage.series.tokens)
    verb = "deleted" if action.action == Verb.DELETED else "changed"
    text = (
        f"If {name} was {verb} by mistake, recover it from {source.meta.source}. "
        f"The recovery affects {_AFFECTED[action.table]}. {_PREVIEW}"
    )
    return NextStep(text, _dry_run_command(source, action))


def _snapshot_before(outage: Outage, action: Action) -> Snapshot | None:
    """Return the last snapshot before an action, if it has the object."""
    earlier = outage.series.snapshots[: outage.series.position(action)]
    return earlier[-1] if earlier and action.key in earlier[-1].records(action.table) else None


def _use_original(source: Snapshot, action: Action) -> NextStep:
    """Return a step without a command, which would write made-up values into the cluster."""
    problem = f"{source.meta.source} is a redacted copy, whose secrets are made up."
    return NextStep(f"{problem} To recover {_object_path(action.table, action.key)}, use the original backup.")


def _object_path(table: str, key: Sequence[str]) -> str:
    return f"{table}/{key_text(tuple(key))}"


def _recover(source: Snapshot, *arguments: str) -> tuple[str, ...]:
    file = as_argument(source.meta.source)
    return "snapkit", "recover", f"./{file}" if file.startswith("-") else file, *arguments


def _dry_run_command(source: Snapshot, action: Action) -> tuple[str, ...]:
    return _recover(source, _object_path(action.table, action.key), "--overwrite", "--dry-run")


# -- variables


def _variable_step(outage: Outage, suspects: Sequence[SuspectChange], source: Snapshot) -> NextStep:
    action = suspects[0].action
    name = f"variable {key_text(action.key)}"
    file = source.meta.source
    if outage.series.variables.needs_kms(source.records("variables").get(action.key)):
        return NextStep(
            f"{file} has the earlier value of {name}, but a KMS wraps the root key. To read the value, restore the "
            f"file into a separate server that has the `keyring` block, and no clients. {BRING_KEYS.reference}"
        )
    if not _can_decrypt(outage, source, action.key):
        text = f"{file} has the earlier value of {name}, but not the root key that decrypts it."
        return NextStep(f"{text} `snapkit recover` needs a copy of server/keystore as --keystore.")
    if action.key in outage.cluster.snapshot.records("variables"):
        readers = _other_readers(outage, action)
        text = f"If {name} was changed by mistake, recover it from {file}."
        affected = "No other running job refers to the variable."
        if readers:
            affected = f"The recovery affects {_AFFECTED['variables']}, including {listed(readers, MAX_LISTED)}."
        sentences = text, affected, _other_items(outage, source, action), _restart(outage), _PREVIEW
        return NextStep(" ".join(filter(None, sentences)), _dry_run_command(source, action))
    keys = [
        suspect.action.key for suspect in suspects if suspect.rank < Rank.WEAK and suspect.action.table == "variables"
    ]
    paths = _deleted_variables(outage, source, keys) or [_object_path("variables", action.key)]
    text = f"Unless {name} was deleted on purpose, recover it from {file}."
    if len(paths) > 1:
        text = f"Unless the {len(paths):,} variables were deleted on purpose, recover them from {file}."
    return NextStep(" ".join(filter(None, (text, _restart(outage), _ASKS))), _recover(source, *paths))


def _other_items(outage: Outage, source: Snapshot, action: Action) -> str:
    """Return a sentence if a recovery would undo more than the removal of items, else ""."""
    snapshots = source, outage.cluster.snapshot
    was, now = (outage.series.variables.items(each.records("variables").get(action.key)) or {} for each in snapshots)
    changed = [f'"{name}"' for name in sorted(now) if was.get(name) != now[name]]
    if not changed or was.keys() <= now.keys():
        return ""
    items = f"item {changed[0]}" if len(changed) == 1 else f"items {listed(changed, MAX_LISTED)}"
    return f"The recovery also undoes the change to the {items}. To keep it, put back only what is missing."


def _restart(outage: Outage) -> str:
    """Return how to start a service that Nomad has given up on, or "". The return of a variable does not do that."""
    waits = Kind.TEMPLATE in outage.now.kinds and outage.now.health.state != "failed"
    if outage.now.health.state not in ("failed", "degraded") or waits or outage.spec.is_batch:
        return ""
    deployment = current_deployment(outage.cluster, outage.spec)
    has_failed_deployment = deployment is not None and deployment.Status == "failed"
    if outage.now.kinds == {Kind.COLLECTED} and not has_failed_deployment:
        command = shell_line(outage.command("eval", flags=["-force-reschedule", "-detach"]))
        return f"Afterwards, start the job with `{command}`."
    return "Nomad may not retry, so afterwards register the job with any change, for example to its meta block."


def _can_decrypt(outage: Outage, source: Snapshot, key: tuple[str, ...]) -> bool:
    """Whether a snapshot has a variable and its key. Before Nomad 1.9, only the servers' keystores have the keys."""
    return outage.series.variables.items(source.records("variables").get(key)) is not None


def _deleted_variables(outage: Outage, source: Snapshot, keys: Sequence[tuple[str, ...]]) -> list[str]:
    """Return the paths of those of some variables that are gone, and that a snapshot can bring back."""
    existing = outage.cluster.snapshot.records("variables")
    deleted = [key for key in dict.fromkeys(keys) if key not in existing and _can_decrypt(outage, source, key)]
    return [_object_path("variables", key) for key in deleted]


def _other_readers(outage: Outage, variable: Action) -> list[str]:
    """Return the other jobs that read a variable."""
    readers = []
    for job in read(outage.cluster.snapshot, "jobs", Job):
        if job.key == outage.owner or job.ParentID or job.Stop:
            continue
        if any(reading.covers(variable.key) for reading in variables_read(job)):
            readers.append(f"job {job_name(job.key)}")
    return sorted(readers)


# -- jobs


def job_recovery_step(outage: Outage, cause: JobEdit) -> NextStep | None:
    """Return how to recover a job that was purged, as it was before a change. None if no snapshot has it."""
    earlier = outage.observations[: outage.series.position(cause.action)]
    running = [seen for seen in earlier if not is_off(seen.spec)]
    if not running:
        return None
    sources = {snapshot.meta.index or 0: snapshot for snapshot in reversed(outage.series.snapshots)}
    seen = next((each for each in reversed(running) if not is_malicious(sources[each.index], outage.key)), None)
    if seen is None:
        return review_step(outage)
    has_failed = seen.works is False or any(attempt.version <= seen.index for attempt in outage.failures)
    good = outage.last_good
    if has_failed and good is not None and not is_malicious(sources[good.index], outage.key):
        seen = good
    step = _recovery_from(outage, cause, seen, sources[seen.index], has_failed=has_failed)
    return step._replace(restores=outage.key)


def _recovery_from(
    outage: Outage, cause: JobEdit, seen: Observation, source: Snapshot, *, has_failed: bool
) -> NextStep:
    if is_redacted(source.archive.meta):
        return _use_original(source, cause.action)
    live, saved = outage.now.spec, seen.spec or outage.spec
    if live is not None and live.kind != saved.kind:
        return NextStep(
            f"{CORRECT} {outage.name}, or recover the job from {seen.source}. "
            f"Nomad can't change a {live.kind} into a {saved.kind}, so for a recovery the job must be purged first. "
            "That stops it, and can lose the data on its sticky disks."
        )
    doubt = _describe_other_losses(outage, seen.index, cause)
    if outage.now.spec is None:
        doubt = doubt or missing_node(outage, saved)
    if has_failed:
        doubt = f"Job {outage.name} did not fully work before it was purged, so a recovery may not repair it."
    if doubt:
        text = f"You can recover job {outage.name} from {seen.source}. {doubt} {_PREVIEW}"
        return NextStep(text, _dry_run_command(source, cause.action))
    path = _object_path("jobs", outage.key)
    if outage.now.spec is not None:
        text = f"{CORRECT} {outage.name}, or recover the job as it was before the purge. {_ASKS}"
        return NextStep(text, _recover(source, path, "--overwrite"))
    needs = _deleted_needs(outage, source, saved)
    text = f"Unless job {outage.name} was purged on purpose, recover it from {seen.source}."
    if cause.action.action == Verb.COLLECTED or cause.action.is_unclear:
        text = f"If job {outage.name} is still needed, recover it from {seen.source}."
    return NextStep(f"{text} The job comes back as it was in that snapshot. {_ASKS}", _recover(source, *needs, path))


def _describe_other_losses(outage: Outage, since: int, cause: JobEdit) -> str:
    """Return what a recovery from the snapshot with a Raft index would lose apart from the cause, or ""."""
    for edit in outage.edits:
        if edit.version <= since or edit.action == cause.action or edit.after is None:
            continue
        is_switch = all(change.path == "Stop" or change.path.endswith(".Enabled") for change in edit.action.changes)
        if edit.before is None or not is_switch:
            return f"Job {outage.name} has changed since the last snapshot in which it ran. A recovery undoes that too."
    if _has_lost_writes(outage, since):
        return f"Job {outage.name} was changed after the last snapshot in which it ran. No snapshot has that version."
    if cause.before is not None and cause.after is not None and outage.now.spec is not None:
        was, now = ({group.Name: group.Count for group in job.TaskGroups or ()} for job in (cause.before, cause.after))
        if was != now:
            return f"A recovery also brings back the counts that job {outage.name} had before the purge."
    return ""


def _has_lost_writes(outage: Outage, since: int) -> bool:
    """Whether a release or a scaling that may have been good left only its evaluation. A purge deletes the version."""
    known = {edit.version for edit in outage.edits} | {failure.version for failure in outage.failures}
    for evaluation in outage.cluster.evals_of.get(outage.key, ()):
        # `nomad job eval` has the same trigger as a registration, but writes no version.
        is_release = evaluation.TriggeredBy == "job-register" and evaluation.JobModifyIndex == evaluation.CreateIndex
        is_write = is_release or evaluation.TriggeredBy == "job-scaling"
        if is_write and evaluation.JobModifyIndex > since and evaluation.JobModifyIndex not in known:
            return True
    return False


def _deleted_needs(outage: Outage, source: Snapshot, job: Job) -> list[str]:
    """Return the paths of the namespace and the variables without which a job can't start, if they are gone too."""
    paths = []
    namespace = (job.Namespace,)
    if namespace in source.records("namespaces") and namespace not in outage.cluster.snapshot.records("namespaces"):
        paths.append(_object_path("namespaces", namespace))
    required = [reading.key for reading in variables_read(job) if reading.kind == "required"]
    return [*paths, *_deleted_variables(outage, source, required)]
