"""Compares effective permissions, and says what is now allowed and what no longer is.

In Nomad, the most specific rule decides. So removing a rule can grant access, and adding one can revoke it. The
comparison therefore divides all possible names into areas, each with one deciding rule before and one after.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

from snapkit._internal.schema.codec import pick, text_field
from snapkit._internal.schema.credentials import Mask, mask_credentials
from snapkit.analysis.access.acl import Acl, Grants, matches, split_name
from snapkit.analysis.access.grant import Grant, Target, objects_named
from snapkit.analysis.access.overlaps import overlap, widest
from snapkit.analysis.access.rules import DENY, parse_rules
from snapkit.analysis.access.scopes import EQUIVALENT
from snapkit.errors import SnapshotError


class Denial(NamedTuple):
    """A `deny` rule that was added or removed, and that matters only together with other policies."""

    scope: str
    target: Target
    is_added: bool

    def objects(self, mask: Mask) -> str:
        name, path = self.target
        if self.scope == "variable":
            return mask_credentials(f"{objects_named('variable', path)} in {objects_named('namespace', name)}", mask)
        return mask_credentials(objects_named(self.scope, name), mask)


@dataclass(frozen=True, slots=True)
class PermissionChange:
    """The difference between two sets of permissions. It is false if there is none."""

    gained: tuple[Grant, ...] = ()
    lost: tuple[Grant, ...] = ()
    denials: tuple[Denial, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.gained or self.lost or self.denials)

    def lines(self, mask: Mask) -> list[str]:
        """Return lines for below the name of a policy: `No longer allowed in namespace shop: read logs`."""
        lines = [grant.line("Now allowed", mask) for grant in self.gained]
        lines += [grant.line("No longer allowed", mask) for grant in self.lost]
        for denial in self.denials:
            lines.append(f"{'Now' if denial.is_added else 'No longer'} explicitly denied: {denial.objects(mask)}")
        return lines

    def sentences(self, subject: str, mask: Mask) -> list[str]:
        """Return whole sentences: `Policy ops no longer allows reading logs in namespace shop.`"""
        sentences = [f"{subject} now allows {grant.describe(mask, gerund=True)}." for grant in self.gained]
        sentences += [f"{subject} no longer allows {grant.describe(mask, gerund=True)}." for grant in self.lost]
        for denial in self.denials:
            when = "now" if denial.is_added else "no longer"
            sentences.append(f"{subject} {when} explicitly denies access to {denial.objects(mask)}.")
        return sentences


def compare_acls(before: Acl, after: Acl) -> PermissionChange:
    """Return what only one of two ACLs allows, also for names that do not exist yet.

    A capability does not count if the other ACL allows the same action, as `read-fs` does for `read-logs`.
    """
    gained: list[Grant] = []
    lost: list[Grant] = []
    denials: list[Denial] = []
    for scope, old in before.grants.items():
        new = after.grants[scope]
        if old.by_name == new.by_name:
            continue
        areas = [_Area(pattern, _decide(old, pattern), _decide(new, pattern)) for pattern in _patterns(old, new)]
        gains = list(_grants(scope, areas, is_lost=False))
        losses = list(_grants(scope, areas, is_lost=True))
        gained += gains
        lost += losses
        denials += _denials(scope, old, new, [*gains, *losses])
    return PermissionChange(tuple(gained), tuple(lost), tuple(denials))


def compare_policies(before: bytes | None, after: bytes | None) -> PermissionChange | None:
    """Compare two packed policies. A missing one allows nothing. Return None if the rules of one can't be parsed."""
    try:
        return _compare_rules(rules_of(before), rules_of(after))
    except SnapshotError:
        return None


def rules_of(policy: bytes | None) -> str:
    """Return the text of a packed policy's rules."""
    return "" if policy is None else text_field(pick(policy, {"Rules": None}).get(b"Rules"))


@lru_cache(maxsize=1_000)
def _compare_rules(before: str, after: str) -> PermissionChange:
    old, new = (Acl([parse_rules(rules, skip_leading_slash=True)]) for rules in (before, after))
    return compare_acls(old, new)


class _Decision(NamedTuple):
    """The rule that decides for an area."""

    rank: int  # lower for a more specific rule
    listed: frozenset[str]  # the capabilities in the rule
    allowed: frozenset[str]  # with their equivalents


class _Area(NamedTuple):
    """The names that match a pattern, except for those in areas that override it."""

    pattern: str
    before: _Decision
    after: _Decision

    def overrides(self, other: _Area) -> bool:
        """Whether some names of another area's pattern have the rules of this one."""
        is_as_specific = self.before.rank <= other.before.rank and self.after.rank <= other.after.rank
        return is_as_specific and bool(overlap(self.pattern, other.pattern))


