"""Derives from task events why an allocation failed, or why it does not start.

Nomad keeps the last ten events of each task, the oldest first, such as Started, Terminated and Restarting.
Source: client/allocrunner/taskrunner/restarts and client/allocrunner/taskrunner/template in Nomad.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from snapkit.analysis.health.records import TaskEvent, TaskRun
from snapkit.analysis.health.words import clock_time, first_words, reason

SLOW = 300 * 10**9  # nanoseconds that a task's setup step may take
LOOP = 3  # restarts after which a task is in a crash loop. Fewer can have a transient cause
MAX_EVENTS = 10  # that Nomad keeps of a task
MAX_WORDS = 8  # of an error message

#: The dependency type of a template, as consul-template names it -> the noun in messages.
SOURCES = {
    "nomad.var": "variable",
    "nomad.service": "service",
    "health.service": "service",
    "catalog.service": "service",
    "kv": "Consul key",
    "vault": "Vault secret",
}
#: A value of `TaskRun.Paused` -> the reason.
PAUSES = {"scheduled_pause": "paused by its schedule", "force_pause": "paused manually"}
#: For example `Missing: nomad.var.block(nomad/jobs/web@default.global)`.
_MISSING = re.compile(r"Missing: (?P<source>[\w.]+)\((?P<name>[^@|)]+)(?:@(?P<namespace>[\w-]+))?")
_RPC = re.compile(r"rpc error: code = \w+ desc = ")
#: The error fields of a task event, most specific first.
ERRORS = ("DriverError", "SetupError", "DownloadError", "ValidationError", "VaultError", "Message", "DisplayMessage")


class TaskProblem(NamedTuple):
    state: str  # of its allocation: `failed`, `recovering` or `waiting`
    why: str  # the reason
    retry: int = 0  # the time of the next start, in Unix nanoseconds. 0: unknown


def failure(tasks: Mapping[str, TaskRun]) -> str:
    """Return why an allocation failed, such as `exit code 137`, or "" if its task events have no reason."""
    return next((why for task in tasks.values() if task.Failed and (why := crash(task))), "")


def unplanned_events(task: TaskRun) -> list[TaskEvent]:
    """Return the events of a task after its last planned restart, such as one by a template or a user.

    Nomad ends the task with a signal then, so its exit code says nothing. A restart by a health check is not planned.
    """
    events = task.Events or []
    start, is_planned = 0, False
    for position, event in enumerate(events):
        if event.Type == "Restart Signaled":
            is_planned = not event.RestartReason.startswith("healthcheck")
        elif event.Type == "Restarting":
            # The signal can be older than the ten events. Nomad's restart policy gives a reason and a delay.
            is_immediate = position < 2 and len(events) >= MAX_EVENTS and not (event.RestartReason or event.StartDelay)
            if is_planned or is_immediate:
                start = position + 1
            is_planned = False
    if is_planned and task.State != "dead":  # the restart is in progress
        return []
    return events[start:]


def restarts(task: TaskRun) -> int:
    """Return how often a task was restarted after a failure."""
    events = unplanned_events(task)
    if len(events) == len(task.Events or ()):
        return task.Restarts
    return sum(event.Type == "Restarting" for event in events)


def crash(task: TaskRun) -> str:
    """Return why a task last exited or failed to start, or "" if it did neither."""
    newest_first = unplanned_events(task)[::-1]
    for event in newest_first:  # a template failure kills the task, so the exit code is misleading
        if event.Type == "Killing" and (event.Details or {}).get("fails_task") == "true":
            summary, _, detail = event.DisplayMessage.partition(": ")
            return f"{summary.lower()}: {root_cause(detail)}".removesuffix(": ")
    for event in newest_first:
        if event.Type == "Terminated":
            return _exit(event)
        if event.Type == "Failed Artifact Download":
            return f"artifact download failed: {root_cause(_error(event))}".removesuffix(": ")
        if "fail" in event.Type.lower() and event.Type != "Sibling Task Failed":
            return root_cause(_error(event)) or event.Type.lower()
    return ""


def _exit(event: TaskEvent) -> str:
    details = event.Details or {}
    code = str(event.ExitCode or details.get("exit_code") or 0)
    signal = str(event.Signal or details.get("signal") or 0)
    if details.get("oom_killed") == "true":
        return f"out of memory, exit code {code}".removesuffix(", exit code 0")
    if code != "0":
        return f"exit code {code}"
    if signal != "0":
        return f"signal {signal}"
    return "ended with exit code 0"


def _error(event: TaskEvent) -> str:
    return next((text for name in ERRORS if (text := getattr(event, name))), "")


def root_cause(message: str) -> str:
    """Return the end of an error message, where Go's errors have their cause."""
    parts = re.split(r": |\n", _RPC.sub("", message.strip()))
    cause = parts.pop()
    while parts and len(cause.split()) < 2:  # a single word is too little context
        cause = f"{parts.pop()}: {cause}"
    return first_words(cause, MAX_WORDS)


