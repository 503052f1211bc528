"""Masks secrets in output. With one key, equal secrets get equal masks. Each process has its own default key."""

from __future__ import annotations

import hmac
import secrets

from snapkit._internal.schema.codec import Mask
from snapkit.errors import SnapshotError

_PROCESS_KEY = secrets.token_bytes(32)


def masker(key: bytes | str | None = None) -> Mask:
    """Return a function that replaces a secret with `masked:<fingerprint>`."""
    if key is not None and not key:
        raise SnapshotError("The key for fingerprints is empty.", advice="Use a secret string or secret bytes.")
    if key is None:
        secret_key = _PROCESS_KEY
    else:
        secret_key = key.encode() if isinstance(key, str) else key

    def mask(secret: bytes) -> str:
        return f"masked:{hmac.digest(secret_key, secret, 'sha256').hex()[:12]}"

    return mask
