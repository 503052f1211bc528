"""The facts that the search for a cause starts from, and the form of its results."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from enum import IntEnum
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from snapkit.analysis.actions import Action
from snapkit.analysis.actions.ledger import ledger
from snapkit.analysis.actions.selection import Selection
from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.records import Job, JobSummary, Node, Periodic, decoded, read
from snapkit.analysis.health.schedule import is_parent
from snapkit.analysis.health.workload import Workload
from snapkit.analysis.records.packed import Key
from snapkit.analysis.why.course import Course, day_of
from snapkit.snapshot import Snapshot
from snapkit.snapshot.ids import job_of_run
from snapkit.snapshot.keyring import VariableReader

if TYPE_CHECKING:
    from snapkit.analysis.log import Log


class Weight(IntEnum):
    """How well a change explains an outage, the best first."""

    CAUSE = 0  # it broke something that the job needs, and the symptom says that this is missing
    FITS = 1  # it broke something that the job uses, and the symptom is silent
    LIKELY = 2  # only timing links it
    LATER = 3  # it broke something that the job needs, after the outage began
    TRIGGER = 4  # it was harmless, but made the job start anew

    @property
    def role(self) -> str:
        return ("cause", "likely cause", "likely cause", "further obstacle", "trigger")[self]


class Suspect(NamedTuple):
    """A change that can explain an outage."""

    action: Action
    weight: Weight
    link: str  # how the job depends on the object, such as `it reads this variable`
    is_usual: bool = False  # whether the same fields or items of the object were changed at other times too


class Edit(NamedTuple):
    """An action that wrote a job."""

    action: Action
    before: Job | None  # None: the job is new, or no snapshot has the version before
    after: Job | None  # None: it was deleted

    @property
    def is_first(self) -> bool:
        """Whether it created the job."""
        return self.action.action == "registered" and self.action.version == 0

    @property
    def written(self) -> int:
        """The Raft index of the version. That of a scaling event is a little higher."""
        if self.action.action == "scaled" and self.after is not None:
            return self.after.JobModifyIndex or self.action.latest_index
        return self.action.latest_index


class Record:
    """A series of snapshots, oldest first, and the actions in it.

    Most outages need the actions of few tables, and finding them takes most of the time. So each is read on demand.
    """

    def __init__(self, snapshots: Sequence[Snapshot], log: Log | None) -> None:
        self.snapshots = snapshots
        self.latest = Workload(snapshots[-1])
        self.variables = VariableReader(snapshots)
        self._log = log
        self._tables: dict[str, Mapping[Key, Sequence[Action]]] = {}
        self._edits: dict[JobKey, list[Edit]] = {}
        self._courses: dict[JobKey, Course] = {}

    @cached_property
    def jobs(self) -> list[Job]:
        """The jobs of the last snapshot."""
        return read(self.snapshots[-1], "jobs", Job)

    @cached_property
    def removed_nodes(self) -> list[Node]:
        """The nodes that only earlier snapshots have, as they last were, but down."""
        missing = {key for key in self.table("nodes") if key and key[0] not in self.latest.evidence.nodes}
        nodes: list[Node] = []
        for snapshot in reversed(self.snapshots[:-1]):
            records = snapshot.records("nodes") if missing else {}
            nodes += filter(None, (decoded(bytes(records[key]), Node) for key in sorted(missing) if key in records))
            missing -= records.keys()
        return [msgspec.structs.replace(node, Status="down") for node in nodes]

    def table(self, name: str) -> Mapping[Key, Sequence[Action]]:
        """Return the actions on each object of a table, oldest first."""
        if name not in self._tables:
            self._tables[name] = self._select(Selection(name))
        return self._tables[name]

    def _select(self, selection: Selection) -> Mapping[Key, Sequence[Action]]:
        until = self.snapshots[-1].meta.index or 2**63  # a log can go on after the last snapshot
        actions = defaultdict(list)
        for action in (
            self._with_log if self._log is not None else ledger(self.snapshots, routine=True, selection=selection)
        ):
            is_relevant = not action.is_routine or (action.table, action.action) == ("jobs", "collected")
            if is_relevant and action.limits[0] <= until and selection.has(action.table, action.key):
                actions[action.key].append(action)
        return dict(actions)

    @cached_property
    def _with_log(self) -> list[Action]:
        """All actions. A log has to be read completely for any of them."""
        return ledger(self.snapshots, self._log, routine=True)

    def edits(self, job: JobKey) -> list[Edit]:
        """Return the actions that wrote or deleted a job, oldest first."""
        if job not in self._edits:
            is_first_job = not self._edits and "jobs" not in self._tables and job_of_run(job[1]) == job[1]
            table = self._select(Selection("jobs", lambda key: key == job)) if is_first_job else self.table("jobs")
            actions = (each for each in table.get(job, ()) if each.action in _WRITES)
            actions = (each for each in actions if each.action != "scaled" or each.after is not None)
            self._edits[job] = [Edit(each, _job(each.before), _job(each.after)) for each in actions]
        return self._edits[job]

    def course(self, job: JobKey) -> Course:
        if job not in self._courses:
            earlier = [day_of(Workload(snapshot), job) for snapshot in self.snapshots[:-1]]
            self._courses[job] = Course([*earlier, day_of(self.latest, job)])
        return self._courses[job]


_WRITES = ("registered", "scaled", "stopped", "rolled back", "purged", "collected")


def _job(record: bytes | None) -> Job | None:
    return None if record is None else decoded(record, Job)


class Inquiry:
    """The search for the cause of one job's outage."""

    def __init__(
        self, record: Record, key: JobKey, waiting: Sequence[JobKey] = (), *, looks_back: bool = False
    ) -> None:
        self.record = record
        self.key = key
        self.waiting = waiting  # the jobs whose inquiries led to this one, because they depend on the job
        self.course = replace(record.course(key), looks_back=looks_back)
        self.evidence = record.latest.evidence

    @cached_property
    def spec(self) -> Job:
        """The last known specification of the job."""
        specs = (day.spec for day in reversed(self.course.days))
        return next(filter(None, specs), Job(*self.key))

    @cached_property
    def owner(self) -> JobKey:
        """The job whose specification users write: for a run, its parent."""
        return self.spec.Namespace, self.spec.ParentID or self.spec.ID

    def actions(self, table: str, key: Key) -> list[Action]:
        """Return the actions on an object that are recent enough to be the cause, oldest first."""
        return [each for each in self.record.table(table).get(key, ()) if self.is_recent(each)]

    def all_actions(self, table: str) -> Iterator[Action]:
        for key in self.record.table(table):
            yield from self.actions(table, key)

    def edits(self, job: JobKey) -> list[Edit]:
        return [edit for edit in self.record.edits(job) if self.is_recent(edit.action)]

    @cached_property
    def own_edits(self) -> list[Edit]:
        """The changes of the job itself. A run has only those that its parent had at the launch."""
        edits = self.edits(self.owner)
        if self.owner != self.key:
            edits = [edit for edit in edits if edit.action.latest_index < self.spec.CreateIndex]
        return edits

    def is_recent(self, action: Action) -> bool:
        return action.latest_index > self.course.baseline

    def introduced(self, has_fault: Callable[[Job], bool]) -> Edit | None:
        """Return the last change of the job itself that introduced a fault which it still has."""
        for edit in reversed(self.own_edits):
            if edit.after is None:
                continue
            if not has_fault(edit.after):
                return None
            if edit.is_first:
                return edit if self._never_ran else None
            if edit.before is not None and not has_fault(edit.before):
                return edit
        return None

    @cached_property
    def _never_ran(self) -> bool:
        """Whether the job that exists now was created during the series, or has never had an allocation that worked."""
        if self.course.baseline:
            return not any(day.proven >= self.spec.CreateIndex for day in self.course.days)
        if is_parent(self.spec):
            return False  # Nomad deletes old runs
        has_worked = any(day.stable or any(day.starts.values()) for day in self.course.days)
        record = self.evidence.snapshot.records("job_summaries").get(self.key, b"")
        summary: JobSummary = decoded(record, JobSummary) or JobSummary()
        groups = filter(None, (summary.Summary or {}).values())
        return not has_worked and not any(group.Running or group.Complete or group.Lost for group in groups)

    def switches(self, path: str, *, to: bool) -> list[Action]:
        """Return the last change of a flag in the scheduler configuration, if it set the flag to this value."""
        for action in reversed(self.actions("scheduler_config", ())):
            if action.before is None and path == "PauseEvalBroker":
                return [action]  # no snapshot has the earlier configuration, and this flag is off by default
            for change in action.changes:
                if change.path == path:
                    return [action] if bool(change.values(None)[1]) == to else []
        return []

    def is_late(self, action: Action) -> bool:
        """Whether an action came after the first snapshot in which the job was down."""
        since, until = action.limits
        return min(since + 1, until) > self.course.outage[0].index


def is_off(job: Job | None) -> bool:
    """Whether a job is gone, stopped or scaled to zero, or its schedule is disabled."""
    if job is None or job.Stop or not any(group.Count > 0 for group in job.TaskGroups or ()):
        return True
    schedule: Periodic | None = decoded(job.Periodic, Periodic)
    return schedule is not None and not schedule.Enabled
