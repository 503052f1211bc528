"""Finds the writes that can have used the access that an action granted.

Nomad records the token of a write, but neither the policy that allowed it nor the binding rule behind a login.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from functools import cache, cached_property
from typing import Any

from snapkit._internal.model.acl import Role
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.access.acl import ANONYMOUS, matches
from snapkit.analysis.actions import Action
from snapkit.analysis.records.packed import json_of
from snapkit.investigate.triage.acl_records import as_policy, as_role
from snapkit.investigate.triage.action_index import token_in_version
from snapkit.investigate.triage.logins import TokenProfile, token_profile
from snapkit.investigate.triage.permission_indicators import Permission
from snapkit.investigate.triage.rule_files import FactFinder
from snapkit.snapshot.ids import job_of_run

#: A table -> the scope of the permission to write to it. Only management tokens write ACL objects and namespaces.
_SCOPES = {
    "jobs": "namespace",
    "csi_volumes": "namespace",
    "host_volumes": "namespace",
    "variables": "variable",
    "nodes": "node",
    "node_pools": "node_pool",
    "scheduler_config": "operator",
}


class GrantedAccess:
    """Follows the grants in one cluster."""

    def __init__(self, finder: FactFinder) -> None:
        self._finder = finder
        self._cluster = finder.cluster
        self._logins = finder.objects.logins
        self._records = cache(self._last_versions)
        self.uses = cache(self._find_uses)

    def _find_uses(self, grant: Action) -> list[Action]:
        if grant.after is None or not grant.key or not grant.changes_permissions or grant.has_same_content:
            return []
        name = str(grant.key[0])
        if grant.table == "acl_tokens":
            uses = self._by_author.get(name, ())
        elif grant.table == "acl_binding_rules":
            uses = self._of_new_logins(grant, [json_of(grant.table, grant.after)])
        elif grant.table == "acl_auth_methods":
            rules = [json_of("acl_binding_rules", rule) for rule in self._records("acl_binding_rules").values()]
            uses = self._of_new_logins(grant, [rule for rule in rules if rule.get("AuthMethod") == name])
        else:
            permissions = self._finder.objects.gained_by(grant)
            writes = [write for holder in self._authors_with_grant(grant) for write in self._by_author.get(holder, ())]
            uses = [write for write in writes if _needs_one_of(permissions, write)]
            if name != ANONYMOUS:  # A request without a token has no other policy.
                # An author who had done the same before the grant did not need it.
                uses = [write for write in uses if self._first_of_kind[_permission_key(write)] > grant.limits[0]]
        return [use for use in uses if use.latest_index > grant.limits[0]]

    def _of_new_logins(self, grant: Action, rules: Sequence[Mapping[str, Any]]) -> Sequence[Action]:
        """Return the logins that fit a rule while it existed, and were not seen before it, with their writes."""
        uses = []
        for accessor, token in self._tokens.items():
            login = self._cluster.created.get(("acl_tokens", (accessor,)))
            if login is None or accessor not in self._logins:
                continue
            if not any(self._fits(token, rule) and not self._may_be_deleted(rule, grant, login) for rule in rules):
                continue
            first = self._cluster.created.get(("acl_tokens", (self._logins.first_like(accessor),)))
            if first is not None and first.latest_index > grant.limits[0]:
                uses += [first, *self._by_author.get(accessor, ())]
        return uses

    def _may_be_deleted(self, rule: Mapping[str, Any], grant: Action, login: Action) -> bool:
        """Whether a rule may have been gone at a login. The deletion of an auth method also deletes its rules."""
        for table, name in (("acl_binding_rules", rule.get("ID")), ("acl_auth_methods", rule.get("AuthMethod"))):
            for action in self._cluster.history.get((table, (str(name),)), ()):
                is_earlier_method = table == "acl_auth_methods" and action.latest_index <= grant.latest_index
                if action.action == Verb.DELETED and not is_earlier_method and action.limits[0] < login.latest_index:
                    return True
        return False

    def _fits(self, token: TokenProfile, rule: Mapping[str, Any]) -> bool:
        if rule.get("BindType") == "management":
            return token.type == "management"
        names = set(token.policies)
        if rule.get("BindType") == "role":
            names = {self._get_role(id_).Name for id_ in token.roles}
        prefix, interpolation, _ = str(rule.get("BindName")).partition("${")
        return any(name.startswith(prefix) for name in names) if interpolation else prefix in names

    def _authors_with_grant(self, grant: Action) -> list[str]:
        """Return the authors that have a role or a policy."""
        name = str(grant.key[0])
        if grant.table == "acl_roles":
            return [accessor for accessor, token in self._tokens.items() if name in token.roles]
        roles = set()
        for id_ in self._records("acl_roles"):
            if name in self._get_role(id_).policy_names:
                roles.add(id_)
        holders = [
            accessor for accessor, token in self._tokens.items() if name in token.policies or roles & token.roles
        ]
        if name == ANONYMOUS:
            holders.append(ANONYMOUS)
        policy = as_policy(grant.after)
        if policy.is_attached:
            tasks = f"task of {policy.workload.Namespace}/{policy.workload.JobID or '*'}"
            holders += [author for author in self._by_author if matches(tasks, job_of_run(author))]
        return holders

    def _get_role(self, id_: str) -> Role:
        return as_role(self._records("acl_roles").get(id_))

    @cached_property
    def _tokens(self) -> Mapping[str, TokenProfile]:
        return {accessor: token_profile(record) for accessor, record in self._records("acl_tokens").items()}

    def _last_versions(self, table: str) -> Mapping[str, bytes]:
        """Return each ACL object of a table by its key, also those that only the log has."""
        records = {str(key[0]): bytes(record) for key, record in self._cluster.newest(table).items()}
        for action in self._cluster.actions:
            if action.table == table and action.key and action.after is not None:
                records[str(action.key[0])] = action.after
        return records

    @cached_property
    def _by_author(self) -> Mapping[str, Sequence[Action]]:
        actions = defaultdict(list)
        for action in self._cluster.actions:
            actions[_action_author(action)].append(action)
        return actions

    @cached_property
    def _first_of_kind(self) -> Mapping[Hashable, int]:
        """The index of the first write of each `_permission_key()`, also before the baseline."""
        first: dict[Hashable, int] = {}
        for action in self._cluster.user_actions:
            first.setdefault(_permission_key(action), action.latest_index)
        return first


def _action_author(action: Action) -> str:
    author = action.accessor or action.sender
    if not author and token_in_version(action) == ANONYMOUS:
        return ANONYMOUS
    return author


def _permission_key(write: Action) -> Hashable:
    """Return the author of a write, and what decides the permission that it needs."""
    # The permissions on variables depend on their paths.
    where = write.key if write.table == "variables" else write.key[:1]
    return _action_author(write), write.action, write.table, where


def _needs_one_of(permissions: Iterable[Permission], write: Action) -> bool:
    name = str(write.key[0]) if write.key else ""  # of the namespace or the node pool
    for permission in permissions:
        is_in_scope = permission.scope == _SCOPES.get(write.table) and matches(permission.name or "*", name)
        if is_in_scope and permission.is_write:
            return True
    return False
