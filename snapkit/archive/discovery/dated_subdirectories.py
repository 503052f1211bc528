"""Lists the backups of a directory that has them only in its subdirectories, such as one for each month."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from snapkit._internal.files import path_is_dir
from snapkit._internal.source_notes import mark_read
from snapkit.archive.backup_name_patterns import shape_of
from snapkit.archive.discovery.backups_in_prefixes import prefixes_below, search_prefixes
from snapkit.archive.discovery.backups_in_subdirectories import search_below
from snapkit.archive.discovery.listing import Listing, list_backups
from snapkit.archive.discovery.other_clusters import OtherClusters
from snapkit.archive.io.age_encryption import Identity
from snapkit.archive.io.file_listing import canonical_path
from snapkit.archive.io.object_storage import describe
from snapkit.errors import SourceError


def list_subdirectories(directory: str, identity: Identity | None) -> Listing | None:
    """Return the complete listing of the subdirectories in which a limited search finds a backup. None without any.

    Raises:
        SourceError: One of them can't be listed, or they have the backups of different clusters.
    """
    folders, files = _search_bucket(directory, identity) if "://" in directory else _search_disk(directory)
    shapes = {shape_of(_first_folder(file, directory)) for file in files}
    # The search can end before the last month, or fail to enter it.
    folders = [folder for folder in folders if shape_of(_first_folder(folder, directory)) in shapes]
    if not folders:
        return None
    listing = list_backups(folders, identity)
    if readable := [backup for backup in listing.backups if backup.is_readable]:
        newest = _first_folder(readable[-1].source, directory)
        foreign = OtherClusters(
            (each for each in readable if _first_folder(each.source, directory) == newest), readable
        )
        if other := next((backup for backup in foreign.strangers if backup in foreign), None):
            message = f"{other.name} and {readable[-1].name} are from different clusters."
            raise SourceError(message, describe(directory), "Specify the subdirectory of one of them.")
    mark_read(*folders)
    return listing


def _search_disk(directory: str) -> tuple[Iterable[str], list[str]]:
    """Return the subdirectories that may have backups, and the backups that were seen."""
    contents = search_below(directory)
    files = contents.snapshots
    if contents.unsearched:
        files += search_below(directory, only_names=True).snapshots
    files = [file for file in files if not path_is_dir(file)]
    paths = (*files, *contents.doubtful, *contents.unsearched)
    return sorted({str(Path(directory, _first_folder(path, directory))) for path in paths}), files


def _search_bucket(url: str, identity: Identity | None) -> tuple[Iterable[str], list[str]]:
    prefixes = prefixes_below(url)
    found = search_prefixes(prefixes, [], identity)
    return prefixes, [backup.source for backup in found if backup.is_readable or backup.encrypted]


def _first_folder(path: str, directory: str) -> str:
    """Return the name of the subdirectory that a path is in, or that it is."""
    return canonical_path(path).removeprefix(canonical_path(directory).rstrip("/")).lstrip("/").partition("/")[0]
