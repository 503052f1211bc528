"""Finds the secrets of ACL tokens in jobs, job files and variables, for triage and for the list of what to rotate."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress

from snapkit._internal.schema.codec import Buffer, decompress_payload, pick, text_field
from snapkit.errors import RecordError
from snapkit.snapshot.keyring import VariableReader
from snapkit.snapshot.search_patterns import PAYLOAD

#: The middle of a token's secret, which is a UUID. A search for a hyphen is faster than one for a digit.
_MIDDLE = re.compile(rb"-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-")
_HAS_PAYLOAD = re.compile(PAYLOAD)


class TokenSearch:
    """Searches for the secrets of some packed tokens."""

    def __init__(self, tokens: Iterable[Buffer], variables: VariableReader) -> None:
        self._variables = variables
        self._accessors: dict[bytes, str] = {}  # by secret
        for token in tokens:
            fields = pick(token, {"AccessorID": None, "SecretID": None})
            if isinstance(secret := fields.get(b"SecretID"), bytes):
                self._accessors[secret] = text_field(fields.get(b"AccessorID"))

    def accessors_in(self, table: str, record: Buffer) -> list[str] | None:
        """Return the accessor IDs of the tokens in a packed record. None for a variable that can't be decrypted."""
        if table != "variables":
            return self.accessors_in_text(bytes(record) + _payload_of(record))
        items = self._variables.items(record)
        if items is None:
            return None
        return self.accessors_in_text("\n".join([*items, *items.values()]).encode(errors="replace"))

    def accessors_in_text(self, text: bytes) -> list[str]:
        # A UUID has 8 digits before its middle, and 12 after it.
        uuids = (text[match.start() - 8 : match.end() + 12] for match in _MIDDLE.finditer(text))
        return sorted({self._accessors[secret] for secret in uuids if secret in self._accessors})


def _payload_of(job: Buffer) -> bytes:
    """Return the decompressed payload of a dispatched job, or nothing."""
    with suppress(RecordError):
        if _HAS_PAYLOAD.search(job) and isinstance(payload := pick(job, {"Payload": None}).get(b"Payload"), bytes):
            return decompress_payload(payload) or b""
    return b""
