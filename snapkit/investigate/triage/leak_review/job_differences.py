"""Says how a job differs from an earlier version in what it runs, or in what its tasks can reach."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from snapkit._internal.display.text import counted, listed
from snapkit._internal.schema.codec import Mask, entries, maps
from snapkit.analysis.records.changed_fields import changes_of, split_path, task_settings
from snapkit.analysis.records.field_labels import change_lines
from snapkit.analysis.records.packed import json_of
from snapkit.investigate.triage.changed_job_settings import TASKS, ChangedSetting

MAX_PARTS = 6  # of a reason
#: These only say how much of a job runs, where, and how it is replaced. Every other field counts, also an unknown one.
_OPERATIONAL = frozenset({
    "Affinities", "AllAtOnce", "CheckRestart", "Constraints", "Count", "Datacenters", "Disconnect", "EphemeralDisk",
    "Interval", "KillSignal", "KillTimeout", "LogConfig", "MaxClientDisconnect", "Migrate", "NodePool",
    "PreventRescheduleOnLost", "Priority", "ReschedulePolicy", "Resources", "RestartPolicy", "Scaling",
    "ScalingPolicies", "ShutdownDelay", "Spreads", "Stop", "StopAfterClientDisconnect", "Timeout", "UI", "Update",
})  # fmt: skip


def new_job_reason(job: bytes, mask: Mask) -> str:
    """Return what a job runs: `new job with driver docker, image redis:7`."""
    parts = [f"driver {task.get('Driver')}" for task in _iter_tasks(job)]
    parts += [f"{path.rpartition('.')[2]} {value}" for path, value in task_settings(job, mask)]
    if _unverified_artifacts(job):
        parts.append("an artifact without a checksum")
    return f"new job with {listed(list(dict.fromkeys(parts)), MAX_PARTS) or 'no task'}"


def changed_job_reason(before: bytes, after: bytes, mask: Mask, *, only_groups: bool = False) -> str:
    """Return the changes that count, with those of any release last. Empty if there is none."""
    parts = [f"group {name} was scaled up from 0" for name in _woken_groups(before, after)]
    if _unverified_artifacts(after) - _unverified_artifacts(before):
        parts.append("the job now has an artifact without a checksum")
    of_release, others = [], []
    for change in changes_of("jobs", before, after):
        setting = ChangedSetting(change.path, *split_path("jobs", change.path), *change.values(None))
        if only_groups and not setting.field.startswith("TaskGroups"):
            continue
        if not _is_relevant(setting, after):
            continue
        if setting.is_release_number:
            of_release.append(change)
        else:
            others.append(change)
    return list_of_changes(parts + change_lines(others + of_release, mask))


def _is_relevant(setting: ChangedSetting, job: bytes) -> bool:
    if setting.field.startswith(f"{TASKS}.Config"):
        return True
    if setting.is_metadata:  # It can be part of a command, an image or a template.
        name = re.sub(r"\W.*", "", setting.key)
        return f"nomad_meta_{name}".encode(errors="replace").lower() in job.lower()
    return _OPERATIONAL.isdisjoint(setting.field.split("."))


def list_of_changes(changes: Sequence[str]) -> str:
    """Return changes as one line, for a cell of a table. A change can contain commas."""
    shown = list(changes[:MAX_PARTS])
    if rest := len(changes) - len(shown):
        shown.append(f"and {counted(rest, 'more change')}")
    return "; ".join(shown)


def _iter_tasks(job: bytes) -> Iterator[Any]:
    for group in maps(json_of("jobs", job), "TaskGroups"):
        yield from maps(group, "Tasks")


def _woken_groups(before: bytes, after: bytes) -> list[str]:
    idle = [group.get("Name") for group in maps(json_of("jobs", before), "TaskGroups") if group.get("Count") == 0]
    groups = maps(json_of("jobs", after), "TaskGroups")
    return [str(group.get("Name")) for group in groups if group.get("Count") and group.get("Name") in idle]


def _unverified_artifacts(job: bytes) -> set[str]:
    """Return the sources of the artifacts that have no checksum."""
    sources = set()
    for task in _iter_tasks(job):
        for artifact in maps(task, "Artifacts"):
            source = str(artifact.get("GetterSource"))
            options = dict(entries(artifact, "GetterOptions"))
            if not options.get("checksum") and not re.search(r"[?&]checksum=[^&]", source):
                sources.add(source)
    return sources
