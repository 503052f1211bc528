"""Lists the backups that a runbook's parameter stands for."""

from __future__ import annotations

from collections.abc import Callable

from snapkit._internal.parameters import expand_home
from snapkit._internal.shortening import listed_names
from snapkit.archive import describe
from snapkit.archive.discovery.listing import ListedBackup, list_backups
from snapkit.archive.discovery.unreadable_backups import possibly_newer
from snapkit.archive.io.age_encryption import Identity, IdentityError, IdentityMissingError
from snapkit.errors import SourceError


def backups_to_try(
    source: str, identity: Identity | None, on_note: Callable[[str], object] = lambda note: None
) -> list[ListedBackup]:
    """Return the backups in a source, the newest first, and damaged ones included.

    `on_note` receives sentences about the other files.

    Raises:
        SourceError: There is no backup.
        IdentityMissingError: A backup is encrypted, and there is no identity.
    """
    listing = list_backups([expand_home(source)], identity)
    note = listing.found.note
    backups = [backup for backup in listing.backups if backup.header.kind != "foreign"] or listing.backups
    if not backups:
        advice = "Check the parameter `backup`."
        raise SourceError(f"There is no backup. {note}", describe(source), advice).with_directory()
    if listing.copies:
        note += f" {listing.copies_note} To use one, set `backup` to this file, and run all cells again."
    if undated := _only_modified_earlier(backups):
        note += f" Unreadable, and older only by the modification time: {listed_names(undated)}."
    on_note(note.strip())
    for backup in reversed(backups):
        if isinstance(backup.header.error, IdentityMissingError | IdentityError):
            raise backup.header.error  # The runbook then asks for the identity.
    return backups[::-1]


def _only_modified_earlier(backups: list[ListedBackup]) -> list[str]:
    """Return the names of the files that may be the newest backup, although a runbook would not try them first."""
    readable = [backup for backup in backups if backup.is_readable]
    doubtful = possibly_newer(backups, readable[-1]) if readable else []
    return [backup.name for backup in doubtful if backup.time < readable[-1].time]
