"""Reads the log of a data directory once, and summarizes it for the directory checks."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from snapkit._internal.raftlog.continuity import Run, add_to_runs
from snapkit._internal.raftlog.damage import Damage
from snapkit._internal.raftlog.entries import CONFIGURATION, Entry, LogScan, version_of
from snapkit._internal.raftlog.requests import REQUEST, RequestType, field_of, fields_of, first_release, request_type_of
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import MSGSPEC_ERRORS, is_utf8_error, to_json, unpack
from snapkit._internal.schema.types import ANY, BY_TABLE
from snapkit.checks.decoding import decoder
from snapkit.errors import ArchiveError, RecordError, SourceError, as_sentence
from snapkit.snapshot.wrapped_root_keys import AEAD, KeyringError, WrappedKey, keys_in_record, needed_kms

#: The requests whose object is a pointer that Nomad follows without a check (nomad/fsm.go).
_NEED_OBJECT = frozenset(
    {"JobRegister", "NodeRegister", "VarApplyState", "ACLTokenBootstrap", "RootKeyMetaUpsert", "WrappedRootKeysUpsert"}
)
#: The requests with a list or a struct, for which Go takes nil as empty. For example, a server writes an EvalUpdate
#: without evaluations when a node without jobs returns.
_MAY_BE_EMPTY = frozenset(
    {"EvalUpdate", "ACLTokenUpsert", "ACLPolicyUpsert", "ApplyPlanResults", "AllocClientUpdate", "SchedulerConfig"}
)
#: The requests whose fields have the types that the schema gives them.
_TYPED = _NEED_OBJECT | _MAY_BE_EMPTY
_KEY_TABLES = ("root_keys", "root_key_meta")


@dataclass
class LogSummary:
    """A log without its entries. From `first_of_type` on, the fields describe the entries after the Raft snapshot."""

    runs: list[Run] = field(default_factory=list)  # the intact entries
    ends: dict[int, Entry] = field(default_factory=dict)  # the last entry of each run, by its index
    damage: list[Damage] = field(default_factory=list)
    lost_end: int | None = None  # as in `Entries`
    unread: str = ""  # why the log could not be checked
    #: The first entry of each type of request: its index, its type, and the oldest release that knows the type.
    first_of_type: dict[bytes, tuple[int, RequestType | None, str | None]] = field(default_factory=dict)
    configuration: Any = None  # the newest Raft configuration, as JSON
    cluster_id: str = ""
    root_keys: dict[str, bool] = field(default_factory=dict)  # whether each root key needs a file in the keystore
    kms: dict[str, frozenset[str]] = field(default_factory=dict)  # the KMS providers that each root key needs


def summarize_log(path: Path, start: int) -> LogSummary:
    """Read a raft.db or a WAL. `start` is the index of the state with which a server starts."""
    summary, scan, version = LogSummary(), LogScan(), version_of(path)
    try:
        for entry in scan.entries(path):
            if entry.index > start:
                if reason := malformed(entry):
                    summary.damage.append(Damage(reason, "unknown", entry.index))
                    summary.lost_end = entry.index
                    continue
                _add_entry(summary, entry)
            summary.lost_end = None
            add_to_runs(summary.runs, entry.index)
            summary.ends.pop(entry.index - 1, None)
            summary.ends[entry.index] = entry
        summary.damage[:0] = scan.damage
        if scan.lost_end is not None:
            summary.lost_end = scan.lost_end
    except ArchiveError as error:
        summary.damage, summary.lost_end = [Damage(error.message, "fatal")], 0
    except SourceError as error:
        return LogSummary(unread=error.message)
    if summary.damage and version_of(path) != version:
        return LogSummary(unread="A running server changed the log while it was read.")
    return summary


def _add_entry(summary: LogSummary, entry: Entry) -> None:
    if entry.type == CONFIGURATION:
        with suppress(RecordError):
            summary.configuration = to_json(unpack(entry.data), ANY)
    request, release = request_type_of(entry), first_release(entry)
    if release != "":
        summary.first_of_type.setdefault(entry.data[:1], (entry.index, request, release))
    if request is None:
        return
    if request.name == "ClusterMetadata":
        with suppress(RecordError):
            summary.cluster_id = summary.cluster_id or str(field_of(fields_of(entry), "ClusterID") or "")
    elif request.table in _KEY_TABLES:
        key_id, copies = _root_key(request, entry)
        is_in_state = any(copy.kek or copy.provider != AEAD for copy in copies)
        is_in_keystore = request.action != Verb.DELETED and not is_in_state
        summary.kms[key_id] = needed_kms(copies)
        summary.root_keys[key_id] = summary.root_keys.get(key_id, True) and is_in_keystore


def malformed(entry: Entry) -> str:
    """Return why a request is malformed although it is valid msgpack, or "" if it is well-formed."""
    request = request_type_of(entry)
    if request is None:
        return ""
    try:
        if request.name in _TYPED:
            _check_types(request, memoryview(entry.data)[1:])
        if request.table in _KEY_TABLES:
            _root_key(request, entry)
    except (RecordError, KeyringError) as error:
        return as_sentence(f"Entry {entry.index} ({request.name}) is malformed: {error.message}")
    return ""


def _check_types(request: RequestType, packed: memoryview) -> None:
    """Raise RecordError for a value of the wrong type or a missing object, on which a server panics."""
    try:
        decoded = decoder(REQUEST.struct, packed).decode(packed)
    except MSGSPEC_ERRORS as error:
        if is_utf8_error(error):
            return  # servers accept any bytes as text
        raise RecordError(str(error).replace("`", "'")) from error
    if request.name in _NEED_OBJECT and getattr(decoded, request.field) is None:
        raise RecordError(f"it has no {request.field}")


def _root_key(request: RequestType, entry: Entry) -> tuple[str, Sequence[WrappedKey]]:
    """Return the ID of the root key in a request, and its copies. Raise KeyringError if it was altered."""
    value = field_of(fields_of(entry), request.field)
    if request.action == Verb.DELETED:
        return str(value), []
    record = to_json(value, BY_TABLE[request.table].type)
    if not isinstance(record, dict):
        raise RecordError("it has no root key")
    copies = keys_in_record(record)
    for copy in copies:
        if copy.provider == AEAD and copy.kek:
            copy.data_key()
    return str(record.get("KeyID")), copies
