"""Puts the actions of the ledger into the timeline, so that each action is exactly one event.

If a record shows the write of an action, the event of that record gets the action, with its time and token. Otherwise,
as for a write that only the Raft log has, the action gets an event of its own.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import pick, text_field
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.timeline.events import Event
from snapkit.snapshot.ids import job_of_run

_DELETIONS = (Verb.DELETED, Verb.PURGED, Verb.REMOVED, Verb.COLLECTED)
#: An action -> the kind of its own event. The kind of other actions ends with `.changed`.
_KINDS = {
    **dict.fromkeys(_DELETIONS, "{}.deleted"),
    **dict.fromkeys((Verb.CREATED, Verb.ADDED, Verb.BOOTSTRAPPED), "{}.created"),
    **dict.fromkeys((Verb.LAUNCHED, Verb.FORCED_RUN), "periodic.launched"),
    **dict.fromkeys((Verb.DRAINED, Verb.ENDED_DRAIN), "node.drain"),
    **dict.fromkeys((Verb.LOST_CONTACT, Verb.REGAINED_CONTACT), "node.status"),
    Verb.PURGED_RUN: "job.deleted",
    Verb.DISPATCHED: "job.dispatched",
    Verb.ROLLED_BACK: "job.version",
    Verb.SCALED: "scaling.event",
    Verb.FORCED: "eval.deleted",
    Verb.RESTORED: "state.restored",
}
#: The events of the write that created a version of a job.
_VERSIONS = ("job.submitted", "job.version", "job.stopped")


def with_actions(events: Sequence[Event], actions: Sequence[Action]) -> list[Event]:
    """Return the events, with one for each action."""
    merged = list(events)
    tables = {action.table for action in actions}
    unclaimed: dict[tuple[Any, ...], list[int]] = defaultdict(list)  # the positions of the events of each object
    for position, event in enumerate(events):
        table, key = _object_of(event)
        if table in tables:
            unclaimed[table, key, None if event.between else event.index].append(position)
    for action in actions:
        is_deletion = action.action in _DELETIONS and (action.key or not action.index)
        is_range = is_deletion or action.action == Verb.RESTORED
        positions = unclaimed[action.table, action.key, None if is_range else action.index or -1]
        found = next((each for each in positions if _is_same_write(events[each], action)), None)
        if found is not None:
            positions.remove(found)
            merged[found] = _attach_action(events[found], action)
            continue
        event = _attach_action(_own_event(action), action)
        if is_range and (unnamed := unclaimed[action.table, (), action.index or -1]):
            merged[unnamed.pop()] = event  # the action knows what the last write to the table deleted
        else:
            merged.append(event)
    return merged


def _object_of(event: Event) -> tuple[str, tuple[Any, ...]]:
    """Return the table and the key that the action of an event has."""
    if event.kind in (*_VERSIONS, "scaling.event"):
        return "jobs", (event.key[0], job_of_run(str(event.key[1])))
    if event.kind == "state.restored":
        return "cluster_metadata", ()
    return event.table, event.key


def _is_same_write(event: Event, action: Action) -> bool:
    """Whether an event of the object of an action is the same write."""
    if action.lost_versions and action.is_upper_bound:
        return False  # The event of the last version keeps its exact time.
    if event.between is not None:
        since, until = action.limits
        return min(since, until - 1) < event.between[1] and event.between[0] < until
    if action.table == "jobs" and event.key[:2] != action.key:
        return action.is_routine  # A user's action is on the job, and this event is on its run.
    if action.table == "jobs":
        return event.kind != "job.changed"
    return (action.table, action.action) != ("nodes", Verb.CHANGED)  # a node's last write may have changed nothing


def _own_event(action: Action) -> Event:
    """Return the event of an action that no record shows. Its only text is that of the action."""
    kind = _KINDS.get(action.action, "{}.changed")
    if action.table == "jobs" and action.action == Verb.REGISTERED:
        kind = "job.submitted" if action.version == 0 else "job.version"
    elif action.table == "jobs" and action.action == Verb.STOPPED:
        kind = "job.stopped"
    record_type = BY_TABLE[action.table]
    event = Event(kind.format(record_type.event or action.table), action.table, action.key, "", "")
    key = dict(zip(record_type.key, action.key, strict=False))
    job = key.get("ID") if action.table == "jobs" else None
    node = key.get("ID") if action.table == "nodes" else None
    if action.table == "allocs" and action.after is not None:
        fields = pick(action.after, dict.fromkeys(("Namespace", "JobID", "NodeID")))
        namespace, job, node = (text_field(fields.get(name)) for name in (b"Namespace", b"JobID", b"NodeID"))
        return replace(event, namespace=namespace, job=job, node=node)
    return replace(event, namespace=key.get("Namespace"), job=job, node=node)


def _attach_action(event: Event, action: Action) -> Event:
    """Return an event with an action, and with the time and token that the action has in every other view."""
    return replace(
        event,
        action=action,
        index=action.index or event.index,
        time=action.time,
        between=action.limits,
        token=action.accessor or None,
        time_may_be_older=False,
        index_may_be_later=False,
    )
