"""Reads from the earlier versions of a job what a stop changed, and which version its job file was submitted for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any, NamedTuple

from snapkit._internal.opaque import hides_fields
from snapkit.errors import RecordError
from snapkit.snapshot import Snapshot

_SUBMITTED = ("Source", "Format", "Variables", "VariableFlags")


@hides_fields
class SubmittedVersion(NamedTuple):
    """The oldest version in a snapshot that has a certain job file."""

    job: dict[str, Any]
    is_original: bool  # whether the file came with it. Otherwise, it may be a copy from a version that Nomad deleted


def before_stop(snapshot: Snapshot, key: tuple[str, ...], job: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the last version of a stopped job that was not stopped. None if the snapshot lacks it."""
    return _first_not_stopped(snapshot, _earlier_keys(snapshot, key, job), job)


def first_with_same_file(snapshot: Snapshot, key: tuple[str, ...], job: Mapping[str, Any]) -> SubmittedVersion | None:
    """Return the oldest earlier version that has the same job file and variables, or None.

    Nomad copies them to a version that comes without any: a stop, a scaling, a revert, or an edit through the API.
    """
    submitted = _submission_values(snapshot, (*key, int(job.get("Version") or 0)))
    if submitted is None:
        return None
    same = [
        earlier for earlier in _earlier_keys(snapshot, key, job) if _submission_values(snapshot, earlier) == submitted
    ]
    oldest = _first_not_stopped(snapshot, same[::-1], job)
    if oldest is None:
        return None
    number = same[-1][-1]
    return SubmittedVersion(oldest, number == 0 or (*key, number - 1) in snapshot.records("job_versions"))


def _earlier_keys(snapshot: Snapshot, key: tuple[str, ...], job: Mapping[str, Any]) -> list[tuple[Any, ...]]:
    """Return the keys of a job's earlier versions, newest first. A tagged one behind a gap says nothing about it."""
    versions = snapshot.records("job_versions")
    keys = []
    number = int(job.get("Version") or 0) - 1
    while (*key, number) in versions:
        keys.append((*key, number))
        number -= 1
    return keys


def _first_not_stopped(
    snapshot: Snapshot, keys: list[tuple[Any, ...]], job: Mapping[str, Any]
) -> dict[str, Any] | None:
    for key in keys:
        try:
            version: dict[str, Any] = snapshot._stored("job_versions", *key)
        except RecordError:  # a damaged version must not keep the job itself from being recovered
            return None
        is_same_job = version.get("CreateIndex") == job.get("CreateIndex")  # a Raft log also has purged namesakes
        if is_same_job and not version.get("Stop"):
            return version
    return None


def _submission_values(snapshot: Snapshot, key: tuple[Any, ...]) -> list[Any] | None:
    if key not in snapshot.records("job_submissions"):
        return None
    submission = snapshot._stored("job_submissions", *key)
    return [submission.get(name) or None for name in _SUBMITTED]


def started(job: dict[str, Any], running: Mapping[str, Any] | None) -> tuple[dict[str, Any], list[str]]:
    """Undo the stop of a job. Also return the groups with a disabled scaling policy whose earlier state is unknown.

    A stop sets `Stop`. Since Nomad 1.10.2 it also disables all scaling policies, so they are enabled as in `running`,
    the version before the stop. Source: handleJobDeregister in nomad/fsm.go.
    """
    job = deepcopy(job) | {"Stop": False}
    earlier = dict(_scaling_policies(running or {}))
    unknown = []
    for target, policy in _scaling_policies(job):
        if policy.get("Enabled"):
            continue
        if target in earlier:
            policy["Enabled"] = bool(earlier[target].get("Enabled"))
        else:
            unknown.append(target[0])
    return job, list(dict.fromkeys(unknown))


def _scaling_policies(job: Mapping[str, Any]) -> Iterator[tuple[tuple[str, ...], dict[str, Any]]]:
    """Yield each scaling policy after what it scales: a group, or a resource of one of its tasks."""
    for group in _list_of_dicts(job, "TaskGroups"):
        name = str(group.get("Name"))
        if isinstance(group.get("Scaling"), dict):
            yield (name,), group["Scaling"]
        for task in _list_of_dicts(group, "Tasks"):
            for policy in _list_of_dicts(task, "ScalingPolicies"):
                yield (name, str(task.get("Name")), str(policy.get("Type"))), policy


def _list_of_dicts(owner: Mapping[str, Any], name: str) -> list[dict[str, Any]]:
    items = owner.get(name)
    return [item for item in items if isinstance(item, dict)] if isinstance(items, list) else []
