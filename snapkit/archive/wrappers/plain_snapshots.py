"""Reads the beginning of a snapshot that has no wrapper."""

from __future__ import annotations

from contextlib import suppress

from isal import isal_zlib

from snapkit.archive.format.targz import TarReader, read_first_meta
from snapkit.archive.io import age_encryption
from snapkit.archive.model import (
    BLOCK,
    CHUNK,
    DEFAULT_LIMITS,
    GZIP_MAGIC,
    GZIP_WBITS,
    META,
    STATE,
    STATE_HEADER,
    SUMS,
    created_milliseconds,
)
from snapkit.archive.wrappers.tar_zip_namesakes import begins_with_namesake
from snapkit.errors import SnapshotError

TAR_MAGIC = slice(257, 262)


def is_plain(head: bytes) -> bool:
    """Whether a snapshot has no wrapper, as far as its first bytes show.

    It can be encrypted, a bare state.bin, or a gzipped tar whose first member is one of Nomad's. A gzip file that is
    truncated or damaged within the first tar header is plain, too, so that its reader reports the damage.
    """
    if head[:2] != GZIP_MAGIC:
        return head[:1] == STATE_HEADER or age_encryption.is_encrypted(head)
    names = (META, STATE, SUMS)
    tar = inflated(head)
    if len(tar) < BLOCK:  # the header begins with the member's name, which may be truncated or missing
        return any(tar.startswith(name.encode()) or name.encode().startswith(tar) for name in names)
    try:
        first = next((name for name, *_ in TarReader(iter([tar]), DEFAULT_LIMITS).members()), "")
    except SnapshotError:  # the header is damaged
        return tar[TAR_MAGIC] == b"ustar"
    return first in names and not begins_with_namesake(tar)


def inflated(head: bytes) -> bytes:
    """Decompress the beginning of a gzip stream. Empty if it is damaged."""
    with suppress(isal_zlib.error):  # type: ignore[arg-type] # its stub says it is an instance
        return bytes(isal_zlib.decompressobj(wbits=GZIP_WBITS).decompress(head, CHUNK))
    return b""


def time_taken(archive: bytes) -> int:
    """Return when a snapshot was taken, in milliseconds since 1970. 0 if meta.json does not come first."""
    with suppress(SnapshotError):
        return created_milliseconds(read_first_meta(iter([archive])).get("ID", ""))
    return 0
