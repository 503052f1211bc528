"""Describes the access that an ACL object grants, and how that differs from an earlier version."""

from __future__ import annotations

from typing import Any

from snapkit._internal.schema.codec import Mask, to_json, unpack
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.access.holders import field_of
from snapkit.analysis.access.scopes import explain_acl
from snapkit.analysis.actions.objects import capabilities_of
from snapkit.analysis.records.changed_fields import content_of, describe_changes
from snapkit.analysis.records.packed import Key
from snapkit.investigate.triage.deciding_values import binding_of, permission_changes
from snapkit.investigate.triage.permissions import workload_of


def describe_grant(table: str, key: Key, earlier: bytes | None, record: bytes, mask: Mask) -> str:
    """Return `its tokens may now also read logs in namespace shop`. `earlier` is None for a new object."""
    return mask_credentials(_difference(table, key, earlier, record, mask), mask)


def masked_fields(table: str, record: bytes, mask: Mask) -> Any:
    return to_json(unpack(record), BY_TABLE[table].type, mask)


def _difference(table: str, key: Key, earlier: bytes | None, record: bytes, mask: Mask) -> str:
    grant = _grant(table, key, record, mask)
    if earlier is None:
        return grant
    if content_of(earlier) == content_of(record):
        return f"{grant} (as in the first snapshot)"
    earlier_grant = _grant(table, key, earlier, mask)
    if grant == earlier_grant:
        return f"{grant} ({describe_changes(table, earlier, record, mask)})"
    if table == "acl_policies" and workload_of(earlier) == workload_of(record):
        lost, gained = permission_changes(earlier, record)
        if not gained:
            return f"{_holders(key, record)} may no longer {lost}"
        if not lost:
            return f"{_holders(key, record)} may now also {gained}"
        return f"{_holders(key, record)} may now {gained} (before: {lost})"
    return f"{grant} (before: {earlier_grant})"


def _grant(table: str, key: Key, record: bytes, mask: Mask) -> str:
    if table == "acl_policies":
        return f"{_holders(key, record)} may {capabilities_of(record, explain_acl) or 'do nothing'}"
    return _grant_of_fields(table, masked_fields(table, record, mask))


def _holders(key: Key, policy: bytes) -> str:
    if key == (ANONYMOUS,):
        return "everybody, even without a token,"
    return workload_of(policy) or "its tokens"


def _grant_of_fields(table: str, record: dict[str, Any]) -> str:
    """Describe the access that an ACL object other than a policy grants."""
    if table == "acl_auth_methods":
        config = field_of(record, "Config", dict)
        issuer = config.get("OIDCDiscoveryURL") or config.get("JWKSURL") or "its own public keys"
        return f"{record.get('Type')} logins, verified with {issuer}"
    if table == "acl_binding_rules":
        return binding_of(record)
    if record.get("Type") == "management":
        return "management token"
    grants = []
    for field in ("Policies", "Roles"):
        links = field_of(record, field, list)
        names = [(link.get("Name") or link.get("ID")) if isinstance(link, dict) else link for link in links]
        if names:
            grants.append(f"{field.lower()} {', '.join(map(str, names))}")
    return "; ".join(grants)
