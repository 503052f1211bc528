"""Reads encrypted root keys from the records of a snapshot, and from the files of a keystore directory.

A root key has two parts: the data key encrypts variables, and the signing key signs identities. A provider encrypted
("wrapped") both with a key encryption key. Any deviation from Nomad's format is rejected, because nothing else
shows that a file was altered.

Source: Nomad's nomad/encrypter.go and nomad/structs/keyring.go.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any, Literal, TypeAlias

import msgspec

from snapkit._internal import text_files
from snapkit._internal.files import read_errors
from snapkit._internal.opaque import Opaque, hides_fields
from snapkit._internal.schema.codec import MSGSPEC_ERRORS
from snapkit.errors import SnapshotError

AEAD = "aead"  # the provider that stores the key encryption key together with the root key
SUFFIX = ".nks.json"  # of the files in a keystore directory
IN_STATE = "the state"  # the location of keys that are in the snapshot
#: Whether a root key can be decrypted (`here`), needs a KMS (`external`), is `damaged` or `missing`.
Material: TypeAlias = Literal["here", "external", "damaged", "missing"]


class KeyringError(SnapshotError):
    """A variable or a root key can't be decrypted."""

    material: Material = "damaged"  # what `Keyring.material()` returns for such a key


class WrongKeyError(KeyringError):
    """A root key can't be decrypted with the key that is stored with it, or two copies of it differ."""


class AlteredError(KeyringError):
    """A variable or a part of a root key was altered: authentication fails with the correct key."""


@dataclass(frozen=True, slots=True)
class WrappedKey:
    """A root key that one provider has encrypted."""

    key_id: str  # the ID of the root key
    provider: str  # `aead`, or the name of an external KMS
    provider_id: str  # the provider's name in the servers' configuration
    wrapped: bytes = field(repr=False)  # the encrypted data key
    wrapped_rsa: bytes = field(repr=False)  # the encrypted signing key. Empty before Nomad 1.7
    kek_name: str  # the name of the key encryption key
    kek: bytes = field(repr=False)  # the key encryption key, which decrypts both. Empty if only a KMS has it
    place: str  # the file, relative to the keystore directory, or `IN_STATE`
    state: str = ""  # the state of the root key, such as `active`. Empty for a key in the snapshot, whose record has it
    created: int = 0  # the creation time in Unix nanoseconds. 0 for a key in the snapshot

    def __post_init__(self) -> None:
        for name in ("wrapped", "wrapped_rsa", "kek"):
            object.__setattr__(self, name, Opaque(getattr(self, name)))

    def data_key(self) -> bytes:
        """Decrypt the data key. Check the signing key too, because an altered one shows that the copy is bad."""
        place = f"root key {self.key_id}, in {self.place}"
        parts = {"data key": self.wrapped}
        if self.wrapped_rsa:
            parts["signing key"] = self.wrapped_rsa
        decrypted = {name: decrypt(self.kek, part) for name, part in parts.items()}
        if not any(decrypted.values()):
            advice = "One of them was altered or is from another cluster. Use another copy."
            raise WrongKeyError("The key stored with it does not decrypt it.", place, advice)
        for name, part in decrypted.items():
            if part is None:
                raise AlteredError(f"The {name} was altered.", place, "Use another copy.")
        return bytes(decrypted["data key"] or b"")


def needed_kms(copies: Iterable[WrappedKey]) -> frozenset[str]:
    """Return the providers that wrap the copies of one root key. Empty if a copy needs no KMS."""
    providers = frozenset(copy.provider for copy in copies)
    return frozenset() if AEAD in providers else providers


NONCE = 12  # bytes before an AES-GCM ciphertext


def decrypt(key: bytes, data: bytes, associated: bytes | None = None) -> bytes | None:
    """Decrypt AES-256-GCM with the nonce in front. None: the key is wrong, or the data was altered.

    `associated` is the additional authenticated data: the ID of the root key for a variable.
    """
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    try:
        return AESGCM(key).decrypt(data[:NONCE], data[NONCE:], associated)
    except (InvalidTag, ValueError):  # ValueError: the key or the nonce has the wrong length
        return None


# -- strict parsing


@hides_fields
class _Blob(msgspec.Struct, forbid_unknown_fields=True):
    """An encrypted part of a root key, as the library go-kms-wrapping writes it (BlobInfo)."""

    ciphertext: str | None = None
    key_info: dict[str, Any] | None = None  # its `key_id` is the name of the key that encrypted the part
    client_data: Any = None
    hmac: Any = None
    iv: Any = None
    plaintext: Any = None
    value_path: Any = None
    wrapped: Any = None


class _Meta(msgspec.Struct):
    KeyID: str
    Algorithm: Literal["aes256-gcm"]  # the only one that Nomad has
    State: Literal["active", "inactive", "rekeying", "prepublished", "deprecated"]
    CreateTime: Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class _KeystoreFile(msgspec.Struct, forbid_unknown_fields=True):
    """The content of a file in a keystore directory. Nomad 1.8.2 and older write `DEK` and `RSAKey`."""

    Meta: _Meta
    Provider: str | None = None
    ProviderID: str | None = None
    WrappedDEK: _Blob | None = None
    WrappedRSAKey: _Blob | None = None
    DEK: str | None = None
    RSAKey: str | None = None
    KEK: str | None = None


