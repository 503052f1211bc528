"""The backups that a runbook passes over, with the reasons. Some are damaged, and others only can't be read here."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from snapkit.archive.discovery.find_backups import why_not_checked
from snapkit.archive.discovery.listing import ListedBackup
from snapkit.archive.discovery.unreadable_files import BackupNames
from snapkit.archive.io.age_encryption import WrongIdentityError
from snapkit.archive.io.object_storage import GoneError
from snapkit.errors import SnapshotError, SourceError, as_sentence
from snapkit.findings import Finding
from snapkit.runbooks.verdict import Table

_ADD_KEY = "To use it, add the key that opens it to your key file (SNAPKIT_IDENTITY), and run all cells again."
_MAKE_READABLE = "To use it, make it readable, or set `backup` to a readable copy, and run all cells again."


class SkippedBackup(NamedTuple):
    """A backup that was not used."""

    backup: ListedBackup
    reason: str
    remedy: str = ""  # how to read it, if it may be intact

    @classmethod
    def unreadable(cls, backup: ListedBackup, error: SnapshotError) -> SkippedBackup:
        """Return a backup that could not be opened."""
        is_gone = isinstance(error, GoneError) or isinstance(error.__cause__, FileNotFoundError)  # a broken symlink
        remedy = _ADD_KEY if isinstance(error, WrongIdentityError) else _MAKE_READABLE
        return cls(backup, as_sentence(error.message), remedy if isinstance(error, SourceError) and not is_gone else "")

    @classmethod
    def rejected(cls, backup: ListedBackup, error: Finding) -> SkippedBackup:
        """Return a backup in which `verify` has found an error. It may only be encrypted with another tool."""
        if reason := why_not_checked(backup.location):
            return cls(backup, reason, _MAKE_READABLE)
        return cls(backup, str(error))

    def __str__(self) -> str:
        return f"`{self.backup.name}` was skipped: {as_sentence(self.reason, capital=False)}"


def of_nomad(skipped: Iterable[SkippedBackup], backups: Sequence[ListedBackup]) -> list[SkippedBackup]:
    """Return the skipped files that are backups of Nomad, by their headers or their names."""
    names = BackupNames(backup.location.path for backup in backups if backup.snapshot_id)
    return [each for each in skipped if names.may_be_backup(each.backup.location.path)]


def skipped_table(title: str, skipped: Iterable[SkippedBackup]) -> Table:
    return Table(title, ("Backup", "Reason"), [(each.backup.name, each.reason) for each in skipped])
