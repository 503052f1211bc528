"""Finds the wrappers that are text: base64, HTTP, and what a script has printed before the snapshot.

`unwrap()` removes them from a whole file, and `sniff()` from its beginning, so both know the same forms.
"""

from __future__ import annotations

import binascii
import json
import mmap
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple, TypeAlias

from snapkit.archive.model import ARCHIVE_BEGIN, BLOCK, CHUNK, GZIP_MAGIC
from snapkit.archive.wrappers.kinds_and_size_limit import Packing
from snapkit.archive.wrappers.not_a_snapshot import one_line, quoted
from snapkit.archive.wrappers.plain_snapshots import is_plain

Data: TypeAlias = bytes | mmap.mmap

MAX_LEADING_TEXT = 64 << 10  # bytes of headers or messages before the archive
MAX_SMALL_CHUNKS = 100_000  # of HTTP. Each takes more memory than its bytes
_BINARY_BYTE = re.compile(rb"[\x00-\x08\x0e-\x1a\x1c-\x1f\x7f]")  # a byte that does not occur in text
#: Prefixes that are always removed. `_leading_text()` removes any text, but only if an archive follows.
_KNOWN_PREFIXES = {
    "a leading byte order mark": re.compile(rb"\xef\xbb\xbf"),
    "leading HTTP headers": re.compile(rb"HTTP/[\d.]+ 200[^\n]*\n(?:[^\r\n]+\r?\n){0,200}\r?\n"),
}
_CHUNK_SIZE = re.compile(rb"([0-9A-Fa-f]{1,8})(?:;[^\r\n]*)?\r\n")  # in hex, on a line before each chunk of HTTP
#: Base64, also between the lines that `certutil -encode` and OpenSSL add, of which the last may be cut off.
#: An archive in hexadecimal is not base64.
_BASE64 = re.compile(
    rb"(?:-----BEGIN (?!PGP|AGE)[A-Z ]{1,60}-----\r?\n)?(?!(?i:1f8b))([A-Za-z0-9+/\r\n]++)={0,2}\s*+"
    rb"(?:-[-A-Z ]{0,75}\s*+)?"
)


class TextLayer(NamedTuple):
    name: str  # such as "leading HTTP headers"
    chunks: Iterable[bytes]  # its content


def text_layer(data: Data, *, is_partial: bool = False) -> TextLayer | None:
    """Return the outermost wrapper if it is text. `is_partial`: whether the data may be only the start of a file."""
    return (
        _known_prefix(data)
        or _empty_lines(data)
        or _http_chunks(data, is_partial)  # these follow headers, which an earlier call removed
        or _leading_text(data)  # after the known prefixes, because it removes any text
        or _base64(data)
    )


def has_converted_lines(data: Data) -> bool:
    """Whether all line endings of compressed data are CR LF. With 4 of them, this is no coincidence."""
    return re.search(rb"(?<!\r)\n", data) is None and len(re.findall(rb"\r\n", data[:CHUNK])) >= 4


def may_contain_a_snapshot(start: bytes) -> bool:
    """Whether this begins like a plain snapshot, a tar, or text. The text can be base64, or end before a snapshot."""
    if is_plain(start) or b"ustar" in start or _is_utf16_base64(start):
        return True
    text_end = len(start)
    if archive := ARCHIVE_BEGIN.search(start):
        text_end = archive.start()
    return _BINARY_BYTE.search(start, 0, text_end) is None


def _slices(data: Data, begin: int, end: int) -> Iterator[bytes]:
    return (data[at : min(at + CHUNK, end)] for at in range(begin, end, CHUNK))


def _known_prefix(data: Data) -> TextLayer | None:
    for name, pattern in _KNOWN_PREFIXES.items():
        if prefix := pattern.match(data):
            return TextLayer(name, _slices(data, prefix.end(), len(data)))
    return None


def _empty_lines(data: Data) -> TextLayer | None:
    prefix = re.match(rb"[\r\n]+", data)
    if prefix is None or not may_contain_a_snapshot(data[prefix.end() : prefix.end() + BLOCK]):
        return None
    return TextLayer("leading blank lines", _slices(data, prefix.end(), len(data)))


def _http_chunks(data: Data, is_partial: bool) -> TextLayer | None:
    """Decode an HTTP response with chunked transfer encoding."""
    offset = 0
    spans: list[tuple[int, int]] = []  # where each begins and ends
    while size := _CHUNK_SIZE.match(data, offset):
        length = int(size[1], 16)
        end = size.end() + length
        if length == 0:
            break
        is_cut_off = is_partial and end + 2 > len(data)
        if (data[end : end + 2] != b"\r\n" and not is_cut_off) or len(spans) > MAX_SMALL_CHUNKS + offset // BLOCK:
            return None
        spans.append((size.end(), min(end, len(data))))
        offset = end + 2
    if not spans:
        return None
    return TextLayer("a chunked HTTP transfer", (chunk for span in spans for chunk in _slices(data, *span)))


def _leading_text(data: Data) -> TextLayer | None:
    """Remove the text before the archive, such as a login message, or the headers that wget prints."""
    archive = ARCHIVE_BEGIN.search(data, 1, MAX_LEADING_TEXT)
    if archive is None or _BINARY_BYTE.search(data, 0, archive.start()):
        return None
    begin = archive.start()
    text = data[:begin]
    last_line = text.rstrip(b"\r\n").rfind(b"\n") + 1
    if _CHUNK_SIZE.fullmatch(text, last_line):  # such as `8000`. It stays for _http_chunks() in the next call
        begin = last_line
    name = f"leading text ({quoted(one_line(text))})"
    if b"HTTP/" in text:
        name = "leading HTTP headers"
    elif b"Content-Disposition" in text:
        name = "a multipart form"
    return TextLayer(name, _slices(data, begin, len(data)))


def _base64(data: Data) -> TextLayer | None:
    """Decode base64, also as UTF-16, which PowerShell writes. A short word in its alphabet is not decoded."""
    if _is_utf16_base64(data[:BLOCK]):
        data = _as_ascii(data[:])
    match = _BASE64.fullmatch(data)
    if match is None:
        return None
    letters = match[1].translate(None, b"\r\n")
    if len(letters) % 4 == 1:  # The data are cut off, and one letter is less than a byte.
        letters = letters[:-1]
    decoded = binascii.a2b_base64(letters + b"==")
    is_bare = match.start(1) == 0  # otherwise it may be a key or a certificate
    if ARCHIVE_BEGIN.match(decoded) or decoded.startswith(GZIP_MAGIC) or (is_bare and len(decoded) >= BLOCK):
        return TextLayer(Packing.BASE64, [decoded])
    return None


def _is_utf16_base64(start: bytes) -> bool:
    return json.detect_encoding(start).startswith("utf-16") and _BASE64.fullmatch(_as_ascii(start)) is not None


def _as_ascii(text: bytes) -> bytes:
    return text.decode(json.detect_encoding(text), "ignore").encode("ascii", "replace")
