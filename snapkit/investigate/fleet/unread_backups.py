"""Decides which unread backups make a check or a query incomplete, and which need not be read."""

from __future__ import annotations

from contextlib import suppress

from snapkit.archive.discovery.find_backups import why_not_checked
from snapkit.archive.discovery.unreadable_files import BackupNames
from snapkit.errors import SourceError
from snapkit.investigate.fleet.backup_metadata import Backup
from snapkit.investigate.fleet.inventory import Inventory


def unchecked_backups(inventory: Inventory) -> list[Backup]:
    """Return the backups that should have been read, but were not."""
    extra = extra_files(inventory)
    return [each for each in _unread(inventory) if each.path not in extra and not inventory.is_archived(each)]


def extra_files(inventory: Inventory) -> set[str]:
    """Return the paths of the unread files that need no check, such as a GnuPG copy or `nomad-keystore.tar.age`."""
    names = BackupNames(backup.path for backup in inventory.backups if backup.verdict != "unread")
    extra = set()
    for backup in _unread(inventory):
        file, header = inventory.by_path.get(backup.path), inventory.found.headers.get(backup.path)
        if file is None or file.found_by != "content" or header is None or header.kind != "opaque":
            continue
        with suppress(SourceError):  # It can't be read at all.
            if not names.may_be_backup(file.path) or why_not_checked(file):
                extra.add(file.path)
    return extra


def _unread(inventory: Inventory) -> list[Backup]:
    return [backup for backup in inventory.backups if backup.verdict == "unread" and not backup.gone]
