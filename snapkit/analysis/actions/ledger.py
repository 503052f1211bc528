"""Lists the writes to a cluster, from a series of snapshots and a Raft log.

Snapshots show the difference between two points in time. A log also has the writes in between, with their times and
authors. `diff`, `history`, `triage` and the timeline select from this list.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary, ref

from snapkit.analysis.actions.jobs import ENDED, ENDED_OR_PURGED, JobActions, run_as_job
from snapkit.analysis.actions.nodes import node_actions, with_registrations
from snapkit.analysis.actions.objects import Action, object_actions
from snapkit.analysis.actions.periods import Period, indexes_around, log_covers, periods
from snapkit.analysis.actions.probes import PROBE_ACTIONS, has_probe_name, is_probe
from snapkit.analysis.actions.selection import ALL, Selection
from snapkit.analysis.records.changed_fields import content_of
from snapkit.analysis.records.packed import Key, index_of
from snapkit.raftlog.verbs import BY_NOMAD, Verb
from snapkit.report.text import counted
from snapkit.schema.codec import pack
from snapkit.snapshot import Snapshot
from snapkit.snapshot.ids import RUN, job_of_run

if TYPE_CHECKING:
    from snapkit.analysis.log import Log, LogWrite

#: Actions that snapshots identify more precisely. For example, the log records an automatic revert as a registration.
_PREFER_SNAPSHOTS = (*BY_NOMAD, Verb.FORCED_RUN, Verb.RESTORED)
SAME_TIME = 10**9  # nanoseconds between two records of one action
#: For each snapshot, the actions in the period before it, and the series that they were last computed for. A report
#: needs them for triage, the timeline and its charts. An entry lives as long as its snapshot.
_CACHE: WeakKeyDictionary[Snapshot, tuple[list[ref[Snapshot]], Sequence[Action]]] = WeakKeyDictionary()


def ledger(
    snapshots: Sequence[Snapshot],
    log: Log | None = None,
    *,
    between: bool = False,
    routine: bool = False,
    selection: Selection = ALL,
) -> list[Action]:
    """Return the user actions in order, and the system writes that resemble them.

    Args:
        snapshots: Snapshots of a cluster, in any order.
        log: The Raft log of one of its servers.
        between: Only the writes after the first snapshot, if there are several.
        routine: Include the routine actions.
        selection: Only the actions on these objects.
    """
    ordered = sorted(snapshots, key=lambda snapshot: snapshot.meta.index or 0)
    since = (ordered[0].meta.index or 0) if between and len(ordered) > 1 else 0
    given = [snapshot.meta.index or 0 for snapshot in ordered]
    states = all_snapshots(ordered, log)
    if log is not None:
        log = log._with_snapshots(ordered)
    recent = (period for period in periods(states, selection) if period.until > since)
    actions = [action for period in recent for action in actions_in(period)]
    if log is not None:
        actions = _with_probes(_with_log(actions, log, states), actions)
        if selection.has_table("nodes"):
            actions = with_registrations(actions, log, states)
        if routine:
            actions += _collections_only_in_log(actions, log)
        actions = [_between_given(action, given) for action in actions]
    actions = [each for each in actions if selection.has(each.table, each.key)]
    actions = [each for each in actions if each.latest_index > since and (routine or not each.is_routine)]
    actions.sort(key=lambda action: action.latest_index)
    return [_with_range_of_versions(action) for action in _merge_scalings(_mark_reverts(actions))]


def actions_in(period: Period) -> Sequence[Action]:
    """Return the user actions in a period, and the system writes that resemble them, unordered.

    With a selection, the result can also contain some actions on other objects.
    """
    if period.series.selection != ALL:
        return tuple(_find_actions(period))
    inputs = [ref(snapshot) for snapshot in (period.before, *period.series.snapshots) if snapshot is not None]
    cached_inputs, actions = _CACHE.get(period.after, (None, ()))
    if cached_inputs != inputs:
        actions = tuple(_find_actions(period))
        _CACHE[period.after] = inputs, actions
    return actions


def _find_actions(period: Period) -> Iterator[Action]:
    actions = list(object_actions(period))
    if period.series.selection.has_table("jobs"):
        actions += JobActions(period).find()
    if period.series.selection.has_table("nodes"):
        actions += node_actions(period)
    for action in actions:
        since, until = action.limits
        if period.restored and since < until and action.before is not None and action.after is None:
            action = replace(action, detail="perhaps lost when somebody restored the cluster", is_unclear=True)
        yield action
    if period.restored:
        count = counted(len(period.restored), "object")
        detail = f"{count} went back to an earlier version, of index {max(period.restored)} or before"
        yield Action(Verb.RESTORED, "cluster_metadata", (), period.indexes, detail)


# -- merging with a Raft log


def all_snapshots(snapshots: Sequence[Snapshot], log: Log | None) -> list[Snapshot]:
    """Return snapshots in order, together with those in the data directory of a log of the same cluster."""
    others = []
    if log is not None and all(snapshot.meta.cluster_id == log.cluster_id for snapshot in snapshots):
        indexes = {snapshot.meta.index for snapshot in snapshots}
        others = [snapshot for snapshot in log.snapshots if snapshot.meta.index not in indexes]
    return sorted([*snapshots, *others], key=lambda snapshot: snapshot.meta.index or 0)


def _between_given(action: Action, indexes: Sequence[int]) -> Action:
    """Return an action with a known index between the snapshots that the user gave, given their indexes."""
    since, until = action.limits
    if since != until or not indexes:
        return action
    return replace(action, between=indexes_around(indexes, until))


def _with_log(actions: Sequence[Action], log: Log, snapshots: Sequence[Snapshot]) -> list[Action]:
    """Return the actions of the log, and those that only snapshots have.

    If both have an action, it comes from the log, with details from the snapshots. Those that snapshots identify more
    precisely come from the snapshots.
    """
    in_snapshots = {(action.table, action.key, action.index): action for action in actions}
    combined = []
    written: dict[tuple[str, Key, bool], list[int]] = defaultdict(list)  # indexes by object and whether it was deleted
    for action in _actions_of_log(log, snapshots):
        written[action.table, action.key, action.after is None].append(action.index or 0)
        same = in_snapshots.get((action.table, action.key, action.index))
        if same is None:
            combined.append(action)
        elif not _prefers_snapshots(same):
            combined.append(_with_details(action, same))
    for indexes in written.values():
        indexes.sort()
    for action in actions:
        in_log = written[action.table, action.key, action.after is None]
        if action.detail == ENDED_OR_PURGED and _is_in_log(action, log, in_log):
            if not _has_index(in_log, *action.limits):  # Otherwise, the log has the purge.
                combined.append(replace(action, detail=ENDED, is_unclear=False))
        elif _prefers_snapshots(action) or not _is_in_log(action, log, in_log):
            combined.append(action)
    return combined


def _with_probes(actions: Sequence[Action], of_snapshots: Sequence[Action]) -> list[Action]:
    """Mark the actions on snapkit's probes of the clients. Neither the log nor a snapshot may contradict that."""
    named = [action for action in actions if _has_probe_name(action)]
    probes = {action.key for action in (*named, *of_snapshots) if action.is_probe}
    others = {action.key for action in of_snapshots if action.after is not None and not action.is_probe}
    for action in named:
        if action.action not in PROBE_ACTIONS:
            others.add(action.key)
        elif action.after is not None:
            (probes if is_probe(action.after) else others).add(action.key)
    probes -= others
    return [replace(action, is_probe=action.key in probes) if _has_probe_name(action) else action for action in actions]


