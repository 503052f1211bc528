"""Packs and unpacks whole values: msgpack, its text, and the payloads of dispatched jobs."""

from __future__ import annotations

import codecs
import math
from functools import lru_cache
from typing import Any, TypeAlias

import cramjam
import msgpack
import msgspec

from snapkit.errors import RecordError

MAX_DEPTH = 200  # Nomad's records are nested about 15 deep
NIL = b"\xc0"  # a packed None
EMPTY_MAP, EMPTY_LIST = b"\x80", b"\x90"  # packed
SNAPPY_RATIO = 22  # the highest possible compression ratio of Snappy: 3 bytes can become 64

#: A packed value.
Buffer: TypeAlias = bytes | memoryview | msgspec.Raw


def unpack(data: Buffer) -> Any:
    """Decode one msgpack value of any version. Text and bytes both become bytes."""
    try:
        return msgpack.unpackb(data, raw=True, strict_map_key=False, use_list=True)
    except (ValueError, TypeError, msgpack.UnpackException, OverflowError) as error:
        raise RecordError(f"The value is not a msgpack value ({_error_message(error)})") from error


def pack(value: Any) -> bytes:
    """Encode a value in the old version of msgpack, which Nomad uses. It lacks the types bin and str8."""
    packed: bytes = msgpack.packb(value, use_bin_type=False)
    return packed


def _error_message(error: Exception) -> str:
    """Return the message of a decoding error. Some of msgpack's errors have none."""
    return str(error).rstrip(".") or {
        "FormatError": "a byte that msgpack does not use",
        "StackError": "nested more than 1,024 levels deep",
    }.get(type(error).__name__, type(error).__name__)


def text(raw: bytes) -> str:
    """Decode text. U+FFFD replaces each byte that is not UTF-8."""
    return raw.decode("utf-8", errors="go")


def _replace_as_go_does(error: Any) -> tuple[str, int]:
    """Return one U+FFFD for each byte that is not UTF-8, as in Go's JSON. Python would use one for several bytes.

    It decodes all the rest, because binary data would need a call for every other byte.
    """
    rest = error.object[error.start :].decode("utf-8", errors="surrogateescape")
    # Encoding turns each escaped byte into `?`, many times faster than a regular expression would replace it.
    parts = (part.encode(errors="replace").decode() for part in rest.split("?"))
    return "?".join(part.replace("?", "\N{REPLACEMENT CHARACTER}") for part in parts), len(error.object)


codecs.register_error("go", _replace_as_go_does)


@lru_cache(maxsize=10_000, typed=True)
def key_name(key: Any) -> str:
    """Return a key of an unpacked map as text."""
    if isinstance(key, bytes):
        return text(key)
    return str(key)


def decompress_payload(payload: bytes, limit: float = math.inf) -> bytes | None:
    """Decompress the Payload of a dispatched job. Return None for invalid Snappy data or a decompression bomb.

    A result of more than `limit` bytes counts as a bomb too. Source: nomad/job_endpoint.go, Dispatch.
    """
    try:
        if cramjam.snappy.decompress_raw_len(payload) > min(SNAPPY_RATIO * len(payload), limit):
            return None
        return bytes(cramjam.snappy.decompress_raw(payload))
    except cramjam.DecompressionError:
        return None


def compress_payload(payload: bytes) -> bytes:
    """Compress a payload as Nomad does. See `decompress_payload()`."""
    return bytes(cramjam.snappy.compress_raw(payload))
