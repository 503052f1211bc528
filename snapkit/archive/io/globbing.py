"""Walks local directories and expands glob patterns. Unlike `glob`, it ends on symlink loops and in deep trees."""

from __future__ import annotations

import fnmatch
import glob
import os
from collections import deque
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

from snapkit._internal.files import path_is_dir, with_slashes

#: These directories belong to the file system. Users can't read them, or they have deleted files.
_SYSTEM_FOLDERS = ("lost+found", "$recycle.bin", "system volume information")
#: The recycle bins, the snapshots and the index of a NAS.
_NAS_FOLDERS = ("#recycle", "#snapshot", "@eadir", "@recycle", "@recently-snapshot", "~snapshot")


def is_skipped(name: str, part: str = "*") -> bool:
    """Whether one part of a pattern leaves a name out, because that is hidden or belongs to the file system."""
    if name.startswith("."):
        return not part.startswith(".")
    return name != part and name.lower() in _SYSTEM_FOLDERS + _NAS_FOLDERS


def matching_paths(pattern: str) -> list[str]:
    """Return the paths that match a pattern, sorted. `**` is any number of directories. Wildcards skip hidden files.

    Raises:
        OSError: A directory can't be listed, or the one before the first wildcard is missing.
    """
    *parents, last = with_slashes(pattern).split("/")
    top = "".join(f"{part}/" for part in takewhile(lambda part: not glob.has_magic(part), parents))
    os.scandir(top or ".").close()  # it may be a volume that is not mounted
    folders = [""]  # each is empty, or ends with a slash
    for part in parents:
        folders = [path for folder in folders for path in _matching_folders(folder, part)]
    if last == "**":
        folders = [path for folder in folders for path in _walk_directories(folder)]
        last = "*"
    paths = [path for folder in folders for path in _matching_children(folder, last)]
    return sorted(set(paths))


def _matching_folders(folder: str, part: str) -> list[str]:
    """Return the directories that one part of a pattern matches in a directory."""
    if part == "**":
        return list(_walk_directories(folder))
    if not glob.has_magic(part):
        return [f"{folder}{part}/"]
    return [f"{path}/" for path in _matching_children(folder, part) if path_is_dir(path)]


def _matching_children(folder: str, part: str) -> list[str]:
    """Return the paths that one part of a pattern matches in a directory."""
    if not glob.has_magic(part):
        try:
            os.lstat(folder + part)
        except (FileNotFoundError, NotADirectoryError):
            return []
        return [folder + part]
    names = [entry.name for entry in _list_directory(folder, part)]
    return [folder + name for name in fnmatch.filter(names, part)]


def _list_directory(folder: str, part: str = "*") -> list[os.DirEntry[str]]:
    """Return the entries of a directory by name. One that does not exist has none."""
    try:
        with os.scandir(folder or ".") as entries:
            visible = [entry for entry in entries if not is_skipped(entry.name, part)]
    except (FileNotFoundError, NotADirectoryError):
        return []
    return sorted(visible, key=lambda entry: entry.name)


def _walk_directories(root: str) -> Iterator[str]:
    """Yield a directory and all directories below it, each once, and by its own name if it also has a symlink."""
    top = Path(root or ".")
    if not path_is_dir(top):
        return
    seen = {_directory_identity(parent) for parent in top.resolve().parents}  # a link to a parent is a loop too
    folders = deque([root])
    links: deque[str] = deque()
    while folders or links:
        folder = (folders or links).popleft()
        inode = _directory_identity(Path(folder or "."))
        if inode in seen:
            continue
        seen.add(inode)
        yield folder
        for entry in _list_directory(folder):
            if entry.is_dir(follow_symlinks=False):
                folders.append(f"{folder}{entry.name}/")
            elif entry.is_symlink() and path_is_dir(entry.path):
                links.append(f"{folder}{entry.name}/")


def _directory_identity(folder: Path) -> tuple[int, int] | Path:
    stat = folder.stat()
    if not stat.st_ino:  # Some network drives on Windows have no such numbers.
        return folder.resolve()
    return stat.st_dev, stat.st_ino
