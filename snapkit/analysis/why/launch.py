"""Finds the changes that keep a placed task from starting or from staying up.

A template that can't render has a certain cause. Snapshots can't tell why a process exits, so any other change is only
likely: it changed what the task gets, after the task last started well and before it first failed.
Source: the hooks in client/allocrunner and client/allocrunner/taskrunner in Nomad.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from functools import cached_property

import msgspec

from snapkit.analysis.actions import Action
from snapkit.analysis.health.constraints import resolve
from snapkit.analysis.health.records import Job, JobGroup, Node, Variable, decoded
from snapkit.analysis.health.schedule import is_parent
from snapkit.analysis.records.changed_fields import changes_of, split_path
from snapkit.analysis.why.course import LONG_RUN, Crash, TaskKey
from snapkit.analysis.why.inquiry import Edit, Inquiry, Suspect, Weight
from snapkit.analysis.why.reads import Policy, Read, has_token, may_read, named_in, rules_for, tasks_of, variables_read
from snapkit.schema.codec import Buffer

SKEW = 10**9  # nanoseconds by which the clocks of a client and a server may differ
#: The fields of a job that only decide where and when it runs, and how many allocations it has.
_NOT_FOR_TASKS = re.compile(
    r"(?:TaskGroups\.(?:Tasks\.)?)?(?:Count|Scaling|Constraints|Affinities|Spreads|Migrate|ReschedulePolicy|Priority"
    r"|Datacenters|NodePool|Stop|Periodic|UI|Name|KillTimeout|ShutdownDelay|Disconnect)\b"
)
#: A property of the node in a task's configuration, or in a template.
_NODE_PROPERTY = re.compile(rb'(?:\$\{|env\s+")((?:meta|attr|node)\.[\w.-]+)')


class Launch:
    """What the tasks of a job get when they start."""

    def __init__(self, inquiry: Inquiry) -> None:
        self._inquiry = inquiry
        self._course = inquiry.course
        self._spec = inquiry.spec
        self._messages = {message for day in self._course.outage for message in day.messages}
        self._reads = list(dict.fromkeys(variables_read(self._spec, self._messages)))

    # -- timing

    @cached_property
    def _proven(self) -> int:
        """The Raft index of the newest version that worked."""
        proven = max(day.proven for day in self._course.days)
        stable = max(day.stable for day in self._course.days)
        # A version passes its deployment even if its tasks fail after min_healthy_time.
        updates = (decoded(group.Update, Update) or Update() for group in self._spec.TaskGroups or ())
        patience = max((update.MinHealthyTime for update in updates), default=0)
        fails_at_once = any(each.length < patience for each in self._course.crashes)
        return max(proven, stable) if fails_at_once or not proven else proven

    @cached_property
    def _failures(self) -> list[Crash]:
        """The failures of the versions that count, oldest first."""
        return [each for each in self._course.crashes if each.version >= self._proven]

    @property
    def has_started_well(self) -> bool:
        """Whether the version that fails ran at first: it passed its deployment, or failed only after a restart."""
        is_stable = any(day.stable >= self._spec.JobModifyIndex for day in self._course.days)
        return is_stable or any(each.follows_restart for each in self._failures[:1])

    @cached_property
    def onset(self) -> int | None:
        """When the job first failed, in Unix nanoseconds; None if no event records it."""
        crashes = self._failures
        after_long_runs = [each.time for each in crashes if each.length > LONG_RUN]
        return max(after_long_runs, default=crashes[0].time) if crashes else None

    def is_in_time(self, action: Action) -> bool:
        """Whether an action may have come before the job first failed."""
        is_after_onset = action.time is not None and self.onset is not None and action.time > self.onset + SKEW
        return not is_after_onset and not self._inquiry.is_late(action)

    def is_untested(self, action: Action, task: TaskKey) -> bool:
        """Whether a task has not started well since an action."""
        if action.time is not None:
            return action.time > self._course.last_start(task)
        earlier = (day for day in self._course.days if day.index >= action.latest_index)
        next_snapshot = next(earlier, self._course.today)
        return next_snapshot.time > self._course.last_start(task)

    def may_explain(self, action: Action, task: TaskKey) -> bool:
        """Whether the time of an action fits the failure of a task."""
        good, crashes = self._course.last_good, self._course.crashes
        if good is not None and crashes and 0 < crashes[0].started < good.time and action.latest_index <= good.index:
            return False  # the process that failed first had survived it
        return self.is_in_time(action) and self.is_untested(action, task)

    # -- variables

    @property
    def is_blocked(self) -> bool:
        """Whether a task reports that it can't get a variable, and the snapshot confirms that."""
        reported = named_in(self._messages)
        return any(read.key in reported and not self._can_get(self._spec, read) for read in self._reads)

    def blockers(self) -> Iterator[Suspect]:
        """Yield the changes after which a template can't get a variable that it needs."""
        reported = named_in(self._messages)
        for read in self._reads:
            if read.kind == "required" and not self._can_get(self._spec, read):
                weight = Weight.CAUSE if read.key in reported else Weight.FITS
                yield from (Suspect(action, weight, link) for action, link in self._blocked_by(read))

    @cached_property
    def _policies(self) -> dict[tuple[str, ...], Buffer | None] | None:
        """The policies of the last snapshot that are attached to workloads. None if ACLs are disabled."""
        snapshot = self._inquiry.evidence.snapshot
        if not snapshot.records("acl_tokens"):
            return None
        policies = {key: (record, decoded(record, Policy)) for key, record in snapshot.records("acl_policies").items()}
        return {key: record for key, (record, policy) in policies.items() if policy is not None and policy.JobACL}

    def _exists(self, read: Read) -> bool:
        return self._inquiry.evidence.variable_created(*read.key) is not None

    def _can_get(self, job: Job, read: Read) -> bool:
        is_allowed = self._policies is None or may_read(job, read, self._policies.values())
        return is_allowed and self._exists(read) and not self._lost_key(read)

    def _lost_key(self, read: Read) -> list[Action]:
        """Return the deletion of the root key that encrypts a variable."""
        record = self._inquiry.evidence.snapshot.records("variables")[read.key]
        key = ((decoded(record, Variable) or Variable()).KeyID,)
        actions = [each for table in ("root_keys", "root_key_meta") for each in self._inquiry.actions(table, key)]
        return [each for each in actions if each.action == "deleted"]

    def _blocked_by(self, read: Read) -> Iterator[tuple[Action, str]]:
        def fails(job: Job) -> bool:
            reads = (each for each in variables_read(job, self._messages) if each.key == read.key)
            return any(each.kind == "required" and not self._can_get(job, each) for each in reads)

        others = []
        if self._exists(read):
            others += [(each, f"this key encrypts its variable {read.path}") for each in self._lost_key(read)]
        else:
            deletions = [each for each in self._inquiry.actions("variables", read.key) if each.action == "deleted"]
            others += [(each, "it reads this variable") for each in deletions[-1:]]
        others += [(each, f"this policy decides whether it may read {read.path}") for each in self._revocations(read)]
        edit = self._inquiry.introduced(fails)
        if edit is not None and not (edit.is_first and others):
            problem = "may not read" if self._exists(read) else "reads the missing"
            yield edit.action, f"this version of it {problem} variable {read.path}"
        yield from others

    def _revocations(self, read: Read) -> Iterator[Action]:
        """Yield the changes of policies without which a task could read a variable."""
        policies = self._policies
        if policies is None or may_read(self._spec, read, policies.values()):
            return
        for key in self._inquiry.record.table("acl_policies"):
            for action in reversed(self._inquiry.actions("acl_policies", key)):
                is_known = action.before is not None or action.action == "created"
                if is_known and may_read(self._spec, read, (policies | {key: action.before}).values()):
                    yield action
                    break
                if not is_known and rules_for(action.after, self._spec, read.group, read.task) is not None:
                    yield action  # no snapshot has its earlier rules
                    break

    def changed_inputs(self) -> Iterator[Suspect]:
        """Yield the changes of variables, policies and nodes that a task got when it started."""
        for key in self._inquiry.record.table("variables") if self._reads else ():
            for read in (each for each in self._reads if each.covers(key)):
                for action in self._inquiry.actions("variables", key):
                    if self.may_explain(action, (read.group, read.task)):
                        yield from self._changed_variable(action, read)
        yield from self._changed_policies()
        yield from self._changed_nodes()
        if any(task.resources.MemoryMaxMB for _, task in tasks_of(self._spec)):
            for action in filter(self.is_in_time, self._inquiry.switches("MemoryOversubscriptionEnabled", to=False)):
                yield Suspect(action, Weight.LIKELY, "its memory_max needs memory oversubscription")

    def _changed_variable(self, action: Action, read: Read) -> Iterator[Suspect]:
        link = "it can read this variable" if read.kind == "possible" else "it reads this variable"
        variables = self._inquiry.record.variables
        was, new = variables.items(action.before), variables.items(action.after)
        if action.action == "created" and not self._course.baseline:
            return
        if was is None or new is None:
            yield Suspect(action, Weight.LIKELY, link)
            return
        now = variables.items(self._inquiry.evidence.snapshot.records("variables").get(action.key)) or {}
        # An item that has its old value again can't be why the job still fails.
        items = [name for name in {*was, *new} if was.get(name) not in (new.get(name), now.get(name))]
        items = sorted(filter(read.uses, items))
        if removed := [name for name in items if name not in now and name not in new]:
            yield Suspect(action, Weight.FITS, f"it reads the item {removed[0]} of this variable")
        elif items:
            others = (each for each in self._inquiry.actions("variables", action.key) if each is not action)
            is_usual = any(self._changed_items(each) == self._changed_items(action) for each in others)
            yield Suspect(action, Weight.LIKELY, link, is_usual)

    def _changed_items(self, action: Action) -> set[str]:
        variables = self._inquiry.record.variables
        was, new = variables.items(action.before) or {}, variables.items(action.after) or {}
        return {name for name, _ in was.items() ^ new.items()}

    def _changed_policies(self) -> Iterator[Suspect]:
        """Yield the changes of the policies of tasks whose needs the specification does not show."""
        vague = {(read.group, read.task) for read in self._reads if read.kind != "required"}
        vague |= {(group, task.Name) for group, task in tasks_of(self._spec) if has_token(task)}
        for action in self._inquiry.all_actions("acl_policies") if vague else ():
            for task in vague:
                was, now = (rules_for(each, self._spec, *task) for each in (action.before, action.after))
                if was != now and self._course.baseline and self.may_explain(action, task):
                    yield Suspect(action, Weight.LIKELY, "this policy is attached to it")

    def _changed_nodes(self) -> Iterator[Suspect]:
        """Yield the changes of its nodes that reach a task: properties that it interpolates, and volumes."""
        if not any(group.volumes or _NODE_PROPERTY.search(group.Tasks) for group in self._spec.TaskGroups or ()):
            return
        allocs = self._inquiry.evidence.allocs_of.get((self._course.today.subject or self._spec).key, ())
        node_ids = self._course.nodes | {alloc.NodeID for alloc in allocs if alloc.ClientStatus == "failed"}
        changes = [each for id in sorted(node_ids) for each in self._inquiry.actions("nodes", (id,))]
        for action in (each for each in changes if each.action == "changed"):
            was, now = (decoded(record or b"", Node) or Node() for record in (action.before, action.after))
            for group in self._spec.TaskGroups or ():
                if any(self.may_explain(action, (group.Name, task.Name)) for task in group.tasks):
                    yield from (Suspect(action, Weight.LIKELY, link) for link in _differences(group, was, now))

    # -- the job itself

    def releases(self) -> list[Suspect]:
        """Return the versions that changed the tasks after they last worked."""
        edits = self._inquiry.own_edits
        paths = {edit.action: _task_paths(edit.action.before, edit.action.after) for edit in edits}
        usual = Counter(paths.values())
        untested = [edit for edit in edits if edit.after is not None and edit.written > self._proven]
        # A version that came after the first one that failed is innocent.
        first_failed = self._failures[0].version if self._failures else 2**64
        untested = [edit for edit in untested if edit.written <= first_failed]
        untested = [
            edit for edit in untested if self.is_in_time(edit.action) and self._still_holds(edit, paths[edit.action])
        ]
        before = [day.index for day in self._course.days if day.index < self._course.outage[0].index]
        untested.sort(key=lambda edit: edit.written <= max(before, default=0))  # just before the outage comes first
        link = "no snapshot shows this version of it working"
        # A pipeline changes the same fields with each release. Later versions keep the fault of an earlier one.
        return [Suspect(edit.action, Weight.LIKELY, link, usual[paths[edit.action]] > 1) for edit in untested]

    def _still_holds(self, edit: Edit, paths: frozenset[str]) -> bool:
        """Whether the job still has a change of its tasks. For a version whose predecessor is unknown, it may."""
        if edit.before is None or edit.is_first:
            is_old = edit.is_first and not self._course.baseline and is_parent(self._spec)  # its runs are long gone
            return edit.action.action == "registered" and not is_old
        current = self._inquiry.evidence.snapshot.records("jobs").get(self._inquiry.owner)
        return bool(paths & _task_paths(edit.action.before, bytes(current) if current else edit.action.after))


class Update(msgspec.Struct, gc=False):
    MinHealthyTime: int = 0


def _task_paths(before: bytes | None, after: bytes | None) -> frozenset[str]:
    """Return the paths of the differences between two versions of a job that can affect a running task."""
    if before is None or after is None:
        return frozenset()
    paths = (change.path for change in changes_of("jobs", before, after))
    return frozenset(path for path in paths if not _NOT_FOR_TASKS.match(split_path("jobs", path)[0]))


def _differences(group: JobGroup, was: Node, now: Node) -> Iterator[str]:
    """Describe what the tasks of a group get from a node, and differs between two versions of it."""
    for name in sorted({match.decode() for match in _NODE_PROPERTY.findall(bytes(group.Tasks))}):
        if resolve(f"${{{name}}}", was) != resolve(f"${{{name}}}", now):
            yield f"it reads {name} of this node"
    for request in group.volumes:
        if was.host_volumes.get(request.first_source) != now.host_volumes.get(request.first_source):
            yield f"it mounts the volume {request.Source} of this node"
