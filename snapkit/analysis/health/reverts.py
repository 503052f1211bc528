"""Chooses the version to which a job can be reverted, and says what else that undoes.

Nomad copies the flag `Stable` into the version that a stop, a scaling or a revert creates. So the flag shows that a
specification once passed a deployment, but neither that this version did, nor that it runs anything. And a revert to
the current specification creates no version, so it starts nothing.

Source: nomad/job_endpoint.go (Revert, Scale, doRegister), `Job.SpecChanged` and `upsertJobVersion` in Nomad.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from snapkit._internal.display.text import joined
from snapkit._internal.model.jobs import JobKey
from snapkit.analysis.records.changed_fields import is_set_by_users
from snapkit.analysis.records.packed import json_of
from snapkit.snapshot import Snapshot

Record = Mapping[str, Any]  # a version of a job with Nomad's field names, from a snapshot or from the API


@dataclass(frozen=True, slots=True)
class Revert:
    """The version to go back to, or why there is none."""

    version: int | None  # None: no revert is safe. Print `nomad job history -p` instead
    remark: str = ""  # whole sentences: what else the revert undoes, or why none is safe
    has_canaries: bool = False  # whether it can wait for a manual promotion, so that the command needs `-detach`


@dataclass(frozen=True, slots=True)
class _Version:
    number: int
    release: Record  # the specification without what a stop or a scaling changes
    counts: Mapping[str, int]  # by task group
    is_off: bool  # whether it is stopped or scaled to 0, or its schedule is disabled
    is_stable: bool
    has_worked: bool
    has_deployments: bool  # if not, it is never stable
    has_canaries: bool  # that need a manual promotion

    @property
    def has_not_passed(self) -> bool:
        return self.has_deployments and not self.is_stable and not self.has_worked


def stored_versions(snapshot: Snapshot, jobs: Collection[JobKey]) -> dict[JobKey, list[Record]]:
    """Return the versions of some jobs for `choose_revert()`. They are not masked, so don't display them."""
    versions: dict[JobKey, list[Record]] = {job: [] for job in jobs}
    for key, record in snapshot.records("job_versions").items():
        if key[:2] in versions:
            versions[key[0], key[1]].append(json_of("jobs", bytes(record)))
    return versions


def choose_revert(versions: Iterable[Record], causes: Collection[int] = (), worked: Collection[int] = ()) -> Revert:
    """Return the newest version before the causes that runs and has passed, unless a revert would lose other work.

    Args:
        versions: All versions that Nomad retains of a job, with the current one: whole records, in any order.
        causes: The numbers of the versions to undo. Default: the current version, whose deployment has not succeeded.
        worked: The numbers of versions that are known to have worked. The next one may have cancelled their deployment.
    """
    history = _version_history(versions, worked)
    if not history:
        return Revert(None, "Nomad retains no version of the job.")
    causes = causes or _unproven_versions(history)
    target = _last_good(history, before=min(causes))
    if target is None:
        return Revert(None, "Nomad retains no earlier version that is known to work.")
    since_target = history[history.index(target) :]
    if _is_same(target, history[-1]):
        return Revert(
            None, f"A revert to version {target.number} would change nothing: the job has that specification."
        )
    loss = _lost_release(since_target, causes) or _lost_scaling(since_target, causes) or _deleted_versions(since_target)
    if loss:
        return Revert(None, f"A revert to version {target.number} would also undo {loss}.")
    remarks = [_other_releases(since_target, causes), _other_counts(target, history[-1])]
    if target.has_canaries:
        remarks.append("If Nomad starts canaries, promote them when they are healthy.")
    return Revert(target.number, " ".join(filter(None, remarks)), target.has_canaries)


def _unproven_versions(history: Sequence[_Version]) -> list[int]:
    """Return the current version, or the release that it only scaled or started, if that has not passed either."""
    first = history[-1]
    for version in reversed(history):
        if version.release != first.release or not version.has_not_passed:
            break
        first = version
    return [first.number]


def _last_good(history: Sequence[_Version], before: int) -> _Version | None:
    for version in reversed(history):
        if version.number < before and not version.is_off and not version.has_not_passed:
            return version
    return None


def _is_same(target: _Version, current: _Version) -> bool:
    return not current.is_off and (current.release, current.counts) == (target.release, target.counts)


# -- what a revert would lose. `versions` begins with its target, and ends with the current version


def _lost_release(versions: Sequence[_Version], causes: Collection[int]) -> str:
    """Describe a release that is no cause, and that may be good."""
    for version in _release_versions(versions):
        if version.number in causes:
            continue
        if version.is_off:
            return f"version {version.number}, which was registered while the job was off"
        if version.is_stable:
            return f"version {version.number}, which Nomad has marked as stable"
        if not version.has_not_passed:
            return f"version {version.number}, which may be good"
    return ""


def _release_versions(versions: Sequence[_Version]) -> list[_Version]:
    """Return the versions that changed more than a stop or a scaling does, and not back to the target."""
    releases = []
    for previous, version in pairwise(versions):
        if version.release not in (previous.release, versions[0].release):
            releases.append(version)
    return releases