def _patterns(old: Grants, new: Grants) -> list[str]:
    """Return the names of all rules, and the overlaps in which one rule took over from another."""
    patterns = {*old.by_name, *new.by_name}
    for ours, theirs in ((old, new), (new, old)):
        globs = [rule for rule in theirs.by_name if "*" in rule]
        for rule in ours.by_name.keys() - theirs.by_name.keys():
            for glob in globs:
                patterns.update(overlap(rule, glob))
    return sorted(patterns)


def _decide(grants: Grants, pattern: str) -> _Decision:
    """Return the decision for a pattern. Read as a name, it matches exactly the rules that include all of it."""
    rule = pattern if "*" not in pattern and pattern in grants.by_name else grants.closest(pattern)
    if rule is None:
        return _Decision(len(grants.by_name), frozenset(), frozenset())
    listed = frozenset(grants.by_name[rule] - {DENY})
    return _Decision(grants.closest_first.index(rule), listed, _with_equivalents(listed))


@lru_cache(maxsize=1_000)
def _with_equivalents(capabilities: frozenset[str]) -> frozenset[str]:
    allowed = set(capabilities)
    for capability, alternatives in EQUIVALENT.items():
        if any(capabilities.issuperset(alternative.split()) for alternative in alternatives):
            allowed.add(capability)
    return frozenset(allowed)


def _grants(scope: str, areas: Sequence[_Area], *, is_lost: bool) -> Iterator[Grant]:
    """Yield the gains or the losses in a scope."""
    changed = {}
    for area in areas:
        was, now = area.before.allowed, area.after.allowed
        changed[area.pattern] = was - now if is_lost else now - was
    globs: list[tuple[str, set[str], list[str]]] = []  # the pattern, capabilities and spared patterns of earlier grants
    for area in sorted(areas, key=lambda each: (len(each.pattern.replace("*", "")), each.pattern)):  # wide ones first
        capabilities = set(changed[area.pattern])
        for glob, described, spared in globs:
            if matches(glob, area.pattern) and not any(overlap(each, area.pattern) for each in spared):
                capabilities -= described
        is_glob = "*" in area.pattern
        differing = [each for each in areas if not changed[each.pattern] >= capabilities] if is_glob else []
        overriding = [each for each in differing if each.overrides(area)]
        listed = area.before.listed if is_lost else area.after.listed
        implied = _implied(changed[area.pattern], listed)
        for (exceptions, unchanged), group in _by_limits(capabilities - implied, overriding, is_lost).items():
            name, path = split_name(area.pattern)
            yield Grant(scope, name, path, frozenset(group), _targets(exceptions), _targets(unchanged), is_lost)
            if is_glob:
                globs.append((area.pattern, group, [*exceptions, *unchanged]))


def _implied(changed: frozenset[str], listed: frozenset[str]) -> set[str]:
    """Return the changed capabilities that go without saying, as `purge-job` does beside `submit-job`."""
    named = changed & listed
    return {each for each in changed - listed if named.intersection(" ".join(EQUIVALENT[each]).split())}


def _by_limits(
    capabilities: set[str], overriding: Sequence[_Area], is_lost: bool
) -> dict[tuple[tuple[str, ...], tuple[str, ...]], set[str]]:
    """Group the changed capabilities of an area by the patterns of their `Grant.exceptions` and `Grant.unchanged`."""
    groups = defaultdict(set)
    for capability in sorted(capabilities):
        exceptions, unchanged = [], []
        for area in overriding:
            was_allowed, is_allowed = capability in area.before.allowed, capability in area.after.allowed
            if is_allowed == is_lost:
                exceptions.append(area.pattern)
            elif was_allowed == is_allowed:
                unchanged.append(area.pattern)
        groups[tuple(exceptions), tuple(unchanged)].add(capability)
    return groups


def _targets(patterns: Iterable[str]) -> tuple[Target, ...]:
    return tuple(Target(*split_name(pattern)) for pattern in widest(patterns))


def _denials(scope: str, old: Grants, new: Grants, grants: Sequence[Grant]) -> Iterator[Denial]:
    """Yield the added and removed `deny` rules whose names are not part of a gain or a loss."""
    was, now = ({rule for rule, listed in side.by_name.items() if listed == {DENY}} for side in (old, new))
    for rule in sorted(was ^ now):
        target = Target(*split_name(rule))
        if not any(grant.applies_to(*target) or target in grant.exceptions for grant in grants):
            yield Denial(scope, target, is_added=rule in now)
