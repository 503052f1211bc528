"""Writes archives as Nomad does: gzip(tar(meta.json, state.bin, SHA256SUMS))."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterable, Mapping
from typing import IO, Any

from isal import isal_zlib

from snapkit._internal.files import atomic, refuse_encrypted_name
from snapkit.archive.format.targz import go_header
from snapkit.archive.io.pipes import in_background
from snapkit.archive.io.spool import Spool
from snapkit.archive.model import BLOCK, GZIP_WBITS, META, STATE, SUMS, created_milliseconds
from snapkit.errors import ArchiveError


def write(
    target: str | os.PathLike[str],
    meta: Mapping[str, Any],
    state: Iterable[bytes | memoryview],
    size: int | None = None,
    *,
    overwrite: bool = False,
) -> None:
    """Write an archive that a real server restores. `state`: state.bin in chunks. `size`: its bytes, if known."""
    refuse_encrypted_name(target)
    with atomic(target, overwrite) as file:
        write_to(file, meta, state, size)


def write_to(
    file: IO[bytes], meta: Mapping[str, Any], state: Iterable[bytes | memoryview], size: int | None = None
) -> None:
    """Write an archive to an open binary file. See `write()`."""
    if size is None:  # meta.json comes first and contains the size, so store the state to count its bytes
        with Spool().fill(state) as copy:
            write_to(file, meta, copy.chunks(), len(copy.bytes))
        return
    # Only the meta.json in a server's data directory has a CRC.
    fields = {name: value for name, value in meta.items() if name != "CRC"} | {"Size": size}
    document = json.dumps(fields, separators=(",", ":"), ensure_ascii=False).encode() + b"\n"  # as Go's encoder
    time = created_milliseconds(str(meta.get("ID", ""))) // 1000
    deflate = isal_zlib.compressobj(3, isal_zlib.DEFLATED, GZIP_WBITS)
    file.write(deflate.compress(_pack_tar_member(META, document, time) + go_header(STATE, size, time)))
    digest, written = hashlib.sha256(), 0
    with in_background(digest.update) as update:
        for chunk in state:
            written += len(chunk)
            update(chunk)
            file.write(deflate.compress(chunk))
    if written != size:
        raise ArchiveError(f"The state has {written:,} bytes, not the declared {size:,}.", STATE)
    sums = f"{hashlib.sha256(document).hexdigest()}  {META}\n{digest.hexdigest()}  {STATE}\n"
    # Two zero blocks end the tar. Nomad rejects more, such as tarfile's padding to 10,240 bytes.
    file.write(deflate.compress(bytes(-size % BLOCK) + _pack_tar_member(SUMS, sums.encode(), time) + bytes(2 * BLOCK)))
    file.write(deflate.flush())


def _pack_tar_member(name: str, content: bytes, time: int) -> bytes:
    """Return a small file as a tar member, with header and padding."""
    return go_header(name, len(content), time) + content + bytes(-len(content) % BLOCK)