def _lost_scaling(versions: Sequence[_Version], causes: Collection[int]) -> str:
    """Describe a scaling that is no cause, and whose count the target does not have.

    Scaling again after the revert is no way out. Nomad refuses that during a deployment, and on 1.11.3 the deployment
    of a revert that lowers the count of failed allocations was seen never to end.
    """
    scaled_by: dict[str, int] = {}  # the last scaling of each group
    for previous, version in pairwise(versions):
        # A job file can scale too. That counts if it came after a cause, as a reaction to the outage would.
        is_later = version.number > min(causes) and version.number not in causes
        may_scale = version.release == previous.release or is_later
        if not may_scale or version.is_off:
            continue
        for group, count in version.counts.items():
            if count != previous.counts.get(group, count):
                scaled_by[group] = version.number
    last_running = [version for version in versions if not version.is_off][-1]
    for group, count in last_running.counts.items():
        is_scaled = group in scaled_by and scaled_by[group] not in causes
        if is_scaled and count != versions[0].counts.get(group):
            return f"the scaling of group {group} to {count}"
    return ""


def _deleted_versions(versions: Sequence[_Version]) -> str:
    """Describe a gap in the history that can hide a good release. Nomad never deletes the newest stable version."""
    target, later = versions[0], versions[1:]
    is_newest_stable = target.is_stable and not any(version.is_stable for version in later)
    return "versions that Nomad has deleted" if _has_gap(versions) and not is_newest_stable else ""


def _has_gap(versions: Sequence[_Version]) -> bool:
    """Whether Nomad has deleted a version between the first and the last."""
    return versions[-1].number - versions[0].number >= len(versions)


def _other_releases(versions: Sequence[_Version], causes: Collection[int]) -> str:
    """Name the releases that a revert undoes, except for the only cause."""
    target, current = versions[0], versions[-1]
    if _has_gap(versions):
        return (
            f"Nomad has kept version {target.number}, because it is the last stable one. "
            f"The revert undoes everything since version {target.number}. The current version is {current.number}."
        )
    numbers = [version.number for version in _release_versions(versions)]
    if len(causes) == 1:
        numbers = [number for number in numbers if number not in causes]
    if not numbers:
        return ""
    names = joined([str(number) for number in numbers], "and")
    names = f"version {names}" if len(numbers) == 1 else f"versions {names}"
    if len(causes) > 1:
        return f"The revert undoes {names}."
    return f"The revert also undoes {names}, which did not pass a deployment."


def _other_counts(target: _Version, current: _Version) -> str:
    """Name the counts that a revert changes."""
    changes = []
    for group, count in current.counts.items():
        restored = target.counts.get(group, 0)
        if restored != count:
            changes.append(f"of group {group} from {count} to {restored}")
    return f"The revert changes the count {joined(changes, 'and')}." if changes else ""


# -- reading versions


def _version_history(records: Iterable[Record], worked: Collection[int]) -> list[_Version]:
    """Return the versions of a job, oldest first."""
    ordered = sorted(records, key=lambda record: record.get("Version") or 0)
    # System jobs have deployments since Nomad 1.11, and a record does not name its release.
    was_ever_stable = any(record.get("Stable") for record in ordered)
    return [_parse_version(record, worked, was_ever_stable=was_ever_stable) for record in ordered]


def _parse_version(job: Record, worked: Collection[int], *, was_ever_stable: bool) -> _Version:
    groups = [group for group in job.get("TaskGroups") or () if group]
    counts = {group.get("Name") or "": group.get("Count") or 0 for group in groups}
    updates = [group.get("Update") or {} for group in groups]
    is_rolling = any(update.get("MaxParallel") for update in updates)
    is_disabled = bool(job.get("Periodic")) and not job["Periodic"].get("Enabled")
    return _Version(
        number=job.get("Version") or 0,
        release=_release(job, groups),
        counts=counts,
        is_off=bool(job.get("Stop")) or not any(counts.values()) or is_disabled,
        is_stable=bool(job.get("Stable")),
        has_worked=(job.get("Version") or 0) in worked,
        has_deployments=is_rolling and (job.get("Type") == "service" or was_ever_stable),
        has_canaries=any(update.get("Canary") and not update.get("AutoPromote") for update in updates),
    )


def _release(job: Record, groups: Sequence[Record]) -> Record:
    """Return what users wrote in a job, without the fields that turn it on and off, or scale it."""
    release = {name: value for name, value in job.items() if is_set_by_users(name)}
    release["Stop"] = None
    release["Periodic"] = {**(job.get("Periodic") or {}), "Enabled": None}
    release["TaskGroups"] = []
    for group in groups:
        # A stop disables the scaling policy, and servers set its ID and indexes.
        policy = group.get("Scaling") or {}
        scaling = {name: policy.get(name) for name in ("Min", "Max", "Policy")}
        release["TaskGroups"].append({**group, "Count": None, "Scaling": scaling})
    return _without_empty(release)  # type: ignore[no-any-return]


def _without_empty(value: Any) -> Any:
    """Drop the empty fields. When Nomad copies a job, an empty list or map can become nil."""
    if isinstance(value, list):
        return [_without_empty(item) for item in value]
    if not isinstance(value, dict):
        return value
    fields = {name: _without_empty(item) for name, item in value.items()}
    return {name: item for name, item in fields.items() if item not in (None, [], {})}