def _has_probe_name(action: Action) -> bool:
    return action.table == "jobs" and has_probe_name(action.key)


def _collections_only_in_log(actions: Sequence[Action], log: Log) -> list[Action]:
    """Return the garbage collections of jobs that no snapshot shows. Runs are omitted."""
    known = {action.key for action in actions if action.action == Verb.COLLECTED}
    collections = []
    for row in log.rows(people=False, table="jobs"):
        key, index = row.write.key, row.entry.index
        if row.type == "JobBatchDeregisterRequestType" and key and key not in known and not RUN.search(str(key[1])):
            collection = Action(Verb.COLLECTED, "jobs", key, (index - 1, index), ENDED, index)
            collections.append(replace(collection, time=row.entry.time, before=row.before))
    return collections


def _prefers_snapshots(action: Action) -> bool:
    """Whether an action comes from the snapshots, although the log covers it.

    A node registers itself, so the log does not count new and changed nodes as user writes.
    """
    return action.action in _PREFER_SNAPSHOTS or (
        action.table == "nodes" and action.action in (Verb.ADDED, Verb.CHANGED)
    )


def _is_in_log(action: Action, log: Log, written: Sequence[int]) -> bool:
    """Whether the log has an action that snapshots show.

    Example: snapshots show that a policy was deleted after index 50, and by 80. A log from 51 to 80 has this deletion.
    A log from 60 has it only if one of its entries deleted the policy. `written`: the indexes of such entries, or for
    other actions, of those that wrote the object.
    """
    since, until = action.limits
    if (action.table, action.action) == ("node_pools", Verb.CREATED):  # a node that moves to a new pool creates it
        return _has_index(written, until - 1, until)
    return log_covers(log, min(since + 1, until), until) or _has_index(written, since, until)


