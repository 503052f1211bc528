"""Opens a directory as a source: its newest Raft snapshot, or an error that says what to specify instead."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from snapkit._internal.files import path_exists
from snapkit._internal.raftlog.other_directories import SOURCE_ADVICE, describe_directory
from snapkit._internal.shortening import listed_names
from snapkit.archive.io.object_storage import directory_error
from snapkit.archive.model import (
    META,
    NOT_READ,
    STATE,
    Archive,
    ArchiveWarning,
    Limits,
    ReadOptions,
)
from snapkit.archive.raft_snapshots import PEERS_INFO, check_sums, copies, newest_copy, read_copy
from snapkit.errors import ArchiveError, SnapshotError, SourceError


def read_raft_directory(folder: Path, options: ReadOptions) -> Archive:
    """Read the newest snapshot in a server's directory. Warn of other backups, and of newer writes in the Raft log."""
    from snapkit.archive.discovery.backups_beside_state import neighbours  # Reading a file needs no search for backups.

    copy, unfinished = find_raft_snapshot(folder)
    try:
        state = check_sums(read_copy(copy, options), copy, options)
    except SnapshotError as error:
        if copy == folder:
            raise
        if isinstance(error, ArchiveError) and (older := _older_intact_copy(copy, options.limits)):
            rebuild = f"`snapkit rebuild {shlex.quote(str(folder))} OUT.snap` also replays the Raft log."
            error.advice = f"An older state is intact: use {older} instead. {rebuild}"
        raise error.at(copy.name) from error.__cause__
    ignored = "the server never finished this snapshot, and it is ignored"
    warnings = [ArchiveWarning("archive.unfinished-copy", str(path), ignored) for path in unfinished]
    if others := neighbours(folder):
        message = f"Only {copy / STATE} was read, and not {listed_names(others)}"
        warnings.append(ArchiveWarning(NOT_READ, "", message, unread_paths=tuple(map(str, others))))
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
    from snapkit._internal.raftlog.entries import RAFT_DB, find_log, index_range  # Reading a file needs no log.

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


def find_raft_snapshot(folder: Path) -> tuple[Path, list[Path]]:
    """Return the newest finished snapshot in a server's directory or one above it, and the unfinished ones."""
    from snapkit.archive.discovery.backups_beside_state import is_unpacked_among_backups

    if is_unpacked_among_backups(folder, at_any_depth=True):
        raise directory_error(str(folder))
    copy, unfinished = newest_copy(folder)
    if copy is None:
        raise _no_snapshot(folder, unfinished)
    return copy, unfinished


def _no_snapshot(folder: Path, unfinished: list[Path]) -> SourceError:
    """Return the error for a directory without a finished snapshot, with advice based on its contents."""
    from snapkit._internal.raftlog.entries import find_log

    if description := describe_directory(folder):
        return SourceError(f"This is {description}.", "", SOURCE_ADVICE)
    message = "The directory has no snapshot."
    if unfinished:
        names = ", ".join(path.name for path in unfinished)
        message = f"The directory has no snapshot, only unfinished ones ({names})."
    # The last matching advice is the most specific.
    advice = f"Specify a directory with {META} and {STATE}."
    with suppress(SnapshotError):
        command = f"snapkit rebuild {shlex.quote(str(folder))} OUT.snap"
        advice = f"The whole state is in {find_log(folder)}. To extract it, run `{command}`"
    if path_exists(folder / STATE):
        advice = f"Without {META}, specify the file: {folder / STATE}"
    if any(any(folder.glob(f"{depth}*{suffix}")) for depth in ("", "*/") for suffix in (".snap", ".snap.age")):
        return directory_error(str(folder))
    return SourceError(message, "", advice).with_directory(folder)
