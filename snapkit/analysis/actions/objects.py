"""Finds what people did to objects in a period, and what Nomad did that looks like it.

`Action` is one such write. `node_actions()` finds those of nodes, and `object_actions()` those of policies, tokens,
variables, volumes and so on. The module `jobs` finds those of jobs. actions/README.md has the writes that Nomad
makes by itself, and how to tell them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from snapkit.analysis.access.acl import Acl
from snapkit.analysis.access.rules import parse_rules
from snapkit.analysis.access.scopes import summarize_acl
from snapkit.analysis.actions.periods import Period
from snapkit.analysis.actions.root_keys import RootKeys
from snapkit.analysis.records.changed_fields import changes_of
from snapkit.analysis.records.excerpts import Excerpt
from snapkit.analysis.records.field_diff import FieldChange
from snapkit.analysis.records.packed import REPLICATED, Key, copies_rights, index_of, moment, number
from snapkit.errors import SnapshotError
from snapkit.schema.codec import EMPTY_MAP, maps, pick, text, text_field, unpack
from snapkit.schema.types import TYPES
from snapkit.snapshot.actors import node_drains
from snapkit.snapshot.keyring import VariableReader

#: The tables whose records people create, change and delete.
USER_TABLES = (*(kind.table for kind in TYPES if kind.only_people_write), "variables", "scheduler_config")
#: The tables whose records people create and delete, and servers update.
USER_CREATED_TABLES = ("csi_volumes", "host_volumes")
#: The tables that decide who may do what.
RIGHTS = ("acl_policies", "acl_tokens", "acl_roles", "acl_auth_methods", "acl_binding_rules")

#: What a new cluster has before anybody does anything.
_BUILT_IN: Mapping[str, Sequence[tuple[str, ...]]] = {
    "node_pools": [("all",), ("default",)],
    "namespaces": [("default",)],
    "scheduler_config": [()],
}
#: Words in a node's event -> the action that a person requested.
_NODE_EVENTS = {
    "marked as ineligible": "made ineligible",
    "marked as eligible": "made eligible",
    "drain strategy set": "drained",
    "drain disabled": "ended the drain of",
}


#: What Nomad itself does that looks like the work of a person.
BY_NOMAD = ("launched", "rolled back", "copied", "collected", "re-encrypted")
#: What only the history of an object lists, because it happens all the time.
ROUTINE = ("launched", "collected", "re-encrypted", "unlocked", "touched")


@dataclass(frozen=True, slots=True)
class Action:
    """A write by a person, or one by Nomad that looks like it."""

    action: str  # a past participle: `registered`, `deleted`. Nomad did those in `BY_NOMAD`
    table: str
    key: Key  # the key of the object. Empty if no snapshot holds the object, or if the action is on the whole cluster
    between: tuple[int, int]  # the Raft indexes of the last snapshot before the action, and of the first one after it
    detail: str = ""  # in our own words. Text from the records belongs in `message`
    index: int | None = None  # of the write; None if unknown
    time: int | None = None  # of the write in Unix nanoseconds, if known exactly
    accessor: str = ""  # the AccessorID of the token that was used, if a record or the log names it
    before: bytes | None = None  # the packed object
    after: bytes | None = None
    put_back: bool = False  # whether the action restored an earlier content of the object
    consequences: int = 0  # the number of evaluations and allocations that followed from the action
    is_unclear: bool = False  # whether Nomad itself may have done it, or it may have had no effect
    is_at_most: bool = False  # whether the write can also have a lower index than `index`, as a deletion without a log
    doubt: str = ""  # why a write in the Raft log may have had no effect
    message: Excerpt | None = None  # what its author wrote about it. `find_actions()` adds it to `detail`
    counts: tuple[int, int] | None = None  # of the group before and after a scaling event

    @property
    def changes(self) -> Sequence[FieldChange]:
        """The fields that the action changed, with their values. Empty unless both versions of the object are known."""
        if self.before is None or self.after is None:
            return ()
        return changes_of(self.table, self.before, self.after)

    @property
    def latest_index(self) -> int:
        """The Raft index of the write, or the highest possible one if it is unknown."""
        return self.index or self.between[1]

    @property
    def limits(self) -> tuple[int, int]:
        """Two Raft indexes: the write came after the first one, up to the second. Both are equal if it is known."""
        if self.index and not self.is_at_most:
            return self.index, self.index
        return self.between[0], self.latest_index

    @property
    def was_overwritten(self) -> bool:
        """Whether `after` has the content of a later write, because no snapshot has what this action wrote."""
        if self.after is None or self.table not in USER_TABLES:
            return False
        return index_of(self.after) > (self.index or 0)

    @property
    def changes_rights(self) -> bool:
        """Whether it changed who may do what."""
        return self.table in RIGHTS


def rights_of(policy: bytes | None, describe: Callable[[Acl], Iterable[str]] = summarize_acl) -> str:
    """Return the rights that a packed policy grants, as text. `describe` chooses the words."""
    rules = (unpack(policy) or {}).get(b"Rules") if policy is not None else None
    if not isinstance(rules, bytes):
        return ""
    try:
        return "; ".join(describe(Acl([parse_rules(text(rules))])))
    except SnapshotError:
        return "rules that can't be read"


def object_actions(period: Period) -> Iterator[Action]:
    """Yield the actions of a period on all objects except jobs and nodes, in no order."""
    root_keys = RootKeys(period)
    for rotation in root_keys.rotations():
        action = Action("created", rotation.table, (rotation.key_id,), period.indexes, "a rotation", rotation.at)
        if rotation.may_be_automatic:
            action = replace(action, detail="a rotation, perhaps by Nomad itself", is_unclear=True)
        yield replace(action, time=rotation.time)
    for table in filter(period.series.selection.has_table, (*USER_TABLES, *USER_CREATED_TABLES)):
        actions = [*_writes(period, table, root_keys), *_deletions(period, table)]
        if table in REPLICATED and copies_rights(period.after):
            actions = list(map(_as_copy, actions))
        yield from actions


def _as_copy(action: Action) -> Action:
    """Return the action of a server that copied what somebody did in the authoritative region."""
    what = {"changed": "its change, ", "deleted": "its deletion, "}.get(action.action, "")
    # The record has the time of the original.
    return replace(action, action="copied", detail=f"{what}from the authoritative region", time=None)


def _writes(period: Period, table: str, root_keys: RootKeys) -> Iterator[Action]:
    """Yield what created or changed the objects of a table. An object can have both actions in one period.

    Example: the period begins at index 100. A policy that was created at 90 and last written at 120 was changed. One
    that was created at 110 and last written at 120 was created and changed, also if it replaces a deleted one.
    """
    created_by_nodes: set[int] = set()
    if table == "node_pools":  # the first node that names a pool creates it
        created_by_nodes = {index_of(node, "CreateIndex") for node in period.state("nodes").values()}
    for key, old, new in period.differing(table):
        if not period.series.selection.has(table, key):
            continue
        if new is None or (period.restored and index_of(new) <= period.since):
            continue  # it is gone, or a restore brought it back, and nobody wrote it
        fields = pick(new, dict.fromkeys(("CreateIndex", "ModifyIndex", "CreateTime", "ModifyTime")))
        created, modified = number(fields, "CreateIndex"), number(fields, "ModifyIndex")
        before = None if created > period.since else old
        if before is None and key not in _BUILT_IN.get(table, ()) and created not in created_by_nodes:
            is_bootstrap = created == period.last_writes.get("acl_token_bootstrap")  # a row for this one write
            done, time = "bootstrapped" if is_bootstrap else "created", moment(fields, "CreateTime")
            yield Action(done, table, key, period.indexes, index=created or None, time=time, after=new)
        if modified > max(created, period.since) and table not in USER_CREATED_TABLES:
            done = routine_of(table, before, new, period.series.variables, period.after.meta.taken) or "changed"
            if table == "variables" and before is None and fields.get(b"ModifyTime", 0) == fields.get(b"CreateTime"):
                done = "unlocked"  # Every other write sets a new time.
            time = None if done == "unlocked" else moment(fields, "ModifyTime")  # unlocking keeps the time
            action = Action(done, table, key, period.indexes, index=modified, time=time, before=before, after=new)
            if table == "variables":
                action = _with_rekeying(action, period.series.variables, root_keys.may_have_reencrypted(new))
            yield action


def _with_rekeying(action: Action, variables: VariableReader, may_be_reencrypted: bool) -> Action:
    """Return the last write to a variable, given whether it can be a server's after a full key rotation."""
    if action.action == "re-encrypted" and not may_be_reencrypted:
        return replace(action, action="touched")
    if action.action != "changed" or not may_be_reencrypted:
        return action
    was, now = (pick(each or EMPTY_MAP, {"KeyID": None, "Data": None}) for each in (action.before, action.after))
    if was.get(b"KeyID") == now.get(b"KeyID"):
        return action  # It already had the new key.
    # The index and the time may be those of the server's write. A user's write came at or before it.
    action = replace(action, time=None, is_at_most=True)
    is_readable = action.before is not None and None not in map(variables.items, (action.before, action.after))
    has_other_size = action.before is not None and len(was.get(b"Data") or b"") != len(now.get(b"Data") or b"")
    if is_readable or has_other_size:
        return action
    return replace(action, detail="perhaps Nomad only encrypted it again with a new root key", is_unclear=True)