def _has_index(indexes: Sequence[int], since: int, until: int) -> bool:
    """Whether one of some sorted indexes is after `since`, and not after `until`."""
    return bisect_right(indexes, since) < bisect_right(indexes, until)


def _with_details(action: Action, same: Action) -> Action:
    """Return an action of the log with the details of the same action in the snapshots."""
    if action.action == Verb.LOCKED and same.action in (
        Verb.CREATED,
        Verb.CHANGED,
    ):  # acquiring a lock also writes the items
        action = replace(action, action=same.action, detail="with a lock")
    if action.action == same.action == Verb.REGISTERED:
        # A request lacks what the servers fill in, such as the version. And a stop has no job in its request.
        is_previous = same.before is not None and index_of(same.before, "Version") + 1 == same.version
        before = same.before if is_previous or same.version == 0 else action.before
        action = replace(action, before=before, after=same.after, version=same.version)
    return replace(
        action,
        detail=action.detail if same.is_unclear or same.action != action.action else same.detail or action.detail,
        is_unclear=False,  # A snapshot confirms this write.
        doubt="",
        message=same.message or action.message,
        before=action.before or same.before,
        after=action.after or same.after,
        consequences=same.consequences,
        counts=same.counts,
        lost_versions=same.lost_versions if action.before is None else 0,
    )


def _actions_of_log(log: Log, snapshots: Sequence[Snapshot]) -> Iterator[Action]:
    """Yield the user actions in the log."""
    indexes = [snapshot.meta.index or 0 for snapshot in snapshots]
    jobs: dict[Key, bytes] = {}  # the last version of each job
    for row in log.rows(people=True):
        is_registration = row.type == "NodeRegisterRequestType"  # `with_registrations()` adds those that change a node
        if row.write.table and not row.was_refused and not is_registration:
            yield _from_log(row, indexes_around(indexes, row.entry.index), jobs)
        if row.write.table == "jobs" and row.write.record is not None:
            jobs[row.write.key] = row.write.record
    for entry, age in log.forced_collections():
        detail = f"an evaluation was deleted after {age:,} seconds, and by default Nomad keeps them for an hour"
        yield Action(Verb.FORCED, "evals", (), indexes_around(indexes, entry.index), detail, entry.index, entry.time)


