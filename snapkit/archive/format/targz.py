"""Reads the gzip layer and the tar layer of an archive as Go does, and writes tar headers as Go does.

Python's own modules accept different files than Go's, and do not report where a file is damaged.
"""

from __future__ import annotations

import tarfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from isal import isal_zlib

from snapkit.archive.model import (
    BLOCK,
    CHUNK,
    DEFAULT_LIMITS,
    GZIP_MAGIC,
    GZIP_WBITS,
    MAX_BUNDLE_MEMBERS,
    META,
    READING,
    Limits,
    check_ratio,
    parse_meta,
)
from snapkit.errors import ArchiveError, LimitError

MAX_EXTENSION_BYTES = 1 << 20  # bytes of extension headers; Go rejects longer ones


class TarReader:
    """Reads a tar stream. Each header is checked, so that a damaged one is not mistaken for the end.

    `warn` is called for each deviation from Nomad's format, with the fields of an `ArchiveWarning`.
    `is_bundle`: the tar is not a snapshot's own, so it may have many members.
    """

    def __init__(
        self,
        chunks: Iterator[bytes | memoryview],
        limits: Limits,
        warn: Callable[..., None] | None = None,
        *,
        is_bundle: bool = False,
    ) -> None:
        self._chunks = chunks
        self._limits = limits
        self._warn = warn
        self._max_members = limits.members
        self._max_extended = min(MAX_EXTENSION_BYTES, limits.document)
        if is_bundle:
            self._max_members = max(limits.members, MAX_BUNDLE_MEMBERS)
            self._max_extended = limits.document  # in the PAX format, each member has an extension header
        self._chunk = memoryview(b"")
        self._extended = 0  # bytes of extension headers
        self.offset = 0  # bytes that were read
        self.is_link = False  # whether the current member is a symbolic or a hard link

    def members(self) -> Iterator[tuple[str, int, Iterator[memoryview]]]:
        """Yield the name, size and content of each member. Read the content before advancing to the next member."""
        count = 0
        extension: dict[bytes, str] = {}
        while True:
            start = self.offset
            with nomad_error_prefix(f"{READING}failed reading snapshot"):
                block = self._read_exactly(BLOCK)
            if not block.strip(b"\0"):
                self._check_end(block, start)
                return
            header = self._parse_header(block, start)
            self._warn_of_differences(header, block, start)
            if header.type in (tarfile.XHDTYPE, tarfile.GNUTYPE_LONGNAME, tarfile.GNUTYPE_LONGLINK):
                extension |= self._read_extension_header(header, start)
                continue
            name, size = extension.get(b"path", header.name), header.size
            if b"size" in extension:
                digits = extension[b"size"]
                if not (digits.isascii() and digits.isdigit() and len(digits) < 20):
                    raise _damaged_header(f"A PAX header gives a size of {digits!r:.40}.", start)
                size = int(digits)
            extension = {}
            count += 1
            if count > self._max_members:
                message = f"The archive has more than {self._max_members:,} members."
                raise LimitError(message, f"tar byte {start:,}", "Unpack it, and use the snapshot in it.")
            if len(name) > self._limits.name:
                raise LimitError(f"The archive has a member with a name of {len(name):,} bytes.", f"tar byte {start:,}")
            self.is_link = header.issym() or header.islnk()
            yield name, size, self._content(name, size)
            self._read_exactly(-size % BLOCK)  # the padding

    def _check_end(self, block: bytes, start: int) -> None:
        """Check that nothing follows: two zero blocks end a tar, but Go also accepts the end of the stream."""
        second = b""
        if len(block) == BLOCK:
            second = self._read_exactly(BLOCK)
        if len(second) < BLOCK and self._warn is not None:
            self._warn("archive.tar-end", f"tar byte {start:,}", "the tar does not end with two zero blocks")
        if second.strip(b"\0"):
            raise _damaged_header("There is an empty block between tar headers.", start)

    def _warn_of_differences(self, header: tarfile.TarInfo, block: bytes, start: int) -> None:
        """Warn if a header differs from Nomad's."""
        if self._warn is None:
            return
        place = f"tar byte {start:,}"
        if header.type not in (tarfile.REGTYPE, tarfile.AREGTYPE, tarfile.XHDTYPE, tarfile.XGLTYPE):
            refused = header.type != tarfile.CONTTYPE  # Go treats this type as a regular file
            self._warn("archive.member-type", place, f"{header.name!r:.60} is not a regular file", refused=refused)
        elif block != go_header(header.name, header.size, int(header.mtime)):
            self._warn("archive.tar-format", place, "the tar header differs from Nomad's")

    def _parse_header(self, block: bytes, start: int) -> tarfile.TarInfo:
        try:
            header = tarfile.TarInfo.frombuf(block, "utf-8", "replace")
        except tarfile.HeaderError as error:
            nomad = f"{READING}failed reading snapshot: archive/tar: invalid tar header"
            raise _damaged_header(f"The tar header is damaged ({error}).", start, nomad) from error
        if header.size < 0:
            raise _damaged_header("A tar member has a negative size.", start)
        return header

    def _read_extension_header(self, header: tarfile.TarInfo, start: int) -> dict[bytes, str]:
        """Return the path and size that a PAX or GNU extension header sets for the next member."""
        self._extended += BLOCK + header.size
        if self._extended > self._max_extended:
            message = f"The archive has {self._extended:,} bytes of tar extension headers."
            raise LimitError(message, f"tar byte {start:,}")
        data = b"".join(self._content("a tar extension header", header.size))
        self._read_exactly(-header.size % BLOCK)
        if header.type == tarfile.GNUTYPE_LONGNAME:
            return {b"path": data.rstrip(b"\0").decode("utf-8", "replace")}
        if header.type != tarfile.XHDTYPE:
            return {}
        records = {}
        at = 0
        # A record of a PAX header is `14 size=12345` and a line feed. Its length, here 14, counts all of its bytes.
        while at < len(data):
            length, _, _ = data[at : at + 20].partition(b" ")
            if not length.isdigit() or not 0 < int(length) <= len(data) - at:
                raise _damaged_header("A PAX header is damaged.", start)
            key, _, value = data[at + len(length) + 1 : at + int(length) - 1].partition(b"=")
            if key in (b"path", b"size"):
                records[key] = value.decode("utf-8", "replace")
            at += int(length)
        return records

    def _content(self, name: str, size: int) -> Iterator[memoryview]:
        remaining = size
        while remaining:
            with nomad_error_prefix(f"{READING}failed to read or write snapshot data"):
                chunk = self._read(remaining)
            if not chunk:
                message = f"The tar archive ends inside {name}, {remaining:,} bytes early."
                advice = "The archive is truncated. Fetch it again."
                nomad = f"{READING}failed to read or write snapshot data: unexpected EOF"
                raise ArchiveError(message, f"tar byte {self.offset:,}", advice, nomad, "archive.truncated")
            remaining -= len(chunk)
            yield chunk

    def read_rest(self) -> tuple[int, bytes]:
        """Return the number of bytes after the end of the tar, and the first of them."""
        head = self._read_exactly(BLOCK)
        count = len(head)
        while chunk := self._read(CHUNK):
            count += len(chunk)
        return count, head

    def _read(self, max_size: int) -> memoryview:
        """Return the next bytes, at most `max_size`. Empty at the end."""
        if not self._chunk:
            self._chunk = memoryview(next(self._chunks, b""))
        chunk, self._chunk = self._chunk[:max_size], self._chunk[max_size:]
        self.offset += len(chunk)
        return chunk

    def _read_exactly(self, size: int) -> bytes:
        """Return the next `size` bytes, or fewer at the end."""
        data = bytearray()
        while len(data) < size and (chunk := self._read(size - len(data))):
            data += chunk
        return bytes(data)


