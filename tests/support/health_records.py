"""Builds the records that decide the health of a job: its allocations, evaluations and deployment."""

from __future__ import annotations

from typing import Any

from tests.support import samples

NOW = samples.NANOSECONDS
MINUTE = 60 * 10**9
NODE = {"ID": "n1", "Name": "client1", "Status": "ready", "Datacenter": "dc1", "NodePool": "default"}
EXIT = {"Type": "Terminated", "ExitCode": 3, "Time": NOW - MINUTE}


def job(**fields: Any) -> dict[str, Any]:
    defaults = {"Namespace": "default", "ID": "web", "Type": "service", "CreateIndex": 10, "NodePool": "default"}
    return defaults | {"TaskGroups": [{"Name": "app", "Count": 1}]} | fields


def alloc(number: int = 0, **fields: Any) -> dict[str, Any]:
    version = fields.pop("version", 0)
    events = fields.pop("events", [])
    task = {"State": "running", "Events": events} | fields.pop("task", {})
    return {
        "ID": f"a{number}", "Namespace": "default", "JobID": "web", "TaskGroup": "app", "Name": f"web.app[{number}]",
        "NodeID": "n1", "ClientStatus": "running", "DesiredStatus": "run", "CreateIndex": 20 + number,
        "ModifyTime": NOW, "Job": {"CreateIndex": 10, "Version": version}, "TaskStates": {"app": task},
    } | fields  # fmt: skip


def failed(number: int = 0, **fields: Any) -> dict[str, Any]:
    return alloc(
        number, **{"ClientStatus": "failed", "task": {"State": "dead", "Failed": True}, "events": [EXIT]} | fields
    )


DEPLOYMENT = {"ID": "d1", "Namespace": "default", "JobID": "web", "JobCreateIndex": 10, "CreateIndex": 15}
RETRY = {"ID": "e1", "Namespace": "default", "JobID": "web", "Status": "pending", "WaitUntil": samples.GO_TIME}

UNFIT = {"ID": "e1", "Namespace": "default", "JobID": "web", "CreateIndex": 11, "Status": "blocked"}


def refused(text: str) -> dict[str, Any]:
    """Return an evaluation whose scheduler found no node for this reason."""
    return UNFIT | {"FailedTGAllocs": {"app": {"ConstraintFiltered": {text: 1}}}}


def restart_cycle(reason: str, time: int) -> list[dict[str, Any]]:
    """Return the events of a restart that Nomad signaled."""
    return [
        {"Type": "Restart Signaled", "RestartReason": reason, "Time": time},
        {"Type": "Terminated", "ExitCode": 130, "Time": time},
        {"Type": "Restarting", "Time": time},
        {"Type": "Started", "Time": time},
    ]
