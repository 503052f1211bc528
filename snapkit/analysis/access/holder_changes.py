"""Says how the permissions of tokens, roles, policies, workloads and logins differ between two snapshots."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from snapkit._internal.display.text import joined
from snapkit._internal.model.policy_parser import DENY, unknown_blocks
from snapkit.analysis.access.acl import ANONYMOUS, Acl
from snapkit.analysis.access.binding_rules import is_template
from snapkit.analysis.access.holder_comparison import ADDED, AUTH_METHOD, Difference, HolderComparison, RightChange
from snapkit.analysis.access.holders import LOGIN
from snapkit.analysis.access.permission_changes import compare_acls
from snapkit.analysis.access.scopes import MANAGEMENT, UNKNOWN
from snapkit.snapshot import Snapshot


class HolderChange(NamedTuple):
    """How the permissions of one subject changed."""

    sentence: str
    details: Sequence[str]


def holder_changes(
    before: Snapshot, after: Snapshot, subjects: Iterable[tuple[str, str]] | None, tokens: Mapping[str, str]
) -> list[HolderChange]:
    """Describe the changes of some subjects, as `rights_changes()` takes them. `tokens` has names by AccessorID."""
    comparison = HolderComparison(before, after)
    lines: dict[int, list[str]] = {}  # Subjects with the same policies share one list of rows.
    changes = []
    for each in comparison.differences(subjects):
        key = id(each.rows)
        if key not in lines:
            lines[key] = list(_detail_lines(comparison, each))
        details = [*_affected_logins(comparison, each), *lines[key]]
        if each.subject.kind != "policy" and not each.condition:
            details += _describe_policy_changes(comparison, each)
        changes.append(HolderChange(_change_sentence(comparison, each, tokens), details))
    return changes


def _change_sentence(comparison: HolderComparison, difference: Difference, tokens: Mapping[str, str]) -> str:
    kind, id_ = difference.subject
    old, new = difference.old, difference.new
    predicate = "have the same rules, but cover other objects" if comparison.has_same_rules(old, new) else "changed"
    if kind == ANONYMOUS:
        return f"The permissions of requests without a token {predicate}."
    if kind == LOGIN:
        return f"The permissions of logins with auth method {id_.partition('/')[0]} {predicate}."
    name = difference.name or id_
    if kind == "token":
        name = f'"{tokens[id_]}"' if id_ in tokens else id_[:8]
    if kind in ("token", "role", "policy") and (old is None or new is None):
        return f"{kind.capitalize()} {name} was {'created' if old is None else 'deleted'}."
    return f"The permissions of {kind} {name} {predicate}."


def _affected_logins(comparison: HolderComparison, difference: Difference) -> Iterator[str]:
    """Yield which logins of an auth method a difference applies to."""
    subject = difference.subject
    if subject.kind != LOGIN or difference.rows[0].scope == AUTH_METHOD:
        return
    if selector := subject.id.partition("/")[2]:
        if comparison.before.holders.find(subject) is None:
            yield f"New selector: {selector}"
        elif comparison.after.holders.find(subject) is None:
            yield f"Removed selector: {selector}"
        else:
            yield f"Selector: {selector}"
    if difference.condition:
        yield f"This applies if {difference.condition}."
    elif not selector:
        yield "This applies to everybody who can log in."


def _detail_lines(comparison: HolderComparison, difference: Difference) -> Iterator[str]:
    mask = comparison.after.snapshot.mask
    first = difference.rows[0]
    if first.scope == MANAGEMENT and first.change == ADDED:
        yield "Now allowed: everything (management access)"
        return
    if first.scope == MANAGEMENT:
        yield "No longer allowed: management access"
        remaining = compare_acls(Acl(), comparison.after.acl(difference.new.policies if difference.new else ()))
        yield from (grant.line("Still allowed", mask) for grant in remaining.gained)
        yield from remaining.caveats()
        return
    unknown = [row for row in difference.rows if row.capability == UNKNOWN]
    yield from (_unknown_line(comparison, row) for row in unknown)
    unread = (row for row in unknown if not isinstance(comparison.after.parsed_policies.get(row.name), dict))
    if any(row.change == ADDED and not is_template(row.name) for row in unread):  # So nothing is known to be lost.
        yield from (grant.line("Now allowed", mask) for grant in difference.change.gained)
        return
    yield from difference.change.lines(mask)
    yield from _covered_names(comparison, difference)


def _unknown_line(comparison: HolderComparison, row: RightChange) -> str:
    is_added = row.change == ADDED
    if row.scope == AUTH_METHOD:
        effect = "allow logins that it did not allow" if is_added else "refuse logins that it allowed"
        return f"The auth method may {effect} before, because {row.path} changed."
    if is_template(row.name):
        return f"{'Now' if is_added else 'No longer'} granted: the {row.scope} that the claims name in {row.name}"
    side = comparison.after if is_added else comparison.before
    source, rules = side.snapshot.meta.source, side.parsed_policies.get(row.name)
    if row.scope == "policy" and isinstance(rules, dict) and (blocks := unknown_blocks(rules["Raw"])):
        return f"In {source}, it is unknown what the block {min(blocks)[0]!r:.60} of policy {row.name} allows."
    return f"The permissions are unknown in {source}, where {row.scope} {row.name} can't be read."


def _covered_names(comparison: HolderComparison, difference: Difference) -> Iterator[str]:
    """Yield the new and the deleted names, such as namespaces, for which the permissions are as they were."""
    change = difference.change
    names: dict[tuple[str, bool], set[str]] = {}
    for row in filter(comparison.has_changed_name, difference.rows):
        grants = (grant for grant in (*change.gained, *change.lost) if grant.scope == row.scope)
        if row.capability != DENY and not any(grant.applies_to(row.name, row.path) for grant in grants):
            scope = "namespace" if row.scope == "variable" else row.scope
            names.setdefault((scope, row.change == ADDED), set()).add(row.name)
    for (scope, exists), found in names.items():
        noun = scope.replace("_", " ") + ("s" if len(found) > 1 else "")
        quoted = joined([f'"{name}"' for name in sorted(found)])
        if exists:
            yield f"A wildcard rule also covers the new {noun} {quoted}."
        else:
            yield f"A rule covered the {noun} {quoted}, which the cluster no longer has."


def _describe_policy_changes(comparison: HolderComparison, difference: Difference) -> Iterator[str]:
    """Yield the policies that a subject gained or lost, and those whose rules changed."""
    kind, old, new = difference.subject.kind, difference.old, difference.new
    was, now = comparison.before.rules_of(old), comparison.after.rules_of(new)
    holder = "The anonymous token" if kind == ANONYMOUS else f"The {kind}"
    groups = {
        f"{holder} {'has' if old is None else 'gained'} {{}}.": now.keys() - was.keys(),
        f"{holder} {'had' if new is None else 'lost'} {{}}.": was.keys() - now.keys(),
        "The rules of {} changed.": {name for name in was.keys() & now.keys() if was[name] != now[name]},
    }
    for sentence, names in groups.items():
        if names:
            yield sentence.format(f"{'policies' if len(names) > 1 else 'policy'} {joined(sorted(names))}")
