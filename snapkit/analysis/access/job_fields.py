"""Collects the fields of jobs that may have a secret, across all their versions."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from hashlib import sha256
from typing import Any

import msgspec

from snapkit._internal.display.text import key_text
from snapkit._internal.schema.codec import MSGSPEC_ERRORS, Buffer, split_map, to_json, unpack
from snapkit._internal.schema.credentials import mask_credentials, names_credential
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.access.token_search import TokenSearch
from snapkit.analysis.records.packed import Key, json_of
from snapkit.errors import RecordError, SnapshotError

#: Fields in which the same version of a job differs between snapshots and tables. None of them is secret.
_STATUS = ("Status", "Stable", "ModifyIndex")
#: An action of a template, or an interpolation. Its value is not in the job.
_REFERENCE = re.compile(r"\{\{[^{}]*\}\}|\$\{[^{}]*\}")
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "none")
_MASKED = "masked:"


class JobFields:
    """The fields of the added versions, by the key of their job. A child job has the key of its parent.

    Attributes:
        masked: The fields that snapkit masks.
        probable: Those of them whose name or value looks like a credential, or that have the secret of a token.
    """

    def __init__(self, search: TokenSearch) -> None:
        self.masked: dict[Key, set[str]] = defaultdict(set)
        self.probable: dict[Key, set[str]] = defaultdict(set)
        self._search = search
        self._seen: set[bytes] = set()  # digests of records
        self._is_secret = cache(self._looks_secret)  # Versions of a job share most of their fields.

    def add(self, key: Key, record: Buffer) -> Key | None:
        """Add a packed version of a job, and return the key under which it is listed. None if it was added before."""
        if not self._is_new(sha256(record).digest()) or not self._is_new(_content_digest(record)):
            return None
        masked = masked_fields("jobs", key, record)
        job = json_of("jobs", bytes(record))
        key = (key[0], str(job.get("ParentID") or key[1]))
        self.masked[key] |= masked
        texts = ((field, text) for field, text in text_fields(job) if field in masked)
        self.probable[key].update(field for field, text in texts if self._is_secret(field, text))
        return key

    def _is_new(self, digest: bytes) -> bool:
        if digest in self._seen:
            return False
        self._seen.add(digest)
        return True

    def _looks_secret(self, field: str, text: str) -> bool:
        if field == "Payload":  # compressed, and so it always looks random
            return False
        if self._search.accessors_in_text(text.encode(errors="replace")):
            return True
        literal = _REFERENCE.sub(" ", text)
        if names_credential(field):
            return literal.strip().lower() not in _SWITCHES
        return mask_credentials(literal, _constant_mask, free_text=True) != literal


def masked_fields(table: str, key: Key, record: Buffer) -> set[str]:
    """Return the names of the fields of a packed record that snapkit masks."""
    try:
        masked = to_json(unpack(record), BY_TABLE[table].type, _constant_mask)
    except RecordError as error:
        raise error.at(f"{table} {key_text(key)}") from error
    return {field for field, text in text_fields(masked) if _MASKED in text}


def _constant_mask(_secret: bytes) -> str:
    return f"<{_MASKED}00000000>"


def _content_digest(job: Buffer) -> bytes:
    """Return a digest of a job that ignores its status, and the order of maps, which differs in each snapshot."""
    try:
        fields = dict(split_map(job))
        payload = bytes(fields.pop("Payload", b""))  # It is not UTF-8, so the decoder would reject it.
        content = {name: msgspec.msgpack.decode(value) for name, value in fields.items() if name not in _STATUS}
        canonical = msgspec.msgpack.encode([content, payload], order="deterministic")
    except (*MSGSPEC_ERRORS, SnapshotError, TypeError):
        canonical = bytes(job)
    return sha256(b"content" + canonical).digest()


def text_fields(record: Any) -> Iterator[tuple[str, str]]:
    """Yield each string that is not empty with the last two names on its path, such as `Env.DB_PASSWORD`.

    A list of strings counts as one, because an option and its value are separate arguments.
    """
    pending = [("", "", record)]
    while pending:
        parent, name, value = pending.pop()
        if isinstance(value, list) and all(isinstance(item, str) for item in value):
            value = " ".join(value)
        if isinstance(value, str):
            yield f"{parent}.{name}".lstrip("."), value
        elif isinstance(value, dict):
            pending += [(name, str(key), item) for key, item in value.items() if item]
        elif isinstance(value, list):
            pending += [(parent, name, item) for item in value if item]
