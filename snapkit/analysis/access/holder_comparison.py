"""Finds the subjects whose permissions differ between two snapshots.

`rights_changes()` has the rows of each difference, and `holder_changes.py` describes it. So both list the same ones.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Hashable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from snapkit._internal.model.policy_parser import DENY
from snapkit.analysis.access.acl import ANONYMOUS, Acl, variable
from snapkit.analysis.access.binding_rules import is_template, widened_settings
from snapkit.analysis.access.grant import Grant
from snapkit.analysis.access.holder_permissions import WITH_NAMES, Access
from snapkit.analysis.access.holders import LOGIN, Holder, Subject, login_name
from snapkit.analysis.access.permission_changes import PermissionChange, compare_acls, with_equivalents
from snapkit.analysis.access.scopes import MANAGEMENT, UNKNOWN, in_order
from snapkit.errors import NotInSnapshotError
from snapkit.snapshot import Snapshot

ADDED, REMOVED = "added", "removed"
AUTH_METHOD = "auth_method"  # the scope of the rows for its settings


class RightChange(NamedTuple):
    """A row of `rights_changes()`, without its subject."""

    change: str
    scope: str
    name: str
    path: str
    capability: str
    policies: str = ""


class Difference(NamedTuple):
    """How the permissions of a subject differ. It has at least one row."""

    subject: Subject
    name: str
    old: Holder | None
    new: Holder | None
    rows: Sequence[RightChange]
    change: PermissionChange = PermissionChange()
    condition: str = ""  # for logins, what else they need: `a claim names role ops`


class HolderComparison:
    """Compares the holders of two snapshots."""

    def __init__(self, before: Snapshot, after: Snapshot) -> None:
        self.before, self.after = Access(before, None), Access(after, None)
        self._sides = self.before, self.after
        self._known: dict[Hashable, tuple[list[RightChange], PermissionChange]] = {}

    def differences(self, subjects: Iterable[tuple[str, str]] | None) -> list[Difference]:
        """Return the differences of the subjects with some kinds and IDs, by default of all."""
        if subjects is None:
            chosen = dict.fromkeys(subject for side in self._sides for subject in side.holders.subjects())
        else:
            chosen = dict.fromkeys(match for subject in subjects for match in self._in_either(*subject))
        found = [each for subject in chosen for each in self._of_subject(subject)]
        found += [each for each in self._of_templates() if each.subject in chosen]
        logins = defaultdict(list)
        for each in found:
            if each.subject.kind == LOGIN:
                logins[each.subject.id.partition("/")[0]].append(each)
        for method in dict.fromkeys(id.partition("/")[0] for kind, id in chosen if kind == LOGIN):
            if all(method in side.holders.bindings for side in self._sides):
                found += self._of_auth_method(method)
                found += self._of_several_selectors(method, logins[method]) if subjects is None else ()
        # Each login creates a token, and these must not push the change that allowed them off the screen.
        return sorted(found, key=lambda each: each.subject.kind not in (ANONYMOUS, LOGIN))

    def _in_either(self, kind: str, id: str = "") -> list[Subject]:
        """Return the subjects with an ID or a name in the two snapshots. They can differ if the ID is a name."""
        matches = []
        for side in self._sides:
            with suppress(NotInSnapshotError):
                matches.append(side.holders.named(kind, id).subject)
        return matches or [self.after.holders.named(kind, id).subject]  # this raises the error again

    def _of_subject(self, subject: Subject) -> Iterator[Difference]:
        old, new = (side.holders.find(subject) for side in self._sides)
        holder = new or old
        assert holder is not None
        old = old or next(filter(None, map(self.before.holders.find, holder.parents)), None)
        new = new or next(filter(None, map(self.after.holders.find, holder.parents)), None)
        rows, change = self._compare(old, new)
        if rows:
            yield Difference(subject, holder.name, old, new, rows, change)

    # -- two holders

    @cached_property
    def changed_names(self) -> set[tuple[str, str, str]]:
        """The change, the scope and the name of each namespace, node pool and host volume that only one side has."""
        changed = set()
        for scope in WITH_NAMES:
            was, now = (set(side.existing_names(scope)) for side in self._sides)
            changed |= {(ADDED if name in now else REMOVED, scope, name) for name in was ^ now}
        return changed

    def has_changed_name(self, row: RightChange) -> bool:
        return (row.change, "namespace" if row.scope == "variable" else row.scope, row.name) in self.changed_names

    def has_same_rules(self, old: Holder | None, new: Holder | None) -> bool:
        if old is None or new is None or _links_of(old) != _links_of(new):
            return False
        return self.before.rules_of(old) == self.after.rules_of(new)

    def _compare(self, old: Holder | None, new: Holder | None) -> tuple[list[RightChange], PermissionChange]:
        key = _links_of(old), _links_of(new)  # Many subjects have the same policies.
        if key not in self._known:
            self._known[key] = self._find_changes(old, new)
        return self._known[key]

    def _find_changes(self, old: Holder | None, new: Holder | None) -> tuple[list[RightChange], PermissionChange]:
        was_management, is_management = (holder is not None and holder.management for holder in (old, new))
        if was_management or is_management:
            row = RightChange(ADDED if is_management else REMOVED, MANAGEMENT, "", "", "all")
            return [] if was_management and is_management else [row], PermissionChange()
        has_same_rules = self.has_same_rules(old, new)
        is_as_complete = self.before.snapshot._lacks_records == self.after.snapshot._lacks_records
        if has_same_rules and is_as_complete and not self.changed_names:
            return [], PermissionChange()
        was = Acl() if old is None else self.before.acl(old.policies)
        now = Acl() if new is None else self.after.acl(new.policies)
        had = {} if old is None else self.before.permissions_by_key(old)
        has = {} if new is None else self.after.permissions_by_key(new)
        change = compare_acls(was, now)
        rows = {}
        for verb, ours, theirs, other_acl in (REMOVED, had, has, now), (ADDED, has, had, was):
            for key, policies in ours.items():
                row = RightChange(verb, *key, ", ".join(policies))
                if key not in theirs and (self.has_changed_name(row) or not _allows(other_acl, row)):
                    rows[row[:-1]] = row
        # Rules also apply to names that don't exist yet, and to parts of a path.
        for grant in (*change.lost, *change.gained):
            holder = old if grant.is_lost else new
            assert holder is not None
            rows |= {row[:-1]: row for row in self._rows_of_grant(grant, holder, skip=rows)}
        others = [
            RightChange(ADDED if denial.is_added else REMOVED, denial.scope, *denial.target, DENY)
            for denial in change.denials
        ]
        if old is not None and new is not None and self.before.rules_of(old) != self.after.rules_of(new):
            # Whatever a policy that can't be parsed allows, it may now be more.
            others += [RightChange(ADDED, *key) for key in has if key in had and self._is_unparsable(key)]
        return [*rows.values(), *others], change

    def _is_unparsable(self, key: tuple[str, str, str, str]) -> bool:
        scope, name, *_ = key
        return scope == "policy" and name in self.after.holders.policies

    def _rows_of_grant(self, grant: Grant, holder: Holder, skip: Container[object] = ()) -> Iterator[RightChange]:
        verb, side = (REMOVED, self.before) if grant.is_lost else (ADDED, self.after)
        for capability in in_order(grant.scope, grant.capabilities):
            key = verb, grant.scope, grant.name, grant.path, capability
            if key not in skip:
                yield RightChange(*key, ", ".join(side.policies_that_allow(holder, *key[1:])))

    # -- logins

    def _of_templates(self) -> Iterator[Difference]:
        """Yield the changes of each policy or role that a template in both snapshots can name."""
        was, now = (list(chain.from_iterable(side.holders.bindings.values())) for side in self._sides)
        for template in sorted(each for each in {*was} & {*now} if is_template(each.name)):
            subject = Subject(LOGIN, template.login)
            olds, news = (side.holders.by_name(template.kind) for side in self._sides)
            for name in filter(template.can_name, news | olds):
                old, new = olds.get(name), news.get(name)
                rows, change = self._compare(old, new)
                if rows:
                    condition = f"a claim names {template.kind} {name}"
                    yield Difference(subject, login_name(subject.id), old, new, rows, change, condition)

    def _of_auth_method(self, method: str) -> Iterator[Difference]:
        """Yield the changed settings that decide who can log in. The rows have none of their values."""
        old, new = (side.holders.auth_methods.get(method, {}) for side in self._sides)
        bindings = self.after.holders.bindings[method]
        rows = [
            RightChange(verb, AUTH_METHOD, method, setting, UNKNOWN)
            for verb, narrow, wide in ((REMOVED, new, old), (ADDED, old, new))
            for setting in widened_settings(narrow, wide, bindings)
        ]
        if rows:
            yield Difference(Subject(LOGIN, method), login_name(method), None, None, rows)

    def _of_several_selectors(self, method: str, found: Sequence[Difference]) -> Iterator[Difference]:
        """Yield what a login gains only if it matches several selectors, because one no longer restricts another."""
        was, now = (side.holders.bindings[method] for side in self._sides)
        managers = {binding.selector for binding in (*was, *now) if binding.kind == MANAGEMENT}
        if "" in managers:
            return
        old = self.before.holders.bound_holder(method, [each for each in was if each.selector not in managers])
        new = self.after.holders.bound_holder(method, [each for each in now if each.selector not in managers])
        if self.has_same_rules(old, new):
            return
        listed = {row[:-1] for each in found for row in each.rows}
        gained, rows = [], []
        for grant in compare_acls(self.before.acl(old.policies), self.after.acl(new.policies)).gained:
            if more := list(self._rows_of_grant(grant, new, skip=listed)):
                gained.append(replace(grant, capabilities=frozenset(row.capability for row in more)))
                rows += more
        if rows:
            condition = "a login matches several selectors"
            yield Difference(new.subject, new.name, old, new, rows, PermissionChange(tuple(gained)), condition)


def _links_of(holder: Holder | None) -> Hashable:
    """Return what decides the permissions of a holder within its snapshot."""
    if holder is None:
        return None
    return holder.management, tuple(holder.policies), tuple(holder.lost), tuple(holder.templates)


def _allows(acl: Acl, row: RightChange) -> bool:
    """Whether an ACL allows the action of a row, perhaps by another rule or another capability."""
    if row.scope not in acl.grants:
        return False
    name = variable(row.name, row.path) if row.scope == "variable" else row.name
    return row.capability in with_equivalents(frozenset(acl.grants[row.scope].of(name)))