def _damaged_header(message: str, start: int, nomad: str = "") -> ArchiveError:
    return ArchiveError(message, f"tar byte {start:,}", "Fetch the file again.", nomad, "archive.tar-header")


def go_header(name: str, size: int, stamp: int) -> bytes:
    """Return a tar header as Go writes it: with zero device numbers, which Python leaves empty."""
    info = tarfile.TarInfo(name)
    info.size, info.mode, info.mtime = size, 0o600, stamp
    blocks = bytearray(info.tobuf(tarfile.PAX_FORMAT))
    block = memoryview(blocks)[-BLOCK:]  # the member's own header, which may follow a PAX header
    block[329:345] = b"0000000\0" * 2  # the device numbers
    block[148:156] = b" " * 8  # the checksum counts its own bytes as spaces
    block[148:156] = b"%06o\0 " % sum(block)
    return bytes(blocks)


# -- gzip


class Inflater:
    """Decompresses a gzip stream. Like Go, it accepts several gzip members."""

    def __init__(self, compressed: Iterator[bytes], limits: Limits) -> None:
        self._input = compressed
        self._limits = limits
        self.compressed = 0  # the number of bytes that were read
        self.inflated = 0
        self.members = 0
        self.trailing = 0  # the number of bytes after the last gzip member

    def chunks(self) -> Iterator[bytes]:
        """Yield the decompressed bytes of all gzip members. Count the bytes after them."""
        data = b""
        while True:
            self.members += 1
            member = isal_zlib.decompressobj(wbits=GZIP_WBITS)
            while not member.eof:
                data = data or self._read_compressed()
                if not data:
                    message, advice = "The gzip stream ends unexpectedly.", "The file is truncated. Fetch it again."
                    place = f"byte {self.compressed:,}"
                    raise ArchiveError(message, place, advice, "unexpected EOF", "archive.truncated")
                chunk = self._inflate(member, data)
                data = member.unconsumed_tail
                if chunk:
                    yield chunk
            data = member.unused_data
            while len(data) < len(GZIP_MAGIC) and (more := self._read_compressed()):
                data += more
            if data[:2] != GZIP_MAGIC:
                break
        while data:
            self.trailing += len(data)
            data = self._read_compressed()

    def _read_compressed(self) -> bytes:
        """Return the next compressed bytes. Empty at the end."""
        data = next(self._input, b"")
        self.compressed += len(data)
        return data

    def _inflate(self, member: Any, data: bytes) -> bytes:
        place = f"before byte {self.compressed:,}"
        try:
            chunk: bytes = member.decompress(data, CHUNK)
        except isal_zlib.error as error:  # type: ignore[misc] # its stub says it is an instance
            message = f"The gzip stream is damaged ({error})."
            raise ArchiveError(message, place, "Fetch the file again.", check="archive.gzip") from error
        self.inflated += len(chunk)
        if self.inflated > self._limits.total:
            raise LimitError(f"The file expands to more than {self._limits.total:,} bytes.", "", "Raise Limits.total.")
        check_ratio(self.inflated, self.compressed, self._limits, place)
        return chunk


@contextmanager
def nomad_error_prefix(step: str) -> Iterator[None]:
    """Prefix `ArchiveError.nomad` with the step that failed, as a real server does."""
    try:
        yield
    except ArchiveError as error:
        error.nomad = f"{step}: {error.nomad}"
        raise


def read_first_meta(compressed: Iterator[bytes]) -> dict[str, Any]:
    """Return the content of meta.json, the first member of an archive. Its hash is in the last member, and not read."""
    chunks = Inflater(compressed, DEFAULT_LIMITS).chunks()
    for name, size, content in TarReader(chunks, DEFAULT_LIMITS).members():
        if name != META:
            raise ArchiveError(
                f"The archive begins with {name!r:.60}, not with {META}.", "tar", "Read the whole archive."
            )
        if size > (max_size := DEFAULT_LIMITS.document):
            raise LimitError(f"The file has {size:,} bytes, more than the {max_size:,} allowed.", META)
        return parse_meta(b"".join(content))
    raise ArchiveError("The archive is empty.", "tar", "Fetch it again.")
