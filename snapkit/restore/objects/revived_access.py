"""Finds the objects whose recovery brings back access, or secrets, from before a lock-out."""

from __future__ import annotations

import os
from collections.abc import Sequence

from snapkit._internal.schema.credentials import names_credential
from snapkit.analysis.access.job_fields import text_fields
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.restore.objects.recovery_result import Step
from snapkit.restore.planning.lock_out_warning import later_lock_out, listed_tokens
from snapkit.snapshot import Snapshot

_GRANTING = ("acl_policies", "acl_roles", "acl_auth_methods", "acl_binding_rules")


def note_lock_out(client: Client, snapshot: Snapshot, steps: Sequence[Step], folder: str | os.PathLike[str]) -> None:
    """Mark each such object, also if it still needs `overwrite`. `folder` may be the work directory of a lock-out."""
    reviving = [step for step in steps if step.action in ("create", "update", "keep") and _revives_access(step)]
    if not reviving:
        return
    try:
        tokens = listed_tokens(client)
    except ClusterError as error:
        tokens = ()
        for step in reviving:
            step._add_unchecked("the object is from before a lock-out", error)
    evidence = later_lock_out(snapshot, tokens, folder)
    for step in reviving:
        step._lock_out = evidence


def _revives_access(step: Step) -> bool:
    body = step.obj.body
    match step.obj.table:
        case "acl_tokens":  # Nobody has a new secret yet.
            return "SecretID" in body
        case "variables":
            live_items = (step.live or {}).get("Items") or {}
            return any(live_items.get(name) != value for name, value in body["Items"].items())
        case "jobs":
            return not _credential_variables(body) <= _credential_variables(step.live or {})
    return step.obj.table in _GRANTING


def _credential_variables(job: object) -> set[tuple[str, str]]:
    """Return the variables in a job's `env` and `meta` whose names are those of credentials, with their values."""
    settings = [(field, text) for field, text in text_fields(job) if field.startswith(("Env.", "Meta."))]
    return {(field, text) for field, text in settings if names_credential(field) and "${" not in text}
