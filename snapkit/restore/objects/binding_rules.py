"""Finds the recovered auth methods with which nobody can log in, because they have no binding rule."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.display.text import listed
from snapkit._internal.model.acl import BindingRule
from snapkit._internal.model.decoding import read_intact
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.typed_reads import get_as
from snapkit.restore.objects.recovery_result import Step
from snapkit.snapshot import Snapshot

MAX_LISTED = 10


def note_missing_rules(client: Client, snapshot: Snapshot, steps: Sequence[Step]) -> None:
    """Name the snapshot's rules for each selected auth method that has none after the recovery."""
    writes = [step.obj for step in steps if step.action in ("create", "update")]
    getting_rules = {obj.body["AuthMethod"] for obj in writes if obj.table == "acl_binding_rules"}
    for step in steps:
        if step.obj.table != "acl_auth_methods" or step.action == "blocked" or step.obj.target[0] in getting_rules:
            continue
        method = step.obj.target[0]
        saved = [rule for rule in read_intact(snapshot, "acl_binding_rules", BindingRule) if rule.AuthMethod == method]
        try:
            if not saved or _has_live_rule(client, method):
                continue
        except ClusterError as error:
            step._add_unchecked("the auth method has a binding rule", error)
            continue
        names = listed([f"acl_binding_rules/{rule.ID}" for rule in saved], MAX_LISTED)
        step._add_task("The auth method has no binding rule, so nobody can log in with it.", f"Also recover {names}.")


def _has_live_rule(client: Client, method: str) -> bool:
    return any(rule.AuthMethod == method for rule in get_as(client, "/v1/acl/binding-rules", list[BindingRule]))