def _deletions(period: Period, table: str) -> Iterator[Action]:
    """Yield the deletions from a table. Of tokens, servers themselves delete those that have expired."""
    for each in period.deletions(table):
        # The last deletion may also have been that of an object which no snapshot holds. So the index of a known object
        # is only the highest possible one.
        is_at_most = each.record is not None
        action = Action(
            "deleted", table, each.key, (period.since, each.latest), index=each.likely_index, before=each.record,
            is_at_most=is_at_most,
        )  # fmt: skip
        if table == "acl_tokens" and each.record is None:
            action = replace(action, detail="perhaps Nomad itself, because it had expired", is_unclear=True)
        elif table == "acl_policies" and each.record is None:  # Nomad also accepts the name of no policy
            action = replace(action, detail="perhaps it did not exist", is_unclear=True)
        elif routine_of(table, each.record, None, period.series.variables, period.after.meta.taken):
            action = replace(action, action="collected", detail="because it had expired")
        yield action


def routine_of(
    table: str, before: bytes | None, after: bytes | None, variables: VariableReader, taken: datetime | None
) -> str:
    """Return what happened to an object if no person changed its content: one of `ROUTINE`. Empty if a person did.

    A deletion is routine if the token had expired when the later snapshot was `taken`.
    """
    if before is None:
        return ""
    if after is None:
        return "collected" if table == "acl_tokens" and _had_expired(before, taken) else ""
    if table != "variables":
        return ""
    was, now = (pick(record, dict.fromkeys(("Lock", "KeyID", "Data"))) for record in (before, after))
    if was.get(b"Lock") and not now.get(b"Lock") and was.get(b"Data") == now.get(b"Data"):
        return "unlocked"  # Releasing a lock keeps the encrypted data, so this needs no key.
    items = variables.items(before)
    if items is None or items != variables.items(after):  # None: the key of the variable is missing
        return ""
    if was.get(b"KeyID") != now.get(b"KeyID"):
        return "re-encrypted"  # after a rotation of its root keys, a server encrypts all variables again
    if was.get(b"Lock") and not now.get(b"Lock"):
        return "unlocked"
    return "touched"


