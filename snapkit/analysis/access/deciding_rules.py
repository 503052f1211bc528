"""Finds the rule that applies to each namespace, node pool, host volume and variable.

The most specific rule decides. If the namespaces `default` and `prod-eu` exist, and policies have rules for the
namespaces `*`, `prod-*` and `test`, these rules decide:

| name | deciding rule | reason |
| --- | --- | --- |
| `default` | `*` | no other rule matches |
| `prod-eu` | `prod-*` | it is more specific than `*` |
| `test` | `test` | the rule matches no existing namespace, so it stands for itself |

There can be many variables, so the paths come from the rules, such as `db/*`, and not from existing variables.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import NamedTuple

from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.access.acl import Grants, matches, split_name, variable
from snapkit.analysis.access.record_fields import MISSING, field_of
from snapkit.analysis.access.scopes import RequiredPermission
from snapkit.snapshot import Snapshot


class DecidingRule(NamedTuple):
    """The most specific rule for a namespace, node pool, host volume or variable."""

    name: str  # the namespace, node pool or host volume; "" in scopes without names, such as `node`
    path: str  # the path of variables; "" in other scopes
    rule: str  # the key of the rule in `Grants.by_name`


class Names:
    """The names in a snapshot that rules can match.

    Attributes:
        existing: Returns the existing names in a scope.
        all_deciding_rules: Returns the deciding rule for each name in a scope.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self.existing = cache(self._find_existing)
        self.all_deciding_rules = cache(self._find_all)  # many holders have the same rules

    def deciding_rules(self, grants: Grants, required: RequiredPermission) -> list[DecidingRule]:
        """Return the deciding rule for each name that a required permission covers."""
        if required.path is not None:
            namespaces = self._namespaces_of_variables(grants) if required.name is None else [required.name]
            return _find(grants, (variable(namespace, required.path) for namespace in namespaces))
        if required.name is not None:
            return _find(grants, [required.name])
        return self.all_deciding_rules(required.scope, grants)

    def _find_all(self, scope: str, grants: Grants) -> list[DecidingRule]:
        if scope == "variable":
            return list(self._find_for_variables(grants))
        return _find(grants, self._existing_and_unmatched(scope, grants.by_name))

    def _find_for_variables(self, grants: Grants) -> Iterator[DecidingRule]:
        """Yield the deciding rule for each path in a rule, in each namespace that this rule applies to."""
        rules = sorted((*split_name(rule), rule) for rule in grants.by_name)
        for namespace in self._namespaces_of_variables(grants):
            for pattern, path, rule in rules:
                # If `prod` has a rule for `db/*` too, that one decides there, and the rule for `db/*` in `*` does not.
                if matches(pattern, namespace) and grants.closest(variable(namespace, path)) == rule:
                    yield DecidingRule(namespace, path, rule)

    def _namespaces_of_variables(self, grants: Grants) -> list[str]:
        return self._existing_and_unmatched("namespace", (split_name(rule)[0] for rule in grants.by_name))

    def _existing_and_unmatched(self, scope: str, patterns: Iterable[str]) -> list[str]:
        """Return the existing names that the patterns of rules match, and then the patterns that match none.

        In scopes without names, such as `node`, this is only the pattern "".
        """
        matched = {pattern: _matching_names(pattern, self.existing(scope)) for pattern in set(patterns)}
        existing = {name for names in matched.values() for name in names}
        return sorted(existing) + sorted(pattern for pattern, names in matched.items() if not names)

    def _find_existing(self, scope: str) -> list[str]:
        """Return the existing names in a scope. `default` always exists, although old releases do not store it."""
        table = self._snapshot.table
        names = set()
        if scope == "namespace":
            names = {"default", *self._namespaces_in("namespaces"), *self._namespaces_in("jobs")}
        elif scope == "node_pool":
            names = set(table("node_pools", []).index)
        elif scope == "host_volume":
            nodes = self._snapshot._text_objects("nodes", {"HostVolumes": None})
            names = {name for node in nodes for name in field_of(node, "HostVolumes", dict)}
            names |= set(table("host_volumes", ["Name"])["Name"])
        return sorted(map(str, names))

    def _namespaces_in(self, table: str) -> Iterator[str]:
        """Yield the namespace in the key of each record. The overview needs these, so this builds no DataFrame."""
        key = BY_TABLE[table].key
        for record in self._snapshot.objects(table, dict.fromkeys(key), reveal=True):  # A key is never masked.
            namespace, *_ = [field_of(record, name, str) for name in key]
            yield MISSING if record.get(key[0]) is None else namespace


def _matching_names(pattern: str, names: Sequence[str]) -> list[str]:
    """Return those of the sorted names that a pattern matches. Each of thousands of teams can have a policy."""
    head = pattern.partition("*")[0]
    end = bisect_right(names, head, key=lambda name: name[: len(head)])
    return [name for name in names[bisect_left(names, head) : end] if matches(pattern, name)]


def _find(grants: Grants, names: Iterable[str]) -> list[DecidingRule]:
    """Return the deciding rule for each name, if one applies. Names of variables are from `variable()`."""
    return [DecidingRule(*split_name(name), rule) for name in names if (rule := grants.closest(name)) is not None]
