"""Finds the restarts and signals that users requested for tasks.

Such a request goes to the client, and not into the Raft log. Only the task's events record it, without a token.
SIGCONT is left out, because a restore sends it to each task, and it changes nothing.

Source: Nomad's client/client.go (RestartAllocation) and client/allocrunner/alloc_runner.go (Signal).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from snapkit._internal.model.allocations import HARMLESS_SIGNAL
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import entries, maps, pack, pick, text_field
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.actions.periods import Period
from snapkit.analysis.records.excerpts import Excerpt
from snapkit.analysis.records.packed import index_of, time_of

_RESTART = b"User requested"  # how the reason of a restart begins
_SIGNAL = b"Task being sent a signal"  # Templates and Vault also send signals, but with messages of their own.
#: What an action keeps of its allocation. The rest is large, and its task events can quote secrets.
_NAMES = dict.fromkeys(("ID", "Name", "Namespace", "JobID", "TaskGroup", "NodeID"))


class _Request(NamedTuple):
    """A request to an allocation. All tasks that it reached have an event with the same time."""

    verb: Verb
    time: int | None  # by the client's clock
    signal: str = ""


def task_actions(period: Period) -> Iterator[Action]:
    """Yield the restarts and signals of a period, unordered."""
    for key, record in period.state("allocs").items():
        alloc = bytes(record)
        if _RESTART not in alloc and _SIGNAL not in alloc:  # far faster than decoding
            continue
        last_write = index_of(alloc)
        if last_write <= period.since or not period.series.selection.has("allocs", key):
            continue
        earlier = period.state_before("allocs").get(key)
        known = {} if earlier is None else _tasks_by_request(bytes(earlier))
        names = pack(pick(alloc, _NAMES))
        for request, tasks in _tasks_by_request(alloc).items():
            if request in known:
                continue
            parts = [f"ID {key[0]!s:.8}", *(f"task {task}" for task in sorted(tasks)), request.signal]
            message = Excerpt("{}", ", ".join(filter(None, parts)), public=True)
            between = period.since, last_write
            yield Action(request.verb, "allocs", key, between, time=request.time, after=names, message=message)


def _tasks_by_request(alloc: bytes) -> dict[_Request, list[str]]:
    """Return the requests that the events of an allocation show, each with the names of its tasks."""
    tasks_by_request = defaultdict(list)
    states = dict(entries(pick(alloc, {"TaskStates": None}), b"TaskStates"))
    for task in states:
        for event in maps(dict(entries(states, task)), b"Events"):
            if request := _request_of(event):
                tasks_by_request[request].append(text_field(task))
    return tasks_by_request


def _request_of(event: Mapping[bytes, Any]) -> _Request | None:
    time = time_of(event, "Time")
    if event.get(b"Type") == b"Restart Signaled" and text_field(event.get(b"RestartReason")).startswith(
        _RESTART.decode()
    ):
        return _Request(Verb.RESTARTED, time)
    if event.get(b"Type") == b"Signaling" and event.get(b"DisplayMessage") == _SIGNAL:
        signal = text_field(dict(entries(event, b"Details")).get(b"signal"))
        if signal != HARMLESS_SIGNAL:
            return _Request(Verb.SIGNALLED, time, signal)
    return None
