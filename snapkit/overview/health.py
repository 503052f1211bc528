"""Makes tables about the health of jobs and nodes, failures and placements, and gives each state a colour.

`snapkit.analysis.health` judges the jobs and nodes. Only `job_health()` and `OverviewRow.state` keep the words of the
first release for the states of a job.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Literal, TypeAlias

import msgspec
import pandas as pd

from snapkit.analysis.health.records import Alloc, TaskRun
from snapkit.analysis.health.tasks import failure
from snapkit.analysis.health.words import JobHealth
from snapkit.analysis.health.workload import STATES, NodeHealth, Workload
from snapkit.errors import SnapshotError
from snapkit.report.frames import TIME, own_frame, typed_frame
from snapkit.schema.credentials import mask_credentials
from snapkit.snapshot import Snapshot

#: With `Workload`: code that the viewer in JupyterLab writes into notebooks imports it from here.
__all__ = ["TONES", "Tone", "Workload", "add_health", "failure_reason", "failures", "job_health", "placements"]

Tone: TypeAlias = Literal["bad", "warn", "good", "quiet"]
#: A word for a state, from Nomad or from snapkit -> how it is coloured.
TONES: Mapping[str, Tone] = {
    **dict.fromkeys(("failed", "lost", "down", "disconnected", "error"), "bad"),
    **dict.fromkeys(("degraded", "recovering", "waiting", "unknown"), "warn"),
    **dict.fromkeys(("pending", "blocked", "draining", "ineligible", "paused", "warning"), "warn"),
    **dict.fromkeys(("running", "healthy", "deploying", "ready", "successful", "eligible"), "good"),
    **dict.fromkeys(("complete", "dead", "cancelled", "canceled", "finished", "stopped", "scheduled"), "quiet"),
    "scaled down": "quiet",
}
ENDED = ("complete", "failed", "lost")  # the statuses of allocations that don't run any more
#: A state of a job -> its word in the first release, the worst first.
OLDER: Mapping[str, str] = {
    **dict.fromkeys(("failed", "degraded", "recovering"), "failed"),
    **dict.fromkeys(("waiting", "unknown"), "pending"),
    **dict.fromkeys(("healthy", "deploying"), "running"),
    **{"scheduled": "scheduled", "finished": "finished", "stopped": "stopped", "scaled down": "stopped"},
}


def failed_allocs(workload: Workload) -> list[Alloc]:
    """Return the allocations that failed or were lost, the newest first."""
    failed = [alloc for alloc in workload.allocs if alloc.ClientStatus == "failed" or alloc.is_lost]
    return sorted(failed, key=lambda alloc: -alloc.ModifyTime)


def why_failed(workload: Workload, alloc: Alloc) -> str:
    """Return why an allocation failed or was lost."""
    if alloc.is_lost:
        return "its node was lost"
    reason = failure(alloc.tasks) or alloc.ClientDescription
    return mask_credentials(reason, workload.snapshot.mask, free_text=True) or "unknown"


def add_health(table: pd.DataFrame, health: Mapping[Any, JobHealth | NodeHealth]) -> pd.DataFrame:
    """Return the table `jobs` or `nodes` with the columns Health and Why in front."""
    known = [health.get(key) for key in table.index]
    table.insert(0, "Why", pd.Series([(each and each.why) or None for each in known], table.index, dtype="str"))
    table.insert(0, "Health", pd.Series([each and each.state for each in known], table.index, dtype="str"))
    return table


def with_health(snapshot: Snapshot, name: str, table: pd.DataFrame) -> pd.DataFrame:
    """Return a table with what matters most in front: the health of jobs and nodes, the claims of volumes."""
    with suppress(SnapshotError):  # a damaged record of another table does not hide this one
        if name == "jobs":
            judged = add_health(table.copy(), Workload(snapshot).jobs)
            return judged.sort_values(
                "Health",
                key=lambda states: states.map(STATES.index, na_action="ignore"),  # a damaged job can have no health
                kind="stable",
            )
        if name == "nodes":
            return add_health(table.copy(), Workload(snapshot).nodes)
        if name == "csi_volumes":
            claims = volume_claims(snapshot)
            return table.assign(Claims=[claims.get(key, "") for key in table.index])
    return table


def volume_claims(snapshot: Snapshot) -> dict[tuple[str, str], str]:
    """Return who uses each CSI volume, such as `shop/db; 2 that no longer run`, by its namespace and ID."""
    allocs = Workload(snapshot).allocs
    jobs = {each.ID: f"{each.Namespace}/{each.JobID}" for each in allocs if each.ClientStatus not in ENDED}
    claims = {}
    for volume in snapshot.objects("csi_volumes", dict.fromkeys(("Namespace", "ID", "ReadAllocs", "WriteAllocs"))):
        users = [*(volume.get("WriteAllocs") or ()), *(volume.get("ReadAllocs") or ())]
        names = list(dict.fromkeys(jobs[id] for id in users if id in jobs))
        gone = sum(id not in jobs for id in users)
        if gone:
            names.append(f"{gone:,} that no longer run")
        claims[str(volume.get("Namespace")), str(volume.get("ID"))] = "; ".join(names)
    return claims


def job_health(snapshot: Snapshot) -> pd.DataFrame:
    """Return the health of each job in the older words. `snapkit.health()` is more exact."""
    jobs = add_health(snapshot.table("jobs", ["Type", "Priority"]), Workload(snapshot).jobs)
    jobs["Health"] = jobs["Health"].map(OLDER).astype("str")
    return jobs.sort_values("Health", key=lambda states: states.map([*OLDER.values()].index), kind="stable")


def failures(snapshot: Snapshot) -> pd.DataFrame:
    """Return the allocations that failed or were lost, and why."""
    workload = Workload(snapshot)
    nodes = {id: node.name for id, node in workload.nodes.items()}
    rows = [
        (a.ID, a.ModifyTime, a.Namespace, a.JobID, a.TaskGroup, nodes.get(a.NodeID, ""), why_failed(workload, a))
        for a in failed_allocs(workload)
    ]
    names = ("ID", "Time", "Namespace", "JobID", "TaskGroup", "NodeName", "Why")
    return typed_frame(dict.fromkeys(names, "str") | {"Time": TIME}, rows).set_index("ID")


def placements(snapshot: Snapshot, workload: Workload | None = None) -> pd.DataFrame:
    """Return which job runs on which node."""
    workload = workload or Workload(snapshot)
    names = {id: node.name for id, node in workload.nodes.items()}
    running = (alloc for alloc in workload.allocs if alloc.ClientStatus == "running")
    rows = [(alloc.Namespace, alloc.JobID, names.get(alloc.NodeID) or alloc.NodeID) for alloc in running]
    frame = typed_frame(("Namespace", "JobID", "Node"), rows)
    return own_frame(pd.crosstab([frame["Namespace"], frame["JobID"]], frame["Node"]))


def failure_reason(alloc: Mapping[str, Any]) -> str:
    """Return why an allocation failed, such as `exit code 137`. Empty: the events of its tasks have no reason."""
    states = {name: task for name, task in (alloc.get("TaskStates") or {}).items() if task}
    try:
        return failure(msgspec.convert(states, dict[str, TaskRun], strict=False))
    except msgspec.ValidationError:
        return ""
