"""Reads a state.bin outside an archive: a single file, or a server's raft directory.

A server stores its newest snapshots in `<data directory>/server/raft/snapshots/<term>-<index>-<milliseconds>/`, as the
files meta.json and state.bin.
"""

from __future__ import annotations

import base64
import hashlib
import os
import re
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import fastcrc

from snapkit._internal.files import open_regular
from snapkit._internal.raftlog.entries import RAFT_DB, find_log, index_range
from snapkit._internal.raftlog.other_directories import SOURCE_ADVICE, describe_directory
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
from snapkit.errors import ArchiveError, LimitError, SnapshotError, SourceError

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


def read_raft_directory(folder: Path, options: ReadOptions) -> Archive:
    """Read the newest snapshot in a server's directory. Also warn if the Raft log has newer writes."""
    copy, unfinished = find_raft_snapshot(folder)
    try:
        state = read_copy(copy, options)
    except SnapshotError as error:
        if copy == folder:
            raise
        if isinstance(error, ArchiveError) and (older := _older_intact_copy(copy, options.limits)):
            rebuild = f"`snapkit rebuild {shlex.quote(str(folder))} OUT.snap` also replays the Raft log."
            error.advice = f"An older state is intact: use {older} instead. {rebuild}"
        raise error.at(copy.name) from error.__cause__
    ignored = "the server never finished this snapshot, and it is ignored"
    warnings = [ArchiveWarning("archive.unfinished-copy", str(path), ignored) for path in unfinished]
    warnings += _later_entries(copy, state.meta.get("Index") or 0)
    return replace(state, warnings=(*state.warnings, *warnings))


def _older_intact_copy(damaged: Path, limits: Limits) -> Path | None:
    for _, copy in sorted(copies(damaged.parent).items(), reverse=True):
        if copy != damaged:
            with suppress(SnapshotError, OSError):
                read_copy(copy, ReadOptions(None, limits))
                return copy
    return None


def _later_entries(copy: Path, index: int) -> Iterator[ArchiveWarning]:
    """Yield a warning if the Raft log in the same data directory has entries that are newer than a snapshot."""
    raft = copy.absolute().parent.parent  # the log is in raft/, and the snapshot in raft/snapshots/
    try:
        log = find_log(raft)
        first, last = index_range(log)
    except SourceError:
        # If peers.info is missing too, the snapshot was moved out of the data directory.
        if os.path.lexists(raft / PEERS_INFO) and not os.path.lexists(raft / RAFT_DB):
            message = f"The Raft log is missing, and with it all writes after index {index:,}"
            yield ArchiveWarning("archive.raft-log", str(raft), message, "Use the directory of another server.")
        return
    except SnapshotError as error:
        message = f"Newer writes can't be counted: {error.message}"
        yield ArchiveWarning("archive.raft-log", error.place, message)
        return
    later = last - max(index, first - 1)
    if later > 0:
        entries = f"{later:,} newer entries are"
        if later == 1:
            entries = "1 newer entry is"
        message = f"{entries} only in this Raft log, after index {index:,}, and not shown"
        if first > index + 1:
            message += f". The log lacks the entries {index + 1:,} to {first - 1:,}"
        yield ArchiveWarning("archive.raft-log", str(log), message)


def copies(folder: Path) -> dict[int, Path]:
    """Return the finished states that a server stores in a directory, by index: 155 for `2-155-1797490449000`."""
    matches = [(re.fullmatch(r"\d+-(\d+)-\d+", path.name), path) for path in folder.glob("*")]
    finished = [each for each in matches if (each[1] / META).exists() and (each[1] / STATE).exists()]
    return {int(match[1]): path for match, path in finished if match}


def find_raft_snapshot(folder: Path) -> tuple[Path, list[Path]]:
    """Return the newest finished snapshot in a server's directory or one above it, and the unfinished ones."""
    if (folder / META).exists() and (folder / STATE).exists():
        return folder, []
    copies: list[Path] = []
    for level in ("*", "snapshots/*", "raft/snapshots/*", "server/raft/snapshots/*"):
        copies += (path for path in folder.glob(level) if (path / META).exists())
    unfinished = sorted(path for path in copies if path.suffix == ".tmp")
    finished = [path for path in copies if path.suffix != ".tmp" and (path / STATE).exists()]
    if not finished:
        raise _no_snapshot(folder, unfinished)
    return max(finished, key=_term_and_index), unfinished


def _no_snapshot(folder: Path, unfinished: list[Path]) -> SourceError:
    """Return the error for a directory without a finished snapshot, with advice based on its contents."""
    if description := describe_directory(folder):
        return SourceError(f"This is {description}.", "", SOURCE_ADVICE)
    message = "The directory has no snapshot."
    if unfinished:
        names = ", ".join(path.name for path in unfinished)
        message = f"The directory has no snapshot, only unfinished ones ({names})."
    # The last matching advice is the most specific.
    advice = f"Specify a directory with {META} and {STATE}."
    with suppress(SnapshotError):
        advice = f"The whole state is in {find_log(folder)}. To extract it, run `snapkit rebuild {folder} OUT.snap`"
    if (folder / STATE).exists():
        advice = f"Without {META}, specify the file: {folder / STATE}"
    for pattern in ("*/*.snap", "*.snap"):
        if archive := min(folder.glob(pattern), default=None):
            message = "This is a directory, not a snapshot file."
            advice = f"Specify one of its snapshots, such as {_example_backup(archive)}"
    return SourceError(message, "", advice)


def _example_backup(archive: Path) -> Path:
    """Return a file beside an archive that counts as a backup, so that no advice names a redacted copy."""
    from snapkit.archive.backup_search import backups_in  # it imports this module

    backups = backups_in(archive.parent)
    if archive in backups or not backups:
        return archive
    return backups[0]


def _term_and_index(copy: Path) -> list[int]:
    """Return the numbers in the name of a snapshot, `<term>-<index>-<milliseconds>`."""
    return [int(part) if part.isdecimal() else -1 for part in copy.name.split("-")]
