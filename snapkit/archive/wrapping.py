"""Takes off what people's tools put around a snapshot, such as HTTP headers, base64 or a second compression.

`unwrap()` calls `_take_off()` until a snapshot appears, or nothing is recognised. That function tries one step for each
kind of wrapping. A step returns None if its wrapping is not there. All steps share one `_Budget`.

For example, `curl -i --raw` saves a response with its headers, in chunks. The first round takes off the headers
(`_known_front()`), the second one joins the chunks (`_http_chunks()`), and the third one finds a plain snapshot.
"""

from __future__ import annotations

import binascii
import bz2
import copy
import io
import lzma
import mmap
import re
import struct
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from itertools import islice
from typing import IO, Any, TypeAlias

from isal import isal_zlib

from snapkit.archive import age
from snapkit.archive.model import (
    BLOCK,
    CHUNK,
    DEFAULT_LIMITS,
    GO_GZIP,
    GZIP_MAGIC,
    GZIP_WBITS,
    META,
    STATE,
    STATE_HEADER,
    SUMS,
    Limits,
    check_ratio,
    created_milliseconds,
)
from snapkit.archive.other_files import one_line, quoted
from snapkit.archive.spool import Spool
from snapkit.archive.targz import Inflater, TarReader, go_header, read_first_meta
from snapkit.errors import ArchiveError, LimitError, SnapshotError

MAX_LAYERS = 8  # wrappings around each other
_TAR_MAGIC = slice(257, 262)

_Data: TypeAlias = bytes | mmap.mmap
#: The name of a wrapping, such as "HTTP headers in front", and what was inside. None: the wrapping is not there.
_Found: TypeAlias = tuple[str, Spool] | None


