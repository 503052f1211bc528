"""Reads a state.bin outside an archive: a single file, or a snapshot in a server's raft directory.

A server stores its newest snapshots in `<data directory>/server/raft/snapshots/<term>-<index>-<milliseconds>/`, as the
files meta.json and state.bin.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import fastcrc

from snapkit._internal.files import open_regular, path_exists
from snapkit.archive.model import (
    META,
    STATE,
    Archive,
    ArchiveWarning,
    Limits,
    Member,
    ReadOptions,
    check_size,
    parse_meta,
)
from snapkit.archive.pipes import in_background
from snapkit.archive.source import PeekedStream
from snapkit.errors import ArchiveError, LimitError

PEERS_INFO = "peers.info"  # a server writes this file to raft/ at its first start


def read_state(chunks: Iterable[bytes], name: str, kind: str, meta: dict[str, Any], options: ReadOptions) -> Archive:
    """Read a state.bin outside an archive, and check its size and its CRC if meta.json has them."""
    size, crc, digest = 0, 0, hashlib.sha256()
    warnings: list[ArchiveWarning] = []
    with in_background(digest.update) as update:
        for chunk in chunks:
            update(chunk)
            if "CRC" in meta:
                crc = fastcrc.crc64.xz(chunk, crc)  # Go calls this polynomial ECMA
            size += len(chunk)
            if size > (max_size := options.limits.total):
                raise LimitError(f"The state has more than {max_size:,} bytes.", STATE, "Raise Limits.total.")
            if options.sink is not None:
                options.sink.write(chunk)
    try:
        check_size(meta, size)
        checksum = base64.b64encode(crc.to_bytes(8, "big")).decode()
        if meta.get("CRC", checksum) != checksum:
            message = f"The CRC is {checksum}, but meta.json has {meta['CRC']!r:.60}."
            raise ArchiveError(message, STATE, "Use another copy.", check="archive.crc")
    except ArchiveError as error:
        if not options.survey:
            raise
        warnings.append(ArchiveWarning.of(error))
    return Archive(name, kind, meta, (Member(STATE, size, digest.hexdigest()),), tuple(warnings))


def read_copy_meta(copy: Path, limits: Limits) -> dict[str, Any]:
    """Read the meta.json of one of a server's snapshots."""
    with open_regular(copy / META) as file:
        document = file.read(limits.document + 1)
    if len(document) > limits.document:
        raise LimitError(f"The file has more than the {limits.document:,} bytes allowed.", META)
    return parse_meta(document)


def read_copy(copy: Path, options: ReadOptions) -> Archive:
    """Read one of a server's snapshots: a directory with meta.json and state.bin."""
    meta = read_copy_meta(copy, options.limits)
    with open_regular(copy / STATE) as file:
        chunks = PeekedStream(file, (copy / STATE).stat().st_size, options.progress).chunks()
        return read_state(chunks, str(copy), "raft directory", meta, options)


def copies(folder: Path) -> dict[int, Path]:
    """Return the finished states that a server stores in a directory, by index: 155 for `2-155-1797490449000`."""
    matches = [(re.fullmatch(r"\d+-(\d+)-\d+", path.name), path) for path in folder.glob("*")]
    finished = [each for each in matches if path_exists(each[1] / META) and path_exists(each[1] / STATE)]
    return {int(match[1]): path for match, path in finished if match}


def newest_copy(folder: Path) -> tuple[Path | None, list[Path]]:
    """Return the newest finished snapshot in a server's directory or one above it, if any, and the unfinished ones."""
    if path_exists(folder / META) and path_exists(folder / STATE):
        return folder, []
    copies: list[Path] = []
    for level in ("*", "snapshots/*", "raft/snapshots/*", "server/raft/snapshots/*"):
        copies += (path for path in folder.glob(level) if path_exists(path / META))
    unfinished = sorted(path for path in copies if path.suffix == ".tmp")
    finished = [path for path in copies if path.suffix != ".tmp" and path_exists(path / STATE)]
    return max(finished, key=_term_and_index, default=None), unfinished


def _term_and_index(copy: Path) -> list[int]:
    """Return the numbers in the name of a snapshot, `<term>-<index>-<milliseconds>`."""
    return [int(part) if part.isdecimal() else -1 for part in copy.name.split("-")]
