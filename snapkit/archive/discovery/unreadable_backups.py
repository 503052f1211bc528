"""Decides whether a backup without a readable header stops the choice of the newest one, or is only named."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NoReturn

from snapkit._internal.source_notes import source_notes
from snapkit.archive.discovery.find_backups import why_not_read
from snapkit.archive.discovery.listing import ListedBackup, read_file_meta, time_in_name
from snapkit.errors import SnapshotError, SourceError, as_sentence

_DATE = re.compile(r"(?<!\d)(20\d\d)[-_.]?([01]\d)[-_.]?([0-3]\d)")


def newest_readable(backups: Sequence[ListedBackup]) -> ListedBackup:
    """Return the newest of some listed backups, and pass over the unreadable ones as `pass_over()` does."""
    readable = [backup for backup in backups if backup.is_readable]
    if not readable:
        _refuse(backups[-1])
    pass_over(backups, readable[-1])
    return readable[-1]


def pass_over(backups: Sequence[ListedBackup], chosen: ListedBackup) -> None:
    """Name the unreadable backups of a listing in the note "Not read:". Raise if one may be newer than `chosen`."""
    require_older(backups, chosen)
    with source_notes() as notes:
        for backup in _unreadable(backups):
            notes.mark_read([backup.name])  # so that no other note names it
            notes.add_part(f"{backup.name} (older by its name)", why_not_read(backup.location, backup.header))


def require_older(backups: Sequence[ListedBackup], chosen: ListedBackup) -> None:
    """Raise if an unreadable backup of a listing may be newer than `chosen`."""
    if doubtful := possibly_newer(backups, chosen):
        _refuse(doubtful[-1])


def possibly_newer(backups: Sequence[ListedBackup], chosen: ListedBackup) -> list[ListedBackup]:
    """Return the unreadable backups whose names don't show that they are older. A modification time proves nothing."""
    up_to_chosen = backups[: backups.index(chosen) + 1]
    last_date = max(_date_in_name(backup) for backup in up_to_chosen if backup.is_readable)

    def is_older(backup: ListedBackup) -> bool:
        return backup in up_to_chosen if time_in_name(backup.name) else "" < _date_in_name(backup) < last_date

    return [backup for backup in _unreadable(backups) if not is_older(backup)]


def _unreadable(backups: Sequence[ListedBackup]) -> list[ListedBackup]:
    """Return those without a header, except the snapshots of Consul and Vault, which a pattern can match."""
    return [backup for backup in backups if not backup.is_readable and backup.header.kind != "foreign"]


def _date_in_name(backup: ListedBackup) -> str:
    """Return the latest date in a file's name, such as `20261109`, or ""."""
    return max(map("".join, _DATE.findall(backup.name.rpartition("/")[2])), default="")


def _refuse(backup: ListedBackup) -> NoReturn:
    cause = None
    try:
        read_file_meta(backup.location)
    except SourceError as error:  # It names the cause, such as a missing permission.
        error.advice = f"{as_sentence(error.advice)} To use another backup, specify its file.".lstrip()
        raise error.at(backup.name) from error.__cause__
    except SnapshotError as error:
        cause = error
    message = f"The time of this snapshot can't be read. {why_not_read(backup.location, backup.header)}"
    raise SnapshotError(message, backup.name, "It may be the newest backup. Specify one file.") from cause