class _Budget:
    """Counts what all layers and members of a file decompress to. The size of the outer file sets the limit."""

    def __init__(self, outer_size: int, limits: Limits) -> None:
        self.limits = limits
        self._outer_size = outer_size
        self._spent = 0

    def counted(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Yield decompressed pieces, and raise LimitError as soon as they exceed the budget."""
        for piece in pieces:
            self._spent += len(piece)
            check_ratio(self._spent, self._outer_size, self.limits)
            yield piece


def unwrap(content: Spool, limits: Limits, stack: ExitStack) -> tuple[Spool, list[str]]:
    """Return what is inside all wrappings, or the content itself, and the name of each wrapping.

    The result is closed with the stack, and what was around it at once.
    """
    names: list[str] = []
    outer_size = len(content.bytes)
    budget = _Budget(outer_size, limits)
    while found := _take_off(content, budget):
        name, inner = found
        stack.enter_context(inner)
        content.close()
        content = inner
        names.append(name)
        if len(names) > MAX_LAYERS:
            raise LimitError(f"The snapshot is wrapped more than {MAX_LAYERS} times.", "", "Unpack the file first.")
    if len(content.bytes) > outer_size and content.bytes[:2] == GZIP_MAGIC:
        # Its reader would allow the full ratio once more. The state may have been counted already, so count anew.
        _is_complete(content.bytes, _Budget(outer_size, limits))
    return content, names


def _take_off(content: Spool, budget: _Budget) -> _Found:
    """Take off the outermost wrapping."""
    if found := _line_ends(content, budget) or _join(content, budget):  # such a file begins like a plain snapshot
        return found
    if is_plain(content.bytes[:BLOCK]):
        return None
    return (
        _known_front(content)
        or _empty_lines(content)
        or _http_chunks(content)  # these have headers in front, which an earlier round took off
        or _text_in_front(content)  # after the known texts, because it takes off any
        or _base64(content)
        or _tar(content, budget)
        or _zip(content, budget)
        or _compression(content, budget)  # after the archives, which can be compressed
    )


# -- does a file begin like a snapshot?
#
# - `is_plain()`: it begins like one that Nomad or snapkit wrote. This decides whether to look for a wrapping.
# - `is_converted_or_joined()`: it does, but needs `unwrap()` nevertheless. To see this, the whole file is searched.
# - `_may_contain_a_snapshot()`: it is plain, or something that a later step could take off. Random bytes are neither.


def is_plain(head: bytes) -> bool:
    """Whether a snapshot has no wrapper, as far as its first bytes show.

    It can be encrypted, a bare state.bin, or a gzipped tar whose first member is one of Nomad's. A gzip file that is
    cut or damaged before the end of the first tar header is plain, too, so that its reader reports the damage.
    """
    if head[:2] != GZIP_MAGIC:
        return head[:1] == STATE_HEADER or age.is_encrypted(head)
    names = (META, STATE, SUMS)
    tar = _inflated(head)
    if len(tar) < BLOCK:  # the header begins with the name of the member. Maybe only a part of it is left, or nothing
        return any(tar.startswith(name.encode()) or name.encode().startswith(tar) for name in names)
    try:
        return next((name for name, *_ in TarReader(iter([tar]), DEFAULT_LIMITS).members()), "") in names
    except SnapshotError:  # the header is damaged
        return tar[_TAR_MAGIC] == b"ustar"


def _inflated(head: bytes) -> bytes:
    """Decompress the beginning of a gzip stream. Empty if it is damaged."""
    with suppress(isal_zlib.error):  # type: ignore[arg-type] # its stub says it is an instance
        return bytes(isal_zlib.decompressobj(wbits=GZIP_WBITS).decompress(head, CHUNK))
    return b""


def is_converted_or_joined(stream: IO[bytes], on_piece: Callable[[], object] | None) -> bool:
    """Whether a file needs `unwrap()`, although it begins like a plain snapshot.

    That is so if its line feeds were converted or removed, or if it has several backups. Only files and bytes are
    searched, and are then at their start again. Downloads and pipes are not read. `on_piece` is called meanwhile, and
    can raise an error to end this.
    """
    if not (isinstance(stream, io.BufferedReader | io.BytesIO) and stream.seekable()):
        return False
    start = stream.tell()
    try:
        piece = stream.read(CHUNK)
        if piece[:2] != GZIP_MAGIC:
            return False
        if _has_converted_lines(piece) or _has_no_line_feed(piece):
            return True
        searched = piece[1:]  # without the header of the first backup
        while GO_GZIP not in searched:
            piece = stream.read(CHUNK)
            if not piece:
                return False
            if on_piece is not None:
                on_piece()
            searched = searched[1 - len(GO_GZIP) :] + piece  # a header can be in both pieces
        return True
    finally:
        stream.seek(start)


# -- backups that were changed or joined


def _line_ends(content: Spool, budget: _Budget) -> _Found:
    """Undo a conversion from LF to CR LF, which loses nothing. If all LF were removed, nobody can undo it: an error."""
    data = content.bytes
    if data[:2] != GZIP_MAGIC:
        return None
    if _has_converted_lines(data):
        return "converted line ends", content.another([data[:].replace(b"\r\n", b"\n")])
    if _has_no_line_feed(data) and not _is_complete(data, budget):
        advice = "Send the file again, with `curl --data-binary` and not `curl -d`."
        raise ArchiveError("A program removed all line feeds from the archive.", "", advice, check="archive.gzip")
    return None


def _has_converted_lines(data: _Data) -> bool:
    """Whether all line ends of compressed data are CR LF. With 4 of them, this is no coincidence."""
    return re.search(rb"(?<!\r)\n", data) is None and len(re.findall(rb"\r\n", data[:CHUNK])) >= 4


def _has_no_line_feed(data: _Data) -> bool:
    """Whether compressed data lack line feeds, although one byte in 256 should be one."""
    return len(data) > 8192 and data.find(b"\n") == -1


def _join(content: Spool, budget: _Budget) -> _Found:
    """Return the newest of several backups in one file, as `curl … >> FILE` leaves them. Cut ones count last.

    Each backup begins with a gzip header. But one archive can have several such headers, too: then what follows the
    second one does not begin like a snapshot.
    """
    data, limits = content.bytes, budget.limits
    starts = [0]
    while data[:2] == GZIP_MAGIC and (following := data.find(GO_GZIP, starts[-1] + 1)) != -1:
        starts.append(following)
        if len(starts) > limits.members:
            raise LimitError(f"The file has more than {limits.members} archives.", "", "Split the file first.")
    if len(starts) == 1:
        return None
    parts = [data[begin:end] for begin, end in zip(starts, [*starts[1:], len(data)], strict=True)]
    # is_plain() is also true of bytes that can't be decompressed.
    backups = [part for part in parts if _inflated(part[:BLOCK]) and is_plain(part[:BLOCK])]
    if len(backups) < 2:
        return None
    # Two downloads of one snapshot have the same time. The later one is complete if the first was interrupted.
    best = sorted(backups, key=lambda backup: (_is_complete(backup, budget), _time_taken(backup)))[-1]
    newest_time = max(map(_time_taken, backups))
    which = "the newest"
    if _time_taken(best) < newest_time:  # the newest was cut
        which = "the newest complete one"
    return f"a file with {len(backups)} backups, of which this is {which}", content.another([best])


def _is_complete(archive: _Data, budget: _Budget) -> bool:
    """Whether an archive can be decompressed to its end. Raises LimitError if that exceeds the budget."""
    try:
        for _ in _gunzip(archive, budget):
            pass
    except LimitError:
        raise
    except SnapshotError:
        return False
    return True


def _time_taken(archive: bytes) -> int:
    """Return when a snapshot was taken, in milliseconds since 1970. 0 if meta.json does not come first."""
    with suppress(SnapshotError):
        return created_milliseconds(read_first_meta(iter([archive])).get("ID", ""))
    return 0


# -- text around the archive

MAX_TEXT_IN_FRONT = 64 << 10  # bytes of headers or messages before the archive
MAX_SMALL_CHUNKS = 100_000  # of HTTP. Each takes more memory than its bytes
_NO_TEXT = re.compile(rb"[\x00-\x08\x0e-\x1a\x1c-\x1f\x7f]")  # a byte that no text has
#: Finds where a text ends, and an archive, a compressed file or an encrypted one begins.
_ARCHIVE_BEGIN = re.compile(
    rb"\x1f\x8b\x08|\x1f\xc2\x8b|PK\x03\x04|\xfd7zXZ|BZh[1-9]1AY&SY|\x28\xb5\x2f\xfd"
    rb"|age-encryption\.org/v1\n|-----BEGIN AGE ENCRYPTED FILE-----"
)
#: Texts that are taken off whatever follows them. `_text_in_front()` takes off any text, if an archive follows.
_KNOWN_FRONTS = {
    "a byte order mark": re.compile(rb"\xef\xbb\xbf"),
    "HTTP headers": re.compile(rb"HTTP/[\d.]+ 200[^\n]*\n(?:[^\r\n]+\r?\n){0,200}\r?\n"),
}
_CHUNK_SIZE = re.compile(rb"([0-9A-Fa-f]{1,8})(?:;[^\r\n]*)?\r\n")  # in hex, on a line before each chunk of HTTP


def _known_front(content: Spool) -> _Found:
    for name, pattern in _KNOWN_FRONTS.items():
        if front := pattern.match(content.bytes):
            return f"{name} in front", content.another(content.pieces(front.end()))
    return None


def _empty_lines(content: Spool) -> _Found:
    data = content.bytes
    front = re.match(rb"[\r\n]+", data)
    if front is None or not _may_contain_a_snapshot(data[front.end() : front.end() + BLOCK]):
        return None
    return "empty lines in front", content.another(content.pieces(front.end()))


def _may_contain_a_snapshot(start: bytes) -> bool:
    """Whether this begins like a plain snapshot, a tar, or a text. The text can be base64, or end before a snapshot."""
    if is_plain(start) or b"ustar" in start:
        return True
    text_end = len(start)
    if archive := _ARCHIVE_BEGIN.search(start):
        text_end = archive.start()
    return _NO_TEXT.search(start, 0, text_end) is None


def _http_chunks(content: Spool) -> _Found:
    """Join the pieces of a chunked HTTP response."""
    data, at = content.bytes, 0
    chunks: list[tuple[int, int]] = []  # where each begins and ends
    while size := _CHUNK_SIZE.match(data, at):
        length = int(size[1], 16)
        end = size.end() + length
        if length == 0:
            break
        if data[end : end + 2] != b"\r\n" or len(chunks) > MAX_SMALL_CHUNKS + at // BLOCK:
            return None
        chunks.append((size.end(), end))
        at = end + 2
    if not chunks:
        return None
    pieces = (piece for begin, end in chunks for piece in content.pieces(begin, end))
    return "a chunked HTTP transfer", content.another(pieces)


def _text_in_front(content: Spool) -> _Found:
    """Remove the text before the archive, such as a login message, or the headers that wget prints."""
    data = content.bytes
    archive = _ARCHIVE_BEGIN.search(data, 1, MAX_TEXT_IN_FRONT)
    if archive is None or _NO_TEXT.search(data, 0, archive.start()):
        return None
    begin = archive.start()
    text = data[:begin]
    last_line = text.rstrip(b"\r\n").rfind(b"\n") + 1
    if _CHUNK_SIZE.fullmatch(text, last_line):  # such as `8000`. It stays for _http_chunks() in the next round
        begin = last_line
    name = f"text in front ({quoted(one_line(text))})"
    if b"HTTP/" in text:
        name = "HTTP headers in front"
    elif b"Content-Disposition" in text:
        name = "a multipart form"
    return name, content.another(content.pieces(begin))


#: Base64, also between the lines that `certutil -encode` and OpenSSL add. An archive in hexadecimal is not base64.
_BASE64 = re.compile(
    rb"(?:-----BEGIN (?!PGP)[A-Z ]{1,60}-----\r?\n)?(?!(?i:1f8b))([A-Za-z0-9+/\r\n]++={0,2})\s*+"
    rb"(?:-----END [A-Z ]{1,60}-----\s*+)?"
)


def _base64(content: Spool) -> _Found:
    """Decode base64, also as UTF-16, which PowerShell writes. A short word of the same letters is left as it is."""
    data = content.bytes
    with suppress(ValueError):
        if data[:2] in (b"\xff\xfe", b"\xfe\xff"):
            data = data[:].decode("utf-16").encode("ascii")
        if match := _BASE64.fullmatch(data):
            decoded = binascii.a2b_base64(match[1])
            is_bare = match.start(1) == 0  # otherwise it may be a key or a certificate
            if _ARCHIVE_BEGIN.match(decoded) or decoded.startswith(GZIP_MAGIC) or (is_bare and len(decoded) >= BLOCK):
                return "base64", content.another([decoded])
    return None


# -- archives


def _tar(content: Spool, budget: _Budget) -> _Found:
    """Unpack a tar archive that is not as Nomad writes it."""
    data = content.bytes
    chunks: Iterator[bytes | memoryview]
    if data[_TAR_MAGIC] == b"ustar":
        name, chunks = "a tar archive that is not gzipped", content.pieces()
    elif data[:2] == GZIP_MAGIC and _inflated(data[:BLOCK])[_TAR_MAGIC] == b"ustar":
        name, chunks = "a repacked tar archive", _gunzip(data, budget)
    else:
        return None
    members = TarReader(chunks, budget.limits).members()
    return _unpack(content, name, ((path, pieces) for path, _, pieces in members))


#: What zipfile raises for a damaged file. RuntimeError: it needs a password. ValueError: a name is not UTF-8.
_ZIP_ERRORS = (zipfile.BadZipFile, RuntimeError, ValueError, OverflowError, OSError, struct.error)


def _zip(content: Spool, budget: _Budget) -> _Found:
    data, most = content.bytes, budget.limits.members
    if data[:4] != b"PK\3\4":
        return None
    too_many = LimitError(f"The zip file has more than {most} members.", "", "Unpack it first.")
    # zipfile loads the whole directory first. Those of uncompressed zip files inside have the same signature.
    if any(islice(re.finditer(b"PK\1\2", data), most * most, None)):
        raise too_many
    try:
        with zipfile.ZipFile(content.open()) as file:
            if len(file.infolist()) > most:
                raise too_many
            members = ((each.filename, _read_pieces(_open_member(file, each), budget)) for each in file.infolist())
            return _unpack(content, "a zip file", members)
    except SnapshotError:
        raise
    except _ZIP_ERRORS as error:
        raise ArchiveError(f"The zip file can't be read ({error}).", "byte 0", "Unpack it first.") from error


def _open_member(file: zipfile.ZipFile, member: zipfile.ZipInfo) -> Any:
    """Open a member of a zip file. zipfile itself decompresses only deflate in pieces of a limited size."""
    if member.compress_type in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        return file.open(member)
    as_stored = copy.copy(member)
    as_stored.compress_type, as_stored.file_size = zipfile.ZIP_STORED, member.compress_size
    del as_stored.CRC  # it is that of the decompressed bytes. A snapshot has checksums of its own
    raw = file.open(as_stored)
    if member.compress_type == zipfile.ZIP_BZIP2:
        return bz2.BZ2File(raw)
    if member.compress_type != zipfile.ZIP_LZMA:
        raise NotImplementedError(f"compression method {member.compress_type}")
    properties = raw.read(9)[4:]  # after a version and their length. An .lzma file has the size after them
    has_end_marker = member.flag_bits & 2
    header = properties + struct.pack("<q", -1 if has_end_marker else member.file_size)
    return lzma.LZMAFile(io.BytesIO(header + raw.read()), format=lzma.FORMAT_ALONE)


def _unpack(archive: Spool, name: str, members: Iterable[tuple[str, Iterable[bytes | memoryview]]]) -> _Found:
    """Return the backup that an archive contains: the newest one, or one from the unpacked files of a snapshot.

    An archive with a snapshot's files and others is left as it is, because a server refuses it and nobody knows why the
    others are there. Only what macOS adds is ignored.
    """
    files: dict[str, Spool] = {}  # those of an unpacked snapshot
    backups: list[Spool] = []
    nested: list[Spool] = []  # archives and base64, which the next round takes off
    has_others = False
    with ExitStack() as stack:
        for path, content in members:
            base = path.rpartition("/")[2]
            file = stack.enter_context(archive.another(content))
            head = file.open().read(BLOCK)  # A large member that is no snapshot is never mapped into memory.
            if not head or base.startswith("._") or base == ".DS_Store":  # folders are empty
                continue
            if base in (META, STATE, SUMS) and base not in files:
                files[base] = file
            elif head[:2] == GZIP_MAGIC or age.is_encrypted(head):
                backups.append(file)
            elif _is_wrapping(head):
                nested.append(file)
            else:
                has_others = True
                file.close()
        if STATE in files:
            if has_others or backups or nested:
                return None
            return name, archive.another(_as_archive(files))
        if not backups and len(nested) > 1:
            message = f"This is {name} with {len(nested)} other archives in it."
            raise ArchiveError(message, "byte 0", "Unpack it, and name one of them.", check="archive.not-a-snapshot")
        backups = backups or nested
        if not backups:
            return None
        times = [_time_taken(backup.bytes[:CHUNK]) for backup in backups]
        if len(backups) > 1:
            which = "the newest" if all(times) else "only one, because the time of some can't be read"
            name = f"{name} with {len(backups)} backups, of which this is {which}"
        return name, archive.another(backups[times.index(max(times))].pieces())


def _is_wrapping(head: bytes) -> bool:
    """Whether a member is an archive or a compressed file, or one of these in base64."""
    if _ARCHIVE_BEGIN.match(head) or head[_TAR_MAGIC] == b"ustar":
        return True
    text = head.replace(b"\0", b"").lstrip(b"\xef\xbb\xbf\xff\xfe")  # without UTF-16 and byte order marks
    return re.match(rb"(-----BEGIN [A-Z ]+-----\s+)?(H4sI|UEsDB|/Td6WF|QlpoO|KLUv/|YWdlLW)", text) is not None


def _as_archive(files: dict[str, Spool]) -> Iterator[bytes]:
    """Yield an archive with the files of a snapshot, whose content is unchanged."""
    deflate = isal_zlib.compressobj(1, isal_zlib.DEFLATED, GZIP_WBITS)
    for name in (META, STATE, SUMS):
        if name in files:
            size = len(files[name].bytes)
            yield deflate.compress(go_header(name, size, 0))
            yield from map(deflate.compress, files[name].pieces())
            yield deflate.compress(bytes(-size % BLOCK))
    yield deflate.compress(bytes(2 * BLOCK)) + deflate.flush()


# -- compressions


def _compression(content: Spool, budget: _Budget) -> _Found:
    data = content.bytes
    if data[:2] == GZIP_MAGIC:
        start = _inflated(data[:BLOCK])[:BLOCK]
        if start[_TAR_MAGIC] == b"ustar":  # _tar() found no backup in it
            return None
        if not _may_contain_a_snapshot(start):
            return None
        return "gzip", content.another(_gunzip(data, budget))
    for magic, (name, open_) in _DECOMPRESSORS.items():
        if data[: len(magic)] == magic:
            return name, content.another(_read_pieces(open_(io.BytesIO(data)), budget))
    return None


def _open_zstd(stream: IO[bytes]) -> Any:
    import pyarrow as pa

    return pa.CompressedInputStream(stream, "zstd")


#: The first bytes of compressed files, with the format and a function that opens the decompressed content.
_DECOMPRESSORS: dict[bytes, tuple[str, Callable[[IO[bytes]], Any]]] = {
    b"\xfd7zXZ\0": ("xz", lzma.LZMAFile),
    b"BZh": ("bzip2", bz2.BZ2File),
    b"\x28\xb5\x2f\xfd": ("zstd", _open_zstd),
}


def _gunzip(data: _Data, budget: _Budget) -> Iterator[bytes]:
    pieces = (data[at : at + CHUNK] for at in range(0, len(data), CHUNK))
    return budget.counted(Inflater(pieces, budget.limits).chunks())


def _read_pieces(stream: Any, budget: _Budget) -> Iterator[bytes]:
    """Yield what a stream decompresses, or raise LimitError if it is a decompression bomb."""
    try:
        yield from budget.counted(iter(lambda: stream.read(CHUNK), b""))
    except MemoryError as error:  # the header of xz can ask for a dictionary of gigabytes
        raise LimitError("Decompressing the file needs too much memory.", "", "Unpack it first.") from error
    except (OSError, EOFError, lzma.LZMAError, zlib.error) as error:
        message = f"The compressed file is damaged ({error})."
        raise ArchiveError(message, "", "Fetch the file again.", check="archive.damaged") from error
