"""Decides which records need their root key.

Nomad deletes an old key that no record needs. Allocations that have ended keep its ID until they are collected.

Source: IsRootKeyInUse in nomad/state/state_store_keyring.go, and the index `signing_key` in nomad/state/schema.go.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from snapkit._internal.model.statuses import CLIENT_TERMINAL, SERVER_TERMINAL

if TYPE_CHECKING:
    from snapkit.snapshot.snapshot import Snapshot

#: The fields of an allocation for `alloc_needs_key()`, after the ID of its key.
ALLOC_FIELDS = ("SigningKeyID", "DesiredStatus", "ClientStatus")


def alloc_needs_key(desired_status: object, client_status: object) -> bool:
    """Whether an allocation needs its root key: it does until both the servers and its client have ended it."""
    return not (desired_status in SERVER_TERMINAL and client_status in CLIENT_TERMINAL)


def key_uses(snapshot: Snapshot) -> dict[str, Counter[str]]:
    """Return the root keys that records need, by ID. Each has its number of `variable`, `alloc` and `node` records."""
    allocs = snapshot.table("allocs", list(ALLOC_FIELDS))[list(ALLOC_FIELDS)].itertuples(index=False)
    key_ids = {
        "variable": list(snapshot.table("variables", ["KeyID"])["KeyID"]),
        "alloc": [key_id for key_id, desired, status in allocs if alloc_needs_key(desired, status)],
        "node": list(snapshot.table("nodes", ["IdentitySigningKeyID"])["IdentitySigningKeyID"]),
    }
    uses: dict[str, Counter[str]] = {}
    for noun, of_records in key_ids.items():
        for key_id, count in Counter(of_records).items():
            if isinstance(key_id, str) and key_id:
                uses.setdefault(key_id, Counter())[noun] = count
    return uses
