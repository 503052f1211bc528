"""Finds the records from which a field of another record is computed. A damaged one is skipped."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from snapkit._internal.model.statuses import CLIENT_TERMINAL
from snapkit._internal.schema.codec import NIL, Buffer, entries, pick, split_list, split_map, text_field, unpack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.errors import RecordError
from snapkit.snapshot.record_keys import keys

if TYPE_CHECKING:
    from snapkit.snapshot.snapshot import Snapshot


@dataclass(slots=True)
class LinkIndex:
    """The numbers of a snapshot's records. Each part is filled on first use, so a loop over objects stays linear."""

    by_key: dict[str, dict[tuple[Any, ...], int]] = field(default_factory=dict)  # by table
    damaged: set[str] = field(default_factory=set)  # the tables in `by_key` of which a record was skipped
    volume_users: dict[tuple[str, str], list[int]] | None = None  # by the node and the name of a host volume


def linked(snapshot: Snapshot, table: str, *key: Any) -> Buffer | None:
    """Return the packed record with a key, or None. An unpacked string may stand for a part of the key."""
    parts = tuple(part if isinstance(part, int) else text_field(part) for part in key)
    number = _numbers_by_key(snapshot, table).get(parts)
    return None if number is None else snapshot._packed_record(number)


def is_complete(snapshot: Snapshot, table: str) -> bool:
    """Whether a record that `linked()` does not find was really missing from the cluster."""
    _numbers_by_key(snapshot, table)
    return table not in snapshot._links.damaged and not snapshot._lacks_records


def _numbers_by_key(snapshot: Snapshot, table: str) -> dict[tuple[Any, ...], int]:
    index = snapshot._links
    if table not in index.by_key:
        numbers = {}
        for number in snapshot._record_numbers(table):
            try:
                numbers[keys(BY_TABLE[table], [snapshot._packed_record(number)])[0]] = number
            except RecordError:
                index.damaged.add(table)
        index.by_key[table] = numbers
    return index.by_key[table]


def host_volume_users(snapshot: Snapshot, node_id: str, name: str) -> list[Buffer]:
    """Return the packed allocations on a node that request a host volume, unless their client has ended them."""
    index = snapshot._links
    if index.volume_users is None:
        users = defaultdict(list)
        for number in _numbers_by_key(snapshot, "allocs").values():
            with suppress(RecordError):
                for volume in set(_requested_host_volumes(snapshot._packed_record(number))):
                    users[volume].append(number)
        index.volume_users = dict(users)
    return list(map(snapshot._packed_record, index.volume_users.get((node_id, name), ())))


def _requested_host_volumes(packed: Buffer) -> Iterator[tuple[str, str]]:
    """Yield the node and the name of each host volume that an allocation uses. Source: `MatchesRequestSource`."""
    alloc = split_map(packed)
    status, node_id, name, group_name = (
        text_field(unpack(alloc.get(each, NIL))) for each in ("ClientStatus", "NodeID", "Name", "TaskGroup")
    )
    if status in CLIENT_TERMINAL:
        return
    for packed_group in split_list(split_map(alloc.get("Job", NIL)).get("TaskGroups", NIL)):
        group = pick(packed_group, {"Name": None, "Volumes": None})
        if text_field(group.get(b"Name")) != group_name:
            continue
        for _, request in entries(group, b"Volumes"):
            if isinstance(request, dict) and request.get(b"Type") == b"host":
                suffix = name[name.rfind("[") :] if request.get(b"PerAlloc") and "[" in name else ""
                yield node_id, text_field(request.get(b"Source")) + suffix
