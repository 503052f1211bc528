"""Decides which changed fields of a job can cause a fault, and which ones a routine release changes.

Source: `tasksUpdated` in scheduler/util.go, and the hooks in client/allocrunner/taskrunner, in Nomad.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property, lru_cache
from itertools import islice, pairwise

from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job
from snapkit._internal.schema.codec import maps, pack, unpack
from snapkit.analysis.health.faults import Kind
from snapkit.analysis.records.changed_fields import changes_of, split_path
from snapkit.analysis.records.field_diff import FieldChange
from snapkit.investigate.why.fault_facts import HEALTH_FIELDS, FaultFacts, facts_of
from snapkit.investigate.why.observations import Attempt
from snapkit.investigate.why.series import JobEdit
from snapkit.snapshot import Snapshot

# The names of fields are without the leading `TaskGroups.` and `Tasks.`. A name includes the fields below it.
#: The fields that decide where a job runs.
PLACEMENT = (
    "Constraints", "Datacenters", "NodePool", "Count", "Priority", "Resources", "Networks", "Volumes", "Driver",
    "EphemeralDisk", "Update.Canary",
)  # fmt: skip
#: Those of them that select nodes.
NODE_SELECTION = ("Constraints", "Datacenters", "NodePool")
#: The fields that a running task does not depend on.
_NOT_FOR_TASKS = (
    "Actions", "Affinities", "AllAtOnce", "Constraints", "Count", "Datacenters", "Disconnect", "KillSignal",
    "KillTimeout", "LogConfig", "MaxClientDisconnect", "Migrate", "Name", "NodePool", "Periodic", "Priority",
    "ReschedulePolicy", "RestartPolicy", "Scaling", "Services", "ShutdownDelay", "Spreads", "Stop", "UI", "Update",
)  # fmt: skip
#: A key of Env or Meta that names a release.
_RELEASE_KEY = re.compile(r"(?:^|[_.-])(?:release|version|build|sha|commit|revision|deployed)(?:$|[_.-])", re.I)
MAX_COMPARISONS = 300  # of the versions of other jobs, for one key
REPEATED = 3  # new values, or jobs with a new value, after which the change of a field is routine


def field_of(change: FieldChange) -> tuple[str, str]:
    """Return a field such as `Env`, and its key such as `MODE`. The field of a whole task or group is ""."""
    field, key = split_path("jobs", change.path)
    return re.sub(r"^TaskGroups(?:\.Tasks)?(?:\.|$)", "", field), key


def is_in(change: FieldChange, fields: Sequence[str]) -> bool:
    field, _ = field_of(change)
    return any(f"{field}.".startswith(f"{each}.") for each in fields)


def paths_in(changes: Sequence[FieldChange], *fields: str) -> tuple[str, ...]:
    """Return the paths of the changes in some fields. A release has others too, such as its number."""
    return tuple(change.path for change in changes if is_in(change, fields))


def replaces_allocations(edit: JobEdit) -> bool:
    """Whether a version needs new allocations. Nomad applies other changes in place."""
    return any(not is_in(change, _NOT_FOR_TASKS) for change in edit.action.changes)


def can_cause(change: FieldChange, failure: Attempt, job: bytes) -> bool:
    """Whether a change can cause a failure. `job` is the version with the change."""
    field, key = field_of(change)
    facts = facts_of(failure.fault)
    if is_reported(change, failure):
        return True
    if field in ("", "Driver", "Config") and failure.fault != Kind.NOT_STARTED:
        return True
    if facts.step_fields:
        if field in ("Env", "Meta"):
            return bool(key) and key.encode() in _packed_start_settings(job, facts)
        if field.startswith("Templates") and reads_templates(job, failure.fault):
            return True
        if field == "Config.image" and facts.is_registry_access:
            return False  # only its tag has changed
        return is_in(change, facts.step_fields)
    if failure.fault in (Kind.SETUP, Kind.DRIVER) and field in ("Env", "Meta"):
        # No process has read it. But the client interpolates variables, and a driver searches PATH for the command.
        return key == "PATH" or (bool(key) and f"{key}}}".encode() in job)
    if failure.fault == Kind.SETUP and _changes_only_tag(change):
        return False
    if failure.fault in (None, Kind.OTHER) and is_in(change, HEALTH_FIELDS):
        return True
    if is_in(change, ("Services.Connect", "Services.Provider")):
        return True
    return not is_in(change, _NOT_FOR_TASKS) and not _is_increase(change)


def is_reported(change: FieldChange, failure: Attempt) -> bool:
    """Whether Nomad's report of a failure points to a change."""
    if adds_task(change, failure):
        return True
    facts = facts_of(failure.fault)
    if facts.is_health_check and field_of(change)[0] == "Services":
        return change.change != "removed"
    if facts.is_registry_access and _changes_only_tag(change):
        return False  # a registry grants access to repositories, not to tags
    return is_in(change, facts.reported_fields) and not _is_increase(change)


