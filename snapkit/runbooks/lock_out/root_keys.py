"""Finds the root keys from before a lock-out that Nomad still uses, or will use. It only reads.

A rotation leaves a prepublished key alone, and Nomad activates that key later. A backup has it from Nomad 1.9 on.
Source: UpsertRootKey in nomad/state, and rootKeyRotate and variablesRekey in nomad/core_sched.go.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from snapkit._internal.display.text import key_text
from snapkit._internal.schema.codec import pick, text_field
from snapkit.client.client import Client
from snapkit.snapshot import Snapshot

#: The nonce and the tag of AES-GCM have 28 bytes, and a variable without items is `null` or `{}`.
_MAX_EMPTY_SIZE = 28 + len("null")


class OldKeys(NamedTuple):
    """The uses of the root keys from before a lock-out."""

    active: list[str]  # the IDs of keys
    prepublished: list[str]
    variables: list[str]  # the names of those that an old key encrypts
    empty_variables: list[str]  # those of them without items, such as locks. Nomad stops re-encrypting at the first

    @property
    def will_encrypt(self) -> bool:
        """Whether an old key encrypts new secrets, now or later."""
        return bool(self.active or self.prepublished)


def live_keys(client: Client) -> list[dict[str, Any]]:
    """Return the metadata of the root keys. Nomad has no keyring before 1.4."""
    response = client.find("/v1/operator/keyring/keys")
    return list(response.value or ()) if response else []


def prepublished_keys(client: Client) -> list[str]:
    return [key["KeyID"] for key in live_keys(client) if key["State"] == "prepublished"]


def is_reencrypting(client: Client) -> bool:
    return any(key["State"] == "rekeying" for key in live_keys(client))


def old_keys(live: Snapshot, index: int) -> OldKeys:
    """Return the uses of the keys that were created before a Raft index."""
    states = {}
    for table in ("root_key_meta", "root_keys"):  # Nomad 1.9 replaced the first by the second.
        for key in live.objects(table, dict.fromkeys(("KeyID", "State", "CreateIndex"))):
            if (key.get("CreateIndex") or 0) < index:
                states[key.get("KeyID")] = key.get("State")
    found = OldKeys([], [], [], [])
    found.active.extend(str(key_id) for key_id, state in states.items() if state == "active")
    found.prepublished.extend(str(key_id) for key_id, state in states.items() if state == "prepublished")
    for name, record in live.records("variables").items():
        fields = pick(record, dict.fromkeys(("KeyID", "Data")))
        if text_field(fields.get(b"KeyID")) not in states:
            continue
        found.variables.append(key_text(name))
        if len(fields.get(b"Data") or b"") <= _MAX_EMPTY_SIZE:
            found.empty_variables.append(key_text(name))
    return found
