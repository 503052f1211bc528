"""Reads binding rules, and the settings of auth methods that decide who can log in.

A login gets the policies and roles of every rule of its auth method whose selector it matches. A rule without a
selector matches every login.

Source: Nomad's lib/auth/binder.go and lib/auth/jwt/validator.go.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from snapkit.analysis.access.acl import matches
from snapkit.analysis.access.record_fields import field_of

_WORD = re.compile(r'(?:"[^"]*"|`[^`]*`|\S)+')  # Spaces matter only inside quotes.
#: The settings that accept any value if they are empty.
_BOUNDS = ("BoundAudiences", "BoundIssuer")
#: The settings that turn claims into the variables of selectors and names.
_MAPPINGS = ("ClaimMappings", "ListClaimMappings")
#: The other settings that decide which logins are accepted, and which claims they have.
_TRUST = (
    "JWTValidationPubKeys", "JWKSURL", "JWKSCACert", "OIDCDiscoveryURL", "DiscoveryCaPem", "OIDCClientID", "OIDCScopes",
    "OIDCDisableUserInfo", "SigningAlgs", "ExpirationLeeway", "NotBeforeLeeway", "ClockSkewLeeway",
)  # fmt: skip


class Binding(NamedTuple):
    """What a binding rule grants to whom. A rule that is created again has another ID, but the same binding."""

    method: str
    selector: str
    kind: str  # `policy`, `role` or `management`
    name: str  # of the policy or the role

    @property
    def login(self) -> str:
        """The ID of the logins that the rule matches. The name of an auth method has no slash."""
        return f"{self.method}/{self.selector}" if self.selector else self.method

    def can_name(self, name: str) -> bool:
        """Whether some claims could turn the template into a name."""
        return matches(f"{self.name.partition('${')[0]}*{self.name.rpartition('}')[2]}", name)


def is_template(name: str) -> bool:
    """Whether claims of the login complete the name of a policy or role, as in `team-${value.team}`."""
    return "${" in name


def binding_of(rule: Mapping[str, Any]) -> Binding:
    selector = " ".join(_WORD.findall(field_of(rule, "Selector", str)))
    kind, name = field_of(rule, "BindType", str), field_of(rule, "BindName", str)
    return Binding(field_of(rule, "AuthMethod", str), selector, kind, name)


def widened_settings(old: Mapping[str, Any], new: Mapping[str, Any], bindings: Sequence[Binding]) -> Iterator[str]:
    """Yield each setting by which the auth method `new` may accept a login that `old` refuses, or grant it more."""
    if new.get("Type") and new.get("Type") != old.get("Type"):
        yield "Type"
    if new.get("TokenLocality") == "global" != old.get("TokenLocality"):
        yield "TokenLocality"  # Its tokens work in every region.
    was, now = field_of(old, "Config", dict), field_of(new, "Config", dict)
    for setting in _BOUNDS:
        bound, new_bound = _values(was, setting), _values(now, setting)
        if new and bound and (not new_bound or new_bound - bound):
            yield setting
    yield from (setting for setting in _TRUST if _values(now, setting) - _values(was, setting))
    expressions = " ".join(f"{binding.selector} {binding.name}" for binding in bindings)
    for setting in _MAPPINGS:
        earlier = field_of(was, setting, dict)
        variables = [name for claim, name in field_of(now, setting, dict).items() if earlier.get(claim) != name]
        if any(str(variable) in expressions for variable in variables):
            yield setting


def _values(config: Mapping[str, Any], setting: str) -> set[str]:
    value = config.get(setting) or []
    return set(map(str, value if isinstance(value, list) else [value]))
