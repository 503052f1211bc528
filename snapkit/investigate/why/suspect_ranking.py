"""Collects the differences between what worked and what fails, and ranks them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from snapkit._internal.display.text import counted
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.health.faults import Kind
from snapkit.investigate.why import stopped_jobs
from snapkit.investigate.why.affected_nodes import AffectedNodes
from snapkit.investigate.why.capacity import Capacity
from snapkit.investigate.why.fault_facts import facts_of
from snapkit.investigate.why.job_fields import reads_templates, replaces_allocations
from snapkit.investigate.why.names import version_name
from snapkit.investigate.why.node_history import EVACUATIONS
from snapkit.investigate.why.node_suspects import HostComparison
from snapkit.investigate.why.observations import Attempt
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.pinned_jobs import pin_suspects
from snapkit.investigate.why.placement import PlacementComparison
from snapkit.investigate.why.providers import ProviderComparison
from snapkit.investigate.why.series import is_off
from snapkit.investigate.why.suspect_types import Rank, SuspectChange, ranked
from snapkit.investigate.why.task_input_suspects import InputComparison
from snapkit.investigate.why.versions import VersionComparison, awaiting_promotion
from snapkit.investigate.why.waiting_batch_jobs import resume_step, waiting_run, waiting_suspects


def suspects_of(outage: Outage) -> list[SuspectChange]:
    """Return the changes that can explain why a job does not work, the most likely first."""
    if outage.now.kinds & {Kind.LOST_ADDRESS, Kind.UNKNOWN_VALUE} or outage.paused_deployment:
        return []  # no allocation is known to have failed
    if waiting := waiting_run(outage):
        return list(waiting_suspects(outage, waiting))
    has_worked = outage.last_good is not None
    if is_off(outage.now.spec):
        suspects = _with_earlier_failure(outage, stopped_jobs.stops(outage))
        has_worked |= any(seen.has_healthy_allocation for seen in outage.observations)
    else:
        suspects = [*stopped_jobs.stopped_groups(outage), *stopped_jobs.new_schedules(outage)]
        drains = list(stopped_jobs.drains_of_batch_job(outage))
        suspects += drains or pin_suspects(outage) or _placement_suspects(outage)
        if outage.now.works is not True or outage.reverted:
            suspects = _with_failures(outage, suspects)
    suspects = ranked(suspects)
    if not has_worked:  # nothing proves that it would work without a change
        suspects = [suspect.at_best(Rank.FITS) for suspect in suspects]
    return _merge_removals(outage, ranked(suspects))


def _with_earlier_failure(outage: Outage, stops: list[SuspectChange]) -> list[SuspectChange]:
    """Add why a job was failing when somebody turned it off. Turning it on again would not be enough."""
    if not stops or not outage.failures:
        return stops
    earlier = []
    for suspect in _difference_suspects(outage, outage.failures[0]):
        links = [f"Job {outage.name} was already failing before it was turned off.", *suspect.links]
        earlier.append(suspect.at_best(Rank.FITS)._replace(links=links))
    return [*stops, *earlier]


def _with_failures(outage: Outage, suspects: list[SuspectChange]) -> list[SuspectChange]:
    """Add the suspects of each way in which the job fails, and what triggered the outage."""
    if Kind.AWAITS_PROMOTION in outage.now.kinds:
        return [*awaiting_promotion(outage), *suspects]
    is_proven = any(suspect.rank == Rank.PROVEN for suspect in suspects)
    failures = _distinct_failures(outage, is_explained=is_proven)
    for failure in failures:
        suspects += _difference_suspects(outage, failure)
    suspects = ranked(_with_late_as_obstacles(outage, suspects))
    is_stuck = outage.stalled is not None and not outage.is_deploying
    if outage.now.works is None and not outage.failures and not is_stuck:
        return suspects
    if not any(suspect.rank < Rank.LATE for suspect in suspects):
        suspects = ranked([*suspects, *_restore_suspects(outage)])
    if all(suspect.rank != Rank.TRIGGER for suspect in suspects):
        trigger = _find_trigger(outage, failures[0] if failures else Attempt(), suspects)
        suspects = _with_trigger(suspects, trigger)
    return suspects


def _with_late_as_obstacles(outage: Outage, suspects: list[SuspectChange]) -> list[SuspectChange]:
    """Call what came after the outage began a further obstacle, if an earlier change explains the outage."""
    in_time = [suspect for suspect in suspects if not outage.is_late(suspect.action)]
    if not any(suspect.rank < Rank.LATE for suspect in in_time):
        return suspects
    late = [suspect for suspect in suspects if outage.is_late(suspect.action)]
    obstacles = [each for each in late if (each.action.table, each.rank) != ("variables", Rank.ROUTINE)]
    return [*in_time, *(suspect.at_best(Rank.LATE) for suspect in obstacles)]


def _distinct_failures(outage: Outage, *, is_explained: bool) -> list[Attempt]:
    """Return the first failure, and the first one of the present kind if that is in another step of the start."""
    if not outage.failures:
        if is_explained or outage.now.found_no_node:
            return []
        if outage.stalled is not None:  # what only a process reads can't be the reason
            return [outage.stalled]
        # Nomad has deleted the evidence, or a run hangs. A run has the version that was current at its launch.
        run = outage.now.subject
        return [Attempt(version=run.CreateIndex if run is not None and run.ParentID else 0)]
    first, last = outage.failures[0], outage.failures[-1]
    if first.fault == last.fault or not any(facts_of(each.fault).is_before_start for each in (first, last)):
        return [first]
    return [first, next(each for each in outage.failures if each.fault == last.fault)]


def _difference_suspects(outage: Outage, failure: Attempt) -> list[SuspectChange]:
    """Return what differs between the attempts that worked and one that failed, unless its fault rules that out."""
    inputs = InputComparison(outage, failure)
    suspects = list(inputs.blockers())
    if inputs.is_blocked:
        return suspects  # no process has started, so nothing else can have failed
    if outage.is_deploying:
        return suspects
    versions = VersionComparison(outage, failure).suspects()
    if not outage.failures and outage.now.works is None:
        # No snapshot shows a failure, so an input counts only if a suspected release ended its workaround.
        changed = inputs.suspects() if versions else []
        if any(each.rank == Rank.TRIGGER for each in changed):
            suspects += [each for each in changed if each.rank in (Rank.FITS, Rank.TRIGGER)]
    else:
        suspects += HostComparison(outage, failure).suspects()
        suspects += inputs.suspects()
        if reads_templates(outage.record, failure.fault):
            suspects += ProviderComparison(outage, suspects_of).services(failure)
    # A release that only ended a workaround has no fault of its own, unless Nomad's error points to it.
    triggers = {each.action for each in suspects if each.rank == Rank.TRIGGER}
    versions = [each for each in versions if each.action not in triggers or each.rank == Rank.PROVEN]
    return [*suspects, *versions]  # among equals, a release comes last: it is the most frequent change


def _placement_suspects(outage: Outage) -> Iterator[SuspectChange]:
    now, cluster = outage.now, outage.cluster
    job = now.subject or outage.spec
    is_queued = any(map(cluster.is_due, cluster.evals_of.get(job.key, ())))
    if not now.works and cluster.is_paused and (is_queued or now.unplaced):
        action = outage.switched("PauseEvalBroker", to=True)
        if action is not None:
            link = f"Job {outage.name} waits for the scheduler."
            suspect = SuspectChange(action, Rank.PROVEN if is_queued else Rank.LATE, [link], step=resume_step(cluster))
            yield suspect.because("the scheduler was paused")
    without_evidence = {fault.group for fault in now.health.faults if not facts_of(fault.kind).has_evidence}
    capacity = Capacity(outage, job)
    for group in job.TaskGroups or ():
        if group.Name in now.unplaced or (without_evidence & {"", group.Name} and group.Count > 0):
            yield from ProviderComparison(outage, suspects_of).csi_volumes(group)
            yield from PlacementComparison(outage, job, group, capacity).suspects(now.unplaced.get(group.Name, 1))
        elif any(fault.kind == Kind.VOLUME_CLAIMED and fault.group == group.Name for fault in now.health.faults):
            yield from ProviderComparison(outage, suspects_of).csi_claims(group)
        elif job.is_system and group.Count > 0 and now.works is not False:
            # On a node that is no longer feasible, Nomad misses no allocation. So leaving it explains no fault.
            yield from PlacementComparison(outage, job, group, capacity).departures()


def _restore_suspects(outage: Outage) -> Iterator[SuspectChange]:
    for action in outage.actions("cluster_metadata", ()):
        if outage.last_good is not None and outage.is_untested(action) and not outage.is_late(action):
            yield SuspectChange(
                action, Rank.WEAK, [f"The restore replaced the state in which job {outage.name} worked."]
            )


def _merge_removals(outage: Outage, suspects: Sequence[SuspectChange]) -> list[SuspectChange]:
    """Keep one row for the nodes that left between the same two snapshots."""
    merged: dict[object, list[SuspectChange]] = {}
    for suspect in suspects:
        action = suspect.action
        is_removal = action.table == "nodes" and action.action in (Verb.REMOVED, Verb.LOST_CONTACT)
        key = outage.series.position(action) if is_removal else action
        merged.setdefault(key, []).append(suspect)
    result = []
    for first, *others in merged.values():
        links = list(first.links)
        if others and first.action.key[0] not in outage.node_history.replacements:
            links.append(f"{counted(len(others), 'more node')} left at about the same time.")
        result.append(first._replace(links=links))
    return result


# -- triggers


def _find_trigger(outage: Outage, failure: Attempt, suspects: Sequence[SuspectChange]) -> SuspectChange | None:
    """Return the first action after the cause that replaced the allocations which still worked."""
    first = outage.first_failure or failure
    if outage.last_good is None or any(each.alloc == first.alloc for each in outage.successes):
        return None
    cause = suspects[0].action if suspects and suspects[0].rank < Rank.LATE else None
    is_own_version = cause is not None and (cause.table, cause.key) == ("jobs", outage.owner)
    is_new_version = cause is not None and is_own_version and cause.latest_index > outage.confirmed_version
    if is_new_version and not outage.now.unplaced:
        return None  # it replaced the allocations itself
    worked = max(outage.last_good.index, outage.passed_version)
    triggers = [*_lost_node_suspects(outage, worked), *_alloc_stops(outage)] or list(_recorded_drains(outage, worked))
    if not is_own_version:
        triggers += _release_suspects(outage, failure)
    if cause is not None and not outage.spec.is_batch:  # people also stop a job whose failure has left no record
        stops = [edit.action for edit in outage.edits if edit.action.action == Verb.STOPPED]
        link = f"Nomad had to start new allocations of job {outage.name} after the stop."
        triggers += [SuspectChange(each, Rank.TRIGGER, [link]) for each in stops if each.latest_index > worked]
    since = 0 if cause is None else cause.limits[0]
    triggers = [each for each in triggers if each.action.latest_index > since and outage.precedes(each.action, failure)]
    if cause is not None and (cause.action in EVACUATIONS or any(each.action == cause for each in triggers)):
        triggers = [each for each in triggers if outage.series.position(each.action) > outage.series.position(cause)]
    return min(triggers, key=lambda each: each.action.latest_index, default=None)


def _with_trigger(suspects: list[SuspectChange], trigger: SuspectChange | None) -> list[SuspectChange]:
    """Add a trigger. If a better explanation exists, a routine release that is listed is only the trigger."""
    if trigger is None:
        return suspects
    is_explained = bool(suspects) and suspects[0].rank <= Rank.FITS
    if is_explained:
        suspects = [each for each in suspects if each.action != trigger.action or each.rank < Rank.ROUTINE]
    return ranked([*suspects, trigger])


def _release_suspects(outage: Outage, failure: Attempt) -> Iterator[SuspectChange]:
    for edit in outage.edits if not outage.spec.is_batch else ():
        is_new = outage.passed_version < edit.version <= (failure.version or edit.version)
        if is_new and edit.action.action == Verb.REGISTERED and replaces_allocations(edit):
            link = f"Nomad had to start new allocations of job {outage.name} for {version_name(edit.action)}."
            yield SuspectChange(edit.action, Rank.TRIGGER, [link])


def _lost_node_suspects(outage: Outage, worked: int) -> Iterator[SuspectChange]:
    """Yield what took away a node on which the job worked until the Raft index `worked`, even if the node is back."""
    history = outage.node_history
    used = {node_id for group in outage.failed_groups for node_id in AffectedNodes(outage, group).used}
    placements = {attempt.node: attempt.placed for attempt in outage.last_successes if attempt.node in used}
    for node_id, placed in placements.items():
        action = history.departure(node_id)
        if action is None or action.action not in EVACUATIONS:
            for finished in history.evacuations(node_id, since=max(placed, worked)):
                yield history.evacuation(finished, Rank.TRIGGER, outage.spec)
            continue
        replacement = history.replacements.get(node_id)
        if replacement is None:
            yield history.evacuation(action, Rank.TRIGGER, outage.spec)
        elif (arrival := history.joined(replacement.after.ID)) and outage.passed_version < arrival.latest_index:
            yield history.suspect(replacement, Rank.TRIGGER, history.ran_on(node_id, outage.spec), outage.spec)


def _recorded_drains(outage: Outage, worked: int) -> Iterator[SuspectChange]:
    """Yield the drain for which Nomad evaluated the job. No snapshot may have the allocation that it moved."""
    evaluations = [index for seen in outage.since_good for index in seen.drain_evals if index > worked]
    if not evaluations or outage.spec.is_system or len(outage.failed_groups) < len(outage.spec.TaskGroups or ()):
        return  # an evaluation does not say which group moved
    drains = [each for each in outage.all_actions("nodes") if each.action == Verb.DRAINED]
    before = [each for each in drains if worked < each.latest_index < min(evaluations)]
    if drain := max(before, key=lambda each: each.latest_index, default=None):
        link = f"Nomad moved job {outage.name} because of a drain, and this was the last drain before."
        yield SuspectChange(drain, Rank.TRIGGER, [link])


def _alloc_stops(outage: Outage) -> Iterator[SuspectChange]:
    """Yield the actions on the allocations that last worked. Only a Raft log has them."""
    for alloc in dict.fromkeys(attempt.alloc for attempt in outage.last_successes):
        for action in outage.actions("allocs", (alloc,)):
            yield SuspectChange(action, Rank.TRIGGER, [f"Job {outage.name} last worked in allocation {alloc[:8]}."])
