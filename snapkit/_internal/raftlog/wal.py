"""Reads the files (segments) of hashicorp/raft-wal, even while a server writes to them.

A segment is a sequence of frames. A commit frame has the checksum of the frames before it. Entries that no commit frame
follows are not part of the log.

Source: hashicorp/raft-wal: segment/format.go, codec.go, types/segment.go, metadb/metadb.go.
"""

from __future__ import annotations

import json
import os
import re
import struct
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

import fastcrc

from snapkit._internal.files import open_regular, path_exists, read_errors
from snapkit._internal.opaque import hides_fields
from snapkit._internal.raftlog.boltdb import BoltFile, read_bucket, read_consistently
from snapkit.errors import ArchiveError

METADATA = "wal-meta.db"
MAGIC, VERSION, CODEC = 0x58EB6B0D, 0, 1
ENTRY, INDEX, COMMIT = 1, 2, 3
MAX_FRAME = 64 << 20  # bytes; the limit of raft-wal

_HEADER = struct.Struct("<I3sBQQQ")  # magic, reserved, version, base index, segment ID, codec
_FRAME = struct.Struct("<B3sI")  # type, reserved, length or checksum
_COMMIT_MARK = bytes([COMMIT, 0, 0, 0])
_SEARCH_CHUNK = 16 << 10  # bytes at a time; a multiple of the frames' alignment


class Segment(NamedTuple):
    """A file of the log."""

    path: Path  # the file
    base: int  # the index of the first entry in the file
    id: int  # the segment's number. Entries in a segment with a higher number replace those in earlier ones
    first: int = 0  # the first valid index. Earlier entries are deleted
    last: int | None = None  # the last valid index. Later entries are deleted. None if there is no limit


def segments(folder: Path) -> list[Segment]:
    """Return the segments that wal-meta.db lists, ordered by ID. Without that file, return all in the directory."""
    if not path_exists(folder / METADATA):
        return unlisted(folder, ())
    pairs = dict(read_bucket(folder / METADATA, b"wal-meta"))
    try:
        listed = [_parse_segment(folder, item) for item in json.loads(bytes(pairs[b"m"]))["Segments"] or ()]
    except (KeyError, TypeError, ValueError, OverflowError, RecursionError) as error:
        message = "The list of segments can't be read."
        raise ArchiveError(message, str(folder / METADATA), "`snapkit rebuild` does not need it.") from error
    return sorted(listed, key=lambda segment: segment.id)


def metadata_damage(folder: Path) -> str:
    """Describe damage in wal-meta.db, apart from the list of segments. Return "" if there is none."""

    def check(file: BoltFile) -> str:
        return "A meta page or the freelist is damaged." if len(file.metas) == 1 or file.free is None else ""

    if not path_exists(folder / METADATA):
        return "The file is missing. Without it, Nomad deletes all segments."
    return read_consistently(folder / METADATA, check)


def _parse_segment(folder: Path, item: Mapping[str, Any]) -> Segment:
    """Return a segment from the list, such as `{"BaseIndex": 1, "ID": 1, "MinIndex": 1, "MaxIndex": 0}`."""
    base, number, first, last = (int(item[name]) for name in ("BaseIndex", "ID", "MinIndex", "MaxIndex"))
    return Segment(folder / f"{base:020d}-{number:016x}.wal", base, number, first, last or None)


def unlisted(folder: Path, listed: Collection[Segment]) -> list[Segment]:
    """Return the segment files that are not in `listed`, ordered by ID. A server leaves them after deletions."""
    listed_names = {segment.path.name for segment in listed}
    names = {path: re.fullmatch(r"(\d+)-([0-9a-f]+)", path.stem) for path in folder.glob("*.wal")}
    on_disk = [Segment(path, int(name[1]), int(name[2], 16)) for path, name in names.items() if name]
    return sorted((each for each in on_disk if each.path.name not in listed_names), key=lambda segment: segment.id)


@hides_fields
class SegmentContent(NamedTuple):
    """The entries of a segment whose checksums are valid."""

    entries: list[bytes]  # in the order in which they were written, including deleted ones
    damage: str = ""  # a description of the damage; empty if everything was read
    is_end_lost: bool = False  # whether there is damage after the last of the entries


def read_segment(segment: Segment) -> SegmentContent:
    """Read the committed entries of a segment."""
    with read_errors(segment.path), open_regular(segment.path) as file:
        header = file.read(_HEADER.size)
        expected = MAGIC, bytes(3), VERSION, segment.base, segment.id, CODEC
        # The header of a new segment is empty until its first commit.
        is_expected = len(header) == _HEADER.size and (not any(header) or _HEADER.unpack(header) == expected)
        content = _committed_entries(file, fastcrc.crc32.iscsi(header), segment.path)
    if not is_expected and not (content.damage and content.entries):  # otherwise only its beginning is damaged
        advice = "Update snapkit if this server is newer."
        raise ArchiveError("This is not a segment of a Raft log.", str(segment.path), advice)
    return content


def _committed_entries(file: BinaryIO, checksum: int, path: Path) -> SegmentContent:
    """Read the frames after the header, whose checksum is part of the first one. After damage, continue at a commit."""
    entries: list[bytes] = []
    pending: list[bytes] = []  # the entries since the last commit
    damage, is_end_lost = "", False
    start = file.tell()  # of the frames since the last commit
    budget = 8 * os.fstat(file.fileno()).st_size  # in a hostile file, each attempt can read to the end
    while budget > 0:
        head = file.read(_FRAME.size)
        type_, _, length = _FRAME.unpack(head) if len(head) == _FRAME.size else (0, b"", 0)
        if type_ in (ENTRY, INDEX) and length <= MAX_FRAME:
            data = file.read(length + -length % _FRAME.size)  # with its padding
            checksum = fastcrc.crc32.iscsi(data, fastcrc.crc32.iscsi(head, checksum))
            if type_ == ENTRY:
                pending.append(data[:length])
            continue
        budget -= file.tell() - start
        if type_ == COMMIT and length == checksum:  # in a commit frame, this field holds the checksum
            entries += pending
            is_end_lost = is_end_lost and not pending
        else:
            is_truncated = len(head) < _FRAME.size and bool(head or pending)
            is_resumed = _seek_after_commit(file, start)
            if is_resumed or pending or any(head):  # otherwise these are the zeros that fill a new segment
                problem = f"Some entries near byte {start:,} are damaged."
                if is_truncated and not is_resumed:
                    problem = "The file ends in the middle of an entry."
                damage, is_end_lost = damage or f"{path}: {problem}", True
            if not is_resumed:
                break
        pending, checksum, start = [], 0, file.tell()
    return SegmentContent(entries, damage, is_end_lost or budget <= 0)


def _seek_after_commit(file: BinaryIO, start: int) -> bool:
    """Seek past the next bytes that look like a commit frame. Return False if there are none."""
    file.seek(start)
    while chunk := file.read(_SEARCH_CHUNK):
        at = chunk.find(_COMMIT_MARK) if COMMIT in chunk else -1  # The search for the mark is slow among zeros.
        while at >= 0 and at % _FRAME.size:
            at = chunk.find(_COMMIT_MARK, at + 1)
        if at >= 0:
            file.seek(start + at + _FRAME.size)
            return True
        start += len(chunk)
    return False
