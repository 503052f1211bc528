"""Finds what else a directory has, if it is read as one snapshot, so that this snapshot hides nothing.

Such a directory is a server's own, or has a Raft snapshot or an unpacked archive. `newest_copy()` selects what is read.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from snapkit._internal.files import read_errors
from snapkit.archive.data_directory import find_data_directory
from snapkit.archive.discovery.backups_in_subdirectories import is_keystore, search_below
from snapkit.archive.discovery.find_backups import Found, find_backups, is_server_directory
from snapkit.archive.io.file_listing import BackupAccess
from snapkit.archive.io.globbing import is_skipped
from snapkit.archive.model import META, STATE
from snapkit.archive.raft_snapshots import is_raft_snapshot, newest_copy
from snapkit.errors import SourceError


def own_state(folder: Path) -> Path | None:
    """Return the snapshot that a directory stands for, if the user can see it. Reading the directory says why not."""
    try:
        return newest_copy(folder)[0]
    except OSError:
        return None


def neighbours(folder: Path) -> list[Path]:
    """Return the backups that reading a directory leaves out, and the subdirectories that may have further ones."""
    paths = unsearched_neighbours(folder)
    subdirectories = set(filter(_needs_search, paths))
    if not subdirectories or find_data_directory(folder):
        return paths
    below = search_below(str(folder))  # All subdirectories share its limit.
    if str(folder) in below.unsearched:  # The walk has entered none of them.
        return paths
    found = [*below.servers, *map(Path, below.snapshots + below.doubtful + below.unsearched)]
    harmless = subdirectories - {part for path in found for part in (path, *path.parents)}  # such as exported tables
    return [path for path in paths if path not in harmless]


def _needs_search(path: Path) -> bool:
    """Whether a path is a directory that is no snapshot itself."""
    return os.path.isdir(path) and not (os.path.lexists(path / META) or is_raft_snapshot(path))  # noqa: PTH112 - never raises


def unsearched_neighbours(folder: Path) -> list[Path]:
    """Like `neighbours()`, with every subdirectory, whatever it has."""
    found = _search_top(folder)
    files = list(found.backups)
    if find_data_directory(folder) is None:  # Without an identity, a tar or zip file may hide an encrypted backup.
        files += [file for file in found.others if found.headers[file.path].is_archive]
    return sorted(_named_neighbours(folder) | {Path(file.address) for file in files})


def _named_neighbours(folder: Path) -> set[Path]:
    """Return the neighbours that names and places show. No file is opened for them, and no subdirectory is searched."""
    copy = own_state(folder)
    data_directory = find_data_directory(folder)
    others = {path for path in folder.glob("[!.]*") if os.path.isdir(path)}  # noqa: PTH112 - never raises
    others = {path for path in others if not is_keystore(path.name)}
    if data_directory is not None:  # Most of its subdirectories are Nomad's own.
        others = {path for path in others if has_state(path)}
        for pattern in ("*.snap*", "*snap*gz"):
            with suppress(OSError):
                others.update(folder.glob(f"[!.]*/{pattern}"), data_directory.raft.glob(f"**/{pattern}"))
    if copy is not None and copy != folder:
        others |= {path for path in copy.parent.glob("[!.]*") if has_state(path) or is_raft_snapshot(path)}
        others -= {copy, *copy.parents, *copy.parent.glob("*.tmp")}
    if copy is not None and is_raft_snapshot(copy):  # A server always has an older one too.
        others -= {path for path in copy.parent.glob("*") if is_raft_snapshot(path) and has_state(path)}
    if copy is not None and data_directory is not None and not copy.is_relative_to(data_directory.raft):
        others.add(data_directory.raft)
    return {path for path in others if not any(map(is_skipped, path.parts[len(folder.parts) :]))}


def is_unpacked_among_backups(folder: Path, *, at_any_depth: bool = False) -> bool:
    """Whether a directory has backups, and its only other state is an archive that was unpacked into a subdirectory."""
    if _unpacked_below(folder) is None:
        return False
    if _search_top(folder).backups:
        return True
    deeper = map(Path, search_below(str(folder)).snapshots if at_any_depth else ())
    return any(path.name != STATE and not has_state(path) for path in deeper)


def _unpacked_below(folder: Path) -> Path | None:
    """Return the state of a directory, if that is an unpacked archive in a subdirectory, and there is no server."""
    copy = own_state(folder)
    if copy is None or copy == folder or is_raft_snapshot(copy) or find_data_directory(folder) is not None:
        return None
    return copy


def states_in(name: str) -> list[str]:
    """Return the states that a directory has apart from its backups: first its own, then those unpacked beside it."""
    folder = Path(name)
    if not os.path.isdir(name) or not is_server_directory(folder):  # noqa: PTH112 - no error for an impossible name
        return []
    with read_errors(name, "directory"):
        own = str(_unpacked_below(folder) or name)
        return [own, *(str(path) for path in sorted(_named_neighbours(folder)) if has_state(path))]


def has_state(path: Path) -> bool:
    """Whether a path is the directory of an unpacked archive or of a Raft snapshot."""
    return os.path.lexists(path / META) and os.path.lexists(path / STATE)


def _search_top(folder: Path) -> Found:
    try:
        return find_backups([str(folder)], BackupAccess(b""), recursive=False).without_server_files()
    except SourceError:  # The state can be read all the same.
        return Found([], {}, [])
