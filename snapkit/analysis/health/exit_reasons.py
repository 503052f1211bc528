"""Derives from its events why a task failed. If Nomad ended the task, its reason counts, and not the exit code.

Nomad keeps the last ten events of each task, the oldest first, such as Started, Terminated and Restarting.
Source: client/allocrunner/taskrunner in Nomad.
"""

from __future__ import annotations

import re

from snapkit._internal.model.allocations import TaskEvent, TaskRun
from snapkit._internal.shortening import shorten_words
from snapkit.analysis.health.faults import Fault, Kind

MAX_EVENTS = 10  # that Nomad keeps of a task
MAX_QUOTED_WORDS = 200  # A task event can contain the whole output of a program
#: The error fields of a task event, most specific first.
ERRORS = ("DriverError", "SetupError", "DownloadError", "ValidationError", "VaultError", "Message", "DisplayMessage")
#: The events after which Nomad ends a task that has not failed by itself.
_KILLS = ("Killing", "Not Restarting", "Sibling Task Failed", "Leader Task Dead", "Main Tasks Dead")
_WRONG_CHECKSUM = "checksums did not match"
_RPC = re.compile(r"rpc error: code = \w+ desc = |Error response from daemon: ")
_PULL = re.compile(r"failed to pull|error (?:in )?pulling|failed to create image|failed to find docker auth", re.I)
_PULL_ERRORS = {
    Kind.REGISTRY_DOWN: re.compile(
        r"dial tcp|connection re|no such host|timeout|deadline|x509|tls:|toomanyrequests|\bEOF\b|status:? 5\d\d", re.I
    ),
    Kind.REGISTRY_AUTH: re.compile(r"unauthorized|denied|forbidden|authenticat|authoriz|basic auth|docker auth", re.I),
}
_IMAGE_NAME = re.compile(r'`[^`]*+`|"[^"]*+"|(?<!\S)[^\s/]*+/\S*+')  # or a URL
_VAULT = re.compile(r"^Vault\b|\bvault\.(?:read|write|list|pki)\(")
#: A client also answers "Server error authenticating request" if no server can verify the identity of the task.
_NO_SERVER = re.compile(r"Server error authenticating request|No cluster leader|no servers|failed to get conn")
_CHECK = re.compile(r'healthcheck: check "(?:service: \\"(?P<service>[^"\\]*+)\\" check|(?P<name>.*))" unhealthy')


def is_check_restart(event: TaskEvent) -> bool:
    """Whether Nomad restarts a task because of its `check_restart` block."""
    return event.Type == "Restart Signaled" and event.RestartReason.startswith("healthcheck")


def unplanned_events(task: TaskRun) -> list[TaskEvent]:
    """Return the events of a task after its last planned restart, such as one by a template or a user.

    Nomad ends the task with a signal then, so its exit code says nothing. A restart by a health check is not planned.
    """
    events = task.Events or []
    start, is_planned = 0, False
    for position, event in enumerate(events):
        if event.Type == "Restart Signaled":
            is_planned = not is_check_restart(event)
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


def last_failure(task: TaskRun) -> Fault | None:
    """Return why a task last exited, was killed or failed to start. None if it did not."""
    ends = _ends_of_attempts(task)
    return _timed_fault(*ends[-1]) if ends else None


def recorded_failures(task: TaskRun) -> list[Fault]:
    """Return the failures of a task that its events still explain, the newest first."""
    events = task.Events or []
    ends = _ends_of_attempts(task)
    if len(ends) > 1 and len(events) >= MAX_EVENTS and ends[0][0] is events[0]:
        del ends[0]  # The event before it may have said that Nomad ended the task.
    return [_timed_fault(*end) for end in reversed(ends)]


def _ends_of_attempts(task: TaskRun) -> list[tuple[TaskEvent, bool]]:
    """Return the event that ended each attempt to run a task, and whether a process had started."""
    ends = {}
    attempt = 0
    has_started = False
    is_ending = False  # whether Nomad has decided to end the process
    for event in unplanned_events(task):
        is_fatal = event.Type == "Killing" and (event.Details or {}).get("fails_task") == "true"
        if event.Type in ("Started", "Restarting"):
            has_started, is_ending = event.Type == "Started", False
            attempt += 1
        elif is_fatal or is_check_restart(event):
            ends[attempt], is_ending = (event, has_started), True
        elif event.Type in _KILLS:
            is_ending = True
        elif not is_ending and (event.Type == "Terminated" or "fail" in event.Type.lower()):
            ends[attempt] = event, has_started
    return list(ends.values())


