"""Decides whether a request in the Raft log took effect.

A server first appends a request to the log, and only then applies it to the state. That second step can reject it, and
the log does not record the result. So each write is accepted, rejected, or undecidable.

Source: Nomad's nomad/state/state_store.go and state_store_variables.go.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, TypeAlias

from snapkit._internal.raftlog.entries import Entry
from snapkit._internal.raftlog.requests import field_of, fields_of, request_type_of
from snapkit._internal.raftlog.verbs import Phrase, Verb
from snapkit._internal.schema.codec import EMPTY_LIST, EMPTY_MAP, NIL, Buffer, pick, split_list, text_field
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
#: The tables for which a request to delete an object reaches the log even if there is no such object.
UNCHECKED_DELETIONS = (
    "variables", "namespaces", "node_pools", "acl_policies", "acl_roles", "acl_auth_methods", "acl_binding_rules",
)  # fmt: skip


@dataclass
class OutcomeEvidence:
    """Facts from a whole log and its snapshots that decide the outcomes of individual writes."""

    evaluations: set[str] = field(default_factory=set)  # the IDs of those that are known to have existed
    ever_locked: set[Key] = field(default_factory=set)  # the variables that a record or request shows with a lock
    pools_of_nodes: set[Key] = field(default_factory=set)  # the node pools that a node may have created

    @classmethod
    def of(cls, entries: Iterable[Entry], snapshots: Sequence[Snapshot]) -> OutcomeEvidence:
        """Collect the evidence. A damaged entry is skipped, and is reported when it is listed."""
        evidence = cls()
        for entry in entries:
            request = request_type_of(entry)
            if request is not None and request.name in ("EvalUpdate", "VarApplyState", "NodeRegister"):
                with suppress(SnapshotError):
                    evidence._add(request.name, fields_of(entry))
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
        return WriteVerdict("rejected", "rejected because its ModifyIndex did not match")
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
        return WriteVerdict("undecidable", "perhaps rejected because its ModifyIndex did not match")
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
