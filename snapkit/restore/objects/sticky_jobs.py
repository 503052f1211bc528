"""Finds the jobs whose recovery puts the data on sticky disks at risk.

A replacement starts empty if it moves without `migrate`, or if the client collects its predecessor first. Neither can
be predicted, so every replacement counts.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from urllib.parse import quote

from snapkit._internal.display.text import joined
from snapkit._internal.model.allocations import AllocStub
from snapkit._internal.model.jobs import JobGroup
from snapkit._internal.model.json_values import WrongTypeError, from_api
from snapkit._internal.model.responses import DesiredUpdates, JobPlan
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.client.typed_reads import get_as
from snapkit.restore.messages import STICKY_LIMIT
from snapkit.restore.objects.api_objects import ApiObject, Object
from snapkit.restore.objects.live_objects import plan_job
from snapkit.restore.objects.recovery_result import SharedNote, Step

#: Without a cluster, it is unknown what the job replaces.
STICKY_FILE_NOTE = (
    f"WARNING: if this job is already running, `nomad job run` can lose the data on its sticky disks. {STICKY_LIMIT}."
)
_STICKY_SETTING = re.compile(r'\b(sticky|migrate)"?\s*[=:]\s*+(?!false|null|\{)', re.IGNORECASE)  # in HCL or JSON


def is_sticky_job(obj: ApiObject) -> bool:
    """Whether an object of a snapshot is a job with a sticky disk."""
    if obj.needs_parsing and obj.submission is not None:
        return _STICKY_SETTING.search(str(obj.submission["Source"])) is not None
    return obj.table == "jobs" and bool(_sticky_groups(obj.body))


def note_sticky_disks(client: Client, steps: Sequence[Step]) -> None:
    """Mark each job whose write may end allocations with sticky disks, also if it still needs `overwrite`."""
    for step in steps:
        if step.obj.table != "jobs" or step.action not in ("update", "keep"):
            continue
        if groups := _groups_at_risk(client, step):
            names = joined([f"group {name}" for name in groups], "and")
            limit = SharedNote(f"{STICKY_LIMIT}.")
            step._add_notes(f"The sticky data is at risk in {names}.", limit, first=True)
            step._risks_sticky_data = True


def _sticky_groups(job: Object) -> set[str]:
    try:
        groups = from_api(job.get("TaskGroups") or [], list[JobGroup])
    except WrongTypeError:  # Nomad rejects such a job, so it replaces nothing.
        return set()
    return {group.Name for group in groups if group.disk.is_sticky}


def _groups_at_risk(client: Client, step: Step) -> list[str]:
    """Return the sticky groups with allocations, except those that the server plans to update in place."""
    # During a deployment, allocations of the snapshot's version can still run.
    sticky = _sticky_groups(step.live or {}) | _sticky_groups(step.obj.body)
    if not sticky:
        return []
    try:
        allocations = _count_allocations(client, *step.obj.target)
        sticky &= allocations.keys()
        plan = plan_job(client, step.obj) if sticky else JobPlan()
    except ServerError:  # The job may need an object that is recovered first. A warning must not stop the recovery.
        return sorted(sticky)
    updates = plan.Annotations.DesiredTGUpdates or {}
    return sorted(name for name in sticky if not _keeps_all(updates.get(name) or DesiredUpdates(), allocations[name]))


def _count_allocations(client: Client, namespace: str, job: str) -> Counter[str]:
    """Count by group the allocations that have not ended. One whose task keeps crashing is `pending`."""
    stubs = get_as(client, f"/v1/job/{quote(job, safe='')}/allocations", list[AllocStub], namespace=namespace)
    return Counter(stub.TaskGroup for stub in stubs if not stub.is_client_terminal)


def _keeps_all(updates: DesiredUpdates, allocations: int) -> bool:
    # `Ignore` proves nothing: it also counts what a deployment replaces later.
    return updates.InPlaceUpdate >= allocations and not updates.ends_allocations