def _had_expired(token: bytes | None, taken: datetime | None) -> bool:
    """Whether a packed token had expired when a snapshot was taken."""
    if token is None or taken is None:
        return False
    expires = moment(pick(token, {"ExpirationTime": None}), "ExpirationTime")
    return expires is not None and expires < int(taken.timestamp() * 1000) * 10**6  # snapshots know milliseconds


def node_actions(period: Period) -> Iterator[Action]:
    """Yield what people did with nodes: their events say it, except for changed metadata and removed nodes."""
    drains = {(each.key, each.index): each.id for each in node_drains(period.after) if each.by == "token"}
    for key, old, new in period.differing("nodes"):
        if new is None or not period.series.selection.has("nodes", key):
            continue
        fields = pick(new, dict.fromkeys(("Events", "CreateIndex", "Meta")))
        if old is None and period.since:
            yield Action("added", "nodes", key, period.indexes, index=number(fields, "CreateIndex"), after=new)
        elif old is not None and pick(old, {"Meta": None}).get(b"Meta") != fields.get(b"Meta"):
            yield Action("changed", "nodes", key, period.indexes, before=old, after=new)
        was_eligible = old is None or _is_eligible(old)
        last_change = period.since
        for event in maps(fields, b"Events"):
            index, message = number(event, "CreateIndex"), text_field(event.get(b"Message")).lower()
            action = next((done for words, done in _NODE_EVENTS.items() if words in message), "")
            if action and index > period.since:
                accessor, time = drains.get((key, index), ""), moment(event, "Timestamp")
                yield Action(action, "nodes", key, period.indexes, "", index, time, accessor, after=new)
                last_change = index
                was_eligible = action == "made eligible" or (action == "ended the drain of" and _is_eligible(new))
        # `node drain -disable` leaves no event if the drain has already ended.
        if not was_eligible and _is_eligible(new) and not period.restored:
            yield Action("made eligible", "nodes", key, (last_change, period.until), after=new)
    for deletion in period.deletions("nodes"):
        removed = Action("removed", "nodes", deletion.key, period.indexes, before=deletion.record)
        if deletion.record is not None and pick(deletion.record, {"Status": None}).get(b"Status") == b"down":
            removed = replace(removed, detail="perhaps Nomad itself, because it was down", is_unclear=True)
        yield removed


def _is_eligible(node: bytes) -> bool:
    return pick(node, {"SchedulingEligibility": None}).get(b"SchedulingEligibility") != b"ineligible"
