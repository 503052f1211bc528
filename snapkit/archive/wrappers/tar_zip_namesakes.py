"""Recognises the members of a bundle that are named like a snapshot or its files, but are something else."""

from __future__ import annotations

import re
from contextlib import suppress

from snapkit.archive.backup_name_patterns import shape_of
from snapkit.archive.format.targz import TarReader
from snapkit.archive.model import DEFAULT_LIMITS, META, STATE, SUMS
from snapkit.archive.wrappers.not_a_snapshot import describe_content, one_line
from snapkit.errors import ArchiveError, SnapshotError

_CHECKSUM_LINE = re.compile(rb"[0-9a-f]{64} [ *](?P<file>[^\r\n]+)\r?\n")
_JSON_KEY = re.compile(rb'"([^"]+)"\s*:')
_META_KEYS = (b"ID", b"Index", b"Term", b"Version")
_PACKING_SUFFIXES = re.compile(r"(\.(gz|xz|zst|bz2|age))+$", re.IGNORECASE)
_SNAPSHOT_NAME = re.compile(r"(?!.*(consul|vault)).*\.snap(shot)?", re.IGNORECASE)


def begins_with_namesake(tar: bytes) -> bool:
    """Whether a tar begins with a SHA256SUMS or a meta.json that a backup script wrote, and not Nomad."""
    name, start = _first_member(tar)
    if name == SUMS:
        line = _CHECKSUM_LINE.match(start)
        return line is not None and line["file"] not in (META.encode(), STATE.encode())
    if name == META:
        keys = set(_JSON_KEY.findall(start))
        return bool(keys) and keys.isdisjoint(_META_KEYS)
    return False


def _first_member(tar: bytes) -> tuple[str, bytes]:
    """Return the name of the first member, and the part of its content that `tar` has. Empty if it is damaged."""
    with suppress(SnapshotError):
        for name, _, content in TarReader(iter([tar]), DEFAULT_LIMITS).members():
            return name, bytes(next(content, b""))
    return "", b""


def is_another_run(path: str, backup: str) -> bool:
    """Whether only a date, a number or the compression tells a member's path from that of a backup."""
    if not re.search(r"\.snap|\.tgz|\.tar\.gz", backup, re.IGNORECASE):  # `5432.gz` can be a dump beside `4646.gz`
        return False
    return shape_of(_PACKING_SUFFIXES.sub("", path)) == shape_of(_PACKING_SUFFIXES.sub("", backup))


def failed_save_error(name: str, head: bytes) -> ArchiveError | None:
    """Return the error for a member that is named like Nomad's snapshot, but is empty or has an error message."""
    if not _SNAPSHOT_NAME.fullmatch(name) or (head and not one_line(head)):
        return None
    description, _ = describe_content(head)
    message = f"The member {name!r:.100} is not a Nomad snapshot ({description})."
    advice = "The save probably failed before the archive was packed. Check the backup script, and use another backup."
    return ArchiveError(message, "", advice, check="archive.not-a-snapshot")
