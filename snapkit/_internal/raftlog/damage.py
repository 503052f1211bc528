"""Describes a damaged part of a Raft log and its effect on a server, and detects damage inside a request."""

from __future__ import annotations

import re
from typing import Literal, NamedTuple, TypeAlias

from snapkit._internal.schema.codec import split_map
from snapkit.errors import RecordError

_EMPTY_SECTOR = bytes(512)
#: The packed names of the string fields that can fill a whole page.
_LONG_STRING_FIELDS = (b"\xacEmbeddedTmpl", b"\xa6Source", b"\xa9Variables", b"\xa5Rules")
_LONG_STRING = re.compile(rb"\xda(..)|\xdb(....)", re.DOTALL)  # a msgpack header with the length

#: The effect of the damage on Nomad:
#:
#: - `fatal`: it can't open the log.
#: - `unreadable`: it fails if it reads one of the affected entries.
#: - `unknown`: it may start, and may fail later.
#: - `tolerated`: it starts.
Effect: TypeAlias = Literal["fatal", "unreadable", "unknown", "tolerated"]


class Damage(NamedTuple):
    """A damaged part of a log."""

    message: str  # a sentence
    effect: Effect
    last: int | None = None  # the highest affected index; None if the damage may reach the end of the log


class OverwrittenError(RecordError):
    """A request can be decoded, but a value in it is not the original one."""


def check_request(packed: bytes) -> None:
    """Raise RecordError if a packed request shows damage. BoltDB has no checksum that would prove it intact."""
    try:
        split_map(packed)
    except RecordError as error:
        raise RecordError("its request is not valid msgpack") from error
    if _EMPTY_SECTOR in packed:  # binary fields are encrypted or compressed, so they have no such run
        raise OverwrittenError("a part of it is overwritten with zeros")
    for name in _LONG_STRING_FIELDS:
        offset = packed.find(name)
        while offset >= 0:
            offset += len(name)
            if header := _LONG_STRING.match(packed, offset):
                offset = header.end() + int.from_bytes(header[1] or header[2], "big")
                try:
                    packed[header.end() : offset].decode()
                except UnicodeDecodeError as error:
                    raise OverwrittenError("a string in it is overwritten with binary data") from error
            offset = packed.find(name, offset)
