"""Compares effective permissions, and says what is now allowed and what no longer is.

In Nomad, the most specific rule decides. So removing a rule can grant access, and adding one can revoke it. The
comparison therefore divides all possible names into areas, each with one deciding rule before and one after.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import NamedTuple

from snapkit._internal.model.policy_parser import DENY, parse_rules, unknown_blocks
from snapkit._internal.schema.codec import pick, text_field
from snapkit._internal.schema.credentials import Mask, mask_credentials
from snapkit.analysis.access.acl import Acl, Grants, matches, split_name
from snapkit.analysis.access.grant import Grant, Target, objects_named
from snapkit.analysis.access.overlaps import Budget, PatternIndex, TooComplexError, overlap, widest
from snapkit.analysis.access.scopes import EQUIVALENT
from snapkit.errors import SnapshotError

_COST_OF_OVERLAP = 20  # in comparisons of two patterns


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
    too_complex: tuple[str, ...] = ()  # the scopes whose gains are uncertain, and whose losses are unknown
    unknown: tuple[str, ...] = ()  # the names of the blocks that differ, and that snapkit does not know

    def __bool__(self) -> bool:
        return bool(self.gained or self.lost or self.denials or self.too_complex or self.unknown)

    def lines(self, mask: Mask) -> list[str]:
        """Return lines for below the name of a policy: `No longer allowed in namespace shop: read logs`."""
        lines = [grant.line("Now allowed", mask) for grant in self.gained]
        lines += [grant.loss_line(mask) for grant in self.lost]
        for denial in self.denials:
            lines.append(f"{'Now' if denial.is_added else 'No longer'} explicitly denied: {denial.objects(mask)}")
        return lines + self.caveats()

    def sentences(self, subject: str, mask: Mask) -> list[str]:
        """Return whole sentences: `Policy ops no longer allows reading logs in namespace shop.`"""
        sentences = [f"{subject} now allows {grant.describe(mask, gerund=True)}." for grant in self.gained]
        sentences += [f"{subject} no longer allows {grant.describe(mask, gerund=True)}." for grant in self.lost]
        for denial in self.denials:
            when = "now" if denial.is_added else "no longer"
            sentences.append(f"{subject} {when} explicitly denies access to {denial.objects(mask)}.")
        return sentences + self.caveats()

    def caveats(self) -> list[str]:
        """Return a sentence for each scope that is too complex, and for each unknown block."""
        nouns = (scope.replace("_", " ") for scope in self.too_complex)
        return [
            *(f"The {noun} rules overlap in too many ways to work out exactly what they allow." for noun in nouns),
            *(f"It is unknown what the block {name!r:.60} allows. Upgrade snapkit." for name in self.unknown),
        ]


def compare_acls(before: Acl, after: Acl) -> PermissionChange:
    """Return what only one of two ACLs allows, also for names that do not exist yet.

    A capability does not count if the other ACL allows the same action, as `read-fs` does for `read-logs`.
    """
    gained: list[Grant] = []
    lost: list[Grant] = []
    denials: list[Denial] = []
    too_complex = []
    for scope, old in before.grants.items():
        new = after.grants[scope]
        if old.by_name == new.by_name:
            continue
        try:
            comparison = _Comparison(scope, old, new)
            gains = list(comparison.grants(is_lost=False))
            losses = list(comparison.grants(is_lost=True))
        except TooComplexError:
            too_complex.append(scope)
            gained += _possible_gains(scope, new)
            continue
        gained += gains
        lost += losses
        denials += comparison.denials([*gains, *losses])
    return PermissionChange(tuple(gained), tuple(lost), tuple(denials), tuple(too_complex))


def _possible_gains(scope: str, grants: Grants) -> Iterator[Grant]:
    """Yield every rule as a gain. Otherwise an intruder could hide one from triage among many wildcards."""
    for rule, listed in sorted(grants.by_name.items()):
        if capabilities := frozenset(listed - {DENY}):
            yield Grant(scope, *split_name(rule), capabilities, is_uncertain=True)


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
    unknown = {name for name, _ in unknown_blocks(before) ^ unknown_blocks(after)}
    return replace(compare_acls(old, new), unknown=tuple(sorted(unknown)))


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
        """Whether this area's rules decide where the two patterns overlap."""
        return self.before.rank <= other.before.rank and self.after.rank <= other.after.rank

    def changed(self, is_lost: bool) -> frozenset[str]:
        was, now = self.before.allowed, self.after.allowed
        return was - now if is_lost else now - was


