"""Applies `nomad job run -preserve-counts` and `-preserve-resources` to the job in a request of the Raft log.

Since Nomad 1.11, the request has the values of the job file, and each server replaces them when it applies the entry.
If the previous version is unknown, so is the result. The job then keeps the values of the file as placeholders, and
names them in the field `UNKNOWN`.

Source: `updatePreservedValues` in Nomad's nomad/state/state_store.go.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from snapkit._internal.opaque import Opaque
from snapkit._internal.raftlog.requests import field_of
from snapkit._internal.schema.codec import Buffer, maps, pack, pick, text_field, unpack

UNKNOWN = "snapkit: unknown values"
_UNKNOWN = UNKNOWN.encode()
#: What a request can preserve -> its flag.
_FLAGS = {"counts": "PreserveCounts", "resources": "PreserveResources"}


def requested_values(request: Mapping[str, Buffer]) -> list[str]:
    """Return what the servers preserve when they apply a request: `counts`, `resources`, both or nothing."""
    if "PreserveResources" not in request:  # Before Nomad 1.11, the leader has already copied the counts.
        return []
    return [name for name, flag in _FLAGS.items() if field_of(request, flag)]


def unknown_values(job: bytes | None) -> list[str]:
    """Return the values for which a packed job has only placeholders."""
    if job is None or _UNKNOWN not in job:
        return []
    names = pick(job, {UNKNOWN: None}).get(_UNKNOWN)
    return [name for name in _FLAGS if name in text_field(names)]


def with_preserved_values(job: bytes, names: Collection[str], previous: bytes | None) -> bytes:
    """Return a job with some values of its previous version. None: that version is unknown."""
    unknown = [name for name in names if previous is None or name in unknown_values(previous)]
    return _with_values(job, previous, set(names).difference(unknown), unknown)


def comparable(before: bytes, after: bytes) -> bytes:
    """Return the earlier of two versions of a job so that it differs from the later one only in known values."""
    unknown = {*unknown_values(before), *unknown_values(after)}
    return _with_values(before, after, unknown, unknown_values(after)) if unknown else before


def unknown_values_note(before: bytes | None, after: bytes | None) -> str:
    """Return a sentence on what is unknown about a new version of a job; "" if nothing is."""
    if unknown := unknown_values(after):
        return f"The job kept the {' and '.join(unknown)} of its previous version, which are unknown."
    if after is not None and (unknown := unknown_values(before)):
        return f"The {' and '.join(unknown)} of the previous version are unknown, so they may have changed."
    return ""


def _with_values(job: bytes, source: bytes | None, names: Collection[str], unknown: Collection[str]) -> bytes:
    record = unpack(job)
    values = {place: part.get(field) for place, part, field in _places(unpack(source) if source else {}, names)}
    for place, part, field in _places(record, names):
        if place in values:  # A new group or task has the values of the file.
            part[field] = values[place]
    record.pop(_UNKNOWN, None)
    if unknown:
        record[_UNKNOWN] = " and ".join(unknown)
    return Opaque(pack(record))


def _places(job: dict[bytes, Any], names: Collection[str]) -> Iterator[tuple[tuple[str, ...], Any, bytes]]:
    """Yield the names that identify each value, the group or task that has it, and its field."""
    for group in maps(job, b"TaskGroups"):
        group_name = text_field(group.get(b"Name"))
        if "counts" in names:
            yield (group_name,), group, b"Count"
        for task in maps(group, b"Tasks") if "resources" in names else ():
            yield (group_name, text_field(task.get(b"Name"))), task, b"Resources"
