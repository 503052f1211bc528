"""Finds the management tokens in a snapshot. Their secrets stay in memory, and no repr shows them."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from snapkit.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class Token:
    accessor: str
    name: str
    secret: str = field(repr=False)

    def __str__(self) -> str:
        return f'"{self.name}" ({self.accessor[:8]})'


def management_tokens(snapshot: Snapshot, now: datetime) -> list[Token]:
    """Return the management tokens that have not expired: first those that never do, and the oldest first."""
    tokens = snapshot.table("acl_tokens", ["Name", "Type", "SecretID", "ExpirationTime", "CreateIndex"], reveal=True)
    valid = tokens[(tokens["Type"] == "management") & ~(tokens["ExpirationTime"] <= now)]
    valid = valid.sort_values(["ExpirationTime", "CreateIndex"], na_position="first")
    return [Token(*map(str, row)) for row in zip(valid.index, valid["Name"], valid["SecretID"], strict=True)]
