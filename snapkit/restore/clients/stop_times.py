"""Computes how long a client can take to stop allocations that the servers no longer list.

Only the client knows its `max_kill_timeout`, so the result can be longer than necessary.

Source: killTasks in Nomad's client/allocrunner/alloc_runner.go, and destroyAllocRunner in client/gc.go.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from snapkit._internal.model.jobs import Job
from snapkit._internal.model.tasks import Task
from snapkit._internal.time_units import SECOND

CLEANUP = 3.0  # seconds for the hooks and the directory of one allocation
POSTSTOP = 60.0  # seconds that are assumed for poststop tasks, on which Nomad sets no limit
#: Assumed for a version whose settings are unknown. By default, a client caps each `kill_timeout` at 30 seconds.
UNKNOWN_VERSION = 30.0 + CLEANUP
#: Seconds to wait for the last report of an allocation. A client delays it by up to a second (nextBatch in client.go).
LAST_REPORT = 5.0


def stop_time(job: Job, group_name: str) -> float:
    """Return the seconds from the first signal to the end of an allocation. Its kinds of tasks stop in turn."""
    group = job.group(group_name)
    if group is None:
        return UNKNOWN_VERSION
    slowest: defaultdict[str, float] = defaultdict(float)
    for task in group.tasks:
        kind = _kind_of(task)
        seconds = POSTSTOP if kind == "poststop" else _to_seconds(task.ShutdownDelay) + _to_seconds(task.KillTimeout)
        slowest[kind] = max(slowest[kind], seconds)
    return _to_seconds(group.ShutdownDelay) + sum(slowest.values()) + CLEANUP


def queue_time(others: Sequence[float]) -> float:
    """Return the seconds for which an allocation can keep working behind others, given their stop times.

    By default, a client stops two at a time (`gc_parallel_destroys`), in any order. An allocation waits only while
    both places are taken, so the slowest of the others can't delay it alone.
    """
    total = sum(others)
    return min(total / 2, total - max(others, default=0))


def _kind_of(task: Task) -> str:
    if task.Leader:
        return "leader"
    if task.hook == "poststop":
        return "poststop"
    return "sidecar" if task.Lifecycle and task.Lifecycle.Sidecar else "main"


def _to_seconds(nanoseconds: int | None) -> float:
    return max(nanoseconds or 0, 0) / SECOND
