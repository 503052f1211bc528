"""Recognizes the tokens of logins. Each login creates a token, so one person has many.

Nomad does not mark them. A token counts as a login if it expires, and no other token is known to have created it.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property, lru_cache
from typing import NamedTuple

from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import as_list, maps
from snapkit.analysis.records.packed import json_of
from snapkit.investigate.triage.action_index import ClusterActions


class TokenProfile(NamedTuple):
    """The attributes by which tokens are compared."""

    name: str
    type: str
    policies: frozenset[str]
    roles: frozenset[str]  # their IDs
    expires: bool

    @property
    def grants(self) -> frozenset[str]:
        return self.policies | self.roles | {self.type}


@lru_cache(maxsize=10_000)
def token_profile(packed: bytes | None) -> TokenProfile:
    token = json_of("acl_tokens", packed)
    return TokenProfile(
        name=str(token.get("Name")),
        type=str(token.get("Type")),
        policies=frozenset(map(str, as_list(token.get("Policies")))),
        roles=frozenset(str(role.get("ID")) for role in maps(token, "Roles")),
        expires=bool(token.get("ExpirationTime")),
    )


class Logins:
    """The logins in one cluster, by the accessor IDs of their tokens."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster

    def __contains__(self, accessor: str) -> bool:
        return accessor in self._profiles

    def first_like(self, accessor: str) -> str:
        """Return the first login with the same name and the same grants."""
        return self._first[self._profiles[accessor]]

    def is_repeated(self, accessor: str) -> bool:
        return accessor in self and self.first_like(accessor) != accessor

    def owner(self, accessor: str) -> str:
        """Return a value that the logins of one person share. For any other token, it is its accessor ID."""
        profile = self._profiles.get(accessor)
        if profile is None or profile.name in self._shared_names:
            return accessor
        return f"login {profile.name}"

    @cached_property
    def _profiles(self) -> Mapping[str, TokenProfile]:
        profiles = {}
        for action in self._cluster.user_actions:
            if (action.table, action.action) == ("acl_tokens", Verb.CREATED) and action.key and not action.accessor:
                profile = token_profile(action.after)
                if profile.expires:
                    profiles[str(action.key[0])] = profile
        return profiles

    @cached_property
    def _first(self) -> Mapping[TokenProfile, str]:
        first: dict[TokenProfile, str] = {}
        for accessor, profile in self._profiles.items():
            first.setdefault(profile, accessor)
        return first

    @cached_property
    def _shared_names(self) -> set[str]:
        """The names that identify nobody. By default, an auth method gives all its tokens one, such as `OIDC-okta`."""
        names = {""}
        for record in self._cluster.newest("acl_auth_methods").values():
            method = json_of("acl_auth_methods", bytes(record))
            name = str(method.get("TokenNameFormat") or "${auth_method_type}-${auth_method_name}")
            name = name.replace("${auth_method_type}", str(method.get("Type")))
            names.add(name.replace("${auth_method_name}", str(method.get("Name"))))
        return names