def task_problem(task: TaskRun, now: int, created: Callable[[str, str], int | None]) -> TaskProblem | None:
    """Return why a task that should be running is not. Return None if it is running or about to start.

    `created` returns when the variable with a namespace and path was created; None if it does not exist.
    """
    events = unplanned_events(task)
    if task.Paused in PAUSES:
        return TaskProblem("waiting", PAUSES[task.Paused])
    if task.State == "pending" and (missing := _missing(events, created)):
        return TaskProblem("waiting", missing)
    why = crash(task)
    count = restarts(task)
    if not why or not count or task.State == "dead":
        return None
    if task.State == "running" and not _is_looping(events, now):
        return None
    retry = 0
    if task.State == "pending":
        last = next((event for event in reversed(events) if event.Type == "Restarting"), TaskEvent())
        retry = last.Time + last.StartDelay
    if count < LOOP:
        return TaskProblem("recovering", why, retry)
    return TaskProblem("failed", reason(f"crash loop: {why}", f"restarted {count:,} times"), retry)


def _missing(events: Sequence[TaskEvent], created: Callable[[str, str], int | None]) -> str:
    """Describe the missing template dependency of a task since its last start, or return ""."""
    for event in reversed(events):
        if event.Type in ("Started", "Restarting"):
            return ""
        if match := _MISSING.search(event.DisplayMessage):
            source = match["source"]
            noun = next((noun for prefix, noun in SOURCES.items() if source.startswith(prefix)), "source")
            since = created(match["namespace"] or "default", match["name"]) if noun == "variable" else None
            if since is None:
                return f"its {noun} {match['name']} is missing"
            # A client reports the same while the servers refuse its requests.
            return "" if since > event.Time else f"its variable {match['name']} exists, but it can't read it"
    return ""


def start_delay(tasks: Mapping[str, TaskRun], now: int) -> str:
    """Return why a task has been pending for a long time, or "" if no task has."""
    for name, task in tasks.items():
        events = task.Events or []
        is_late = any(event.Type == "Alloc Unhealthy" for event in events)  # it missed the deadline of a deployment
        steps = [event for event in events if event.Type != "Alloc Unhealthy"]
        if task.State != "pending" or not steps or not (is_late or steps[-1].Time < now - SLOW):
            continue
        others = [other for other, run in tasks.items() if run.State == "running"]
        if others and steps[-1].Type == "Received":
            return f"{name} waits until {others[0]} ends"
        return f"stuck since {clock_time(steps[-1].Time, now)}: {root_cause(steps[-1].DisplayMessage)}"
    return ""


def _is_looping(events: list[TaskEvent], now: int) -> bool:
    """Whether a running task has not yet run for longer than before its last crashes."""
    started, longest = 0, 0
    for event in events:
        if event.Type == "Started":
            started = event.Time
        elif event.Type == "Terminated" and started:
            longest = max(longest, event.Time - started)
    return now - started <= longest
