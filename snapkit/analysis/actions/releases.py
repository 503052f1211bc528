"""Recognises the writes that differ between Nomad's releases. README.md in this directory has the same list.

A snapshot does not record its Nomad version, and can span an upgrade. So each function inspects the record itself.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from snapkit._internal.time_units import DAY, HOUR, SECOND
from snapkit.analysis.records.packed import Key, Records, index_of, number

#: By default, servers replace a root key after 30 days. Since 1.9, they create the new key after half of that time.
EARLIEST_AUTOMATIC_ROTATION = 15 * DAY


def is_from_garbage_collection(evaluation: Mapping[bytes, Any]) -> bool:
    """Whether a `job-deregister` evaluation comes from garbage collection, which created them before 1.8.

    Only a stop or a purge sets its JobModifyIndex (fsm.go, applyDeregisterJob).
    """
    return not evaluation.get(b"JobModifyIndex")


def kept_submit_time(version: bytes, previous: bytes | None) -> bool:
    """Whether a version of a job has the time of the previous one. Before 1.7, scaling did not set a new time."""
    return index_of(version, "SubmitTime") == index_of(previous, "SubmitTime")


def is_from_upgrade(table: str, key: Key, record: bytes, earlier: Callable[[str], Records]) -> bool:
    """Whether a newer release added a record with an old index, as otherwise only a restore does.

    `earlier` returns the records of a table in the earlier snapshot.
    """
    if key in earlier(table):
        return False
    if table == "root_keys":  # 1.9 moves each key to this table, and keeps its index
        return key in earlier("root_key_meta")
    return index_of(record) == 1  # built in, as the node pools since 1.6. No request has this index


def is_automatic_rotation(key: Mapping[bytes, Any], older: Sequence[Mapping[bytes, Any]]) -> bool:
    """Whether a server created a root key by itself. `older` has the keys before it, the newest last.

    Since 1.9, it publishes the key a whole number of seconds after the active key was created. That need not be the
    newest one: a prepublished key also takes over from a later manual rotation. Older servers check every 10 minutes
    whether the key is 30 days old.
    """
    created = [number(each, "CreateTime") for each in older]
    if publish_time := number(key, "PublishTime"):
        return any((publish_time - time) % SECOND == 0 for time in created)
    return 30 * DAY <= number(key, "CreateTime") - created[-1] <= 30 * DAY + HOUR
