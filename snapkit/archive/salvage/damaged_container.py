"""Finds the state in a damaged source, and compares it with all checksums that exist.

Nomad's archives are gzip(tar(meta.json, state.bin, SHA256SUMS)). Here each layer is read as far as possible.
"""

from __future__ import annotations

import base64
import hashlib
from dataclasses import dataclass
from typing import Any

import fastcrc

from snapkit.archive.io.spool import Spool
from snapkit.archive.model import CHUNK, META, STATE, Limits
from snapkit.archive.salvage.damaged_gzip import InflatedStream, inflate
from snapkit.archive.salvage.damaged_tar import MemberSpan, read_tar
from snapkit.errors import RecordError


@dataclass(frozen=True, slots=True)
class CompressionDamage:
    """Damage to the compressed bytes of an archive. It can silently alter all of the state after it."""

    is_truncated: bool  # whether the archive is truncated, with no sign of other damage
    errors: tuple[int, ...]  # the state offsets at which errors were detected. Negative: before the state
    stream: InflatedStream
    state_begin: int  # the offset of the state in the decompressed stream

    def intact_size(self, error: int) -> int:
        """Return how many bytes of the state are certainly intact if the damage is first detected at this offset."""
        return self.stream.intact_before(self.state_begin + error) - self.state_begin


@dataclass(frozen=True, slots=True)
class DamagedState:
    """The remaining part of a state, and what is known about the damage."""

    kind: str  # the kind of source, as in `Archive.kind`
    name: str  # the name of the source, for messages
    state: memoryview  # the part of state.bin that exists
    total: int | None  # the length of the complete state.bin, if it is known
    checksum_ok: bool  # whether a checksum proves that the state is complete and unaltered
    meta: dict[str, Any]  # the content of meta.json. Empty if it can't be read
    compression: CompressionDamage | None = None  # None: each damaged byte altered only itself

    @property
    def missing(self) -> int:
        """The number of missing bytes. Negative if the damage inserted some, and 0 if unknown."""
        if self.total is None:
            return 0
        return self.total - len(self.state)


def from_state(kind: str, name: str, state: memoryview, meta: dict[str, Any]) -> DamagedState:
    """Return a bare state.bin or that of a raft directory, checked against the CRC in meta.json if there is one."""
    crc = 0
    for at in range(0, len(state), CHUNK):
        crc = fastcrc.crc64.xz(bytes(state[at : at + CHUNK]), crc)
    if meta.get("CRC") == base64.b64encode(crc.to_bytes(8, "big")).decode():
        return DamagedState(kind, name, state, len(state), True, meta)
    return DamagedState(kind, name, state, meta.get("Size"), False, meta)


def from_archive(name: str, data: memoryview, begin: int, spool: Spool, limits: Limits) -> DamagedState:
    """Decompress an archive into `spool`, and locate its state. `begin`: see `deflate_begin()`."""
    stream = inflate(data, begin, limits, spool.write)
    tar = read_tar(memoryview(spool.bytes), limits)
    if STATE not in tar.members and stream.ending == "cut" and tar.error is None:
        raise RecordError(
            "No record can be recovered.", STATE, "The archive is truncated before its state. Fetch it again."
        )
    state_begin, tar_size = tar.members.get(STATE, MemberSpan(len(tar.data), None))
    state, meta, digest = tar.data[state_begin:], tar.meta(), tar.digest_of_state()

    # The tar header and meta.json both record the size of the state. If they differ, the checksum decides.
    sizes = [size for size in dict.fromkeys([tar_size, meta.get("Size")]) if size is not None]
    if digest is None and "CRC" in meta and stream.ending == "complete":  # Somebody has packed a Raft snapshot.
        return from_state("archive", name, state[:tar_size], meta)
    # Without SHA256SUMS, gzip's own checksum is the proof.
    gzip_proves_state = stream.ending == "complete" and tar.error is None and digest is None
    if gzip_proves_state:
        del sizes[1:]  # it proves the tar header, too
    for size in sizes:
        if size <= len(state) and (gzip_proves_state or hashlib.sha256(state[:size]).hexdigest() == digest):
            return DamagedState("archive", name, state[:size], size, True, meta)

    total = next(iter(sizes), None)
    if stream.ending == "complete":  # so the state was damaged before it was compressed
        return DamagedState("archive", name, state[:total], total, False, meta)

    errors = [tar.error] if tar.error is not None else []
    if stream.ending == "error":
        errors.append(stream.size)
    # A truncated archive lacks its last parts: SHA256SUMS and the end-of-archive blocks.
    is_truncated = stream.ending == "cut" and not errors and digest is None and not tar.ended
    damage = CompressionDamage(is_truncated, tuple(error - state_begin for error in errors), stream, state_begin)
    if META in tar.members and tar.members[META].offset > state_begin:
        meta = {}  # it may be altered too. Before the state, an intact record proves that the damage is later
    return DamagedState("archive", name, state[:total], total, False, meta, damage)
