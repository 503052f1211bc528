"""Opens the backups around some files as a series, and skips those that can't belong to it.

A person who clicks a file has not chosen its neighbours. So, unlike in `Backups`, no neighbour is an error.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from snapkit._internal.display.text import listed
from snapkit._internal.files import path_is_dir, path_is_file
from snapkit._internal.progress import phase
from snapkit._internal.source_notes import source_notes
from snapkit.analysis.actions.discarded_backups import describe_discarded
from snapkit.analysis.actions.series import Series, series_of
from snapkit.archive.archive_notes import note_rest
from snapkit.archive.discovery.find_backups import why_not_read
from snapkit.archive.discovery.listing import ListedBackup, in_order, list_named
from snapkit.archive.path_expansion import backups_of
from snapkit.errors import SnapshotError, SourceError
from snapkit.investigate.backups_reading import open_if_intact
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.snapshot.series import SeriesOpener

MAX_NAMED = 20  # files in a sentence
DAMAGED = "It is damaged, or can't be read. `snapkit verify` gives the reason."
FOREIGN = "It is from another cluster."


@dataclass(frozen=True)
class NearbyBackups:
    """A series, and what it lacks. Triage counts the skipped files as unread, so its result is incomplete."""

    series: Series
    skipped: dict[str, str]  # the name of each file -> the reason, as a sentence
    unread: list[str]  # the notes on what counts as no backup of the directory, such as copies and subdirectories

    @property
    def notes(self) -> list[str]:
        """What was not examined, and why."""
        left_out = [describe_discarded(self.series.left_out)] if self.series.left_out else []
        return [*_skipped_notes(self.skipped), *left_out, *self.unread]


def enter_nearby_backups(
    stack: ExitStack, chosen: Sequence[str | Snapshot], *, only_earlier: bool = False
) -> NearbyBackups:
    """Verify and open the backups in the directories of some files, until the stack closes.

    The series is of the cluster that has the most chosen files, or else the most backups, or else the newest one.

    Args:
        stack: Closes what was opened.
        chosen: Local files or directories. One file stands for its whole directory, and several for the period from
            the first to the last. An open snapshot is used in place of its file.
        only_earlier: Whether to end with the last chosen file.

    Raises:
        SourceError: A directory can't be listed, or no backup can be used.
    """
    if len(chosen) == 1 and isinstance(chosen[0], str) and path_is_file(chosen[0]):
        with suppress(SnapshotError):  # It is skipped below, with the reason.
            chosen = [stack.enter_context(open_snapshot(chosen[0]))]
    given = {each.meta.source: each for each in chosen if isinstance(each, Snapshot)}
    names = [each if isinstance(each, str) else each.meta.source for each in chosen]
    with source_notes() as notes:
        backups = _list_period(names, only_earlier)
        notes.mark_read(backup.name for backup in backups)
        opened, skipped = _open_intact(stack, backups, given)
        after_period = []
        if only_earlier or (len(names) > 1 and all(map(path_is_file, names))):  # It needs no newer backup.
            after_period = notes.missing_notes()
            notes.mark_read(notes.missing())
        skipped |= notes.take_unreadable()
        unread = [*notes.unread(), *after_period]
        notes.mark_read(notes.unread_keys())  # The result has them.
    # Of equal counts, the first one wins.
    clusters = Counter(each.meta.cluster_id for each in reversed(opened) if each.meta.cluster_id is not None)
    of_chosen = Counter(each.meta.cluster_id for each in opened if each.meta.source in names)
    cluster = max(clusters, key=lambda id_: (of_chosen[id_], clusters[id_]), default=None)
    own = []
    for snapshot in opened:
        if snapshot.meta.cluster_id in (cluster, None):
            own.append(snapshot)
        else:
            skipped[snapshot.meta.source] = FOREIGN
            snapshot.close()
    if not own:
        reasons = " ".join([*_skipped_notes(skipped), *unread])
        raise SourceError("There is no backup that can be read.", ", ".join(names), reasons)
    series = series_of([*own, *skipped], notes_left_out=False)
    positions = [position for position, snapshot in enumerate(series) if snapshot.meta.source in names]
    if only_earlier and positions:  # After a clock was set back, a file with an earlier time has a later state.
        series = Series(series[: positions[-1] + 1], None, series.left_out, series.damaged)
    return NearbyBackups(series, skipped, unread)


def _list_period(names: Sequence[str], only_earlier: bool) -> list[ListedBackup]:
    """Return the backups that some files and directories stand for, the oldest first."""
    files = [name for name in names if not path_is_dir(name)]
    folders = {name for name in names if name not in files} | {str(Path(file).parent) for file in files}
    listed_backups = [backup for folder in sorted(folders) for backup in backups_of(folder, None)]
    backups = in_order([*listed_backups, *list_named(files)])
    positions = [position for position, backup in enumerate(backups) if backup.source in files]
    is_period = len(files) == len(names) and len(positions) > 1
    first = positions[0] if is_period else 0
    last = positions[-1] if is_period or only_earlier else len(backups)
    # The time of a file without a header is a guess, so it can belong to any period.
    return [backup for position, backup in enumerate(backups) if first <= position <= last or not backup.is_readable]


def _open_intact(
    stack: ExitStack, backups: Sequence[ListedBackup], given: dict[str, Snapshot]
) -> tuple[list[Snapshot], dict[str, str]]:
    """Return the backups that are intact or open already, and why each other one is skipped."""
    opened: list[Snapshot] = []
    skipped: dict[str, str] = {}
    opener = SeriesOpener(len(backups))
    with phase("Reading backups") as progress:
        for position, backup in enumerate(backups):
            progress(position, len(backups))
            if backup.source in given:
                opened.append(given[backup.source])
                continue
            snapshot = None
            with suppress(SnapshotError):  # such as a missing key or permission
                snapshot = open_if_intact(stack, backup).snapshot
            if snapshot is None:
                skipped[backup.name] = DAMAGED if backup.is_readable else why_not_read(backup.location, backup.header)
            else:
                note_rest(backup.source, snapshot.archive)
                opened.append(opener.add(snapshot))
    return opened, skipped


def _skipped_notes(skipped: dict[str, str]) -> Iterator[str]:
    for reason in dict.fromkeys(skipped.values()):
        names = [name for name in skipped if skipped[name] == reason]
        yield f"Skipped {listed(names, MAX_NAMED)}. {reason}"
