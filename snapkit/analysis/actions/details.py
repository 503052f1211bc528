"""Describes what an action changed: capabilities for ACL objects, items for variables, and else fields."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from snapkit._internal.display.text import counted
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import Mask, as_list, pick, text_field, unpack
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.scopes import MANAGEMENT, explain, explain_acl
from snapkit.analysis.actions.objects import Action, capabilities_of
from snapkit.analysis.records.changed_fields import content_of, describe_changes, describe_programs
from snapkit.snapshot import Snapshot
from snapkit.snapshot.keyring import VariableReader
from snapkit.snapshot.secrets import masker

if TYPE_CHECKING:
    pass


#: The actions whose details describe the changed fields.
_DESCRIBED = (Verb.CREATED, Verb.CHANGED, Verb.REGISTERED, Verb.DISPATCHED, Verb.BOOTSTRAPPED)
REPLICATION = "replicated from the authoritative region"
SAME_CONTENT = "same content as before; it may have been different in between"


def mask_of(snapshots: Sequence[Snapshot], reveal: bool) -> Mask:
    """Return the mask of the last snapshot, or the default mask if there is no snapshot."""
    if reveal:
        return None
    if snapshots:
        return snapshots[-1].mask
    return masker()


class Describer:
    """Adds the changes to the details of actions: capabilities for ACL objects, and otherwise the changed fields."""

    def __init__(self, snapshots: Sequence[Snapshot], reveal: bool) -> None:
        self._snapshots = sorted(snapshots, key=lambda snapshot: snapshot.meta.index or 0)
        self._variables = VariableReader(self._snapshots)
        self._mask = mask_of(self._snapshots, reveal)

    def describe(self, action: Action, first: Collection[str] = ()) -> Action:
        """Return an action with its changes described in `detail`, those with a path in `first` before the others."""
        action = self._with_changes(action, first)
        if action.is_replicated:
            return replace(action, detail=f"{action.detail} ({REPLICATION})" if action.detail else REPLICATION)
        return action

    def _with_changes(self, action: Action, first: Collection[str]) -> Action:
        if action.message is not None:
            action = replace(action, detail=action.detail + action.message.shown(self._mask))
        if action.action not in _DESCRIBED or action.was_overwritten:
            return action
        if action.table == "variables":
            changes = self._items(action)
        elif _rewrites_same_permissions(action):
            action = replace(action, has_same_content=True)
            changes = SAME_CONTENT
        else:
            changes = _describe_change(action, self._mask, first)
        if action.table.startswith("acl_"):
            changes = mask_credentials(changes, self._mask)  # namespaces and paths
        if not changes:
            return action
        return replace(action, detail=f"{action.detail}, {changes}" if action.detail else changes)

    def _items(self, action: Action) -> str:
        """Return which items of a variable changed. Their values are shown only if secrets are revealed."""
        if action.before is None or action.after is None:
            return ""
        was, now = self._variables.items(action.before), self._variables.items(action.after)
        if was is None or now is None:
            if self._variables.needs_kms(action.before if was is None else action.after):
                return "its items are unknown, because a KMS wraps the root key"
            return "its items are unknown, because the root key is missing"
        if self._mask is None:
            names = [name for name in sorted({*was, *now}) if was.get(name) != now.get(name)]
            return ", ".join(f"item {name} {was.get(name, 'missing')} → {now.get(name, 'removed')}" for name in names)
        parts = [f"item {name} removed" for name in sorted(was.keys() - now.keys())]
        parts += [f"item {name} added" for name in sorted(now.keys() - was.keys())]
        for name in sorted(was.keys() & now.keys()):
            if was[name] != now[name]:
                extent = resembles(was[name], now[name])
                parts.append(f"item {name} changed{extent} to {self._known_value(action, name, now[name])}")
        return ", ".join(parts)

    def _known_value(self, action: Action, name: str, value: str) -> str:
        """Return `its value in monday.snap` if an item already had a new value in that snapshot, else `a new value`."""
        earlier = [each for each in self._snapshots if (each.meta.index or 0) < action.between[0]]
        for snapshot in reversed(earlier):
            items = self._variables.items(snapshot.records("variables").get(action.key))
            if items is not None and items.get(name) == value:
                return f"its value in {snapshot.meta.source}"
        return "a new value"


def _rewrites_same_permissions(action: Action) -> bool:
    if action.before is None or action.after is None:
        return False
    return action.changes_permissions and content_of(action.before) == content_of(action.after)


def _describe_change(action: Action, mask: Mask, first: Collection[str]) -> str:
    """Describe the changes of an action. For a new job, describe its programs if secrets are revealed.

    Command lines and variables can hold secrets, and the schema does not mark them.
    """
    before, after = action.before, action.after
    if after is None:
        return ""
    if action.table == "acl_policies":
        return _describe_policy(action)
    if action.table == "acl_tokens":
        return _describe_token(after)
    if before is not None:
        return describe_changes(action.table, before, after, mask, first)
    if action.table == "jobs" and mask is None:
        return describe_programs(after)
    return ""


def _describe_policy(action: Action) -> str:
    """Describe the capabilities that a policy grants, and those that it granted before."""
    subject = "its tokens"
    if action.key == ("anonymous",):
        subject = "everybody, even without a token,"
    elif workload := _workload_of(action.after):
        subject = f"the tasks of {workload}, and its tokens,"
    allows = f"{subject} may {capabilities_of(action.after, explain_acl) or 'do nothing'}"
    if action.before is None:
        return allows
    if capabilities_of(action.before) == capabilities_of(action.after):
        if _workload_of(action.before) != _workload_of(action.after):
            return f"{allows} (before: attached to {_workload_of(action.before) or 'no job'})"
        return "same rights as before"
    return f"{allows} (before: {capabilities_of(action.before, explain_acl) or 'nothing'})"


def _workload_of(policy: bytes | None) -> str:
    """Return the workloads that a policy is attached to, such as `job shop/web`; empty if there are none."""
    job_acl = pick(policy, {"JobACL": None}).get(b"JobACL") if policy else None
    if not isinstance(job_acl, dict):
        return ""
    namespace, job, group, task = (
        text_field(job_acl.get(name)) for name in (b"Namespace", b"JobID", b"Group", b"Task")
    )
    if not job:
        return f"all jobs in namespace {namespace}" if namespace else ""
    parts = [f"job {namespace}/{job}", group and f"group {group}", task and f"task {task}"]
    return ", ".join(filter(None, parts))


def _describe_token(packed: bytes) -> str:
    token = unpack(packed)
    if token.get(b"Type") == b"management":
        return f"may do {explain(MANAGEMENT, 'all')}"
    policies = ", ".join(map(text_field, as_list(token.get(b"Policies"))))
    roles = len(as_list(token.get(b"Roles")))
    parts = [f"policies {policies}"] if policies or not roles else []
    if roles:
        parts.append(counted(roles, "role"))
    return ", ".join(parts)


def resembles(was: str, now: str) -> str:
    """Describe a change that is easy to overlook. Return "" for other changes.

    A new password differs in nearly all characters. A changed account number, or an attacker's lookalike key, does not.
    """
    if len(was) != len(now) or len(now) < 12 or was == now:  # short strings are often similar by chance
        return ""
    different = sum(old != new for old, new in zip(was, now, strict=True))
    if different * 6 <= len(now):
        return " slightly"  # A count of characters would give away the length of a secret.
    has_same_ends = was[:3] == now[:3] and was[-3:] == now[-3:]
    is_key_or_number = now.isalnum() and sum(letter.isdigit() for letter in now) >= 4  # and not a word
    if has_same_ends and is_key_or_number:
        return ", but not its beginning and end,"
    return ""
