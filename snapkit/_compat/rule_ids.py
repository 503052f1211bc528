"""The IDs of triage rules that other rules have replaced. Scripts filter on them."""

from __future__ import annotations

#: A current rule, a table and an action -> the ID under which an earlier release reported the same.
_OLD_IDS = {("rights-in-whole-cluster", "acl_policies", "created"): "policy-new-and-wide"}


def with_old_ids(rule: str, table: str, action: str) -> list[str]:
    """Return the ID of a rule that matches an action, and the ID that it replaces, if any."""
    old = _OLD_IDS.get((rule, table, action))
    return [rule] if old is None else [rule, old]
