"""Plans the rotation of the runbook lost-token from all backups since the baseline.

A secret may have existed only between two of them. No unreadable backup may delay the revocation or the lock-out.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.text import counted
from snapkit.analysis.actions import series_of
from snapkit.archive.discovery.listing import ListedBackup
from snapkit.errors import SnapshotError, as_sentence
from snapkit.investigate.triage.leak_review.rotation_list import Rotation, plan_rotation
from snapkit.runbooks.engine.skipped_backups import SkippedBackup, of_nomad
from snapkit.runbooks.runbook import Runbook
from snapkit.snapshot import Snapshot
from snapkit.snapshot.keyring import read_keystore
from snapkit.snapshot.series import SeriesOpener

MAX_REASONS = 3  # in the warning about unread backups
READ_THE_REST = (
    "Make the unread backups readable, or set `backup` to a pattern without them, and run all cells again. "
    "Rotate the secrets that only they had too."
)


class BackupsSinceBaseline:
    """The backups of a cluster from the baseline on, which stay open until the stack closes.

    The default baseline is the oldest backup, because any other may already have an intruder's token.
    """

    def __init__(
        self, run: Runbook, stack: ExitStack, live: Snapshot, find_baseline: Callable[[], ListedBackup | None]
    ) -> None:
        self._run = run
        self._stack = stack
        self._cluster_id = live.meta.cluster_id
        self._opener = SeriesOpener()
        self._opened: dict[Snapshot, ListedBackup] = {}  # the oldest first
        self._problems: list[str] = []
        self.given: Snapshot | None = None  #: The baseline, if the operator has chosen it
        try:
            self._open_baseline(find_baseline())
        except SnapshotError as error:
            self._problems.append(f"The baseline was not read. {as_sentence(error.message)}")
        try:
            self._open_later(run.list_backups() if run.backup or run.practice else [])
        except SnapshotError as error:
            self._problems.append(f"The backups were not listed. {as_sentence(error.message)}")

    def _open_baseline(self, backup: ListedBackup | None) -> None:
        if backup is not None:
            self.given = self._open(backup)
            if self.given is None:
                raise SnapshotError("It is from another cluster.")

    def _open_later(self, newest_first: Sequence[ListedBackup]) -> None:
        baseline = None if self.given is None else self._opened[self.given]
        skipped = []
        for backup in reversed(newest_first):
            if baseline is None or (backup.time, backup.index or 0) > (baseline.time, baseline.index or 0):
                try:
                    self._open(backup)
                except SnapshotError as error:
                    skipped.append(SkippedBackup.unreadable(backup, error))
        self._problems += map(str, of_nomad(skipped, newest_first))

    def _open(self, backup: ListedBackup) -> Snapshot | None:
        """Add a backup to the series, unless it is from another cluster."""
        snapshot = self._run.open_backup(backup)
        if snapshot.meta.cluster_id not in (None, self._cluster_id):
            snapshot.close()
            return None
        self._opened[self._opener.add(self._stack.enter_context(snapshot))] = backup
        if snapshot._lacks_records:
            self._problems.append(f"`{backup.name}` is a copy that lacks records.")
        return snapshot

    def plan_rotation(self, states: Sequence[Snapshot], accessor: str | None) -> Rotation:
        """Return what to do about the leak of a token. `states` has that token, and ends with the live state."""
        keyrings = []
        with suppress(SnapshotError):  # The list names the variables that it can't decrypt.
            keyrings = read_keystore(self._run.keystore)

        def plan(*backups: Snapshot) -> Rotation:
            series = series_of([*backups, *states], notes_left_out=False)
            return plan_rotation(series, accessor, self._run.now, keyrings)

        try:
            return plan(*self._opened)
        except SnapshotError:  # A record is read only now, and the error may not name its file.
            for snapshot in list(self._opened):
                try:
                    plan(snapshot)
                except SnapshotError as error:
                    self._problems.append(str(SkippedBackup.unreadable(self._opened.pop(snapshot), error)))
        try:
            return plan(*self._opened)
        except SnapshotError as error:
            self._problems.append(f"The backups can't be read together. {as_sentence(error.message)}")
            self._opened.clear()
        return plan()

    @property
    def baseline(self) -> Snapshot | None:
        """The oldest backup that was read."""
        return next(iter(self._opened), None)

    @property
    def compared_with(self) -> str:
        """The words about it in the title of a table, or ""."""
        if self.baseline is None:
            return ""
        name = "baseline" if self.baseline is self.given else "backup"
        return f", compared with the {name} of {format_time(self._opened[self.baseline].time)} UTC"

    @property
    def scope(self) -> str:
        """A sentence about what was read."""
        if self.baseline is None:
            return "No backup of this cluster was read, so secrets that were deleted since the leak are not listed."
        since = format_time(self._opened[self.baseline].time)
        return f"The list covers the cluster, and {counted(len(self._opened), 'backup')} from {since} UTC on."

    @property
    def gap(self) -> str:
        """A warning if backups could not be read, or ""."""
        if not self._problems:
            return ""
        sentences = ["The list of what to rotate may be INCOMPLETE.", *self._problems[:MAX_REASONS]]
        if len(self._problems) > MAX_REASONS:
            sentences.append(f"{counted(len(self._problems) - MAX_REASONS, 'more backup')} could not be read in full.")
        return " ".join(sentences)
