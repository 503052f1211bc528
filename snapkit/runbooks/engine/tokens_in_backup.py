"""Finds the management tokens in a snapshot, and tests them. Their secrets stay in memory, and no repr shows them."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from snapkit._internal.model import acl
from snapkit._internal.model.decoding import read_intact
from snapkit._internal.time_units import unix_nanoseconds
from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class Token:
    """A secret to try, with the names under which its token is shown."""

    accessor: str
    name: str
    secret: str = field(repr=False)
    is_global: bool = field(default=False, compare=False)

    @classmethod
    def of(cls, record: acl.Token) -> Token:
        return cls(record.AccessorID, record.Name, record.SecretID, record.Global)

    def __str__(self) -> str:
        return f'"{self.name}" ({self.accessor[:8]})'


def has_management_rights(client: Client) -> bool:
    """Whether the contacted server grants a request that needs a management token. This needs no leader.

    `token/self` is no test: up to Nomad 1.10.0, it returns an expired token, and fails with status 500 without one.
    """
    try:
        client.get("/v1/acl/tokens", stale=True, per_page=1)
    except PermissionDeniedError:
        return False
    except ServerError as error:
        if "ACL support disabled" in error.body:
            return True
        if "token lookup failed" in error.body:  # The secret is not a UUID.
            return False
        raise
    return True


def management_tokens(snapshot: Snapshot, now: datetime) -> list[Token]:
    """Return the management tokens that have not expired: first those that never do, and the oldest first."""
    records = read_intact(snapshot, "acl_tokens", acl.Token)
    management = [record for record in records if record.is_management and record.SecretID]
    valid = [record for record in management if not record.is_expired(unix_nanoseconds(now))]
    valid.sort(key=lambda record: (record.expires_at, record.CreateIndex))
    return [Token.of(record) for record in valid]
