"""Verifies and opens the files of a `Backups`."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from typing import NamedTuple

from snapkit._internal.progress import phase
from snapkit.analysis.actions.discarded_backups import discarded
from snapkit.analysis.records.one_cluster import require_one_cluster
from snapkit.archive.discovery.listing import ListedBackup
from snapkit.archive.discovery.unreadable_backups import possibly_newer
from snapkit.errors import LimitError, SourceError
from snapkit.investigate.report.handout import check_source
from snapkit.investigate.report.sections import CheckedSource
from snapkit.snapshot import Snapshot
from snapkit.snapshot.series import SeriesOpener


class ReadBackup(NamedTuple):
    """A file that is open, damaged or unreadable."""

    backup: ListedBackup
    checked: CheckedSource | None  # None if it is unreadable
    error: str = ""  # why it is unreadable

    @property
    def snapshot(self) -> Snapshot | None:
        return None if self.checked is None else self.checked.snapshot

    @property
    def verdict(self) -> str:
        if self.checked is None:
            return "unreadable"
        return "damaged" if self.snapshot is None else "ok"

    @property
    def sha256(self) -> str:
        return "" if self.checked is None else self.checked.sha256


def read_newest(stack: ExitStack, backups: Sequence[ListedBackup], count: int | None) -> list[ReadBackup]:
    """Read backups, the newest first, until `count` are usable. Return those that were read, the oldest first.

    A file without a readable header is tried in any case, unless its name shows that it is older.

    Raises:
        SnapshotError: A file that is newer than all intact ones can't be read, or they are from different clusters.
    """
    total = min(count or len(backups), len(backups))
    opener = SeriesOpener(total)
    read: list[ReadBackup] = []
    opened: list[Snapshot] = []
    wanted: set[str] | None = None  # once there are enough: the names of the files that may be newer
    with phase("Reading backups") as progress:
        for backup in reversed(backups):
            if wanted is not None and backup.name not in wanted:
                continue
            progress(len(opened), total)
            try:
                read.append(ReadBackup(backup, open_if_intact(stack, backup)))
            except (SourceError, LimitError) as error:
                if not opened:  # It may be intact, and an answer without it would be out of date.
                    raise
                read.append(ReadBackup(backup, None, str(error.at(backup.name))))
            if (snapshot := read[-1].snapshot) is None:
                continue
            require_one_cluster([snapshot, *opened])  # the restore of a foreign backup keeps the servers
            if opened:  # the newest is used most, and stays uncompressed
                opener.add(snapshot)
            opened.insert(0, snapshot)
            if count is not None and len(opened) >= count and len(opened) - len(discarded(opened)) >= count:
                wanted = {each.name for each in possibly_newer(backups, backup)} if backup.is_readable else set()
    return read[::-1]


def open_if_intact(stack: ExitStack, backup: ListedBackup) -> CheckedSource:
    """Verify a backup, and open it until the stack closes. If it is damaged, the result has no snapshot."""
    with ExitStack() as own:
        checked = check_source(own, backup.source)
        if checked.intact is None:
            return checked._replace(snapshot=None)
        stack.enter_context(own.pop_all())
        return checked
