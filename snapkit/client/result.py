"""Finds out what became of an upload: whether Nomad refused it, and whose state the cluster has."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Protocol, TypeAlias

from snapkit.analysis.records.packed import index_of
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError, ServerError
from snapkit.errors import SnapshotError
from snapkit.schema.types import index_row

if TYPE_CHECKING:
    from snapkit.snapshot import Snapshot

PAUSE = 0.5  # seconds between two looks at the cluster
PATIENCE = 30.0  # seconds in which a small upload takes effect, after a proxy gave up
RATE = 10_000_000  # bytes of a state for which each further second is allowed

#: Whose state a cluster has: that of the snapshot that was `sent`, the one from `before`, or an `other` one.
Found: TypeAlias = Literal["sent", "before", "other", "unreadable"]

#: How Nomad refuses an upload before it replaces its state (nomad/operator_endpoint.go, helper/snapshot, raft's
#: restoreUserSnapshot). Each other answer can come from a proxy, or after the state was replaced.
_REFUSED = re.compile(
    r"No cluster leader|No path to region|404 page not found|failed to restore from snapshot: ("
    r"failed to (decompress snapshot|read snapshot file|\w+ temp snapshot)\b|gzip: |\d+ unread uncompressed bytes|"
    r"Raft error when restoring snapshot: (cannot restore snapshot now|unsupported|failed to (create|write) snapshot))"
)


class ClusterReader(Protocol):
    """The part of `Client` that reads a cluster."""

    region: str | None

    def autopilot_health(self) -> dict[str, Any]: ...

    def get(self, path: str) -> Any: ...

    def snapshot(self, *, stale: bool = ...) -> Snapshot: ...


def is_refusal(error: ServerError) -> bool:
    """Whether Nomad itself refused an upload, so that its state has not changed."""
    if isinstance(error, PermissionDeniedError):
        return not error.body.startswith("<")  # a page is from a proxy
    return _REFUSED.match(error.body) is not None


def raft_index(client: ClusterReader) -> int:
    """Return the newest index of the servers' Raft logs; 0 if it is unknown."""
    try:
        servers = client.autopilot_health()["Servers"]
        return max(int(server["LastIndex"]) for server in servers)
    except (ClusterError, KeyError, TypeError, ValueError):
        return 0


def wait_for_snapshot(client: ClusterReader, index: int, seconds: float) -> int | None:
    """Wait until the server has a snapshot of its own with a higher Raft index, and return that index.

    A server makes one for each restore, at the next free index, but also for each save. None if there was none in this
    time, or if the server does not say, or is of another region.
    """
    deadline = time.monotonic() + seconds
    while True:
        try:
            agent = client.get("/v1/agent/self").value  # an agent never forwards this to another region
            if client.region and client.region != agent["config"]["Region"]:
                return None
            newest = int(agent["stats"]["raft"]["last_snapshot_index"])
        except (ClusterError, KeyError, TypeError, ValueError):
            return None  # such as a client agent
        if newest > index:
            return newest
        if time.monotonic() >= deadline:
            return None
        time.sleep(PAUSE)


def grew_from(live: Snapshot, origin: Snapshot, index: int) -> bool:
    """Whether a live state is that of a snapshot, apart from what was written after a Raft index.

    Each record and each table has the index of its last write. A restore brings back the old indexes, and each later
    write gets a higher one.
    """
    now, then = last_writes(live, "indexes", "Value"), last_writes(origin, "indexes", "Value")
    if then.keys() - now.keys() or _has_other_writes(now, then, index):
        return False
    # The tables with a newer index may still have old records of another state.
    # The Index table has other names for some of them: `job_summary` for `job_summaries`.
    written = [name for name in origin.tables.index if now.get((index_row(name),), 0) > index]
    return not any(_has_other_writes(last_writes(live, name), last_writes(origin, name), index) for name in written)


def _has_other_writes(now: Mapping[Any, int], then: Mapping[Any, int], index: int) -> bool:
    """Whether a record has another index than in the origin, but not a new one.

    What a server creates in an empty state has the index 1, and does not count.
    """
    return any(1 < written <= index and then.get(key) != written for key, written in now.items())


def last_writes(snapshot: Snapshot, table: str, column: str = "ModifyIndex") -> dict[tuple[Any, ...], int]:
    """Return the index of the last write to each record of a table by its key, or another index that it has."""
    written = {key: index_of(record, column) for key, record in snapshot.records(table).items()}
    return {key: index for key, index in written.items() if index}


def look(
    clients: Sequence[ClusterReader],
    states: Mapping[Found, Snapshot],
    index: int,
    seconds: float = 0,
    *,
    until: tuple[Found, ...] = ("sent",),
    stale: bool = False,
) -> tuple[Found, str]:
    """Return which of these states the cluster has, and for `unreadable` the error.

    What has a higher Raft index than `index` was written after the upload, and does not count. The clients have the
    tokens that the cluster may know. Look again until it has one of the states `until`, or the time is over. A large
    state gets more time.
    """
    index = max([index, *(state.meta.index or 0 for state in states.values())])
    size = max(state.meta.size for state in states.values())
    if seconds:
        seconds += size / RATE
    deadline = time.monotonic() + seconds
    while True:
        found, message = _look_once(clients, states, index, stale)
        if found in until or time.monotonic() >= deadline:
            return found, message
        time.sleep(min(PAUSE, max(deadline - time.monotonic(), 0)))


def _look_once(
    clients: Sequence[ClusterReader], states: Mapping[Found, Snapshot], index: int, stale: bool
) -> tuple[Found, str]:
    message = ""
    for client in clients:
        try:
            with client.snapshot(stale=stale) as live:
                return next((name for name, state in states.items() if grew_from(live, state, index)), "other"), ""
        except SnapshotError as error:
            message = error.message
    return "unreadable", message
