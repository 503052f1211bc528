"""Looks for backups in the subdirectories of a URL, with the limit of a local search. It never fails."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice

from snapkit._internal.time_units import DAY, SECOND
from snapkit.archive.discovery import backups_in_subdirectories as local
from snapkit.archive.discovery.find_backups import Found
from snapkit.archive.discovery.listing import ListedBackup, list_found
from snapkit.archive.discovery.unreadable_files import SNAPSHOT_SUFFIX, BackupNames
from snapkit.archive.io.age_encryption import Identity
from snapkit.archive.io.file_listing import BackupAccess, Location, remote_locations
from snapkit.archive.io.globbing import is_skipped
from snapkit.archive.io.object_storage import describe, fresh_listings
from snapkit.archive.io.remote_globbing import list_directory, objects_on_demand, visible
from snapkit.errors import SourceError

_MIN_SHARE = 25  # of the limit for one subdirectory. Each has a share, so that logs can't hide the backups beside them
_FILES_PER_BACKUP = 3  # such as its checksum and its log, which don't count toward the limit


def prefixes_below(prefix: str) -> list[str]:
    """Return the subdirectories of a URL that may have backups, from one listing. They are not entered."""
    top = describe(prefix).rstrip("/")
    with fresh_listings(prefix) as (system, path):
        listed = list_directory(system, path.rstrip("/"))
    folders = {info["name"].rstrip("/") for info in listed if info["type"] == "directory"}
    names = sorted(folder.rpartition("/")[2] for folder in folders)
    names = [name for name in names if not (is_skipped(name) or local.is_keystore(name))]
    return [f"{top}/{name}/" for name in names if not local.OTHER_PRODUCT.match(name)]


def search_prefixes(
    prefixes: Sequence[str], read: Sequence[ListedBackup], identity: Identity | None
) -> list[ListedBackup]:
    """Return the last file of each subdirectory that may be a backup, and all that may be newer than those in `read`.

    An object is uploaded after it was saved, so few need a request.
    """
    times = [backup.time for backup in read if backup.is_readable]
    since = times[-1].timestamp() * SECOND - DAY if times else float("inf")  # The clocks can differ.
    names = BackupNames(backup.location.path for backup in read)
    share, room = max(local.MAX_ENTRIES // max(len(prefixes), 1), _MIN_SHARE), local.MAX_ENTRIES
    chosen: list[Location] = []
    for prefix in reversed(prefixes):  # If their names are dates, the last ones matter most.
        if room <= 0:
            break
        files, others = _search_prefix(prefix, names, share, BackupAccess(b"", identity))
        room -= others
        files.sort(key=lambda file: (_is_named_like_backup(file, names), file.modified or 0))
        chosen += [file for file in files[:-1] if file.modified is None or file.modified >= since] + files[-1:]
    return list_found(Found(chosen, {}, []))


def _search_prefix(prefix: str, names: BackupNames, limit: int, access: BackupAccess) -> tuple[list[Location], int]:
    """Return the files that may be backups, and how many other entries were listed. These end the search."""
    files: list[Location] = []
    others = 0
    try:
        with fresh_listings(prefix) as (system, path):
            for info in islice(objects_on_demand(system, path.rstrip("/"), limit), local.MAX_NAMES):
                found = remote_locations(system, prefix.rstrip("/"), visible([info], path), access)
                files += [file for file in found if names.may_be_backup(file.path)]
                others += -_FILES_PER_BACKUP if any(_is_named_like_backup(file, names) for file in found) else 1
                if others >= limit:
                    break
    except SourceError:  # The note names each subdirectory anyway.
        others = limit
    return files, max(others, 0)


def _is_named_like_backup(file: Location, names: BackupNames) -> bool:
    by_suffix = SNAPSHOT_SUFFIX.search(file.path) is not None and names.may_be_backup(file.path)
    return by_suffix or names.has_same_name(file.path)
