"""Compares what a task got from Nomad when it worked with what it gets now: variables, policies and tokens.

A template that can't render has a certain cause. Snapshots can't tell why a process exits, so any other change is only
likely: it came after the task last started well, and before it first failed.
Source: the hooks in client/allocrunner and client/allocrunner/taskrunner in Nomad.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from snapkit._internal.display.text import key_text
from snapkit._internal.model.acl import Role, Token
from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.jobs import Job
from snapkit._internal.model.variables import Variable
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import Buffer
from snapkit.analysis.access.task_reads import (
    Read,
    has_token,
    may_read,
    named_in,
    rules_for,
    tasks_of,
    variables_read,
    workload_policies,
)
from snapkit.analysis.actions import Action, object_name
from snapkit.analysis.health.faults import Kind
from snapkit.investigate.why.advice_to_recover import recovery_step
from snapkit.investigate.why.fault_facts import facts_of
from snapkit.investigate.why.job_fields import paths_in, reads_templates
from snapkit.investigate.why.names import version_name
from snapkit.investigate.why.observations import Attempt, TaskKey
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.removed_variables import Removal
from snapkit.investigate.why.suspect_types import Rank, SuspectChange
from snapkit.investigate.why.variable_changes import VariableComparison

_UUID = re.compile(rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class HeldToken(NamedTuple):
    """An ACL token whose secret a task gets."""

    key: tuple[str, ...]
    token: Token
    task: TaskKey
    place: str  # such as `variable shop/nomad/jobs/web`


class InputComparison:
    """The variables, policies and tokens of a job, as suspects for one failure."""

    def __init__(self, outage: Outage, failure: Attempt) -> None:
        self._outage = outage
        self._failure = failure
        self._name = outage.name
        self._spec = outage.spec
        self._variables = outage.series.variables
        self._messages: set[str] = set()
        for seen in outage.since_good:
            self._messages |= seen.messages
        self._reads = list(dict.fromkeys(variables_read(self._spec, self._messages)))

    # -- variables that it can't get

    @property
    def is_blocked(self) -> bool:
        """Whether a task reports that it can't get a variable, and the snapshot confirms that."""
        reported = named_in(self._messages)
        return any(read.key in reported and not self._can_get(self._spec, read) for read in self._reads)

    def denied_read(self) -> Read | None:
        """Return a variable that exists, that a task waits for, and that its policies don't let it read."""
        if self._policies is None:
            return None
        reported = named_in(self._messages)
        existing = [read for read in self._reads if read.key in reported and self._record(read.key) is not None]
        return next((read for read in existing if not may_read(self._spec, read, self._policies.values())), None)

    def blockers(self) -> Iterator[SuspectChange]:
        """Yield the changes after which a template can't get a variable that it needs."""
        reported = named_in(self._messages)
        for read in self._reads:
            if read.kind == "required" and not self._can_get(self._spec, read):
                rank = Rank.PROVEN if read.key in reported else Rank.FITS
                yield from self._blocked_by(read, rank)

    @cached_property
    def _policies(self) -> dict[tuple[str, ...], Buffer | None] | None:
        return workload_policies(self._outage.cluster.snapshot)

    def _record(self, key: tuple[str, ...]) -> Buffer | None:
        return self._outage.cluster.snapshot.records("variables").get(key)

    def _can_get(self, job: Job, read: Read) -> bool:
        is_allowed = self._policies is None or may_read(job, read, self._policies.values())
        return is_allowed and self._record(read.key) is not None and not self._key_deletions(read)

    def _key_deletions(self, read: Read) -> list[Action]:
        """Return the deletion of the root key that encrypts a variable."""
        variable = decoded(self._record(read.key) or b"", Variable) or Variable()
        key = (variable.KeyID,)
        actions = [*self._outage.actions("root_keys", key), *self._outage.actions("root_key_meta", key)]
        return [action for action in actions if action.action == Verb.DELETED]

    def _blocked_by(self, read: Read, rank: Rank) -> list[SuspectChange]:
        def fails(job: Job) -> bool:
            reads = (each for each in variables_read(job, self._messages) if each.key == read.key)
            return any(each.kind == "required" and not self._can_get(job, each) for each in reads)

        outage = self._outage
        losses = list(self._lost_read_suspects(read, rank))
        edit = outage.introduced(fails)
        if edit is None or edit.version <= outage.passed_version:
            return losses
        removals = [Removal(outage, loss.action, read, self._messages) for loss in losses]
        for removal in removals:
            if removal.is_cause and (trigger := removal.end_of_workaround()):
                return [*losses, trigger]
        problem = "which does not exist" if self._record(read.key) is None else "which the job has no access to"
        if outage.cluster.snapshot._lacks_records:
            problem = "which may be missing or forbidden"
        reason = f"{version_name(edit.action)} of job {self._name} needs variable {read.path}, {problem}"
        fields = paths_in(edit.action.changes, "Templates", "Secrets")
        release = SuspectChange(edit.action, rank, [], fields).because(reason)
        if any(removal.may_be_cause for removal in removals):  # a revert could go back to a workaround
            release.links.append(
                "It is unknown whether the job still read the variable when the change below was made."
            )
            release = release._replace(step=recovery_step(outage, losses))
        return [release, *losses]

    def _lost_read_suspects(self, read: Read, rank: Rank) -> Iterator[SuspectChange]:
        """Yield the actions that took away a variable, its root key, or the permission to read it."""
        if self._record(read.key) is not None:
            for action in self._key_deletions(read):
                link = f"Job {self._name} needs variable {read.path}, which is encrypted with the deleted key."
                yield SuspectChange(action, rank, [link])
        else:
            deletions = [each for each in self._outage.actions("variables", read.key) if each.action == Verb.DELETED]
            for action in deletions[-1:]:
                yield SuspectChange(action, rank, [f"Job {self._name} needs variable {key_text(read.key)}."])
        for action in self._revoking_actions(read):
            yield SuspectChange(action, rank, []).because(self._denial_clause(action, read))

    def _denial_clause(self, action: Action, read: Read) -> str:
        """Return what the change of a policy means for a read, as a clause."""
        policy = f"policy {key_text(action.key)}"
        access = f"job {self._name} to read variable {read.path}"
        if action.action == Verb.DELETED:
            return f"{policy}, which allowed {access}, was deleted"
        if action.before is None:
            return f"{policy} does not allow {access}"
        return f"{policy} no longer allows {access}"

    def _revoking_actions(self, read: Read) -> Iterator[Action]:
        """Yield the changes of policies without which a task could read a variable."""
        policies = self._policies
        if policies is None or may_read(self._spec, read, policies.values()):
            return
        for key, actions in self._outage.series.table("acl_policies").items():
            for action in reversed(actions):
                if action.before is not None or action.action == Verb.CREATED:
                    is_guilty = may_read(self._spec, read, (policies | {key: action.before}).values())
                else:  # no snapshot has its earlier rules
                    is_guilty = rules_for(action.after, self._spec, read.group, read.task) is not None
                if is_guilty:
                    yield action
                    break

    # -- inputs that differ

    def suspects(self) -> list[SuspectChange]:
        """Return the changes of what a task got when it started, the last one first."""
        fault = self._failure.fault
        suspects: list[SuspectChange] = []
        if reads_templates(self._outage.record, fault):
            suspects += VariableComparison(self._outage, self._failure, self._messages).suspects(self._reads)
        if not facts_of(fault).is_before_start:
            suspects += self._changed_policies()
            suspects += self._changed_tokens()
            suspects += self._oversubscription_suspects()
        return sorted(suspects, key=lambda each: each.action.latest_index, reverse=True)

    def _may_explain(self, action: Action, task: TaskKey) -> bool:
        return self._outage.may_explain(action, task, self._failure)

    def _changed_policies(self) -> Iterator[SuspectChange]:
        """Yield the changes of the policies of tasks whose needs the specification does not show."""
        tasks = {(read.group, read.task) for read in self._reads if read.kind != "required"}
        tasks |= {(group, task.Name) for group, task in tasks_of(self._spec) if has_token(task)}
        for action in self._outage.all_actions("acl_policies") if tasks else ():
            for task in tasks:
                was, now = (rules_for(each, self._spec, *task) for each in (action.before, action.after))
                if was != now and self._may_explain(action, task):
                    verb = "was" if now is None else "is"
                    link = f"Policy {key_text(action.key)} {verb} attached to job {self._name}."
                    yield SuspectChange(action, Rank.UNUSUAL, [link])

    def _oversubscription_suspects(self) -> Iterator[SuspectChange]:
        for group, task in tasks_of(self._spec):
            action = task.resources.MemoryMaxMB and self._outage.switched("MemoryOversubscriptionEnabled", to=False)
            if action and self._may_explain(action, (group, task.Name)):
                rank = Rank.PROVEN if self._failure.fault == Kind.OUT_OF_MEMORY else Rank.WEAK
                link = f"Job {self._name} sets memory_max, which has no effect without memory oversubscription."
                yield SuspectChange(action, rank, [link]).because("memory oversubscription was disabled")

    # -- ACL tokens in its variables or its specification

    def _changed_tokens(self) -> Iterator[SuspectChange]:
        """Yield the changes of the tokens that a task holds, and of their roles and policies."""
        for held in self.held_tokens():
            for action, relation in self._token_changes(held.key, held.token):
                # Nomad collects a token only after it has expired.
                if action.action not in (Verb.CREATED, Verb.COLLECTED) and self._may_explain(action, held.task):
                    changed = object_name(action, self._outage.series.tokens)
                    links = [f"Job {self._name} gets an ACL token from {held.place}.", relation.format(changed)]
                    yield SuspectChange(action, Rank.FITS, links)

    def held_tokens(self) -> Iterator[HeldToken]:
        """Yield the tokens that the tasks hold now, each from the first snapshot that has it."""
        secrets = self._possible_secrets()
        for snapshot in self._outage.series.snapshots if secrets else ():
            for key, record in snapshot.records("acl_tokens").items():
                token = decoded(record, Token) or Token()
                if token.SecretID in secrets:
                    yield HeldToken(key, token, *secrets.pop(token.SecretID))

    def _possible_secrets(self) -> dict[str, tuple[TaskKey, str]]:
        """Return the task and the place of each value that has the form of a token."""
        secrets = {}
        for group in self._spec.TaskGroups or ():
            for match in _UUID.findall(bytes(group.Tasks)):
                task = self._failure.task if self._failure.task[1] else (group.Name, group.tasks[0].Name)
                secrets[match.decode()] = task, "the job's specification"
        for read in self._reads:
            for name, value in (self._variables.items(self._record(read.key)) or {}).items():
                if read.uses(name) and _UUID.fullmatch(value.strip().encode(errors="replace")):
                    secrets[value.strip()] = (read.group, read.task), f"variable {key_text(read.key)}"
        return secrets

    def _token_changes(self, key: tuple[str, ...], token: Token) -> Iterator[tuple[Action, str]]:
        """Yield the actions that affect a token, each with a sentence that has a gap for the action's object."""
        outage = self._outage
        policies = list(token.Policies or ())
        for action in outage.actions("acl_tokens", key):
            yield action, "That is {}."
        for link in token.Roles or ():
            for action in outage.actions("acl_roles", (link.ID,)):
                role = decoded(action.after or b"", Role) or Role()
                policies += [each.Name for each in role.Policies or ()]
                yield action, "That token has the {}."
        for name in dict.fromkeys(policies):
            for action in outage.actions("acl_policies", (name,)):
                yield action, "That token has the {}."
