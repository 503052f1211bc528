"""Recognises the job with which a restore tests the clients, so that it is not reported as a user's action.

Anybody can use its name. So a job is a probe only if it can do nothing: each task has a configuration that its driver
rejects, and the job has no setting that takes effect before that, such as a template, an artifact or a volume.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import maps, text_field, unpack
from snapkit._internal.time_units import HOUR
from snapkit.analysis.records.packed import Key, number

PREFIX = "snapkit-probe-"
PROBE_ACTIONS = (Verb.REGISTERED, Verb.PURGED, Verb.COLLECTED)  # all that happens to a probe
#: The drivers that are known to reject an unknown setting, in the order of preference.
DRIVERS = ("raw_exec", "exec", "docker", "java", "qemu", "podman", "exec2")
#: The fields that a probe sets, or for which Nomad fills in a default.
_GROUP_FIELDS = {b"Name", b"Count", b"Constraints", b"RestartPolicy", b"ReschedulePolicy", b"EphemeralDisk", b"Tasks"}
_TASK_FIELDS = {b"Name", b"Driver", b"Config", b"Resources", b"RestartPolicy", b"LogConfig", b"KillTimeout"}
_DEFAULTS = {b"Consul", b"Identity", b"Update", b"Disconnect"}  # these matter only to a task that runs
MAX_MEMORY = 10  # MB
MAX_LIFETIME = HOUR
LOOKALIKE = "probably snapkit's probe of the clients; only the Raft log has its content"


def has_probe_name(job: Key) -> bool:
    return len(job) == 2 and job[0] == "default" and re.fullmatch(f"{PREFIX}[0-9a-f]{{8}}", str(job[1])) is not None


def resembles_probe(evaluations: Sequence[Mapping[bytes, Any]]) -> bool:
    """Whether the evaluations of a purged job are those of a probe. This is no proof: they lack the job's content.

    They are all that is left in recent releases, where a purge also deletes the allocations.
    """
    registrations = [each for each in evaluations if each.get(b"TriggeredBy") == b"job-register"]
    times = [number(each, "CreateTime") for each in evaluations]
    if len(registrations) != 1 or max(times) - min(times) > MAX_LIFETIME:
        return False
    registration = registrations[0]
    groups = registration.get(b"QueuedAllocations") or {}
    has_other_groups = not isinstance(groups, dict) or any(text_field(name) not in DRIVERS for name in groups)
    return registration.get(b"Type") == b"sysbatch" and registration.get(b"Priority") == 1 and not has_other_groups


def is_probe(packed: bytes) -> bool:
    """Whether a packed job is a probe."""
    job = unpack(packed)
    if not isinstance(job, dict) or job.get(b"Type") != b"sysbatch" or job.get(b"Priority") != 1:
        return False
    if any(job.get(name) for name in (b"Periodic", b"ParameterizedJob", b"Meta", b"Payload", b"Version")):
        return False
    groups = list(maps(job, b"TaskGroups"))
    return bool(groups) and all(map(_is_inert, groups))


def _is_inert(group: Mapping[bytes, Any]) -> bool:
    tasks = list(maps(group, b"Tasks"))
    if len(tasks) != 1 or not _has_only(group, _GROUP_FIELDS) or not _has_only(tasks[0], _TASK_FIELDS):
        return False
    task = tasks[0]
    resources = task.get(b"Resources")
    is_small = isinstance(resources, dict) and number(resources, "MemoryMB") <= MAX_MEMORY
    is_rejected = task.get(b"Driver") in [driver.encode() for driver in DRIVERS]
    return is_small and is_rejected and task.get(b"Config") == {b"snapkit_probe": True}


def _has_only(record: Mapping[bytes, Any], fields: set[bytes]) -> bool:
    return all(name in fields or name in _DEFAULTS for name, value in record.items() if value)
