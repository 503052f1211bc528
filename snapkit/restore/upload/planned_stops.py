"""Lets a script stop the jobs with sticky disks after the plan, as the plans of version 0.9.0 asked it to."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import TypeAlias

from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job, JobKey, ScalingPolicy
from snapkit.analysis.records.packed import index_of
from snapkit.restore.planning.plan import Plan
from snapkit.snapshot import Snapshot

ObjectKey: TypeAlias = tuple[str, tuple[str, ...]]  # a table, and a key in it


def stopped_as_planned(plan: Plan, live: Snapshot) -> set[ObjectKey]:
    """Return the jobs whose disks were to be saved, and that were only stopped since, with their scaling policies."""
    writers = {job.key for job in plan.jobs if job.disks}
    if not writers:
        return set()
    stopped = _only_stopped(writers, live, plan.live["index"] or 0)
    objects: set[ObjectKey] = {("jobs", job) for job in stopped}
    for key, record in live.records("scaling_policies").items():  # A stop disables them.
        policy = decoded(record, ScalingPolicy)
        if policy is not None and policy.job_key in stopped:
            objects.add(("scaling_policies", key))
    return objects


def without_objects(plan: Plan, objects: Collection[ObjectKey]) -> Plan:
    """Return a copy of a plan without its effects on some objects."""
    others = [effect for effect in plan.effects if (effect.table, effect.key) not in objects]
    return replace(plan, effects=tuple(others))


def _only_stopped(jobs: Collection[JobKey], live: Snapshot, index: int) -> set[JobKey]:
    """Return the jobs that have versions after a Raft index, all of which are stops."""
    existed = set()  # Without an earlier version, the history since the index may be incomplete.
    stopped = set()
    changed = set()
    for (namespace, name, _), record in live.records("job_versions").items():
        job = namespace, name
        if job not in jobs:
            continue
        version = decoded(record, Job)
        if index_of(record, "JobModifyIndex") <= index:
            existed.add(job)
        elif version is not None and version.Stop:
            stopped.add(job)
        else:
            changed.add(job)
    return (existed & stopped) - changed