class _RecordedKey(msgspec.Struct):
    """An item of the field WrappedKeys of a record."""

    Provider: str
    ProviderID: str
    WrappedDataEncryptionKey: _Blob | None = None
    WrappedRSAKey: _Blob | None = None
    KeyEncryptionKey: str | None = None


def keys_in_record(record: Mapping[str, Any]) -> list[WrappedKey]:
    """Return the copies of a root key in a snapshot of Nomad 1.9 or newer. After an upgrade, some records have none."""
    key_id = str(record.get("KeyID"))
    place = f"root key {key_id}"
    try:
        copies = msgspec.convert(record.get("WrappedKeys") or [], list[_RecordedKey])
    except msgspec.ValidationError as error:
        raise KeyringError("The key is not in Nomad's format.", place, "Use another copy.") from error
    keys = []
    for copy in copies:
        provider = copy.Provider or AEAD
        parts = _read_blobs(copy.WrappedDataEncryptionKey, copy.WrappedRSAKey, key_id, provider, place)
        kek = _decode_base64(copy.KeyEncryptionKey, place)
        keys.append(WrappedKey(key_id, provider, copy.ProviderID, *parts, kek, IN_STATE))
    return [key for key in keys if key.wrapped]


def key_in_file(file: Path) -> WrappedKey:
    """Return the root key in a file of a keystore directory."""
    place, key_id = str(file), file.name.partition(".")[0]
    with read_errors(file):
        content = file.read_bytes()
    try:
        parsed = msgspec.json.decode(text_files.decode(content), type=_KeystoreFile)
    except (*MSGSPEC_ERRORS, ValueError) as error:
        raise _invalid_file(place, str(error)) from error
    # Since 1.8.3, the file name contains the provider's name, and `Provider` may be its name in the configuration.
    provider_id = parsed.ProviderID or parsed.Provider or AEAD
    if file.name not in (key_id + SUFFIX, f"{key_id}.{provider_id}{SUFFIX}"):
        raise _invalid_file(place, f"it belongs to provider {provider_id!r:.40}")
    provider = provider_id.partition(".")[0]  # `awskms` for `awskms.main`
    wrapped, wrapped_rsa, kek_name = _read_blobs(parsed.WrappedDEK, parsed.WrappedRSAKey, key_id, provider, place)
    wrapped = wrapped or _decode_base64(parsed.DEK, place)
    wrapped_rsa = wrapped_rsa or _decode_base64(parsed.RSAKey, place)
    if not wrapped or parsed.Meta.KeyID != key_id:
        raise _invalid_file(place, f"it does not have the root key {key_id:.60}")
    kek, meta = _decode_base64(parsed.KEK, place), parsed.Meta
    return WrappedKey(
        key_id, provider, provider_id, wrapped, wrapped_rsa, kek_name, kek, file.name, meta.State, meta.CreateTime
    )


def intact_key_in_file(file: Path) -> WrappedKey:
    """Return the root key in a file, or raise KeyringError if it can't be decrypted. One that needs a KMS passes."""
    key = key_in_file(file)
    if key.provider == AEAD:
        key.data_key()
    return key


def key_files(keystore: Path) -> list[Path]:
    """Return the key files in a directory and its subdirectories, which may hold the keystores of several servers."""
    return sorted(keystore.rglob(f"*{SUFFIX}"))


def _invalid_file(place: str, reason: str) -> KeyringError:
    advice = "Keep this file until you have an intact copy: it may be the only one of a key."
    return KeyringError(f"This is not a Nomad keyring file ({reason}).", place, advice)


def _read_blobs(
    data_key: _Blob | None, signing_key: _Blob | None, key_id: str, provider: str, place: str
) -> tuple[bytes, bytes, str]:
    """Return both parts of a root key, still encrypted, and the name of the key that encrypted them."""
    parts = [data_key or _Blob(), signing_key or _Blob()]
    names = {str((part.key_info or {}).get("key_id") or "") for part in parts}
    if provider == AEAD and not names <= {"", key_id}:  # the key encryption key has the ID of its root key
        raise WrongKeyError("The stored key belongs to another root key.", place, "It was altered. Use another copy.")
    return _decode_base64(parts[0].ciphertext, place), _decode_base64(parts[1].ciphertext, place), max(names)


def _decode_base64(text: str | None, place: str) -> bytes:
    try:
        data = base64.b64decode(text or "", validate=True)
    except ValueError as error:
        raise KeyringError("The value is not base64.", place, "Use another copy.") from error
    if base64.b64encode(data) != (text or "").encode():  # the unused bits of the last character are set
        raise KeyringError("The value was altered: its base64 is not canonical.", place, "Use another copy.")
    return data
