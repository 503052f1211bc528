"""Decodes text files from editors, spreadsheets and shells: any line endings, a BOM, UTF-16 or Windows-1252."""

from __future__ import annotations

import codecs
from contextlib import suppress

_BYTE_ORDER_MARKS = {
    codecs.BOM_UTF8: "utf-8",
    codecs.BOM_UTF16_LE: "utf-16-le",
    codecs.BOM_UTF16_BE: "utf-16-be",
}


def decode(content: bytes) -> str:
    """Return the text of a file, with line endings normalized to LF. Raises ValueError if it is not text."""
    text = _decode(content)
    if "\0" in text:
        raise ValueError("the file contains NUL characters")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _decode(content: bytes) -> str:
    for mark, encoding in _BYTE_ORDER_MARKS.items():
        if content.startswith(mark):
            return content[len(mark) :].decode(encoding)
    try:
        return content.decode("utf-8")
    except UnicodeDecodeError:
        return content.decode("cp1252")


def key_as_typed(key: bytes) -> bytes:
    """Return a key without the byte order mark and encoding of an editor. Any other key is returned unchanged."""
    if key.startswith(tuple(_BYTE_ORDER_MARKS)):
        with suppress(UnicodeError):  # it is a random key, or has non-ASCII characters
            return _decode(key).encode("ascii")
    return key
