"""Says how the permissions of tokens, roles, policies and workloads differ between two snapshots."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from snapkit._internal.display.text import joined
from snapkit.analysis.access.acl import ANONYMOUS, Acl
from snapkit.analysis.access.holder_permissions import Access
from snapkit.analysis.access.holders import Holder
from snapkit.analysis.access.permission_changes import PermissionChange, compare_acls
from snapkit.analysis.access.who import RightChange, compared_subjects, policies_of, right_differences
from snapkit.snapshot import Snapshot


class HolderChange(NamedTuple):
    """How the permissions of one subject changed."""

    sentence: str
    details: Sequence[str]
    has_rows: bool  # whether `rights_changes()` lists it, which compares only existing names and the paths of rules


def holder_changes(
    before: Snapshot, after: Snapshot, subjects: Iterable[tuple[str, str]] | None, tokens: Mapping[str, str]
) -> list[HolderChange]:
    """Describe the changes of some subjects, as `rights_changes()` takes them. `tokens` has names by AccessorID."""
    sides = Access(before, None), Access(after, None)
    known: dict[Any, tuple[list[str], bool]] = {}  # subjects with the same policies and roles have the same changes
    changes = []
    for subject in compared_subjects(sides, subjects):
        old, new = (side.holders.find(subject) for side in sides)
        policies = policies_of(old), policies_of(new)
        if policies not in known:
            rows = right_differences(sides, old, new)
            known[policies] = list(_detail_lines(sides, old, new, rows)), bool(rows)
        details, has_rows = known[policies]
        holder = new or old
        if holder is None or not (details or has_rows):
            continue
        if subject.kind != "policy":
            details = [*details, *_describe_policy_changes(subject.kind, sides, old, new)]
        sentence = _change_sentence(
            holder, old is None, new is None, tokens, has_same_rules=_has_same_rules(sides, old, new)
        )
        changes.append(HolderChange(sentence, details, has_rows))
    return changes


def _has_same_rules(sides: Sequence[Access], old: Holder | None, new: Holder | None) -> bool:
    if old is None or new is None or policies_of(old) != policies_of(new):
        return False
    before, after = sides
    return _rules_of(before, old) == _rules_of(after, new)


def _change_sentence(
    holder: Holder, is_new: bool, is_gone: bool, tokens: Mapping[str, str], *, has_same_rules: bool
) -> str:
    kind, id_ = holder.subject
    predicate = "have the same rules, but cover other objects" if has_same_rules else "changed"
    if kind == ANONYMOUS:
        return f"The permissions of requests without a token {predicate}."
    name = holder.name or id_
    if kind == "token":
        name = f'"{tokens[id_]}"' if id_ in tokens else id_[:8]
    if kind in ("token", "role", "policy") and (is_new or is_gone):
        return f"{kind.capitalize()} {name} was {'created' if is_new else 'deleted'}."
    return f"The permissions of {kind} {name} {predicate}."


def _detail_lines(
    sides: Sequence[Access], old: Holder | None, new: Holder | None, rows: Sequence[RightChange]
) -> Iterator[str]:
    before, after = sides
    if old is not None and new is not None and before.permission_inputs(old) == after.permission_inputs(new):
        return
    mask = after.snapshot.mask
    was_management, is_management = (holder is not None and holder.management for holder in (old, new))
    was = Acl() if old is None else before.acl(old.policies)
    now = Acl() if new is None else after.acl(new.policies)
    if is_management:
        if not was_management:
            yield "Now allowed: everything (management access)"
        return
    if was_management:
        yield "No longer allowed: management access"
        remaining = compare_acls(Acl(), now)
        yield from (grant.line("Still allowed", mask) for grant in remaining.gained)
        yield from remaining.caveats()
        return
    unknown = [row for row in rows if row.scope in ("policy", "role")]
    for row in unknown:
        snapshot = after.snapshot if row.change == "added" else before.snapshot
        yield f"The permissions are unknown in {snapshot.meta.source}, where {row.scope} {row.name} can't be read."
    if unknown:
        return
    change = compare_acls(was, now)
    yield from change.lines(mask)
    covered = list(_covered_names(sides, rows, change))
    yield from covered
    if rows and not change and not covered:
        yield "The rules differ, but allow the same actions."


def _covered_names(sides: Sequence[Access], rows: Sequence[RightChange], change: PermissionChange) -> Iterator[str]:
    """Yield the new and the deleted names, such as namespaces, for which the permissions are as they were."""
    names: dict[tuple[str, bool], set[str]] = {}
    for row in rows:
        scope = "namespace" if row.scope == "variable" else row.scope
        existed, exists = (row.name in side.existing_names(scope) for side in sides)
        grants = (grant for grant in (*change.gained, *change.lost) if grant.scope == row.scope)
        if existed != exists and not any(grant.applies_to(row.name, row.path) for grant in grants):
            names.setdefault((scope, exists), set()).add(row.name)
    for (scope, exists), found in names.items():
        noun = scope.replace("_", " ") + ("s" if len(found) > 1 else "")
        quoted = joined([f'"{name}"' for name in sorted(found)])
        if exists:
            yield f"A wildcard rule also covers the new {noun} {quoted}."
        else:
            yield f"A rule covered the {noun} {quoted}, which the cluster no longer has."


def _describe_policy_changes(
    kind: str, sides: Sequence[Access], old: Holder | None, new: Holder | None
) -> Iterator[str]:
    """Yield the policies that a subject gained or lost, and those whose rules changed."""
    was, now = (_rules_of(side, holder) for side, holder in zip(sides, (old, new), strict=True))
    holder = "The anonymous token" if kind == ANONYMOUS else f"The {kind}"
    groups = {
        f"{holder} {'has' if old is None else 'gained'} {{}}.": now.keys() - was.keys(),
        f"{holder} {'had' if new is None else 'lost'} {{}}.": was.keys() - now.keys(),
        "The rules of {} changed.": {name for name in was.keys() & now.keys() if was[name] != now[name]},
    }
    for sentence, names in groups.items():
        if names:
            yield sentence.format(f"{'policies' if len(names) > 1 else 'policy'} {joined(sorted(names))}")


def _rules_of(access: Access, holder: Holder | None) -> dict[str, object]:
    existing = access.holders.policies
    names = () if holder is None else holder.policies
    return {name: existing[name].get("Rules") for name in names if name in existing}
