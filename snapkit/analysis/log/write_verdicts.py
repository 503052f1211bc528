"""Decides whether a request in the Raft log took effect.

A server first appends a request to the log, and only then applies it to the state. That second step can reject it, and
the log does not record the result. So each write is accepted, rejected, or undecidable.

Source: Nomad's nomad/state/state_store*.go.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, TypeAlias

from snapkit._internal.raftlog.entries import Entry
from snapkit._internal.raftlog.requests import field_of, fields_of, request_type_of
from snapkit._internal.raftlog.verbs import Phrase, Verb
from snapkit._internal.schema.codec import (
    EMPTY_LIST,
    EMPTY_MAP,
    NIL,
    Buffer,
    is_map,
    pick,
    split_list,
    text_field,
    unpack,
)
from snapkit.analysis.records.packed import Key, index_of
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

Outcome: TypeAlias = Literal["accepted", "rejected", "undecidable"]


class WriteVerdict(NamedTuple):
    """The outcome of a write, with its reason."""

    outcome: Outcome
    reason: str = ""


ACCEPTED = WriteVerdict("accepted")
MISSING = WriteVerdict("rejected", "no effect because it did not exist")
PERHAPS_MISSING = WriteVerdict("undecidable", "perhaps it did not exist")
LOCKED = WriteVerdict("rejected", "rejected because it was locked")
PERHAPS_LOCKED = WriteVerdict("undecidable", "perhaps rejected because it was locked")
BUILT_IN = WriteVerdict("rejected", "rejected because it is built in")
STALE = WriteVerdict("rejected", "rejected because its ModifyIndex did not match")
PERHAPS_STALE = WriteVerdict("undecidable", "perhaps rejected because its ModifyIndex did not match")
PERHAPS_IN_USE = WriteVerdict("undecidable", "perhaps rejected because it still had jobs or volumes")
#: The tables whose requests are one transaction: if servers reject one of their objects, they write none.
ALL_OR_NOTHING = ("namespaces", "node_pools")
#: The tables for which a request to delete an object reaches the log even if there is no such object.
UNCHECKED_DELETIONS = (
    "variables", "namespaces", "node_pools", "acl_policies", "acl_roles", "acl_auth_methods", "acl_binding_rules",
    "services",
)  # fmt: skip


@dataclass
class OutcomeEvidence:
    """Facts from a whole log and its snapshots that decide the outcomes of individual writes."""

    evaluations: set[str] = field(default_factory=set)  # the IDs of those that are known to have existed
    ever_locked: set[Key] = field(default_factory=set)  # the variables that a record or request shows with a lock
    pools_of_nodes: set[Key] = field(default_factory=set)  # the node pools that a node may have created
    #: The indexes of the requests to delete each namespace.
    namespace_deletions: dict[Key, list[int]] = field(default_factory=lambda: defaultdict(list))
    #: The deletions of namespaces that replication has repeated. It deletes only what its region still has.
    repeated_deletions: set[int] = field(default_factory=set)

    @classmethod
    def of(cls, entries: Iterable[Entry], snapshots: Sequence[Snapshot]) -> OutcomeEvidence:
        """Collect the evidence. A damaged entry is skipped, and is reported when it is listed."""
        evidence = cls()
        deleted: dict[str, int] = {}  # the namespaces whose last request was a deletion, with its index
        previous = 0
        for entry in entries:
            if entry.index != previous + 1:  # A missing entry or a restore may have created them again.
                deleted.clear()
            previous = entry.index
            if (request := request_type_of(entry)) is None:
                continue
            with suppress(SnapshotError):
                if request.name in ("EvalUpdate", "VarApplyState", "NodeRegister"):
                    evidence._add(request.name, fields_of(entry))
                elif request.table == "namespaces":
                    evidence._add_namespaces(entry.index, fields_of(entry), deleted)
        for snapshot in snapshots:
            evidence.evaluations.update(key[0] for key in snapshot.records("evals"))
            evidence.ever_locked.update(key for key, each in snapshot.records("variables").items() if lock_of(each))
        return evidence

    def _add(self, request: str, fields: Mapping[str, Buffer]) -> None:
        if request == "EvalUpdate":
            self.evaluations.update(text_of(each, "ID") for each in split_list(fields.get("Evals", EMPTY_LIST)))
        elif request == "NodeRegister":
            self.pools_of_nodes.add((text_of(fields.get("Node", EMPTY_MAP), "NodePool"),))
        else:
            variable = fields.get("Var", EMPTY_MAP)
            if lock_of(variable) or field_of(fields, "Op") == "lock-release":
                self.ever_locked.add((text_of(variable, "Namespace"), text_of(variable, "Path")))

    def _add_namespaces(self, index: int, fields: Mapping[str, Buffer], deleted: dict[str, int]) -> None:
        for item in split_list(fields.get("Namespaces", EMPTY_LIST)):
            if is_map(memoryview(item)[0]):  # A deletion has only the name.
                deleted.pop(text_of(item, "Name"), None)
                continue
            name = text_field(unpack(item))
            if name in deleted and is_from_replication(fields):
                self.repeated_deletions.add(deleted[name])
            deleted[name] = index
            self.namespace_deletions[name,].append(index)


def is_from_replication(fields: Mapping[str, Buffer]) -> bool:
    """Whether a leader copied a request from the authoritative region. It then skips the checks of the API."""
    return "Region" in fields and not field_of(fields, "Region")


def is_built_in(table: str, key: Key, action: Phrase) -> bool:
    """Whether servers reject a write because of the name of its object. The namespace `default` can be changed."""
    if table == "node_pools":
        return key in (("all",), ("default",))
    return (table, key, action) == ("namespaces", ("default",), Verb.DELETED)


def joint_verdict(verdicts: Iterable[WriteVerdict]) -> WriteVerdict:
    """Return the outcome that the objects of one transaction give each other."""
    outcomes = {verdict.outcome for verdict in verdicts}
    if "rejected" in outcomes:
        return WriteVerdict("rejected", "rejected because of another object in the same request")
    if "undecidable" in outcomes:
        return WriteVerdict("undecidable", "perhaps rejected because of another object in the same request")
    return ACCEPTED


def text_of(record: Buffer, name: str) -> str:
    """Return a string field of a packed record; empty if it has none."""
    if memoryview(record) == NIL:
        return ""
    return text_field(pick(record, {name: None}).get(name.encode()))


def lock_of(variable: Buffer | None) -> str:
    """Return the ID of the lock in a packed variable; empty if it has none."""
    lock = pick(variable or EMPTY_MAP, {"Lock": None}).get(b"Lock")
    return text_field(lock.get(b"ID")) if isinstance(lock, dict) else ""


class VariableState(NamedTuple):
    """The state that determines whether a server accepts a write to a variable. None means unknown."""

    modify_index: int | None  # 0 if the variable does not exist
    lock: str | None  # the ID of its lock; empty if it is not locked

    @classmethod
    def of(cls, variable: Buffer | None) -> VariableState:
        """Return the state of a packed variable, or of one that does not exist."""
        return cls(index_of(variable), lock_of(variable))


def variable_verdict(state: VariableState, action: Phrase, expected: int | None, lock: str) -> WriteVerdict:
    """Return the outcome of a write that has this check-and-set index and lock ID."""
    if expected is not None and state.modify_index not in (None, expected):
        return STALE
    if action in (Verb.DELETED, Verb.UNLOCKED) and state.modify_index == 0:
        return MISSING
    if action == Verb.UNLOCKED:
        if state.lock is None:
            return WriteVerdict("undecidable", "perhaps it was not locked")
        holds_the_lock = state.lock and lock in ("", state.lock)  # A server releases an expired lock without its ID.
        return (
            ACCEPTED
            if holds_the_lock
            else WriteVerdict("rejected", "rejected because the sender did not hold its lock")
        )
    if state.lock is None:
        return PERHAPS_LOCKED
    if state.lock and state.lock != lock:
        return LOCKED
    if state.modify_index is None and expected is not None:
        return PERHAPS_STALE
    if state.modify_index is None and action == Verb.DELETED:
        return PERHAPS_MISSING
    return ACCEPTED


def tag_verdict(tags: Mapping[str, int] | None, name: str, version: int | None, newest: int | None) -> WriteVerdict:
    """Return the outcome of tagging a version of an existing job, or of removing the tag if `version` is None.

    `tags` has the version of each of its tags, and `newest` its newest version. None means unknown.
    """
    if version is None:
        if tags is None:
            return WriteVerdict("undecidable", "perhaps it had no such tag")
        return ACCEPTED if name in tags else WriteVerdict("rejected", "rejected because it had no such tag")
    if newest is not None and version > newest:
        return WriteVerdict("rejected", "rejected because it had no such version")
    if tags is not None and tags.get(name, version) != version:
        return WriteVerdict("rejected", "rejected because another version had this tag")
    return ACCEPTED


def promotion_verdict(evaluation: str, known_evaluations: Collection[str]) -> WriteVerdict:
    """Return the outcome of promoting a deployment. The request's evaluation exists only if it was accepted."""
    if evaluation in known_evaluations:
        return ACCEPTED
    return WriteVerdict("undecidable", "perhaps rejected because its canaries were not healthy")


def later_verdict(record: Buffer | None, index: int, is_deletion: bool) -> WriteVerdict | None:
    """Return the outcome of the write at an index, from its record in a later snapshot; None if inconclusive."""
    created = index_of(record, "CreateIndex")
    modified = index_of(record)
    if is_deletion:
        survived = 0 < created < index
        return WriteVerdict("rejected", "rejected: a later snapshot still has it") if survived else None
    if index in (created, modified):
        return ACCEPTED
    if 0 < modified < index:
        return WriteVerdict("rejected", "rejected: a later snapshot has it unchanged")
    return None