class _Side:
    """The rules of one scope, before or after the change."""

    def __init__(self, grants: Grants, budget: Budget) -> None:
        self.rules = grants.by_name
        self.globs = PatternIndex([rule for rule in self.rules if "*" in rule], budget)
        self.denied = {rule for rule, listed in self.rules.items() if listed == {DENY}}
        self._ranks = {rule: rank for rank, rule in enumerate(grants.closest_first)}

    def decide(self, pattern: str) -> _Decision:
        """Return the most specific of the rules that include a whole pattern."""
        rules = [pattern] if "*" not in pattern and pattern in self.rules else self.globs.including(pattern)
        if not rules:
            return _Decision(len(self.rules), frozenset(), frozenset())
        rule = min(rules, key=self._ranks.__getitem__)
        listed = frozenset(self.rules[rule] - {DENY})
        return _Decision(self._ranks[rule], listed, with_equivalents(listed))


class _Comparison:
    """Compares the rules of one scope. Any step can raise TooComplexError."""

    def __init__(self, scope: str, old: Grants, new: Grants) -> None:
        self._scope = scope
        self._budget = Budget()
        self._old, self._new = _Side(old, self._budget), _Side(new, self._budget)
        patterns = sorted(self._rule_patterns(), key=lambda each: (len(each.replace("*", "")), each))  # wide ones first
        self._areas = {each: _Area(each, self._old.decide(each), self._new.decide(each)) for each in patterns}
        self._index = PatternIndex(patterns, self._budget)

    def _rule_patterns(self) -> set[str]:
        """Return the names of all rules, and the overlaps in which one rule took over from another."""
        patterns = {*self._old.rules, *self._new.rules}
        for ours, theirs in ((self._old, self._new), (self._new, self._old)):
            for rule in ours.rules.keys() - theirs.rules.keys():
                for glob in theirs.globs.overlapping(rule):
                    common = overlap(rule, glob)
                    self._budget.spend(_COST_OF_OVERLAP * len(common))
                    patterns.update(common)
        return patterns

    def grants(self, *, is_lost: bool) -> Iterator[Grant]:
        """Yield the gains or the losses."""
        # The capabilities and the spared patterns of the grants so far, by pattern.
        described: dict[str, list[tuple[set[str], set[str]]]] = defaultdict(list)
        for pattern, area in self._areas.items():
            changed = area.changed(is_lost)
            if not changed:
                continue
            capabilities = set(
                changed - _implied_capabilities(changed, area.before.listed if is_lost else area.after.listed)
            )
            neighbours = self._index.overlapping(pattern)
            for neighbour in neighbours:
                for group, spared in described[neighbour]:
                    if matches(neighbour, pattern) and spared.isdisjoint(neighbours):
                        capabilities -= group
            overriding = [self._areas[each] for each in neighbours if self._areas[each].overrides(area)]
            for (exceptions, unchanged), group in _by_limits(capabilities, overriding, is_lost).items():
                limits = self._widest_targets(exceptions), self._widest_targets(unchanged)
                yield Grant(self._scope, *split_name(pattern), frozenset(group), *limits, is_lost)
                described[pattern].append((group, {*exceptions, *unchanged}))

    def _widest_targets(self, patterns: Sequence[str]) -> tuple[Target, ...]:
        return tuple(Target(*split_name(pattern)) for pattern in widest(patterns, self._budget))

    def denials(self, grants: Sequence[Grant]) -> Iterator[Denial]:
        """Yield the added and removed `deny` rules whose names are not part of a gain or a loss."""
        exceptions = {target for grant in grants for target in grant.exceptions}
        for rule in sorted(self._old.denied ^ self._new.denied):
            area, target = self._areas[rule], Target(*split_name(rule))
            if area.before.allowed == area.after.allowed and target not in exceptions:
                yield Denial(self._scope, target, is_added=rule in self._new.denied)


@lru_cache(maxsize=1_000)
def with_equivalents(capabilities: frozenset[str]) -> frozenset[str]:
    """Return some capabilities, and all others whose actions they allow."""
    allowed = set(capabilities)
    for capability, alternatives in EQUIVALENT.items():
        if any(capabilities.issuperset(alternative.split()) for alternative in alternatives):
            allowed.add(capability)
    return frozenset(allowed)


@lru_cache(maxsize=1_000)
def _implied_capabilities(changed: frozenset[str], listed: frozenset[str]) -> set[str]:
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
