"""Finds the backups that symlinks point to, so that pruning leaves no link dangling."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from snapkit.archive.io.file_listing import Location
from snapkit.investigate.fleet.set_aside import IN_KEEP, KEEP, is_in_keep

LINK_TARGET = "a symlink points to it"
MAX_LINKS = 40  # in a chain, as in Linux


def kept_by_links(backups: Sequence[Location], others: Sequence[Location]) -> dict[str, str]:
    """Return the reason for each local backup that stays because of a symlink, by path."""
    local = [file for file in backups if not file.remote]
    folders = {Path(file.address).absolute().parent for file in local}
    keep_folders = _with_subfolders(_keep_folders(folders))

    # A pattern for the backups need not match a link, so the listing is not enough.
    links = {Path(file.address) for file in (*local, *others) if not file.remote}
    for folder in folders | keep_folders:
        links.update(_list_directory(folder))
    targets: set[Path] = set()
    for link in links:
        targets.update(_follow_symlinks(link))

    reasons = {}
    for file in local:
        entry = _canonical_entry(Path(file.address))
        if entry in targets:
            reasons[file.path] = LINK_TARGET
        elif is_in_keep(str(entry)) or not keep_folders.isdisjoint(entry.parents):
            reasons[file.path] = IN_KEEP
    return reasons


def _keep_folders(folders: Iterable[Path]) -> Iterator[Path]:
    """Yield the paths named `keep` in some directories, and in all directories above them."""
    parents: set[Path] = set()
    for folder in folders:
        parents.update([folder, *folder.parents, *_real_path(folder).parents])
    for parent in parents:
        yield parent / KEEP  # the parent may allow access, but no listing
        yield from (child for child in _list_directory(parent) if child.name.lower() == KEEP)


def _with_subfolders(roots: Iterable[Path]) -> set[Path]:
    """Return the resolved directories at and below some paths, including those to which a symlink leads."""
    found: set[Path] = set()
    pending = list(roots)
    while pending:
        path = pending.pop()
        if not os.path.isdir(path):  # noqa: PTH112 - never raises
            continue
        folder = _real_path(path)
        if folder in found:
            continue
        is_loop = folder in path.parents and path.name.lower() != KEEP
        if not is_loop:
            found.add(folder)
            pending += _list_directory(folder)
    return found


def _list_directory(folder: Path) -> list[Path]:
    try:
        return list(folder.iterdir())
    except OSError:
        return []


def _follow_symlinks(link: Path) -> Iterator[Path]:
    """Yield what a symlink points to, then what that points to, and so on. Any other file yields nothing."""
    for _ in range(MAX_LINKS):
        try:
            target = link.readlink()
        except OSError:
            return
        link = _canonical_entry(link.parent / target)
        yield link


def _canonical_entry(path: Path) -> Path:
    """Return the one spelling of a directory entry: the directory is resolved, and the entry is not."""
    return _real_path(path.parent) / path.name


def _real_path(path: Path) -> Path:
    return Path(os.path.realpath(path))  # `Path.resolve()` raises on a loop
