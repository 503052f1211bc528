"""Decides which writes of a recovery need more consent than a confirmation of the cluster."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import key_text
from snapkit._internal.parameters import as_list
from snapkit._internal.remedies import remedy
from snapkit.archive.copy_marks import is_redacted
from snapkit.client.client import Client
from snapkit.client.served import is_served_snapshot
from snapkit.errors import SnapshotError, suggest
from snapkit.findings import COPY
from snapkit.restore.messages import OTHER_CLUSTER
from snapkit.restore.objects.api_objects import api_objects
from snapkit.restore.objects.recovery_result import Origin, Risk, Step
from snapkit.restore.objects.revived_access import note_lock_out
from snapkit.restore.objects.selection import Changed
from snapkit.restore.objects.suspicious_jobs import note_suspicions
from snapkit.restore.planning.lock_out_warning import WOULD_UNDO
from snapkit.snapshot import Snapshot

#: The checks that a preview may accept if a person then confirms it, because it still shows their warnings.
AT_A_PROMPT = (OTHER_CLUSTER, COPY)
_CHECKS = (*AT_A_PROMPT, WOULD_UNDO)


def accepted_checks(accept: str | Collection[str] | None) -> list[str]:
    """Return the IDs in a parameter `accept`. Raise an error for one that a recovery does not have."""
    checks = as_list(accept)
    for check in checks:
        if check not in _CHECKS:
            raise SnapshotError(f"A recovery has no check {check!r:.60} to accept", "", suggest(check, _CHECKS))
    return checks


def risks_of(
    client: Client, snapshot: Snapshot, origin: Origin, steps: Sequence[Step], accept: Collection[str]
) -> list[Risk]:
    """Return the reasons to write nothing from this snapshot. Each stops the recovery, unless it is accepted."""
    if not any(step.action in ("create", "update", "keep") for step in steps):
        return []
    risks = []
    if is_redacted(snapshot.archive.meta) and not is_served_snapshot(client):
        warning = plain_line(f"{snapshot.meta.source} is a REDACTED COPY, so its secrets and other values are made up.")
        way_on = f"Recover from the original. To load a test cluster, {remedy('accept', check=COPY)}."
        risks.append(Risk(COPY, warning, way_on, COPY in accept))
    if origin.warning:
        way_on = f"To copy them, {remedy('accept', check=OTHER_CLUSTER)}."
        risks.append(Risk(OTHER_CLUSTER, origin.warning, way_on, OTHER_CLUSTER in accept))
    return risks


def withhold_if_harmful(step: Step, accept: Collection[str]) -> Step:
    """Return the step, blocked if nobody has named its object, and it may let an intruder back in."""
    if step.action not in ("create", "update") or not (step.obj.by_pattern or step.obj.by_change):
        return step
    by_name = f"select only {key_text((step.obj.table, *step.obj.key))}"
    if step.action == "update":
        by_name += f" with {remedy('overwrite')}"
    is_missing_workload = step.action == "create" and step.obj.table in ("jobs", "variables")
    if step._suspicion:
        note = f"{step._suspicion} To recover it anyway, {by_name}."
    elif step._lock_out and not is_missing_workload and WOULD_UNDO not in accept:
        problem = f"It has access or secrets from BEFORE A LOCK-OUT. {step._lock_out}"
        note = f"{problem} To recover it anyway, {by_name}. For all such objects, {remedy('accept', check=WOULD_UNDO)}."
    else:
        return step
    return Step(step.obj, "blocked", step.live, step.live_index, step.fields, note=note, is_withheld=True)


def harmful_to_create(
    client: Client, snapshot: Snapshot, deleted: Sequence[tuple[str, ...]], folder: str | os.PathLike[str]
) -> list[tuple[str, ...]]:
    """Return those of some deleted objects that a pattern would withhold."""
    try:
        objects = api_objects(snapshot, [Changed(key) for key in deleted if key[0] != "variables"])
    except SnapshotError:  # There is none, or the only one can't be recovered.
        return []
    steps = [Step(obj, "create") for obj in objects if not obj.problem]
    note_lock_out(client, snapshot, steps, folder)
    note_suspicions(steps, snapshot.mask)
    return [(step.obj.table, *step.obj.key) for step in steps if withhold_if_harmful(step, ()).is_withheld]
