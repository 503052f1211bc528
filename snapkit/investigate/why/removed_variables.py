"""Decides whether a job fails because something that it reads was removed, or because a version began to read it.

That a job lacks something does not prove that it needs it: a template can render a missing item as empty text, and an
old job file can ask for what was rightly cleaned up. So a removal is the cause only if the job read the thing at that
time, and no version that reads it has started well since. A version that does not read it is a workaround.
"""

from __future__ import annotations

from collections.abc import Collection

from snapkit._internal.model.jobs import Job
from snapkit.analysis.access.task_reads import Read, variables_read
from snapkit.analysis.actions import Action
from snapkit.investigate.why.job_fields import paths_in, replaces_allocations
from snapkit.investigate.why.names import version_name
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.suspect_types import Rank, SuspectChange


class Removal:
    """An action that took away a variable, the access to it, or one of its items or values.

    `read` is how the failing version reads the variable, and `messages` are those of its templates.
    """

    def __init__(
        self, outage: Outage, action: Action, read: Read, messages: Collection[str], item: str | None = None
    ) -> None:
        self.action = action
        self._outage = outage
        self._read = read
        self._messages = messages
        self._item = item
        self._variable = action.key if action.table == "variables" else read.key  # a read can be of a prefix

    @property
    def is_cause(self) -> bool:
        """Whether the job read the thing when it was removed, and has not shown that it can do without."""
        was_read = all(self._was_read(index) for index in self.action.limits)
        return self.may_be_cause and (was_read or self._has_failed_meanwhile)

    @property
    def may_be_cause(self) -> bool:
        """Like `is_cause`, but the job may have stopped reading the thing first. Snapshots don't date a deletion."""
        return any(self._was_read(index) for index in self.action.limits) and not self._has_started_since

    @property
    def was_followed_by_outage(self) -> bool:
        """Whether a later snapshot shows an outage of a version that reads the thing, from which the job recovered."""
        good = self._outage.last_good
        for seen in self._outage.observations:
            is_between = good is not None and self.action.latest_index <= seen.index < good.index
            if is_between and seen.is_in_trouble and self._was_read(seen.index):
                return True
        return False

    def end_of_workaround(self) -> SuspectChange | None:
        """Return the later version that went back to reading the thing, as a trigger. None if there is none."""
        edit = self._outage.introduced(self._is_read_by)
        if edit is None or edit.before is None or edit.version <= self.action.limits[0]:
            return None
        thing = f"variable {self._read.path}" if self._item is None else f'the item "{self._item}"'
        link = f"Unlike version {edit.before.Version}, {version_name(edit.action)} reads {thing}."
        return SuspectChange(edit.action, Rank.TRIGGER, [link], paths_in(edit.action.changes, "Templates", "Secrets"))

    def _is_read_by(self, job: Job) -> bool:
        for read in variables_read(job, self._messages):
            # A token, or a template that lists variables, does not show that the job has the need of `_read`.
            is_same_need = read.kind == self._read.kind or read.kind == "required"
            if is_same_need and read.covers(self._variable) and (self._item is None or read.uses(self._item)):
                return True
        return False

    def _was_read(self, index: int) -> bool:
        return self._is_read_by(self._outage.version_at(index))

    @property
    def _has_failed_meanwhile(self) -> bool:
        """Whether a version that reads the thing failed around the removal. The next one was then a workaround."""
        outage = self._outage
        since, until = self.action.limits
        versions = [each.version for each in outage.attempts if each.fault and since < each.placed <= until]
        for edit in outage.edits if outage.stable_versions else ():
            is_rollout = since < edit.version <= until and replaces_allocations(edit)
            if is_rollout and edit.version not in outage.stable_versions:
                versions.append(edit.version)
        return any(self._was_read(version) for version in versions if version < outage.passed_version)

    @property
    def _has_started_since(self) -> bool:
        """Whether a version that reads the thing has started well since the removal."""
        outage = self._outage
        versions = []
        for attempt in outage.successes:
            is_reader = attempt.task == (self._read.group, self._read.task)
            if is_reader and not outage.follows(self.action, attempt.started):
                versions.append(attempt.version)
        # A deployment proves a start whose allocations Nomad has deleted. But a task can crash a minute after it.
        for edit in outage.edits if outage.fails_at_once else outage.edits[:-1]:
            has_passed = edit.version in outage.stable_versions and replaces_allocations(edit)
            if has_passed and edit.version > self.action.latest_index:
                versions.append(edit.version)
        return any(self._was_read(version) for version in versions)
