"""Finds the root keys from before a lock-out that Nomad still uses, or will use. It only reads.

A rotation leaves a prepublished key alone, and Nomad activates that key later. A backup has it from Nomad 1.9 on.
Source: UpsertRootKey in nomad/state, and rootKeyRotate and variablesRekey in nomad/core_sched.go.
"""

from __future__ import annotations

from typing import NamedTuple

from snapkit._internal.display.text import key_text
from snapkit._internal.model.decoding import read
from snapkit._internal.model.variables import RootKey
from snapkit._internal.schema.codec import pick, text_field
from snapkit.client.client import Client
from snapkit.runbooks.steps.lost_token.old_releases import KEYRING_SINCE, list_if_supported
from snapkit.snapshot import Snapshot

#: The nonce and the tag of AES-GCM have 28 bytes, and a variable without items is `null` or `{}`.
_MAX_EMPTY_SIZE = 28 + len("null")


class OldKeys(NamedTuple):
    """The uses of the root keys from before a lock-out."""

    active: list[str]  # the IDs of keys
    prepublished: list[str]
    variables: list[str]  # the names of those that an old key encrypts
    empty_variables: list[str]  # those of them without items, such as locks. Nomad stops re-encrypting at the first
    unknown: list[str]  # the IDs of keys without a state

    @property
    def will_encrypt(self) -> bool:
        """Whether an old key encrypts new secrets, now or later."""
        return bool(self.active or self.prepublished)


def live_keys(client: Client) -> list[RootKey]:
    """Return the metadata of the root keys."""
    return list_if_supported(client, "/v1/operator/keyring/keys", list[RootKey], KEYRING_SINCE)


def prepublished_keys(client: Client) -> list[str]:
    """Return the IDs of the keys to delete. `old_keys()` finds one that the API lists without its ID or state."""
    return [key.KeyID for key in live_keys(client) if key.is_prepublished and key.KeyID]


def is_reencrypting(client: Client) -> bool:
    return any(key.is_rekeying for key in live_keys(client))


def old_keys(live: Snapshot, index: int) -> OldKeys:
    """Return the uses of the keys that were created before a Raft index."""
    keys = {}
    for table in ("root_key_meta", "root_keys"):  # Nomad 1.9 replaced the first by the second.
        for key in read(live, table, RootKey):
            if key.CreateIndex < index:
                keys[key.KeyID] = key
    found = OldKeys(
        active=[key.KeyID for key in keys.values() if key.is_active],
        prepublished=[key.KeyID for key in keys.values() if key.is_prepublished],
        variables=[],
        empty_variables=[],
        unknown=[key.KeyID for key in keys.values() if not key.State],
    )
    for name, record in live.records("variables").items():
        fields = pick(record, dict.fromkeys(("KeyID", "Data")))
        if text_field(fields.get(b"KeyID")) not in keys:
            continue
        found.variables.append(key_text(name))
        if len(fields.get(b"Data") or b"") <= _MAX_EMPTY_SIZE:
            found.empty_variables.append(key_text(name))
    return found
