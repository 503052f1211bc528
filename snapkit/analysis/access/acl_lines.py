"""Displays what a write changed in a policy, a token, a role or a binding rule.

`before` and `after` are packed records. Without `before`, the lines say what the record has.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from snapkit._internal.display.text import joined
from snapkit._internal.model.acl import AttachedTasks, BindingRule
from snapkit._internal.model.decoding import NIL, decoded
from snapkit._internal.schema.codec import EMPTY_MAP, Mask, as_list, maps, pick, split_map, text_field
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.access.permission_changes import compare_policies, rules_of

#: The fields that these lines cover, by table.
COVERED_FIELDS = {
    "acl_policies": ("Rules", "JobACL"),
    "acl_tokens": ("Type", "Policies", "Roles"),
    "acl_roles": ("Policies",),
}
_LINKS = dict.fromkeys(COVERED_FIELDS["acl_tokens"])


def acl_lines(
    table: str, before: bytes | None, after: bytes, name: str, roles: Mapping[str, str], mask: Mask
) -> list[str]:
    """Return the changes in `COVERED_FIELDS`. `name` is that of the object, and `roles` has the roles' names by ID."""
    if table == "acl_policies":
        lines = _policy_lines(before, after, mask)
    else:
        lines = _holder_lines(table, before, after, name, roles)
    return [mask_credentials(line, mask) for line in lines]


def deletion_lines(table: str, deleted: bytes, mask: Mask) -> list[str]:
    """Return the access that ended with a policy or a binding rule. Other objects have no lines."""
    if table == "acl_binding_rules":
        return [login_line(deleted, mask, is_deleted=True)]
    if table != "acl_policies":
        return []
    change = compare_policies(deleted, None)
    lines = list(change.lines(mask)) if change else []
    if workload := attached_workload(deleted):
        lines.append(f"The policy was attached to {workload}.")
    return [mask_credentials(line, mask) for line in lines]


def login_line(binding_rule: bytes, mask: Mask, *, is_deleted: bool = False) -> str:
    """Return what a binding rule grants, and to which logins."""
    rule = decoded(binding_rule, BindingRule)
    if rule is None:
        return "The rule can't be decoded, so it is unknown what it grants."
    verb = "gave" if is_deleted else "gives"
    granted = f"{rule.BindType} {rule.BindName or 'access'}"
    condition = f" that matches this selector: {' '.join(rule.Selector.split())}" if rule.Selector else "."
    line = f"The rule {verb} {granted} to every login with auth method {rule.AuthMethod}{condition}"
    return mask_credentials(line, mask)


def attached_workload(policy: bytes | None) -> str:
    """Return the workloads that a policy is attached to, such as `job shop/web`; empty if there are none."""
    tasks = decoded(split_map(policy or EMPTY_MAP).get("JobACL", NIL), AttachedTasks) or AttachedTasks()
    if not tasks.JobID:
        return f"all jobs in namespace {tasks.Namespace}" if tasks.Namespace else ""
    parts = [
        f"job {tasks.Namespace}/{tasks.JobID}",
        tasks.Group and f"group {tasks.Group}",
        tasks.Task and f"task {tasks.Task}",
    ]
    return ", ".join(filter(None, parts))


def _policy_lines(before: bytes | None, after: bytes, mask: Mask) -> Iterator[str]:
    """Yield what a written policy now allows and no longer allows, and how its workloads changed."""
    change = None if before is None else compare_policies(before, after)
    if change is None:
        yield from _all_permissions(before, after, mask)
    elif change:
        yield from change.lines(mask)
    elif rules_of(before) != rules_of(after):
        yield "The rules were edited, but the policy by itself allows the same as before."
    was, now = attached_workload(before), attached_workload(after)
    if before is None or was == now:
        return
    if was:
        yield f"The policy is no longer attached to {was}."
    if now:
        yield f"The policy is now attached to {now}."
    if now and change is not None:  # All of it is new to this workload.
        yield from _permission_lines(after, mask)


def policy_notes(name: str, before: bytes | None, after: bytes) -> Iterator[str]:
    """Yield whom a policy applies to, apart from the tokens that have it."""
    if name == ANONYMOUS:
        yield "The policy applies to every request without a token."
    workload = attached_workload(after)
    if workload and (before is None or attached_workload(before) == workload):
        yield f"The policy applies to {workload}, and to any token that has the policy."


def _all_permissions(before: bytes | None, after: bytes, mask: Mask) -> Iterator[str]:
    """Yield what a policy allows, if it can't be compared with an earlier version."""
    permissions = compare_policies(None, after)
    if permissions is None:
        yield "The rules can't be parsed, so the permissions are unknown."
        return
    if before is not None:
        yield "The earlier rules can't be parsed."
    yield from _permission_lines(after, mask)


def _permission_lines(policy: bytes | None, mask: Mask) -> list[str]:
    permissions = compare_policies(None, policy)
    if not permissions:
        return ["The policy allows nothing."]
    lines = [grant.line("Allowed", mask) for grant in permissions.gained]
    lines += [f"Explicitly denied: {denial.objects(mask)}" for denial in permissions.denials]
    return lines + permissions.caveats()


def _holder_lines(table: str, before: bytes | None, after: bytes, name: str, roles: Mapping[str, str]) -> Iterator[str]:
    """Yield the policies and roles that a token or a role gained and lost."""
    was_management, old = _linked_policies_and_roles(before, roles)
    is_management, new = _linked_policies_and_roles(after, roles)
    if before is None:
        if is_management:
            yield "This is a management token, which may do everything."
        else:
            noun = "token" if table == "acl_tokens" else "role"
            links = [f"{kind} {link}" for (kind, _), link in new.items()]
            yield f"The {noun} has {joined(links) or 'no policy'}."
        return
    if is_management and not was_management:
        yield "The token is now a management token, which may do everything."
    elif was_management and not is_management:
        yield "The token is no longer a management token."
    for ours, theirs, verb in ((new, old, "added to"), (old, new, "removed from")):
        for (kind, id_), link in ours.items():
            if (kind, id_) not in theirs:
                yield f"{kind.capitalize()} {link} was {verb} {name}."


def _linked_policies_and_roles(
    record: bytes | None, roles: Mapping[str, str]
) -> tuple[bool, dict[tuple[str, str], str]]:
    """Return whether a record is a management token, and the names of its policies and roles by kind and ID."""
    fields = pick(record or EMPTY_MAP, _LINKS)
    links = {}
    for policy in as_list(fields.get(b"Policies")):
        name = text_field(policy.get(b"Name") if isinstance(policy, dict) else policy)  # a role has links
        links["policy", name] = name
    for role in maps(fields, b"Roles"):
        id_ = text_field(role.get(b"ID"))
        links["role", id_] = roles.get(id_) or text_field(role.get(b"Name")) or id_[:8]
    return fields.get(b"Type") == b"management", links
