"""Builds the audit trail of a token: its actions, and the changes to its permissions. They need not match a rule."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cached_property

from snapkit._internal.schema.codec import as_list, maps
from snapkit.analysis.actions import Action
from snapkit.analysis.records.packed import Key, json_of
from snapkit.investigate.triage.action_index import ClusterActions


class Trails:
    """Finds the trails of the tokens in one cluster."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster

    def of(self, accessor: str) -> Sequence[Action]:
        """Return the actions by a token, and those on it, its roles and its policies, in order."""
        steps = list(self._by_token.get(accessor, ()))
        for grant in self._grants(accessor):
            steps += [each for each in self._cluster.history.get(grant, ()) if self._cluster.is_recent(each)]
        return sorted(dict.fromkeys(steps), key=lambda each: each.latest_index)

    def _grants(self, accessor: str) -> list[tuple[str, Key]]:
        """Return the table and key of a token, and of each role and policy that it ever had."""
        roles = [
            str(role.get("ID")) for token in self._versions("acl_tokens", accessor) for role in maps(token, "Roles")
        ]
        policies = [name for token in self._versions("acl_tokens", accessor) for name in as_list(token.get("Policies"))]
        for id_ in roles:
            policies += [
                each.get("Name") for role in self._versions("acl_roles", id_) for each in maps(role, "Policies")
            ]
        return [
            ("acl_tokens", (accessor,)),
            *(("acl_roles", (id_,)) for id_ in roles),
            *(("acl_policies", (str(name),)) for name in policies),
        ]

    def _versions(self, table: str, name: str) -> list[Mapping[str, object]]:
        actions = self._cluster.history.get((table, (name,)), ())
        return [json_of(table, each.after or each.before) for each in actions]

    @cached_property
    def _by_token(self) -> Mapping[str, Sequence[Action]]:
        actions = defaultdict(list)
        for action in self._cluster.actions:
            actions[action.accessor].append(action)
        return actions
