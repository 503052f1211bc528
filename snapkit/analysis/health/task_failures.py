"""Determines why the tasks of an allocation have failed, or do not run.

Source: client/allocrunner/taskrunner/restarts and client/allocrunner/taskrunner/template in Nomad.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import chain, takewhile
from typing import NamedTuple

from snapkit._internal.model.allocations import Alloc, TaskEvent, TaskRun
from snapkit._internal.time_units import MINUTE, SECOND
from snapkit.analysis.health.exit_reasons import (
    last_failure,
    quoted,
    recorded_failures,
    restarts,
    root_cause,
    unplanned_events,
)
from snapkit.analysis.health.faults import Fault, Kind
from snapkit.analysis.health.reason_text import clock_time, reason

SLOW = 5 * MINUTE  # the time that a step of a start may take: the evaluation, or a part of a task's setup
LOOP = 3  # restarts after which a task is in a crash loop. Fewer can have a transient cause
LONG_RUN = 10 * MINUTE  # A crash after such a run is no sign that the next run will crash
REPORT_DELAY = 5 * SECOND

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
_Created = Callable[[str, str], int | None]


class TaskProblem(NamedTuple):
    state: str  # of its allocation: `failed`, `recovering` or `waiting`
    why: str  # the reason
    fault: Fault
    retry: int = 0  # the time of the next start, in Unix nanoseconds. 0: unknown
    restarts: int = 0


def task_fault(task: TaskRun) -> Fault | None:
    """Return what the templates of a task wait for, or else its last failure."""
    return _missing_dependency_fault(unplanned_events(task), lambda _namespace, _path: None) or last_failure(task)


def failure(tasks: Mapping[str, TaskRun]) -> str:
    """Return why an allocation failed, such as `exit code 137`, or "" if its task events have no reason."""
    fault = _first_failure(tasks)
    return "" if fault is None else fault.summary


def exit_code(tasks: Mapping[str, TaskRun]) -> str:
    """Return the exit code with which an allocation failed, or "" if it failed for another reason."""
    fault = _first_failure(tasks)
    return "" if fault is None else fault.exit_code


def _first_failure(tasks: Mapping[str, TaskRun], helpers: Collection[str] = ()) -> Fault | None:
    """Return the fault of the task that failed first. Nomad then kills the others. `helpers` are no main tasks."""
    faults = []
    for name, task in tasks.items():
        if task.Failed and (fault := last_failure(task)):
            faults.append(fault._replace(task=name))
    # A check of the group restarts the sidecars, too.
    return min(
        faults, key=lambda each: (each.kind == Kind.CHECK_FAILED and each.task in helpers, each.time), default=None
    )


def failure_of(alloc: Alloc) -> Fault:
    """Return why an allocation failed."""
    fault = _first_failure(alloc.tasks, alloc.hooks) or Fault(
        Kind.OTHER, alloc.ClientDescription.lower() or "the allocation failed"
    )
    return located(fault, alloc)


def failure_count(alloc: Alloc) -> int:
    """Return how often the task of a failed allocation failed."""
    counts = [restarts(task) for task in alloc.tasks.values() if task.Failed]
    return 1 + max(counts, default=0)


class Repetition(NamedTuple):
    """How often a task failed in a row. Nomad counts all restarts, but keeps the reasons of only the last few."""

    total: int
    alike: int  # how many of the last failures are known to have the same reason
    other_reason: str  # of the failure before those, or "" if it is unknown


def repetition(failed: Sequence[Alloc]) -> Repetition:
    """Count the failures of some allocations, the newest first, as far as they all ended in the same way."""
    newest = failure(failed[0].tasks)
    allocs = list(takewhile(lambda alloc: failure(alloc.tasks) == newest, failed))
    total = sum(map(failure_count, allocs))
    alike = 0
    for reason_of_failure in chain.from_iterable(map(_failure_reasons, allocs)):
        if reason_of_failure != newest:
            return Repetition(total, alike, reason_of_failure or "")
        alike += 1
    return Repetition(total, alike, "")


def _failure_reasons(alloc: Alloc) -> list[str | None]:
    """Return the reasons for the failures of an allocation, the newest first. A final None stands for unknown ones."""
    tasks, count = alloc.tasks, failure_count(alloc)
    first = _first_failure(tasks)
    known = [""] if first is None else [fault.summary for fault in recorded_failures(tasks[first.task])]
    return [*known, None][:count]


def located(fault: Fault, alloc: Alloc) -> Fault:
    """Add the allocation to a fault, and name the task in its texts."""
    summary, detail = fault.summary, fault.detail
    if fault.predicate:
        subject = f'Task "{fault.task}"' if fault.task else "A task"
        detail = f"{subject} {fault.predicate}"
        fault = fault._replace(predicate="", has_full_detail=True)  # Only `detail` is masked later.
    if fault.kind == Kind.OUT_OF_MEMORY and (task := alloc.allocated.tasks.get(fault.task)):
        detail += f" The task's limit is {max(task.Memory.MemoryMB, task.Memory.MemoryMaxMB):,} MB."
        if not task.Memory.MemoryMaxMB:
            detail += _ignored_maximum(alloc, fault.task)
    if fault.task and _needs_name(fault, alloc):
        summary = f"{fault.task}: {summary}"
    return fault._replace(summary=summary, detail=detail, group=alloc.TaskGroup, alloc=alloc.ID)


def _ignored_maximum(alloc: Alloc, name: str) -> str:
    """Return a sentence if a task sets memory_max. The scheduler drops it unless oversubscription is enabled."""
    for task in alloc.group.tasks:
        if task.Name == name and task.resources.MemoryMaxMB > task.resources.MemoryMB:
            setting = f"memory_max = {task.resources.MemoryMaxMB}"
            return f" Nomad ignored {setting}, because memory oversubscription was off when it placed the task."
    return ""


def _needs_name(fault: Fault, alloc: Alloc) -> bool:
    """Whether the task has to be told from others. A check of the group restarts all of them."""
    return fault.kind not in (Kind.CHECK_FAILED, Kind.SLOW_START, Kind.UNHEALTHY) and len(alloc.tasks) > 1


def task_problem(alloc: Alloc, name: str, task: TaskRun, now: int, created: _Created | None) -> TaskProblem | None:
    """Return why a task that should be running is not. Return None if it is running or about to start.

    `created` returns when the variable with a namespace and path was created; None if it does not exist. It is None
    itself if the snapshot may have lost variables.
    """
    events = unplanned_events(task)
    fault = None
    if task.Paused in PAUSES:
        fault = Fault(Kind.OTHER, PAUSES[task.Paused])
    elif task.State == "pending":
        fault = _missing_dependency_fault(events, created)
    if fault is not None:
        fault = located(fault._replace(task=name), alloc)
        return TaskProblem("waiting", fault.summary, fault)
    count = restarts(task)
    # A client reports an exit a moment before it reports the new state of the task.
    has_crashed = bool(events) and events[-1].Type == "Terminated" and events[-1].ExitCode != 0
    if not (count or has_crashed) or task.State == "dead" or (fault := last_failure(task)) is None:
        return None
    if task.State == "running" and not has_crashed and not may_crash_again(task, task, count, now):
        return None
    retry = 0
    if task.State == "pending":
        last = next((event for event in reversed(events) if event.Type == "Restarting"), TaskEvent())
        retry = last.Time + last.StartDelay
    fault = located(fault._replace(task=name), alloc)
    if count < LOOP:
        return TaskProblem("recovering", fault.summary, fault, retry, count)
    return TaskProblem(
        "failed", reason(f"crash loop: {fault.summary}", f"restarted {count:,} times"), fault, retry, count
    )


def _missing_dependency_fault(events: Sequence[TaskEvent], created: _Created | None) -> Fault | None:
    """Return the template dependency that a task has lacked since its last start."""
    for event in reversed(events):
        if event.Type in ("Started", "Restarting"):
            return None
        match = _MISSING.search(event.DisplayMessage)
        if match is None:
            continue
        source, name = match["source"], match["name"]
        noun = next((noun for prefix, noun in SOURCES.items() if source.startswith(prefix)), "source")
        kind, summary = Kind.TEMPLATE, f"its {noun} {name} is missing"
        predicate = f"waits for the {noun} {name}, which a template needs. The {noun} is missing."
        since = created(match["namespace"] or "default", name) if created and noun == "variable" else None
        # A client reports the same while its requests are refused.
        if noun == "Vault secret":
            kind, summary = Kind.VAULT, f"{summary} or forbidden"
            predicate = f"waits for the Vault secret {name}, which is missing, or forbidden by a Vault policy."
        elif noun == "variable" and created is None:
            summary = f"{summary} or forbidden"
            predicate = f"waits for the variable {name}, which a template needs."
        elif since is not None and since > event.Time:
            return None
        elif since is not None:
            summary = f"a task can't read variable {name}, although the variable exists"
            predicate = (
                f"waits for the variable {name}, which a template needs. "
                "The variable exists, so the task probably lacks permission to read it."
            )
        return Fault(kind, summary, predicate=predicate, time=event.Time)
    return None


def start_delay(tasks: Mapping[str, TaskRun], now: int) -> Fault | None:
    """Return why a task has been pending for a long time. None if no task has."""
    for name, task in tasks.items():
        events = task.Events or []
        is_late = any(event.Type == "Alloc Unhealthy" for event in events)  # it missed the deadline of a deployment
        steps = [event for event in events if event.Type != "Alloc Unhealthy"]
        if task.State != "pending" or not steps or not (is_late or steps[-1].Time < now - SLOW):
            continue
        step = steps[-1]
        since = clock_time(step.Time, now)
        others = [other for other, run in tasks.items() if run.State == "running"]
        if others and step.Type == "Received":
            predicate = f'still runs, and task "{name}" has waited for its end since {since}.'
            summary = f"{name} waits until {others[0]} ends"
            return Fault(Kind.SLOW_START, summary, predicate=predicate, task=others[0], time=step.Time, started=True)
        summary = f"stuck since {since}: {root_cause(step.DisplayMessage)}"
        predicate = f"has not started. Its last event, at {since}: {quoted(step.DisplayMessage)}"
        return Fault(Kind.SLOW_START, summary, predicate=predicate, task=name, time=step.Time)
    return None


def last_start(task: TaskRun) -> int:
    """Return when a task last started, in Unix nanoseconds; 0 if no event says so."""
    return next((event.Time for event in reversed(unplanned_events(task)) if event.Type == "Started"), 0)


def may_crash_again(task: TaskRun, crashed: TaskRun, crashes: int, now: int) -> bool:
    """Whether a running task has not yet outlasted the runs that crashed. `crashed` has their events."""
    longest = _longest_run(crashed)
    if crashes >= LOOP and longest:  # runs vary, and a client reports an exit with a delay
        return now - last_start(task) <= 2 * longest + REPORT_DELAY
    return longest < LONG_RUN and now - last_start(task) <= longest


def _longest_run(task: TaskRun) -> int:
    """Return the nanoseconds of the longest run of a task that has ended."""
    started, longest = 0, 0
    for event in unplanned_events(task):
        if event.Type == "Started":
            started = event.Time
        elif event.Type == "Terminated" and started:
            longest = max(longest, event.Time - started)
    return longest
