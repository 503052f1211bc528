"""Decides which of the objects that a lock-out has removed may come back. It only reads."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from enum import Enum, auto
from functools import cached_property
from typing import Any, NamedTuple

from snapkit._internal.display.text import listed
from snapkit._internal.model.acl import Policy, Role
from snapkit._internal.model.decoding import read
from snapkit._internal.opaque import hides_fields
from snapkit._internal.time_units import unix_nanoseconds
from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.access.holder_permissions import Access
from snapkit.analysis.access.lock_out_tokens import run_of
from snapkit.analysis.records.packed import index_of
from snapkit.investigate.triage.leak_review.baseline_differences import BINDING_FIELDS, NetDifference
from snapkit.runbooks.steps.lost_token.compared_states import Situation
from snapkit.runbooks.steps.lost_token.differences import unsettled_differences
from snapkit.runbooks.steps.lost_token.policy_reduction import is_way_in, policy_body, reduced
from snapkit.runbooks.steps.lost_token.remaining_access import OldAllocations
from snapkit.runbooks.steps.lost_token.removed_objects import (
    POLICIES,
    ROLES,
    RULES,
    TOKENS,
    AclObject,
    Removed,
    find_object,
    objects_of,
    policy_content,
)
from snapkit.runbooks.steps.lost_token.work_files import LockOutRecord
from snapkit.snapshot import Snapshot
from snapkit.snapshot.ids import job_of_run

MAX_NAMES = 5
MIN_LIFETIME = timedelta(days=1)  # Nomad allows no longer one by default. Tokens of logins have less.
HAD_EXPIRED = "It had expired before the lock-out."
WAS_BACK = "It was brought back, and has been changed or deleted since."
_LEAKED = "This token has leaked. First close the way by which it did."
_FOR_BACKUPS = re.compile("backup|snap", re.IGNORECASE)


class Stage(Enum):
    READY = auto()  # it comes back with the next confirmation
    WAITING = auto()  # for a difference, or for old allocations
    UNACCEPTED = auto()  # it stays away unless the responder accepts it
    BACK = auto()
    CHANGED = auto()  # it exists, but somebody has changed it since the lock-out
    OMITTED = auto()  # it never comes back


@hides_fields
class Item(NamedTuple):
    """An object that the lock-out has removed, and what happens to it next."""

    removed: Removed
    comparison: str  # `as in the baseline`, `changed` or `new`
    stage: Stage
    note: str  # a sentence with the reason for its stage, or ""
    version: AclObject  # the one that comes back, or is back
    body: Mapping[str, Any] | None = None  # what to write now. While a policy waits, that can be its reduced form
    live: AclObject | None = None  # the object that has taken its place
    saves_backups: bool = False
    doubt: str = ""  # why it needs acceptance although its record may be as in the baseline

    @property
    def passes_for_login(self) -> bool:
        """Whether the summary only counts it. A name is no proof, so a token that can read all others is named."""
        last = self.removed.last
        return last.is_login and not last.token.is_management and not self.saves_backups


class WayBack:
    """The plan for one moment. Its items are valid while the situation's snapshots are open."""

    def __init__(
        self, situation: Situation, record: LockOutRecord, old: Sequence[OldAllocations], now: datetime
    ) -> None:
        self.notes = situation.notes
        self._situation = situation
        self._record = record
        self._old = old
        self._now = now
        self._unsettled = unsettled_differences(situation)
        self._accesses: dict[int, Access] = {}

    @cached_property
    def items(self) -> list[Item]:
        """All objects: the tokens for backups, the other tokens, the binding rules, and the policies."""
        # Several tokens can have the same content. Each new one stands for one old one, first for the baseline's.
        replacements = [
            each
            for table in (TOKENS, RULES)
            for each in objects_of(self._situation.live, table)
            if index_of(each.record, "CreateIndex") > self._record.index
        ]
        known_first = sorted(self._situation.removed, key=self._claim_sort_key)
        items = [self._item(removed, replacements) for removed in known_first]
        items += self._deleted_earlier(replacements)
        return sorted(items, key=_item_sort_key)

    @property
    def follows_another_lock_out(self) -> bool:
        """Whether the first evidence has the token of a lock-out whose own evidence is elsewhere."""
        runs = {run_of(token.name) for token in objects_of(self._situation.evidence[0], TOKENS)}
        return bool(runs - {"", self._record.run})

    def _claim_sort_key(self, removed: Removed) -> tuple[bool, bool]:
        return removed.last.id not in self._record.returned, removed.in_baseline is None

    def _deleted_earlier(self, replacements: list[AclObject]) -> Iterator[Item]:
        """Yield the baseline's tokens that were gone at the lock-out, and had not expired. They never come back."""
        situation = self._situation
        if situation.baseline is None:
            return
        known = {each.in_baseline.place for each in situation.removed if each.in_baseline is not None}
        for each in objects_of(situation.baseline, TOKENS):
            if each.place in known or self._had_expired(each, situation.evidence[0]):
                continue
            removed = Removed(each, each)
            note = "It was deleted before the lock-out."
            doubt = _LEAKED if each.key == (situation.leaked,) else "Somebody may have revoked it on purpose."
            item = Item(removed, "as in the baseline", Stage.OMITTED, note, each, doubt=doubt)
            item = item._replace(saves_backups=self._saves_backups(each))
            if live := self._pop_replacement(removed, replacements):
                yield item._replace(stage=Stage.BACK, note="", version=live, live=live)
            elif not item.passes_for_login:
                yield item

    def _had_expired(self, token: AclObject, state: Snapshot) -> bool:
        """Whether a token had expired when a state was saved."""
        saved = min(state.meta.created or self._now, self._now)  # A practice run has the time of its backup.
        return token.token.is_expired(unix_nanoseconds(saved))

    def _item(self, removed: Removed, replacements: list[AclObject]) -> Item:
        doubt = self._why_needs_acceptance(removed)
        is_new = removed.in_baseline is None
        differs = is_new or removed.is_changed or bool(self._lost_grants(removed.last))
        comparison = "as in the baseline"
        if differs:
            comparison = "new" if is_new else "changed"
        saves_backups = self._saves_backups(removed.last)
        item = Item(removed, comparison, Stage.BACK, "", removed.last, saves_backups=saves_backups, doubt=doubt)

        copy = self._copies.get(removed.last.id)
        if copy is not None and copy.content not in self._accepted_contents(removed):
            return item._replace(stage=Stage.CHANGED, version=copy)
        if live := self._pop_replacement(removed, replacements):
            stage = Stage.BACK if live.content in self._accepted_contents(removed) else Stage.CHANGED
            return item._replace(stage=stage, version=live, live=live)
        if removed.last.id in self._record.returned:
            is_deleted = copy is None and removed.last.id in self._copies
            note = "It was brought back, and has been deleted since." if is_deleted else WAS_BACK
            return item._replace(stage=Stage.OMITTED, note=note)
        if reason := self._reason_to_omit(removed.last):
            return item._replace(stage=Stage.OMITTED, note=reason)
        if self._situation.baseline is None:
            return item._replace(stage=Stage.OMITTED, note="Nothing comes back without a baseline.")

        accepted = [version for version in removed.versions if version.id in self._situation.accepted]
        if len(accepted) > 1:
            return item._replace(
                stage=Stage.WAITING,
                note="Both versions are in `accepted`. Remove one of them, and run all cells again.",
            )
        if not accepted and (doubt or differs):
            return item._replace(stage=Stage.UNACCEPTED, note=doubt)
        version = accepted[0] if accepted else removed.last
        return self._when_wanted(item._replace(version=version))

    def _when_wanted(self, item: Item) -> Item:
        version = item.version
        waits_for = self._waits_for(version)
        if not waits_for:
            return item._replace(stage=Stage.READY, body=self._body(version))
        return item._replace(stage=Stage.WAITING, note=waits_for, body=self._interim_policy(version))

    # -- what is there already

    def _pop_replacement(self, removed: Removed, replacements: list[AclObject]) -> AclObject | None:
        """Return the live object that has taken the place of a removed one, and take it from `replacements`."""
        last = removed.last
        if last.table == POLICIES:
            live = find_object(self._situation.live, POLICIES, last.key)
            is_reduced = live is not None and any(map(live.is_reduction_of, removed.versions))
            return None if is_reduced else live
        contents = self._accepted_contents(removed)
        for position, each in enumerate(replacements):
            if each.table == last.table and each.content in contents:
                return replacements.pop(position)
        return None

    @cached_property
    def _copies(self) -> dict[str, AclObject | None]:
        """The live token that the way back has created for each ID, or None if it has been deleted."""
        returned = [name for name in self._record.returned if name.startswith(f"{TOKENS}/")]
        # The record adds to both lists at once, but only `returned` begins with the tokens of earlier lock-outs.
        pairs = zip(reversed(returned), reversed(self._record.new_tokens), strict=False)
        return {name: find_object(self._situation.live, TOKENS, (accessor,)) for name, accessor in pairs}

    def _accepted_contents(self, removed: Removed) -> list[tuple[object, ...]]:
        """Return the contents with which an object counts as back."""
        contents = [version.content for version in removed.versions]
        if removed.last.table == TOKENS:
            contents += [self._content_as_written(version) for version in removed.versions]
        return contents

    def _content_as_written(self, token: AclObject) -> tuple[object, ...]:
        policies, roles = self._live_grants(token)
        return *token.content[:-2], tuple(policies), tuple(roles)

    @cached_property
    def _live_roles(self) -> dict[str, list[str]]:
        """The policies of each role, by its name."""
        return _roles_of(self._situation.live)

    @cached_property
    def _clean_roles(self) -> set[str]:
        """The names of the roles in the baseline."""
        baseline = self._situation.baseline
        return set() if baseline is None else set(_roles_of(baseline))

    def _live_grants(self, token: AclObject) -> tuple[list[str], list[str]]:
        """Return the policies and the roles of a token that still exist. Nomad rejects the others."""
        policies = self._situation.live.records(POLICIES)
        return (
            [name for name in token.policies if (name,) in policies],
            [name for name in token.roles if name in self._live_roles],
        )

    # -- what needs the responder

    def _why_needs_acceptance(self, removed: Removed) -> str:
        """Return why an object needs acceptance although its record may be as in the baseline, or ""."""
        last = removed.last
        if (last.table, last.key) == (TOKENS, (self._situation.leaked,)):
            return _LEAKED
        if (last.table, last.key) == (POLICIES, (ANONYMOUS,)):
            return "This policy serves an intruder too."
        if self._situation.baseline is None:
            return "snapkit can't tell whether it is older than the leak."
        clean = removed.in_baseline
        if clean is not None and clean.key not in self._situation.evidence[0].records(clean.table):
            return "It was deleted before the first lock-out, and has returned since, as with a restore."
        if lost := self._lost_grants(last):
            return f"It would lack {listed(lost, MAX_NAMES)}, and any denial in that."
        return ""

    def _lost_grants(self, each: AclObject) -> list[str]:
        """Return the policies and the roles that a token or a rule had in the baseline, and that no longer exist."""
        baseline = self._situation.baseline
        if baseline is None or each.table == POLICIES:
            return []
        policies, roles = self._named_by(each)
        live_policies = self._situation.live.records(POLICIES)
        lost = [f"the role {name}" for name in roles if name in self._clean_roles and name not in self._live_roles]
        for name in policies:
            if (name,) in baseline.records(POLICIES) and (name,) not in live_policies:
                lost.append(f"the policy {name}")
        return lost

    def _reason_to_omit(self, each: AclObject) -> str:
        if each.table == RULES:
            has_method = (each.rule.AuthMethod,) in self._situation.live.records("acl_auth_methods")
            return "" if has_method else "Its auth method no longer exists."
        if each.table != TOKENS:
            return ""
        if self._had_expired(each, each.state):
            return HAD_EXPIRED
        if each.token.is_expired(unix_nanoseconds(self._now + MIN_LIFETIME)):
            return "It had less than a day left."
        if run_of(each.name):
            return "It is named like the token of another lock-out."
        if not each.token.is_management and not any(self._live_grants(each)):
            return "None of its policies and roles exists."
        return ""

    # -- what has to happen first

    def _waits_for(self, each: AclObject) -> str:
        involved = [difference.id for difference in self._unsettled if self._involves(each, difference)]
        if involved:
            return f"First settle {listed([f'`{name}`' for name in involved], MAX_NAMES)}."
        if each.table == POLICIES and is_way_in(each.policy):
            jobs = [old.name for old in self._old if _may_serve(each.policy, old)]
            if jobs:
                return f"First end the old allocations of {listed(jobs, MAX_NAMES)}."
        return ""

    def _involves(self, each: AclObject, difference: NetDifference) -> bool:
        """Whether an object would give somebody the use of a difference, or a difference the use of the object."""
        if each.table == POLICIES:
            if difference.table == "jobs":
                return _policy_may_apply(each.policy, *difference.key)
            if difference.table == POLICIES and difference.key != each.key:  # It may have denied a part of the grants.
                states = (self._situation.baseline, self._situation.live)
                others = filter(None, (find_object(state, POLICIES, difference.key) for state in states))
                return any(each.policy.shares_a_job_with(other.policy) for other in others)
            return difference.table == "nodes" and each.policy.is_attached  # A node has the identities of its tasks.
        if difference.table == "acl_auth_methods":
            return each.table == RULES and difference.key == (each.rule.AuthMethod,)
        if each.table == RULES and "${" in each.rule.BindName:  # The claims of a login choose the name.
            return difference.table in (ROLES, POLICIES)
        policies, roles = self._named_by(each)
        if difference.table == ROLES:
            return difference.name in roles
        return difference.table == POLICIES and difference.key[0] in policies

    def _named_by(self, each: AclObject) -> tuple[list[str], list[str]]:
        """Return the policies that a token or a binding rule grants, also through roles, and these roles."""
        if each.table == TOKENS:
            policies, roles = list(each.policies), each.roles
        else:
            names = [each.rule.BindName]
            policies = names if each.rule.BindType == "policy" else []
            roles = names if each.rule.BindType == "role" else []
        for role in roles:
            policies += self._live_roles.get(role, ())
        return policies, roles

    # -- what to write

    def _body(self, each: AclObject) -> Mapping[str, Any]:
        if each.table == POLICIES:
            return policy_body(each.fields, each.policy.Rules)
        if each.table == RULES:
            return {name: each.fields.get(name) for name in (*BINDING_FIELDS, "Description")}
        policies, roles = self._live_grants(each)
        body = {name: each.fields.get(name) for name in ("Name", "Type", "Global", "ExpirationTime")}
        return body | {"Policies": policies or None, "Roles": [{"Name": name} for name in roles] or None}

    def _interim_policy(self, each: AclObject) -> Mapping[str, Any] | None:
        """Return the reduced form of a waiting policy, unless the cluster has it.

        The cluster lacks it if the responder chose the baseline's version, or if snapkit 0.9.0 deleted the policy.
        """
        reduction = reduced(each.policy) if each.table == POLICIES else None
        live = find_object(self._situation.live, POLICIES, each.key)
        if reduction is None or (live is not None and live.content == policy_content(reduction)):
            return None
        if live is None and any(self._involves(each, difference) for difference in self._unsettled):
            return None
        return policy_body(each.fields, reduction.Rules)

    def _saves_backups(self, each: AclObject) -> bool:
        """Nomad does not record which token saves the backups, so permissions and names decide."""
        if each.table == RULES:
            return False
        if id(each.state) not in self._accesses:
            self._accesses[id(each.state)] = Access(each.state, None, strict=False)
        access = self._accesses[id(each.state)]
        if each.table == TOKENS and each.token.is_management:
            return bool(_FOR_BACKUPS.search(each.name))
        policies = [str(each.key[0])] if each.table == POLICIES else self._named_by(each)[0]
        return access.acl(policies).allow_operator("snapshot-save")


def _item_sort_key(item: Item) -> tuple[int, bool, str]:
    last = item.removed.last
    return (TOKENS, RULES, POLICIES).index(last.table), not item.saves_backups, last.grant + last.name


def _roles_of(state: Snapshot) -> dict[str, list[str]]:
    return {role.Name: sorted(role.policy_names) for role in read(state, ROLES, Role)}


def _may_serve(policy: Policy, old: OldAllocations) -> bool:
    """Whether a policy may apply to some old allocations. If their job is unknown, that of any job may."""
    return _policy_may_apply(policy, old.namespace, old.job) if old.has_known_job else policy.is_attached


def _policy_may_apply(policy: Policy, namespace: str, job: str) -> bool:
    """Whether a policy may apply to a job. Before Nomad 1.10.2, one for `shop-worker` also served the job `shop`."""
    workload = policy.workload
    return workload.Namespace == namespace and (not workload.JobID or workload.JobID.startswith(job_of_run(job)))
