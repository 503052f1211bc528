"""Lists the snapshots that someone hands on with a directory, so that a check for secrets misses none."""

from __future__ import annotations

import os
from pathlib import Path

from snapkit._internal.source_notes import not_read, source_notes
from snapkit.archive.discovery.backups_in_subdirectories import Contents, search_below
from snapkit.archive.discovery.find_backups import find_backups
from snapkit.archive.discovery.listing import list_named
from snapkit.archive.discovery.skipped_backup_notes import note_limits
from snapkit.archive.io.age_encryption import Identity
from snapkit.archive.io.file_listing import BackupAccess
from snapkit.archive.io.object_storage import describe, is_directory_url, is_listable
from snapkit.archive.model import STATE, Archive
from snapkit.archive.path_expansion import is_pattern, paths_matching
from snapkit.archive.wrappers.sniffing import is_doubtful
from snapkit.errors import SourceError


def shared_snapshots(name: str, identity: Identity | None) -> list[str]:
    """Return all snapshots of a name, the newest first: also copies, hidden files and those in subdirectories.

    The note "Not read:" gets the other files that can have a state. A name without snapshots stands for itself.
    """
    paths = paths_matching(name) if is_pattern(name) else [name]
    snapshots = []
    for path in paths:
        if os.path.isdir(path):  # noqa: PTH112 - no error for a URL
            snapshots += _in_directory(path, identity)
        elif is_listable(path) and "::" not in path:  # fsspec chains URLs with `::`
            snapshots += _in_bucket(path, identity)
        else:
            snapshots.append(path)
    snapshots = list(dict.fromkeys(snapshots))
    if len(snapshots) > 1:
        snapshots = [backup.source for backup in reversed(list_named(snapshots, identity))]
        with source_notes() as notes:
            for file in snapshots:
                notes.add_part(describe(file), "The check stops at its first finding. Correct that, and run it again.")
    return snapshots or [name]


def _in_directory(directory: str, identity: Identity | None) -> list[str]:
    contents = search_below(directory, is_shared=True)
    _note_others(contents)
    is_plain_tree = not contents.servers and not contents.unsearched
    # Only this search looks deep into bundles, and into encrypted files.
    found = find_backups([directory], BackupAccess(b"", identity), recursive=is_plain_tree)
    backups = [file.address for file in found.backups if not Path(file.address).is_fifo()]
    files = [Path(file) for file in (*contents.snapshots, *backups)]
    # A directory that has both a state and further snapshots would stand for those.
    parents = {parent for file in files for parent in file.parents}
    return [str(file / STATE if file in parents else file) for file in files]


def _in_bucket(url: str, identity: Identity | None) -> list[str]:
    try:
        found = find_backups([url], BackupAccess(b"", identity))
    except SourceError:
        if is_directory_url(url):
            raise
        return [url]  # It may be a file, which needs no permission to list the bucket.
    others = [file for file in found.others if is_doubtful(file.path, found.headers[file.path])]
    _note_others(Contents(doubtful=[file.file for file in others]))
    return [file.address for file in found.backups]


def _note_others(contents: Contents) -> None:
    with source_notes() as notes:
        for raft in contents.servers.values():
            notes.add_part(raft, "A Raft log can't be redacted. Don't share it.", f"the Raft data in {raft}")
        for file in contents.doubtful:
            notes.add_part(file, "Such a file can have a cluster's state. Check it by its name, or move it away.")
    note_limits(contents)


def note_other_members(archive: Archive) -> None:
    """Note the members of a bundle that can have a state, although they were not read."""
    advice = "Such a member can have a cluster's state. Remove it, or extract the bundle and check the directory."
    for member in archive.doubtful_members:
        not_read(f"{member!r:.100} in {archive.source}", advice)
