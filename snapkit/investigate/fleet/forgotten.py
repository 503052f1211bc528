"""Remembers where retired clusters had their backups, so that the check does not report their empty directories."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import msgspec

from snapkit._internal import formats
from snapkit._internal.files import atomic

FORGOTTEN = "forgotten.json"  # in the store


class _Document(msgspec.Struct):
    schema: str
    backups: list[str]  # the path of the last backup of each cluster


def forgotten_backups(store: Path) -> list[str]:
    """Return the path of the last backup of each cluster that was forgotten. Without a valid file, there are none."""
    path = store / FORGOTTEN
    try:
        document = msgspec.json.decode(path.read_bytes(), type=_Document)
    except (OSError, msgspec.DecodeError):
        return []
    formats.FORGOTTEN.require_known(formats.FORGOTTEN.number_of(document.schema) or 0, str(path))
    return document.backups


def record_forgotten(store: Path, backups: Iterable[str]) -> None:
    """Add the paths of some backups. The caller holds the store's write lock."""
    document = _Document(formats.FORGOTTEN.schema, sorted({*forgotten_backups(store), *backups}))
    with atomic(store / FORGOTTEN, overwrite=True) as file:
        file.write(msgspec.json.encode(document))