def _from_log(row: LogWrite, period: tuple[int, int], jobs: Mapping[Key, bytes]) -> Action:
    """Return a write of the log as an action. `jobs` has the last version of each job.

    The first version of a run, such as `batch/dispatch-1`, means that a user dispatched the job `batch`. Then the
    action is on this job, and shows how the run differs from it.
    """
    write, entry = row.write, row.entry
    try:
        verb = Verb.BOOTSTRAPPED if row.type == "ACLTokenBootstrapRequestType" else Verb(write.action)
    except ValueError:  # such as an eligibility that Nomad does not know
        verb = Verb.WROTE
    key, before, after = write.key, row.before, write.record
    if write.table == "jobs" and before is None and after is not None and RUN.search(str(key[1])):
        verb, key = Verb.DISPATCHED, (key[0], job_of_run(str(key[1])))
        before = jobs.get(key)
        after = run_as_job(after, before)
    if write.table == "nodes" and verb == Verb.DELETED:
        verb = Verb.REMOVED
    elif write.table == "nodes":  # the last registration is not the version before a drain
        before, after = None, before
    accessor = row.author.id if row.author.kind == "token" else ""
    action = Action(verb, write.table, key, period, write.detail, entry.index, entry.time, accessor, before, after)
    if write.verdict.outcome == "undecidable":
        action = replace(action, doubt=write.verdict.reason, is_unclear=True)
    return replace(action, message=write.message, version=write.version)


# -- several actions on one object


def _mark_reverts(actions: Sequence[Action]) -> list[Action]:
    """Return the actions, with `is_revert` set on those that reverted a job or an ACL object to an earlier content.

    Example: a policy was `read`, then `write`, and now it is `read` again.
    """
    by_object: dict[tuple[str, Key], list[int]] = defaultdict(list)  # positions in `actions`
    for position, action in enumerate(actions):
        if action.after is not None and (action.changes_permissions or action.action == Verb.REGISTERED):
            by_object[action.table, action.key].append(position)
    marked = list(actions)
    for positions in by_object.values():
        if len(positions) == 1:
            continue
        previous = content_of(actions[positions[0]].before)  # None if unknown
        earlier: dict[int, list[Any]] = defaultdict(list)  # the contents before `previous`, by bucket
        bucket = _hash if len(positions) > 10 else len  # comparing a few contents is faster than hashing them
        for position in positions:
            action = actions[position]
            content = None if action.was_overwritten else content_of(action.after)
            if content == previous:
                continue
            if content is not None and earlier and content in earlier.get(bucket(content), ()):
                marked[position] = replace(action, is_revert=action.action in (Verb.CHANGED, Verb.REGISTERED))
            if previous is not None and position != positions[-1]:
                earlier[bucket(previous)].append(previous)
            previous = content
    return marked


def _with_range_of_versions(action: Action) -> Action:
    """Return an action on a job that does not claim the changes of the lost versions before it.

    Nomad keeps six versions. If it has 7 and an earlier snapshot has 3, any of 4 to 7 can have made each change.
    """
    if not action.lost_versions:
        return action
    last = index_of(action.after, "Version")
    versions = f"versions {last - action.lost_versions} to {last}"
    if action.action != Verb.REGISTERED:
        note = f"the changes are those of {versions}"
        return replace(action, detail=f"{action.detail}; {note}".removeprefix("; "))
    since = max(action.between[0], index_of(action.before, "JobModifyIndex"))
    return replace(
        action,
        detail=f"one of {versions}",
        between=(since, action.between[1]),
        is_upper_bound=True,
        time=None,
        accessor="",
    )


def _hash(content: Mapping[bytes, Any]) -> int:
    """Return a hash that does not depend on the order of map keys, which Nomad does not preserve."""
    return hash(bytes(sorted(pack(content))))


def _merge_scalings(actions: Sequence[Action]) -> list[Action]:
    """Return actions in order. Each scaling replaces the registration of the job version that it created.

    Nomad writes the version first, and then the scaling event.
    """
    merged: list[Action | None] = list(actions)
    newest: dict[Key, int] = {}  # the position of the newest registration of each job
    for position, action in enumerate(actions):
        if action.action == Verb.REGISTERED:
            newest[action.key] = position
        elif action.action == Verb.SCALED and action.key in newest:
            version_position = newest.pop(action.key)
            version = actions[version_position]
            if version.time is None or abs((action.time or 0) - version.time) <= SAME_TIME:
                merged[version_position] = None
                merged[position] = replace(
                    action,
                    accessor=action.accessor or version.accessor,
                    before=version.before,
                    after=version.after,
                    lost_versions=version.lost_versions,
                    is_revert=version.is_revert,
                    consequences=action.consequences + version.consequences,
                )
    return [action for action in merged if action is not None]
