"""Lowers the matches on ACL objects that return as the first snapshot has them, as they do after a lock-out.

Only the content decides. The name of the token that wrote it proves nothing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Any

from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action
from snapkit.analysis.records.changed_fields import content_of
from snapkit.investigate.triage.action_index import ClusterActions
from snapkit.investigate.triage.scoring import Match

_TABLES = ("acl_policies", "acl_roles", "acl_auth_methods", "acl_binding_rules")
_ASSIGNED = (b"ID", b"Hash")  # A role or a binding rule that is created again gets a new ID.


def lower_returns(matches: Sequence[Match], cluster: ClusterActions) -> list[Match]:
    """Return the matches, with one level less for each such return."""

    @cache
    def originals(table: str) -> list[Mapping[bytes, Any]]:
        return [_granting_fields(bytes(record)) for record in cluster.series[0].records(table).values()]

    def is_return(action: Action) -> bool:
        if action.table not in _TABLES or action.action not in (Verb.CREATED, Verb.CHANGED):
            return False
        if not cluster.baseline or not cluster.is_recent(action) or action.was_overwritten:
            return False
        content = _granting_fields(action.after)
        return bool(content) and content in originals(action.table)

    return [_lower_severity(match) if is_return(match.action) else match for match in matches]


def _granting_fields(record: bytes | None) -> Mapping[bytes, Any]:
    """Return the fields that decide what an object grants. Releases differ in the empty fields that they store."""
    fields = content_of(record) or {}
    return {name: value for name, value in fields.items() if value and name not in _ASSIGNED}


def _lower_severity(match: Match) -> Match:
    rule = match.rule
    # The warnings about a change are what shows that other permissions applied in between.
    if rule.level == "note" or (rule.level == "warning" and match.action.action == Verb.CHANGED):
        return match
    lowered = replace(
        rule,
        level="warning" if rule.level == "error" else "note",
        weight=0,
        title=f"{rule.title}, as in the first snapshot",
        named_title=rule.named_title and f"{rule.named_title} (an identical one is in the first snapshot)",
    )
    return match._replace(rule=lowered)
