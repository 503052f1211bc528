"""Searches a tar or zip file for a Nomad snapshot that lies behind other files, where `sniff()` does not see it."""

from __future__ import annotations

import bz2
import io
import lzma
import re
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO, Any

from snapkit._internal.files import open_regular
from snapkit.archive.format.targz import Inflater, TarReader
from snapkit.archive.io import age_encryption
from snapkit.archive.io.file_listing import Location
from snapkit.archive.io.object_storage import file_system
from snapkit.archive.io.spool import Spool
from snapkit.archive.model import ARCHIVE_BEGIN, BLOCK, CHUNK, GZIP_MAGIC, MAX_BUNDLE_MEMBERS, MAX_LAYERS
from snapkit.archive.source import PeekedStream
from snapkit.archive.wrappers.plain_snapshots import TAR_MAGIC
from snapkit.archive.wrappers.sniffing import HEAD, Header, sniff, sniff_stream
from snapkit.archive.wrappers.text_layers import text_layer
from snapkit.archive.wrappers.unwrapping import DECOMPRESSORS, ZIP_ERRORS, open_member
from snapkit.errors import LimitError, SnapshotError, SourceError

#: The bytes of a tar that are searched if nothing suggests that it has a snapshot.
QUICK_SEARCH = 256 << 20
QUICK_SEARCH_IF_SLOW = 16 << 20  # in a bucket, and in xz or bzip2
_SUGGESTIVE_FILE = re.compile(r"nomad|snap", re.IGNORECASE)
_SUGGESTIVE_MEMBER = re.compile(r"(consul|vault|nomad).*snap|\.nomad(\.hcl|\.json)?$", re.IGNORECASE)
_DAMAGE: tuple[type[Exception], ...] = (SnapshotError, EOFError, lzma.LZMAError, zlib.error, *ZIP_ERRORS)


def search_bundle(file: Location, header: Header, *, to_the_end: bool = False) -> Header:
    """Return the header of an archive's first Nomad snapshot. Without one, return `header`, that of its beginning."""
    to_the_end = to_the_end or _SUGGESTIVE_FILE.search(file.path.rpartition("/")[2]) is not None
    try:
        with ExitStack() as stack:
            for member in _member_headers(file, stack, to_the_end):
                if member.kind == "nomad":
                    return replace(member, is_age=header.is_age, is_archive=True, is_behind_others=True)
    except LimitError:
        return replace(header, is_partly_searched=True)
    except SourceError:  # a full read reports the reason
        return Header("opaque")
    except _DAMAGE:
        return header
    return header


def _member_headers(file: Location, stack: ExitStack, to_the_end: bool) -> Iterator[Header]:
    """Yield the header of each member. Raises LimitError where the search ends before the archive does."""
    if file.head(BLOCK).startswith(b"PK\3\4"):
        return _zip_headers(stack.enter_context(_open_seekable(file)), file)
    stream, is_slow = _without_layers(file, stack)
    budget = QUICK_SEARCH_IF_SLOW if is_slow else QUICK_SEARCH
    if stream.head.startswith(b"PK\3\4"):  # its directory is at the end, and decrypted content stays in memory
        max_size = max(budget, file.size or 0) if to_the_end else budget
        copy = Spool(max_size, spills=False)
        return _zip_headers(stack.enter_context(copy.fill(stream.chunks())).open(), file)
    chunks = stream.chunks(CHUNK)
    if stream.head.startswith(GZIP_MAGIC):
        chunks = Inflater(stream.chunks(), file.access.limits).chunks()
    return _tar_headers(chunks, file, budget, to_the_end)


def _open_seekable(file: Location) -> Any:
    with file.errors("opened"):
        if not file.remote:
            return open_regular(Path(file.address), follow_links=True)
        system, path = file_system(file.address, file.access.storage_options)
        return system.open(path, "rb", block_size=HEAD)


def _zip_headers(stream: IO[bytes], file: Location) -> Iterator[Header]:
    with zipfile.ZipFile(stream) as archive:
        members = archive.infolist()
        for member in members[:MAX_BUNDLE_MEMBERS]:
            header = Header("other")
            with suppress(*_DAMAGE), open_member(archive, member) as content:
                header = sniff_stream(content, file.access.identity)
            yield header
    if len(members) > MAX_BUNDLE_MEMBERS:
        raise LimitError(f"The zip file has more than {MAX_BUNDLE_MEMBERS:,} members.")


def _tar_headers(chunks: Iterator[bytes], file: Location, budget: int, to_the_end: bool) -> Iterator[Header]:
    tar = TarReader(chunks, file.access.limits, is_bundle=True)
    for name, size, content in tar.members():
        to_the_end = to_the_end or _SUGGESTIVE_MEMBER.search(name.rpartition("/")[2]) is not None
        end = tar.offset + size
        yield sniff(partial(_read_start, content, bytearray()), file.access.identity)
        if end > file.access.limits.total or (end > budget and not to_the_end):
            raise LimitError(f"The archive has no snapshot in its first {budget:,} bytes.")
        for _ in content:
            pass


def _read_start(chunks: Iterator[memoryview], start: bytearray, size: int) -> bytes:
    """Return the first bytes of a member. `start` keeps those that were read so far."""
    while len(start) < size and (chunk := next(chunks, None)) is not None:
        start += chunk
    return bytes(start[:size])


def _without_layers(file: Location, stack: ExitStack) -> tuple[PeekedStream, bool]:
    """Return a file without its wrappers other than gzip, and whether it is slow to read."""
    stream = PeekedStream(stack.enter_context(file.stream()))
    is_slow = file.remote
    for _ in range(MAX_LAYERS):
        inner = _open_layer(stream, file, stack)
        if inner is None:
            break
        is_slow = is_slow or isinstance(inner, bz2.BZ2File | lzma.LZMAFile)
        stream = PeekedStream(inner)
    return stream, is_slow


def _open_layer(stream: PeekedStream, file: Location, stack: ExitStack) -> Any:
    """Return the content of one layer of encryption, compression or text. None if the stream has no such layer."""
    raw: Any = _Reader(stream)
    if age_encryption.is_encrypted(stream.head):
        return stack.enter_context(age_encryption.decrypted(raw, stream.head, file.access.identity))
    for magic, (_, open_) in DECOMPRESSORS.items():
        if stream.head.startswith(magic):
            return open_(raw)
    if ARCHIVE_BEGIN.match(stream.head) or stream.head[TAR_MAGIC] == b"ustar":
        return None
    text = stack.enter_context(Spool(QUICK_SEARCH, spills=False).fill(stream.chunks()))
    layer = text_layer(text.bytes)
    return None if layer is None else io.BytesIO(b"".join(layer.chunks))


class _Reader:
    """The part of a file's interface that the decompressors use."""

    closed = False

    def __init__(self, stream: PeekedStream) -> None:
        self.read = stream.read

    def close(self) -> None:
        """Leave the stream open: its owner closes it."""
