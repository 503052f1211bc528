"""Finds the management tokens in a snapshot, and tests them. Their secrets stay in memory, and no repr shows them."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from snapkit.client.client import Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class Token:
    accessor: str
    name: str
    secret: str = field(repr=False)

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
    tokens = snapshot.table("acl_tokens", ["Name", "Type", "SecretID", "ExpirationTime", "CreateIndex"], reveal=True)
    valid = tokens[(tokens["Type"] == "management") & ~(tokens["ExpirationTime"] <= now)]
    valid = valid.sort_values(["ExpirationTime", "CreateIndex"], na_position="first")
    return [Token(*map(str, row)) for row in zip(valid.index, valid["Name"], valid["SecretID"], strict=True)]
