"""Finds the identity and the permissions of a token, as a server does for each request."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from datetime import datetime
from functools import cache, cached_property

from snapkit._internal.display.dates import format_timestamp
from snapkit._internal.model.policy_parser import RulesError
from snapkit.analysis.access.acl import Acl
from snapkit.analysis.access.holder_permissions import Access
from snapkit.analysis.access.holders import Subject
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

log = logging.getLogger(__name__)


class TokenNotFoundError(SnapshotError):
    """No token has the given secret."""


class TokenExpiredError(SnapshotError):
    """The token has expired."""


@dataclass(frozen=True, slots=True)
class Identity:
    """The sender of a request, with its permissions."""

    acl: Acl  # the permissions
    #: The token's AccessorID. None for anonymous requests, the built-in token of `snapkit serve`, and disabled ACLs.
    accessor_id: str | None = None
    name: str = ""  # the token's name
    policies: frozenset[str] = frozenset()  # the names of the policies, including those of roles
    roles: frozenset[str] = frozenset()  # the IDs of the roles

    @classmethod
    def everyone(cls, name: str) -> Identity:
        """Return a management identity that has no token in the snapshot."""
        return cls(Acl(management=True), name=name)


class Authority:
    """Finds the identity and permissions of a token in a snapshot."""

    def __init__(self, snapshot: Snapshot, *, now: datetime | None = None) -> None:
        self._snapshot = snapshot
        self._access = Access(snapshot, now, strict=False)  # a damaged policy must not affect other tokens
        self.now = self._access.holders.now  # the reference time for expiry. If None, no token is expired
        self._identity = cache(self._find_identity)

    @cached_property
    def _accessors_by_secret(self) -> dict[str, str]:
        tokens = self._snapshot.table("acl_tokens", ["SecretID"], reveal=True)["SecretID"]
        return {str(secret): str(accessor) for accessor, secret in tokens.items()}

    @property
    def enabled(self) -> bool:
        """Whether ACLs are enabled. If a complete snapshot has no token, they are not, and anything is allowed."""
        return bool(self._accessors_by_secret) or self._snapshot._lacks_records

    def has(self, secret: str) -> bool:
        return secret in self._accessors_by_secret

    def resolve(self, secret: str) -> Identity:
        """Return the identity with this secret; the anonymous identity for an empty one."""
        if not self.enabled:
            return Identity.everyone("ACLs are disabled")
        if secret and not self.has(secret):
            raise TokenNotFoundError("The snapshot has no such token.")
        return self._identity(self._accessors_by_secret[secret] if secret else None)

    def _find_identity(self, accessor: str | None) -> Identity:
        """Return the identity of a token, or the anonymous identity if `accessor` is None."""
        holder = self._access.holders.find(Subject() if accessor is None else Subject("token", accessor))
        assert holder is not None
        if holder.validity(self.now) == "expired":
            raise TokenExpiredError(f"The token expired at {format_timestamp(holder.expires)}.", f"token {accessor}")
        for role in holder.lost:
            log.warning("role %s is not in the snapshot: it grants nothing", role)
        for name in holder.policies:
            if isinstance(error := self._access.parsed_policies.get(name), RulesError):
                log.warning(
                    "policy %s denies all permissions to its tokens, because it can't be parsed: %s", name, error
                )
        acl = Acl(management=True) if holder.management else self._access.acl(holder.policies)
        return Identity(acl, accessor, holder.name, frozenset(holder.policies), frozenset(holder.roles))
