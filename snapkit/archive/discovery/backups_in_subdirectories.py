"""Looks for snapshots below a directory, to name those that are not read. The search is limited, and never fails."""

from __future__ import annotations

import os
import re
from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

from snapkit._internal.files import open_regular
from snapkit.archive.data_directory import find_data_directory
from snapkit.archive.discovery.unreadable_files import SNAPSHOT_SUFFIX
from snapkit.archive.io.globbing import is_skipped
from snapkit.archive.model import META, STATE
from snapkit.archive.wrappers.sniffing import Header, is_doubtful, sniff_stream
from snapkit.errors import SourceError

MAX_ENTRIES = 500  # files and directories in a search for a note. It must take less time than starting snapkit
MAX_SHARED_ENTRIES = 10_000  # the same in a search for secrets
MAX_NAMES = 200_000  # the same in a search that opens no file
OTHER_PRODUCT = re.compile("consul|vault", re.IGNORECASE)


@dataclass(slots=True)
class Contents:
    """What some directories have, at any depth."""

    snapshots: list[str] = field(default_factory=list)  # archives, and the directories of unpacked ones
    servers: dict[Path, Path] = field(default_factory=dict)  # a data directory -> its server/raft
    doubtful: list[str] = field(default_factory=list)  # files that may have a state, such as a tar or an encrypted file
    unsearched: list[str] = field(default_factory=list)  # directories that can't be listed, or are past the limit

    def __bool__(self) -> bool:
        return bool(self.snapshots or self.servers or self.doubtful or self.unsearched)


def is_keystore(name: str) -> bool:
    """Whether a directory is named like the copies of `server/keystore` that people keep beside their backups."""
    return name.lower().startswith("keystore")


def search_below(directory: str, *, is_shared: bool = False, only_names: bool = False) -> Contents:
    """Search the subdirectories of a local directory.

    `is_shared` adds its own files, hidden ones, and keystores. With `only_names`, the search opens no file, so it finds
    only the snapshots that are named like one, but gets much further.
    """
    contents = Contents()
    folders = deque([directory])
    seen = {str(parent) for parent in Path(os.path.realpath(directory)).parents}  # a link to a parent is a loop too
    entries_left = MAX_SHARED_ENTRIES if is_shared else MAX_ENTRIES
    if only_names:
        entries_left = MAX_NAMES
    while folders:
        folder = folders.popleft()
        if (real := os.path.realpath(folder)) in seen:
            continue
        seen.add(real)
        if server := find_data_directory(Path(folder)):  # Its subdirectories can have the files of a client's tasks.
            contents.servers[Path(folder)] = server.raft
            continue
        is_searched = is_shared or folder != directory
        try:
            with os.scandir(folder) as listing:
                visible = (entry for entry in listing if is_shared or not is_skipped(entry.name))
                entries = list(islice(visible, entries_left + 1 if is_searched else None))
            entries.sort(key=lambda entry: entry.name)
            subfolders = [entry for entry in entries if entry.is_dir(follow_symlinks=True)]
            files = [entry for entry in entries if _is_file(entry)]
        except OSError:
            contents.unsearched.append(folder)
            continue
        if is_searched:
            entries_left -= len(entries)
            if entries_left < 0:
                branches = {Path(each).relative_to(directory).parts[:1] for each in (folder, *folders)}
                contents.unsearched += [str(Path(directory, *branch)) for branch in sorted(branches)]
                break
            if only_names:
                files = [file for file in files if file.name in (META, STATE) or _is_named_like_backup(file.path)]
            _add_files(contents, folder, files)
        folders += [entry.path for entry in subfolders if is_shared or not is_keystore(entry.name)]
    return contents


def _is_file(entry: os.DirEntry[str]) -> bool:
    """Whether an entry is a file, or a broken link to a backup, as on a share that is not mounted."""
    if entry.is_symlink() and not entry.is_dir(follow_symlinks=True) and _is_named_like_backup(entry.path):
        return True
    return entry.is_file(follow_symlinks=True)


def _add_files(contents: Contents, folder: str, files: list[os.DirEntry[str]]) -> None:
    is_unpacked = {META, STATE} <= {file.name for file in files}
    if is_unpacked:
        contents.snapshots.append(folder)
    for file in files:
        if file.name == STATE:
            if not is_unpacked:
                contents.snapshots.append(file.path)
        elif _is_named_like_backup(file.path) or (header := _header_of(file.path)).kind == "nomad":
            contents.snapshots.append(file.path)
        elif is_doubtful(file.path, header):
            contents.doubtful.append(file.path)


def _is_named_like_backup(path: str) -> bool:
    """Whether a file needs no closer look. On a mounted bucket, each look is a request."""
    if SNAPSHOT_SUFFIX.search(path) is None:
        return False
    file = Path(path)
    return not (file.name.startswith(".") or OTHER_PRODUCT.search(f"{file.parent.name}/{file.name}"))


def _header_of(path: str) -> Header:
    try:
        with open_regular(Path(path), follow_links=True) as file:
            return sniff_stream(file)
    except (OSError, SourceError):
        return Header("opaque")