def adds_task(change: FieldChange, failure: Attempt) -> bool:
    return change.change == "added" and change.path.endswith(f'.Tasks["{failure.task[1]}"]')


def reads_templates(job: bytes, fault: Kind | None) -> bool:
    """Whether the step that fails can depend on what a template renders."""
    facts = facts_of(fault)
    if facts.is_download:
        return b"${" in _packed_start_settings(job, facts)
    return not facts.is_before_templates


@lru_cache(maxsize=1)  # each change of a version asks for them
def _packed_start_settings(job: bytes, facts: FaultFacts) -> bytes:
    """Return the packed values that a step of the start uses. They can refer to variables of the environment."""
    fields = ("Config.auth",) if facts.is_registry_access else facts.step_fields
    values = []
    for group in maps(unpack(job), b"TaskGroups"):
        for task in maps(group, b"Tasks"):
            for field in fields:
                value: object = task
                for name in field.split("."):
                    value = value.get(name.encode()) if isinstance(value, dict) else None
                values.append(value)
    return pack(values)


def _is_increase(change: FieldChange) -> bool:
    """Whether a task gets more of a resource, or more time to become healthy."""
    if not is_in(change, ("Resources", "EphemeralDisk.SizeMB", "Update.HealthyDeadline", "Update.ProgressDeadline")):
        return False
    was, now = change.values(None)
    return isinstance(was, int) and isinstance(now, int) and now > was


def _changes_only_tag(change: FieldChange) -> bool:
    if field_of(change)[0] != "Config.image":
        return False
    was, now = (re.sub(r"(?::[^:/@]*)?(?:@.*)?$", "", str(image)) for image in change.values(None))
    return was == now


class RoutineFields:
    """The fields that the pipeline of a job changes with its releases."""

    def __init__(self, edits: Sequence[JobEdit], snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        values = defaultdict(set)
        for edit in edits:
            for change in edit.action.changes:
                if change.change == "changed" and not is_in(change, PLACEMENT):
                    values[change.path].add(change.after)
        self._repeated = {path for path in values if len(values[path]) >= REPEATED}
        self._common: dict[tuple[str, str], bool] = {}
        self._changed_fields: dict[int, set[tuple[str, str]]] = {}  # by the position in `_steps`

    def has(self, change: FieldChange) -> bool:
        field, key = field_of(change)
        if change.path in self._repeated or _changes_only_tag(change) or is_in(change, ("Services.Tags",)):
            return True
        if field not in ("Env", "Meta"):
            return False
        if not key:
            return field == "Meta"  # the first release by a pipeline
        if not self._repeated and _RELEASE_KEY.search(key):  # too few versions are known to count
            return True
        if (field, key) not in self._common:
            self._common[field, key] = len(set(self._jobs_that_changed(field, key))) >= REPEATED
        return self._common[field, key]

    @cached_property
    def _steps(self) -> list[tuple[tuple[str, ...], memoryview, memoryview]]:
        """Each job with two of its consecutive versions. Empty if too few jobs have changed for a routine."""
        versions = self._snapshot.records("job_versions")
        pairs = (pair for pair in pairwise(sorted(versions)) if pair[0][:2] == pair[1][:2])
        steps = [(later[:2], versions[earlier], versions[later]) for earlier, later in pairs]
        return steps if len({job for job, _, _ in steps}) >= REPEATED else []

    def _jobs_that_changed(self, field: str, key: str) -> Iterator[tuple[str, ...]]:
        """Yield the jobs that have passed a deployment with a change of a key."""
        text = key.encode(errors="replace")
        with_key = ((position, step) for position, step in enumerate(self._steps) if text in bytes(step[2]))
        for position, (job, before, after) in islice(with_key, MAX_COMPARISONS):
            if position not in self._changed_fields:
                is_stable = (decoded(after, Job) or Job()).Stable
                changes = changes_of("jobs", bytes(before), bytes(after)) if is_stable else ()
                self._changed_fields[position] = set(map(field_of, changes))
            if (field, key) in self._changed_fields[position]:
                yield job
