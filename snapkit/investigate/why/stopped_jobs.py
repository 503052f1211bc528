"""Finds the changes by which somebody stopped a job, drained its node, scaled it to zero, or changed its schedule."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import takewhile

from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job
from snapkit._internal.model.namespaces import Namespace, NamespaceCapabilities
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.time_units import MINUTE, SECOND
from snapkit.analysis.access.task_reads import tasks_of
from snapkit.analysis.actions import Action, author_phrase
from snapkit.analysis.health.drains import was_moved_by_drain
from snapkit.analysis.health.faults import Kind
from snapkit.investigate.why.job_fields import is_in
from snapkit.investigate.why.names import job_name, version_name
from snapkit.investigate.why.outage import SKEW, Outage
from snapkit.investigate.why.series import is_off
from snapkit.investigate.why.suspect_types import NextStep, Rank, SuspectChange


def stops(outage: Outage) -> list[SuspectChange]:
    """Return the action since which a job has been off, the one that deleted it, and what keeps it from returning."""
    edits = list(takewhile(lambda edit: is_off(edit.after), reversed(outage.series.edits(outage.key))))
    if not edits or edits[-1].is_first:
        return []
    stop = SuspectChange(edits[-1].action, Rank.PROVEN, _clues_to_stop(outage, edits[-1].action))
    purges = [stop._replace(action=edit.action) for edit in edits[:-1] if edit.action.action == Verb.PURGED]
    for action in reversed(outage.actions("namespaces", (outage.spec.Namespace,))):
        banned = _forbidden_setting(action.after, outage.spec)
        if not banned:
            break
        if action.before is None or not _forbidden_setting(action.before, outage.spec):
            link = f"Nomad refuses to register job {outage.name} again, because the job uses {banned}."
            reason = f"namespace {outage.spec.Namespace} forbids {banned}"
            ban = SuspectChange(action, Rank.FITS, [link]).because(reason)
            if action.latest_index > stop.action.latest_index:
                return [stop, *purges, ban.at_best(Rank.LATE)]
            # A pipeline that stops a job before it runs the new version leaves the job stopped.
            return [ban, stop._replace(rank=Rank.TRIGGER)]
    return [stop, *purges]


def _clues_to_stop(outage: Outage, stop: Action) -> list[str]:
    """Name a release of a run's parent just before the run was stopped, as a clue to the author."""
    if not outage.spec.ParentID:
        return []
    for edit in reversed(outage.series.edits(outage.owner)):
        release = edit.action
        if release.action != Verb.REGISTERED or edit.version < outage.spec.CreateIndex:
            continue
        if stop.time and release.time and 0 <= stop.time - release.time < MINUTE:
            seconds = max(round((stop.time - release.time) / SECOND), 1)
            author = author_phrase(release, outage.series.tokens)
            return [f"The run's parent, job {job_name(outage.owner)}, was registered {seconds} s earlier {author}."]
    return []


def _forbidden_setting(record: bytes | None, job: Job) -> str:
    """Return a driver or network mode of a job that a namespace forbids, or "".

    Source: nomad/job_endpoint_validators.go in Nomad.
    """
    namespace = decoded(record or b"", Namespace) or Namespace()
    rules = namespace.Capabilities or NamespaceCapabilities()
    for _, task in tasks_of(job):
        if not _is_allowed(task.Driver, rules.EnabledTaskDrivers, rules.DisabledTaskDrivers):
            return f"the driver {task.Driver}"
    for group in job.TaskGroups or ():
        for mode in (network.Mode or "host" for network in group.networks):
            if not _is_allowed(mode, rules.EnabledNetworkModes, rules.DisabledNetworkModes):
                return f"the network mode {mode}"
    return ""


def _is_allowed(name: str, enabled: list[str] | None, disabled: list[str] | None) -> bool:
    return (not enabled or name in enabled) and name not in (disabled or ())


def drains_of_batch_job(outage: Outage) -> Iterator[SuspectChange]:
    """Yield the drains that ended a batch job before it had finished. The return of the node changes nothing."""
    history = outage.node_history
    for fault in outage.now.health.faults:
        alloc = outage.cluster.allocs_by_id.get(fault.alloc)
        if fault.kind != Kind.STOPPED or alloc is None or not was_moved_by_drain(outage.cluster, alloc):
            continue
        evacuations = history.evacuations(alloc.NodeID, since=alloc.CreateIndex)
        drains = [each for each in evacuations if each.action == Verb.DRAINED]
        in_time = [each for each in drains if (each.time or 0) <= alloc.ModifyTime + SKEW]
        for drain in in_time[-1:]:
            link = f"Job {outage.name} was still running on node {history.name(alloc.NodeID)} when the drain ended it."
            yield SuspectChange(drain, Rank.PROVEN, [link], step=_rerun_step(outage))


def _rerun_step(outage: Outage) -> NextStep:
    """Return how to repeat a batch job that a drain has ended."""
    run = outage.now.subject or outage.spec
    fact = f"Nomad will not run job {job_name(run.key)} again by itself, even when the node is back."
    if run.Dispatched:
        text = f"{fact} If the work is safe to repeat, dispatch the job again. This shows the metadata and the payload:"
        return NextStep(text, outage.command("inspect"))
    if run.ParentID:
        command = "nomad", "job", "periodic", "force", "-detach", f"-namespace={run.Namespace}", "--", run.ParentID
        return NextStep(
            f"{fact} If the work is safe to repeat, and can't wait for the schedule, launch a run:", command
        )
    # Nomad 1.11.3 runs it again after any evaluation. Nomad 1.4.9, 1.9.7 and 2.0.5 need a new version.
    return NextStep(
        f"{fact} If the work is safe to repeat, register the job with any change, for example to its meta block. "
        "The unchanged job file may start nothing."
    )


def stopped_groups(outage: Outage) -> Iterator[SuspectChange]:
    """Yield the changes in the series that scaled one of several task groups to zero."""
    for group in outage.spec.TaskGroups or ():
        edit = outage.introduced(partial(_has_no_allocations, group.Name)) if group.Count == 0 else None
        if edit is not None and 0 < outage.baseline < edit.version:
            reason = f"group {group.Name} of job {outage.name} was scaled to 0"
            yield SuspectChange(edit.action, Rank.FITS, []).because(reason)


def _has_no_allocations(name: str, job: Job) -> bool:
    group = job.group(name)
    return group is None or group.Count == 0


def new_schedules(outage: Outage) -> Iterator[SuspectChange]:
    """Yield the change of a job's schedule or parameters, if it has not been launched since."""
    if not outage.spec.is_parent or not outage.baseline:
        return
    launches = [seen.subject.CreateIndex for seen in outage.observations if seen.subject is not None]
    since = max([outage.baseline, *launches])
    for edit in reversed(outage.edits):
        paths = tuple(each.path for each in edit.action.changes if is_in(each, ("Periodic", "ParameterizedJob")))
        if paths and edit.version > since:
            version = version_name(edit.action)
            link = f"No run of job {outage.name} is recorded since {version} changed how runs are launched."
            yield SuspectChange(edit.action, Rank.FITS, [link], paths)
