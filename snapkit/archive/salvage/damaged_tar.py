"""Finds the members of a damaged tar archive."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from snapkit.archive.format.targz import TarReader
from snapkit.archive.model import BLOCK, DEFAULT_LIMITS, META, STATE, STATE_HEADER, SUMS, Limits, parse_meta
from snapkit.errors import ArchiveError, LimitError

MAX_SEARCH = 1 << 20  # bytes to search for the next header after a damaged one


class MemberSpan(NamedTuple):
    """The location of a member in a tar."""

    offset: int
    size: int | None  # None if it is unknown


@dataclass(slots=True)
class DamagedTar:
    """The readable part of a tar."""

    data: memoryview
    members: dict[str, MemberSpan] = field(default_factory=dict)  # those that could be located
    error: int | None = None  # the offset of the first damaged header
    ended: bool = False  # whether the end of the tar was found

    def document(self, name: str) -> bytes:
        """Return the content of a small member. Empty if it is missing."""
        offset, size = self.members.get(name, MemberSpan(0, 0))
        return bytes(self.data[offset : offset + min(size or 0, DEFAULT_LIMITS.document)])

    def meta(self) -> dict[str, Any]:
        """Return the content of meta.json. Empty if it can't be read."""
        with suppress(ArchiveError):
            return parse_meta(self.document(META))
        return {}

    def digest_of_state(self) -> str | None:
        """Return the SHA-256 of the state from SHA256SUMS, in hex. None if it is missing."""
        digest = None
        for line in self.document(SUMS).decode("utf-8", "replace").splitlines():
            words = line.split()
            if words[1:2] == [STATE]:
                digest = words[0].lower()
        return digest


def read_tar(data: memoryview, limits: Limits) -> DamagedTar:
    """Locate the members of a tar that may be damaged anywhere or end early."""
    tar = DamagedTar(data)
    header = 0
    for _ in range(limits.members):
        header = _read_members(tar, header, limits)
        content = header + BLOCK
        if content > len(data):
            break
        if STATE in tar.members and not any(data[header:content]):
            tar.ended = True
            break
        if tar.error is None:
            tar.error = header
        # The header is damaged. The content after it shows which member it is.
        if STATE not in tar.members and bytes(data[content : content + 1]) == STATE_HEADER:
            size = tar.meta().get("Size")
            tar.members[STATE] = MemberSpan(content, size)
            if size is None:
                break
            header = _end_of_member(content, size)
            continue
        if META not in tar.members and bytes(data[content : content + 1]) == b"{":
            tar.members[META] = MemberSpan(content, bytes(data[content : content + MAX_SEARCH]).find(b"\n") + 1)
        header = _find_header(data, content)
    return tar


def _read_members(tar: DamagedTar, begin: int, limits: Limits) -> int:
    """Add the members whose headers are intact, starting at an offset. Return the offset of the header after them."""
    reader = TarReader(iter([tar.data[begin:]]), limits)
    next_header = begin
    with suppress(ArchiveError, LimitError):
        for name, size, content in reader.members():
            offset = begin + reader.offset
            tar.members.setdefault(name, MemberSpan(offset, size))
            next_header = _end_of_member(offset, size)
            deque(content, maxlen=0)  # skip it
    return next_header


def _end_of_member(content: int, size: int) -> int:
    """Return where a member ends with its padding."""
    return content + size + -size % BLOCK


def _find_header(data: memoryview, begin: int) -> int:
    """Return the offset of the next header that can be recognised, or the end of the data."""
    for header in range(begin, min(len(data), begin + MAX_SEARCH), BLOCK):
        if bytes(data[header + 257 : header + 262]) == b"ustar":
            return header
    return len(data)
