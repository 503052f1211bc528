"""Searches the requests in a Raft log."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from snapkit._internal.raftlog.entries import Entry
from snapkit._internal.raftlog.requests import REQUEST, fields_of, request_type_of
from snapkit._internal.schema.codec import Buffer, Mask, pick, unpack, walk
from snapkit.analysis.log.server_log import Log
from snapkit.analysis.log.written_objects import request_json
from snapkit.errors import RecordError, SnapshotError
from snapkit.snapshot.keyring import Keyring, VariableReader, read_own_keystore
from snapkit.snapshot.search import FLAGS, Hit, has_encoding, hit_context
from snapkit.snapshot.search_patterns import PAYLOAD, Query
from snapkit.snapshot.search_scan import scan_strings
from snapkit.snapshot.search_variables import Key, SearchResult, search_variables

TABLE = "log"
#: Finds the values that may be compressed or URL-encoded. Their bytes don't show a hit.
_ENCODED = (re.compile(PAYLOAD), re.compile(FLAGS.encode()))


def search_log(
    log: Log, queries: Sequence[Query], mask: Mask, keyrings: Sequence[Keyring]
) -> tuple[SearchResult, list[SnapshotError]]:
    """Return the hits, and an error for each entry that can't be decoded. The key of a hit is its entry's index."""
    entries = [entry for entry in log._entries.values() if request_type_of(entry) is not None]
    scanned: list[set[int]] = [set() for _ in entries]  # the positions of the queries that may have a hit
    for position, numbers in enumerate(scan_strings([entry.data for entry in entries], queries)):
        for number in numbers:
            scanned[number].add(position)
    hits: list[list[Hit]] = [[] for _ in queries]
    variables: list[tuple[Key, Buffer]] = []
    errors = []
    for entry, positions in zip(entries, scanned, strict=True):
        try:
            for position, hit in _hits_in_entry(entry, queries, positions, mask):
                hits[position].append(hit)
            if (variable := _encrypted_variable(entry)) is not None:
                variables.append(((entry.index,), variable))
        except RecordError as error:
            errors.append(error.at(f"entry {entry.index}").at(log.source))
    keyrings = [*keyrings, *keyrings_of(log)]
    in_items, undecrypted = search_variables(variables, VariableReader(log.snapshots, keyrings), queries, mask)
    for found, more in zip(hits, in_items, strict=True):
        found.extend(hit._replace(table=TABLE, path=f"Var.{hit.path}") for hit in more)
    return SearchResult(hits, undecrypted), errors


def _hits_in_entry(entry: Entry, queries: Sequence[Query], scanned: set[int], mask: Mask) -> Iterator[tuple[int, Hit]]:
    """Yield each hit with the position of its query. Only the queries in `scanned` can match a plain value."""
    if not scanned and not any(pattern.search(entry.data) for pattern in _ENCODED):
        return
    for leaf in walk(_unpack_request(fields_of(entry)), REQUEST):
        if not isinstance(leaf.value, bytes):
            continue
        if leaf.field.startswith("TaskEvent."):  # It can quote a secret of a job that the request lacks.
            leaf = leaf._replace(secret=True)
        for position in range(len(queries)) if has_encoding(leaf) else scanned:
            if context := hit_context(leaf, queries[position], mask):
                yield position, Hit(TABLE, (entry.index,), leaf.path, context)


def _encrypted_variable(entry: Entry) -> Buffer | None:
    """Return the packed variable of a request, if it has items. That of a deletion has none."""
    variable = fields_of(entry).get("Var") if b"KeyID" in entry.data else None
    if variable is None or not pick(variable, {"Data": None}).get(b"Data"):
        return None
    return variable


def keyrings_of(log: Log) -> Iterator[Keyring]:
    """Yield the server's keystore, and the root keys in its log. No snapshot has a key that is newer than itself."""
    yield from read_own_keystore(Path(log.source).parent)
    for entry in log._entries.values():
        request = request_type_of(entry)
        if request is not None and request.name == "WrappedRootKeysUpsert":
            with suppress(SnapshotError):  # The variables that need this key are reported.
                yield _keyring_of(request_json(fields_of(entry), None).get("WrappedRootKeys"))


def _keyring_of(record: Any) -> Keyring:
    return Keyring(lambda *_, **__: [record] if isinstance(record, dict) else [])


def _unpack_request(fields: Mapping[str, Buffer]) -> dict[bytes, object]:
    request = {name.encode(): unpack(packed) for name, packed in fields.items() if name != "Jobs"}
    if "Jobs" in fields:  # Its keys are maps, which `unpack()` rejects.
        request[b"Jobs"] = dict.fromkeys(name.encode() for name in request_json(fields, None)["Jobs"])
    return request