def _timed_fault(event: TaskEvent, has_started: bool) -> Fault:
    fault = _fault_of(event)
    return fault._replace(time=event.Time, started=fault.started or has_started)


def _fault_of(event: TaskEvent) -> Fault:
    if event.Type == "Terminated":
        return _exit_fault(event)
    if event.Type == "Restart Signaled":
        return _failed_check(event)
    message = next((text for name in ERRORS if (text := getattr(event, name))), "")
    kind, step = _failed_step(event, message)
    # The last lines of this message are the two checksums, and the Go type of the hash.
    cause = _WRONG_CHECKSUM if _WRONG_CHECKSUM in message.lower() else root_cause(message)
    summary = ": ".join(filter(None, (step, cause))) or event.Type.lower()
    lacked_servers = message.startswith("Template failed: nomad.") and bool(_NO_SERVER.search(message))
    predicate = f"failed with this error: {quoted(message) or event.Type}"
    return Fault(kind, summary, predicate=predicate, lacked_servers=lacked_servers)


def _failed_step(event: TaskEvent, message: str) -> tuple[Kind, str]:
    """Return the kind of an error, and the step that failed, unless the error's cause speaks for itself."""
    heading, separator, _ = message.partition(": ")
    if event.Type == "Failed Artifact Download":
        return Kind.ARTIFACT, "artifact download failed"
    if event.Type == "Driver Failure" and _PULL.search(message):
        error = _IMAGE_NAME.sub("", message)
        kind = next((kind for kind, pattern in _PULL_ERRORS.items() if pattern.search(error)), Kind.IMAGE)
        return kind, "image pull failed"
    if event.Type == "Driver Failure":
        return Kind.DRIVER, ""
    step = ""
    if separator and event.Type in ("Killing", "Task hook failed"):
        step = quoted(heading.lower())
        if step.isidentifier():  # only the name of a hook, such as `volumes`
            step = f"{step} error"
    if _VAULT.search(message):
        return Kind.VAULT, step
    return Kind.TEMPLATE if message.lower().startswith("template") else Kind.SETUP, step


def _failed_check(event: TaskEvent) -> Fault:
    name, check = "", "its health check"
    if match := _CHECK.fullmatch(event.RestartReason):
        name = quoted(match["service"] or match["name"] or "")
        check = f"the health check of its service {name}" if match["service"] else f"its health check {name}"
    summary = " ".join(filter(None, ("killed by Nomad: health check", name, "failed")))
    predicate = f"was killed by Nomad because {check} failed (check_restart)."
    return Fault(Kind.CHECK_FAILED, summary, predicate=predicate, started=True)


def _exit_fault(event: TaskEvent) -> Fault:
    details = event.Details or {}
    code = str(event.ExitCode or details.get("exit_code") or 0)
    signal = str(event.Signal or details.get("signal") or 0)
    if details.get("oom_killed") == "true":
        kind, summary = Kind.OUT_OF_MEMORY, f"out of memory, exit code {code}".removesuffix(", exit code 0")
        predicate = "ran out of memory, and the kernel killed it" + ("." if code == "0" else f" (exit code {code}).")
    elif code != "0":
        predicate = f"exited with code {code}."
        return Fault(Kind.EXITED, f"exit code {code}", predicate=predicate, started=True, exit_code=code)
    elif signal != "0":
        kind, summary, predicate = Kind.EXITED, f"signal {signal}", f"was ended by signal {signal}."
    else:
        kind, summary = Kind.EXITED_ZERO, "ended with exit code 0"
        predicate = "exited with code 0, but a task of a service must keep running, unless it has a lifecycle."
    return Fault(kind, summary, predicate=predicate, started=True)


def root_cause(message: str) -> str:
    """Return the end of an error message, where Go's errors have their cause."""
    parts = [part.strip().removeprefix("* ") for part in re.split(r": |\n", _RPC.sub("", message.strip()))]
    cause = parts.pop()
    is_pull = bool(_PULL.search(message))
    while parts and len(cause.split()) < 2 and not (is_pull and cause):  # a single word is too little context
        cause = f"{parts.pop()}: {cause}"
    return quoted(cause)


def quoted(message: str) -> str:
    """Return a message of Nomad on one line, and shortened if it is very long."""
    return shorten_words(_RPC.sub("", message), MAX_QUOTED_WORDS)
