"""Searches the requests in a Raft log."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from snapkit._internal.display.text import counted
from snapkit._internal.raftlog.requests import REQUEST, fields_of, request_type_of
from snapkit._internal.schema.codec import Buffer, Mask, unpack, walk
from snapkit._internal.source_notes import not_read
from snapkit.analysis.log.server_log import Log
from snapkit.analysis.log.written_objects import request_json
from snapkit.archive import copies
from snapkit.errors import RecordError
from snapkit.snapshot.keyring import VariableReader
from snapkit.snapshot.search import Hit, hit_context, hits_in_variable
from snapkit.snapshot.search_patterns import PAYLOAD, Query

TABLE = "log"
#: Finds the values that may be compressed, URL-encoded or encrypted. Their bytes don't show a hit.
_ENCODED = (re.compile(PAYLOAD.encode()), re.compile(b"VariableFlags"), re.compile(b"KeyID"))


def hits_in_log(log: Log, queries: list[Query], mask: Mask) -> Iterator[tuple[int, Hit]]:
    """Yield each hit with the position of its query. The key of a hit is the index of its entry."""
    variables = VariableReader(log.snapshots)
    encrypted = 0
    for index, entry in log._entries.items():
        if request_type_of(entry) is None:
            continue
        is_encoded = any(pattern.search(entry.data) for pattern in _ENCODED)
        possible = {number: query for number, query in enumerate(queries) if is_encoded or query.literal in entry.data}
        if not possible:
            continue
        try:
            fields = fields_of(entry)
            leaves = [leaf for leaf in walk(_unpack_request(fields), REQUEST) if isinstance(leaf.value, bytes)]
        except RecordError as error:
            raise error.at(f"entry {index}").at(log.source) from error
        items = variables.items(fields.get("Var"))
        if items is None and any(leaf.path == "Var.Data" and leaf.value for leaf in leaves):
            encrypted += 1
        for number, query in possible.items():
            for leaf in leaves:
                if leaf.field.startswith("TaskEvent."):  # It can quote a secret of a job that the request lacks.
                    leaf = leaf._replace(secret=True)
                if context := hit_context(leaf, query, mask):
                    yield number, Hit(TABLE, (index,), leaf.path, context)
            for hit in hits_in_variable((index,), items or {}, query, mask):
                yield number, hit._replace(table=TABLE, path=f"Var.{hit.path}")
    _note_unread(log, encrypted)


def _unpack_request(fields: Mapping[str, Buffer]) -> dict[bytes, object]:
    request = {name.encode(): unpack(packed) for name, packed in fields.items() if name != "Jobs"}
    if "Jobs" in fields:  # Its keys are maps, which `unpack()` rejects.
        request[b"Jobs"] = dict.fromkeys(name.encode() for name in request_json(fields, None)["Jobs"])
    return request


def _note_unread(log: Log, encrypted: int) -> None:
    if encrypted:
        what = f"the encrypted items of {counted(encrypted, 'variable write')} in the Raft log"
        not_read(what, "They need a snapshot with their root key, as in `snapkit.Backups(FILE).search(TEXT, log=DIR)`.")
    if log._stored.damage:
        not_read(f"the damaged parts of {log.source}", "Search the log of another server.")
    opened = {Path(snapshot.meta.source) for snapshot in log.snapshots}
    for state in copies(Path(log.source).parent / "snapshots").values():
        if state not in opened:
            not_read(f"{state}, which is damaged or from another cluster", "Search it by itself.")
