"""Replaces the content of variables with dummy items, and root keys with new keys that decrypt them."""

from __future__ import annotations

import json
from base64 import b64encode
from typing import Any

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from snapkit._internal.schema.codec import Buffer, from_json, pack, text, unpack
from snapkit._internal.schema.types import Type
from snapkit.errors import RecordError
from snapkit.investigate.redact.pseudonym_alphabet import TABLES
from snapkit.investigate.redact.values import ValueRedactor
from snapkit.snapshot.keyring import VariableReader
from snapkit.snapshot.wrapped_root_keys import AEAD, NONCE

_TAG = 16  # bytes of AES-GCM's tag


class EncryptedRecordRedactor:
    """Redacts packed variables and root keys. `variables` decrypts the variables of the snapshot."""

    def __init__(self, values: ValueRedactor, variables: VariableReader) -> None:
        self._values = values
        self._names = values.names
        self._variables = variables

    def variable(self, packed: Buffer) -> bytes:
        """Redact a variable."""
        record, redacted = self._redact_other_fields(packed, "VariableEncrypted")
        data = record.get(b"Data")
        if data and isinstance(data, bytes):
            redacted[b"Data"] = self._encrypt_dummy_items(self._variables.items(packed), redacted.get(b"KeyID"), data)
            self._values.counts["VariableEncrypted.Data"] += 1
        elif data:  # it has the wrong type
            redacted[b"Data"] = None
        return pack(redacted)

    def root_key(self, packed: Buffer) -> bytes:
        """Redact a root key.

        The result has a new AEAD key and no RSA key, so a server signs workload identities with EdDSA.
        """
        record, redacted = self._redact_other_fields(packed, "RootKey")
        wrapped, key_id = record.get(b"WrappedKeys"), redacted.get(b"KeyID")
        if not isinstance(wrapped, list) or not isinstance(key_id, bytes):
            redacted[b"WrappedKeys"] = None
        elif any(isinstance(item, dict) and item.get(b"WrappedDataEncryptionKey") for item in wrapped):
            redacted[b"WrappedKeys"] = [self._wrapped_key(key_id)]
            self._values.counts["RootKey.WrappedKeys"] += len(wrapped)
        else:
            redacted[b"WrappedKeys"] = []
        return pack(redacted)

    def _redact_other_fields(self, packed: Buffer, struct: str) -> tuple[dict[bytes, Any], dict[Any, Any]]:
        """Return an unpacked record, and a copy of it in which only the encrypted field is not redacted yet."""
        record = unpack(packed)
        if not isinstance(record, dict):
            raise RecordError("The record is not a map.")
        return record, self._values.value(record, Type("struct", struct=struct), "keep", struct)

    def _encrypt_dummy_items(self, items: dict[str, str] | None, key_id: Any, data: bytes) -> bytes:
        """Return dummy items, encrypted with the new key, in as many bytes as the original."""
        size = len(data) - NONCE - _TAG
        if size < len("{}") or not isinstance(key_id, bytes):
            return self._names.derive_bytes("data", data, len(data))
        nonce = self._names.derive_bytes("nonce", data, NONCE)
        ciphertext = AESGCM(self._new_key(key_id, "dek")).encrypt(
            nonce, self._dummy_items_json(items, data, size), key_id
        )
        return nonce + ciphertext

    def _dummy_items_json(self, items: dict[str, str] | None, data: bytes, size: int) -> bytes:
        """Return JSON with dummy items in `size` bytes.

        They have the names of the original items, and values of the same length. `items`: None if they are unknown.
        """
        if items is not None:
            dummy = {self._names.rename(name): self._names.secret_text(value) for name, value in items.items()}
            plaintext = json.dumps(dummy, ensure_ascii=False, separators=(",", ":")).encode()
            if len(plaintext) <= size:
                return plaintext.ljust(size)  # JSON can end with spaces
        empty = b'{"value":""}'
        if size < len(empty):
            return b"{}".ljust(size)
        filler = self._names.derive_bytes("value", data, size - len(empty)).translate(TABLES["lower"])
        return empty.replace(b'""', b'"' + filler + b'"')

    def _new_key(self, key_id: bytes, purpose: str) -> bytes:
        """Return a new key that replaces a root key: "dek" encrypts data, and "kek" encrypts the "dek"."""
        return self._names.derive_letters(purpose, key_id, 32, "hex")

    def _wrapped_key(self, key_id: bytes) -> Any:
        """Return a new data key, encrypted with a new key encryption key, as Nomad stores it."""
        kek, nonce = self._new_key(key_id, "kek"), self._names.derive_bytes("kek nonce", key_id, NONCE)
        ciphertext = nonce + AESGCM(kek).encrypt(nonce, self._new_key(key_id, "dek"), None)
        blob = {"ciphertext": b64encode(ciphertext).decode(), "key_info": {"key_id": text(key_id)}}
        key = {
            "Provider": AEAD,
            "ProviderID": AEAD,
            "WrappedDataEncryptionKey": blob,
            "WrappedRSAKey": {},
            "KeyEncryptionKey": b64encode(kek).decode(),
        }
        return from_json(key, Type("struct", struct="WrappedKey"))
