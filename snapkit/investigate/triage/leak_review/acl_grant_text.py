"""Describes the access that an ACL object grants, and how that differs from an earlier version."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from snapkit._internal.schema.codec import Mask, to_json, unpack
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.access.acl_lines import attached_workload
from snapkit.analysis.access.permission_changes import PermissionChange, compare_policies
from snapkit.analysis.access.record_fields import field_of
from snapkit.analysis.records.changed_fields import changes_of, content_of
from snapkit.analysis.records.field_labels import change_lines
from snapkit.analysis.records.packed import Key
from snapkit.investigate.triage.acl_records import as_role


def describe_grant(table: str, key: Key, earlier: bytes | None, record: bytes, mask: Mask) -> str:
    """Return `job shop/web may now read logs in namespace shop`. `earlier` is None for a new object."""
    return mask_credentials(_describe_grant_change(table, key, earlier, record, mask), mask)


def masked_fields(table: str, record: bytes, mask: Mask) -> Any:
    return to_json(unpack(record), BY_TABLE[table].type, mask)


def _describe_grant_change(table: str, key: Key, earlier: bytes | None, record: bytes, mask: Mask) -> str:
    grant = _describe_grant(table, key, record, mask)
    if earlier is None:
        return grant
    if content_of(earlier) == content_of(record):
        return f"{grant} (as in the first snapshot)"
    if table == "acl_policies":
        if attached_workload(earlier) != attached_workload(record):
            return f"{grant} (before, the policy was attached to {attached_workload(earlier) or 'no job'})"
        if change := compare_policies(earlier, record):
            return "; ".join(_changed_permissions(_describe_holders(key, record), change, mask))
    if table == "acl_roles" and (changes := _changed_policies(earlier, record)):
        return changes
    earlier_grant = _describe_grant(table, key, earlier, mask)
    if grant == earlier_grant or table == "acl_policies":
        return f"{grant} ({'; '.join(change_lines(changes_of(table, earlier, record), mask))})"
    return f"{grant} (before: {earlier_grant})"


def _changed_policies(earlier: bytes, role: bytes) -> str:
    if as_role(earlier).Name != as_role(role).Name:
        return ""  # Binding rules refer to the name, so all of its policies matter.
    was, now = as_role(earlier).policy_names, as_role(role).policy_names
    gained = [f"the role now also has the policy {name}" for name in sorted(now - was)]
    lost = [f"the role lost the policy {name}" for name in sorted(was - now)]
    return "; ".join([*gained, *lost])


def _changed_permissions(holders: str, change: PermissionChange, mask: Mask) -> Iterator[str]:
    for verb, grants in (("may now", change.gained), ("may no longer", change.lost)):
        if grants:
            yield f"{holders} " + "; ".join(f"{verb} {grant.describe(mask)}" for grant in grants)
    for denial in change.denials:
        yield f"the policy {'now' if denial.is_added else 'no longer'} denies {denial.objects(mask)}"


def _describe_grant(table: str, key: Key, record: bytes, mask: Mask) -> str:
    if table != "acl_policies":
        return _grant_of_fields(table, masked_fields(table, record, mask))
    permissions = compare_policies(None, record)
    if permissions is None:
        return f"the rules can't be read, so it is unknown what {_describe_holders(key, record)} may do"
    allowed = "; ".join(f"may {grant.describe(mask)}" for grant in permissions.gained)
    clauses = [f"{_describe_holders(key, record)} {allowed or 'may do nothing through this policy'}"]
    clauses += [f"the policy denies {denial.objects(mask)}" for denial in permissions.denials]
    return "; ".join(clauses)


def _describe_holders(key: Key, policy: bytes) -> str:
    if key == (ANONYMOUS,):
        return "everybody, even without a token,"
    return attached_workload(policy) or "tokens with the policy"


def _grant_of_fields(table: str, record: dict[str, Any]) -> str:
    """Describe the access that an ACL object other than a policy grants."""
    if table == "acl_auth_methods":
        config = field_of(record, "Config", dict)
        issuer = config.get("OIDCDiscoveryURL") or config.get("JWKSURL") or "its own public keys"
        return f"{record.get('Type')} logins, verified with {issuer}"
    if table == "acl_binding_rules":
        granted = f"{record.get('BindType')} {record.get('BindName') or 'access'}"
        condition = f" if {record['Selector']}" if record.get("Selector") else ""
        return f"logins with {record.get('AuthMethod')} get {granted}{condition}"
    if record.get("Type") == "management":
        return "management token"
    grants = []
    for field in ("Policies", "Roles"):
        links = field_of(record, field, list)
        names = [(link.get("Name") or link.get("ID")) if isinstance(link, dict) else link for link in links]
        if names:
            grants.append(f"{field.lower()} {', '.join(map(str, names))}")
    return "; ".join(grants)
