"""Finds what happened to nodes: they joined, changed, were drained, went down, or were removed.

A client sends its whole node whenever a field changes. A snapshot has the last of these registrations, and a Raft log
has each one. Node events record the other actions.

A snapshot does not record when a field changed, so the change gets the index of the node's last write, although it may
be older. The log has its exact time, but no token.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import TYPE_CHECKING, Any, NamedTuple

from snapkit._internal.model.statuses import UNRESPONSIVE_NODE
from snapkit._internal.opaque import hides_fields
from snapkit._internal.raftlog.requests import field_of
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import entries, maps, pack, pick, text_field, unpack
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.time_units import MINUTE
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.actions.periods import Period, indexes_around, log_covers
from snapkit.analysis.log.authors import Author, sender_of
from snapkit.analysis.records.changed_fields import changes_of
from snapkit.analysis.records.excerpts import QUOTED, Excerpt, message_of
from snapkit.analysis.records.field_diff import certainly_equal
from snapkit.analysis.records.node_fields import AVAILABILITY, is_configured
from snapkit.analysis.records.packed import Key, index_of, number, time_of
from snapkit.snapshot import Snapshot
from snapkit.snapshot.recorded_tokens import ActorReference, node_drains

if TYPE_CHECKING:
    from snapkit.analysis.log import Log

#: A substring of a node event's message -> the action.
_EVENTS = {
    "marked as ineligible": Verb.MADE_INELIGIBLE,
    "marked as eligible": Verb.MADE_ELIGIBLE,
    "drain strategy set": Verb.DRAINED,
    "drain disabled": Verb.ENDED_DRAIN,
    "heartbeat missed": Verb.LOST_CONTACT,
    "reregistered by heartbeat": Verb.REGAINED_CONTACT,
    "node re-registered": Verb.REGAINED_CONTACT,
}
#: A disconnected node gets an event for each heartbeat that it misses. Those within this time are one outage.
REPEAT_INTERVAL = 5 * MINUTE
#: The maps that a client sends as nil or as empty.
_MAPS = (b"Meta", b"HostVolumes", b"HostNetworks", b"Drivers", b"CSINodePlugins")


# -- in snapshots


def node_actions(period: Period) -> Iterator[Action]:
    """Yield the actions of a period on nodes, unordered."""
    written = _written_nodes(period)
    drains = {(drain.key, drain.index): drain for drain in node_drains(period.after, only=written)}
    for key, (old, new) in written.items():
        if old is None:
            added = Action(Verb.ADDED, "nodes", key, period.indexes, index=index_of(new, "CreateIndex"), after=new)
            yield replace(added, time=_time_of_registration(new))
        elif change := _node_change_action(key, old, new, period.indexes):
            last_write = index_of(new)
            yield replace(change, index=last_write, is_upper_bound=True) if last_write > period.since else change
        events = list(_event_actions(period, key, new, drains))
        yield from events
        if not period.restored:
            yield from _without_event(period, key, old, new, events)
    for deletion in period.deletions("nodes"):
        removed = Action(Verb.REMOVED, "nodes", deletion.key, (period.since, deletion.latest), before=deletion.record)
        removed = replace(removed, index=deletion.likely_index, is_upper_bound=deletion.record is not None)
        if deletion.record is not None and _node_status(deletion.record) == "down":
            note = "The node was down, so Nomad itself may have removed it."
            removed = replace(removed, detail="perhaps Nomad itself, because it was down", note=note, is_unclear=True)
        yield removed


def _written_nodes(period: Period) -> dict[Key, tuple[bytes | None, bytes]]:
    """Return the earlier and the later record of each selected node that is new, or whose content differs."""
    written = {}
    for key, old, new in period.differing("nodes"):
        if new is None or not period.series.selection.has("nodes", key):
            continue
        if old is None or not certainly_equal(old, new):
            written[key] = old, new
    return written


def _time_of_registration(node: bytes) -> int | None:
    """Return when a node joined. Nomad always keeps this first event."""
    for event in maps(pick(node, {"Events": None}), b"Events"):
        if event.get(b"Message") == b"Node registered":
            return time_of(event, "Timestamp")
    return None


def _node_change_action(key: Key, old: bytes, new: bytes, between: tuple[int, int]) -> Action | None:
    """Return the change between two versions of a node. None if scheduling uses none of the fields that differ."""
    if not changes_of("nodes", old, new):
        return None
    was = unpack(old)
    now = unpack(new)
    for name in map(str.encode, AVAILABILITY):  # they have their own actions
        was[name] = now.get(name)
    for name in _MAPS:  # so that the change names the first or last entry of a map
        was[name] = was.get(name) or {}
        now[name] = now.get(name) or {}
    change = Action(Verb.CHANGED, "nodes", key, between, before=pack(was), after=pack(now))
    if not change.changes:
        return None
    if any(map(is_configured, change.changes)):
        return change
    note = "The Nomad agent on the node detects these values, so they can change automatically."
    return replace(change, is_unclear=True, note=note)


def _event_actions(period: Period, key: Key, node: bytes, drains: Mapping[Any, ActorReference]) -> Iterator[Action]:
    """Yield the actions that the new events of a node record. `drains` has the last drains by node and index."""
    actions: list[Action] = []
    missed: int | None = None  # when the node last missed a heartbeat, if it has not come back since
    for event in maps(pick(node, {"Events": None}), b"Events"):
        index = number(event, "CreateIndex")
        time = time_of(event, "Timestamp")
        message = text_field(event.get(b"Message")).lower()
        verb = next((verb for substring, verb in _EVENTS.items() if substring in message), None)
        is_repeated = verb == Verb.LOST_CONTACT and missed is not None and (time or 0) - missed < REPEAT_INTERVAL
        if verb in (Verb.LOST_CONTACT, Verb.REGAINED_CONTACT):
            missed = time if verb == Verb.LOST_CONTACT else None
        if verb and index > period.since and not is_repeated:
            action = Action(verb, "nodes", key, period.indexes, index=index, time=time, after=node)
            if (key, index) in drains:
                action = _with_author(action, drains[key, index], node, period.after)
            actions.append(action)
    last_drain = next((action for action in reversed(actions) if action.action == Verb.DRAINED), None)
    if last_drain is not None:  # A node keeps the message of this one only.
        actions[actions.index(last_drain)] = replace(last_drain, message=_message_of_drain(node))
    # An event does not have the status. The node has the one after the last event.
    last = next(
        (action for action in reversed(actions) if action.action in (Verb.LOST_CONTACT, Verb.REGAINED_CONTACT)), None
    )
    for action in actions:
        if action.action == Verb.LOST_CONTACT:
            is_current = action is last and _node_status(node) in UNRESPONSIVE_NODE
            yield _with_status(action, _node_status(node) if is_current else "down or disconnected")
        else:
            yield action


def _with_author(action: Action, drain: ActorReference, node: bytes, snapshot: Snapshot) -> Action:
    """Return the last drain of a node with its token, or with the node as its sender if the client drained itself."""
    if drain.by == "token":
        return replace(action, accessor=drain.id)
    if drain.by == "client" and (drain.id,) == action.key:
        name = mask_credentials(text_field(pick(node, {"Name": None}).get(b"Name")), snapshot.mask)
        return replace(action, sender=sender_of(Author("node", drain.id, name)))
    return action


def _message_of_drain(node: bytes) -> Excerpt | None:
    """Return the text of `node drain -m`."""
    drain = dict(entries(pick(node, {"LastDrain": None}), b"LastDrain"))
    return message_of(text_field(dict(entries(drain, b"Meta")).get(b"message")), QUOTED)


def _without_event(
    period: Period, key: Key, old: bytes | None, new: bytes, events: Sequence[Action]
) -> Iterator[Action]:
    """Yield the actions that the state of a node proves, although no event records them.

    Nomad keeps ten events. `node drain -disable` leaves none if the drain has already ended.
    """
    was_eligible = old is None or _is_eligible(old)
    was_reachable = old is None or _node_status(old) not in UNRESPONSIVE_NODE
    eligibility_since = status_since = period.since
    for event in events:
        if event.action in (Verb.LOST_CONTACT, Verb.REGAINED_CONTACT):
            was_reachable = event.action == Verb.REGAINED_CONTACT
            status_since = event.latest_index
        else:
            has_ended_drain = event.action == Verb.ENDED_DRAIN
            was_eligible = event.action == Verb.MADE_ELIGIBLE or (has_ended_drain and _is_eligible(new))
            eligibility_since = event.latest_index
    if not was_eligible and _is_eligible(new):
        yield Action(Verb.MADE_ELIGIBLE, "nodes", key, (eligibility_since, period.until), after=new)
    is_reachable = _node_status(new) not in UNRESPONSIVE_NODE
    if is_reachable != was_reachable:
        yield replace(_change_of_status(key, _node_status(new), (status_since, period.until)), after=new)


def _change_of_status(key: Key, status: str, between: tuple[int, int]) -> Action:
    if status in UNRESPONSIVE_NODE:
        return _with_status(Action(Verb.LOST_CONTACT, "nodes", key, between), status)
    return Action(Verb.REGAINED_CONTACT, "nodes", key, between)


def _with_status(lost_contact: Action, status: str) -> Action:
    return replace(lost_contact, detail=f"it is {status}", note=f"The node was marked as {status}.")


def _is_eligible(node: bytes) -> bool:
    return pick(node, {"SchedulingEligibility": None}).get(b"SchedulingEligibility") != b"ineligible"


def _node_status(node: bytes) -> str:
    return text_field(pick(node, {"Status": None}).get(b"Status"))


# -- in a Raft log


@hides_fields
class _Version(NamedTuple):
    """A node as a registration or a snapshot has it."""

    at: int  # the Raft index of the entry or the snapshot
    record: bytes | None  # None: it was removed
    time: int | None = None
    is_entry: bool = False


def with_registrations(actions: Sequence[Action], log: Log, snapshots: Sequence[Snapshot]) -> list[Action]:
    """Return the actions of snapshots, with the changes of nodes that their clients and the servers wrote to the log.

    A change between two snapshots is replaced by the registrations that made it.
    """
    versions: dict[Key, list[_Version]] = defaultdict(list)
    statuses: dict[Key, list[tuple[_Version, str]]] = defaultdict(list)
    for row in log.rows(people=False, table="nodes"):
        write = row.write
        version = _Version(row.entry.index, write.record, row.entry.time, is_entry=True)
        if write.record is not None or write.action == Verb.DELETED:
            versions[write.key].append(version)
        if write.record is not None:
            statuses[write.key].append((version, _node_status(write.record)))
        elif row.type == "NodeUpdateStatusRequestType":
            statuses[write.key].append((version._replace(record=row.before), str(field_of(write.request, "Status"))))
    for snapshot in snapshots:
        for key, record in snapshot.records("nodes").items():
            if key in versions:
                versions[key].append(_Version(snapshot.meta.index or 0, bytes(record)))
    indexes = [snapshot.meta.index or 0 for snapshot in snapshots]
    in_log: list[Action] = []
    for key, of_node in versions.items():
        of_node.sort(key=lambda version: (version.at, not version.is_entry))
        in_log += _registration_actions(key, of_node, log, indexes)
    for key, of_status in statuses.items():
        in_log += _changes_of_status(key, of_status, indexes)
    by_node: dict[tuple[Key, Verb], list[int]] = defaultdict(list)
    for action in in_log:
        by_node[action.key, action.action].append(action.latest_index)

    def is_replaced(action: Action) -> bool:
        if action.table != "nodes":
            return False
        if action.action == Verb.CHANGED:
            return action.key in versions
        since, until = action.limits
        return any(index == until or since < index < until for index in by_node[action.key, action.action])

    kept = [_with_record(action, versions, snapshots) for action in actions if not is_replaced(action)]
    return [*kept, *in_log]


def _with_record(action: Action, versions: Mapping[Key, Sequence[_Version]], snapshots: Sequence[Snapshot]) -> Action:
    """Add the node to a user's request in a log, which has only the node's ID."""
    if action.table != "nodes" or action.before or action.after:
        return action
    records = [each.record for each in versions.get(action.key, ()) if each.record and each.at < action.latest_index]
    if not records:
        found = (snapshot.records("nodes").get(action.key) for snapshot in snapshots)
        records = [bytes(record) for record in found if record is not None][:1]
    if not records:
        return action
    return replace(action, before=records[-1]) if action.action == Verb.REMOVED else replace(action, after=records[-1])


def _registration_actions(key: Key, versions: Sequence[_Version], log: Log, indexes: Sequence[int]) -> Iterator[Action]:
    """Yield the differences between the consecutive versions of a node. `indexes` are those of the snapshots."""
    created = {index_of(version.record, "CreateIndex") for version in versions if not version.is_entry}
    for earlier, later in pairwise([_Version(0, None), *versions]):
        if later.record is None:
            continue
        between = indexes_around(indexes, later.at)
        is_dated = later.is_entry and log_covers(log, earlier.at + 1, later.at)
        if earlier.record is None:
            if is_dated or (later.is_entry and later.at in created):
                yield Action(Verb.ADDED, "nodes", key, between, index=later.at, time=later.time, after=later.record)
        elif change := _node_change_action(key, earlier.record, later.record, between):
            if is_dated:
                yield replace(change, index=later.at, time=later.time)
                continue
            last_write = later.at if later.is_entry else index_of(later.record)
            change = replace(change, between=(max(between[0], earlier.at), between[1]))
            yield replace(change, index=last_write, is_upper_bound=True) if last_write > earlier.at else change


def _changes_of_status(key: Key, statuses: Sequence[tuple[_Version, str]], indexes: Sequence[int]) -> Iterator[Action]:
    """Yield when the servers lost and regained contact with a node."""
    previous = "ready"
    for version, status in statuses:
        if status != previous and (status in UNRESPONSIVE_NODE or previous in UNRESPONSIVE_NODE):
            action = _change_of_status(key, status, indexes_around(indexes, version.at))
            yield replace(action, index=version.at, time=version.time, after=version.record)
        previous = status
