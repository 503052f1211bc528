"""Finds the backups that somebody has set aside, so that pruning leaves them alone.

A directory named `keep` and the target of a symlink are promises of the manual. The other marks are a safety net.
"""

from __future__ import annotations

import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import date, timedelta
from pathlib import Path

from snapkit.archive.locations import Location
from snapkit.fleet.backup import Backup, created_at

KEEP = "keep"
IN_KEEP = "it is in a directory named keep"
LINK_TARGET = "a symlink points to it"
LOOKS_SET_ASIDE = "its path suggests that it was set aside"
RECENT = timedelta(days=14)  # the backups of this period show what the schedule writes
MAX_LINKS = 40  # in a chain, as in Linux
_WORD = re.compile(r"keep|hold|manual|upgrade|archive|weekly|monthly|yearly|do.?not.?delete")
_DATE_OR_ID = re.compile(r"\d{3}|\d\d\D\d\d\D\d\d|[0-9a-f]{7}")

#: A word, and how often a path has it. The count tells `/archive/prod/archive/` from `/archive/prod/`.
_Mark = tuple[str, int]
_ONE_OFF_NAME: _Mark = ("a name that no schedule writes", 1)


def find_set_aside(backups: Sequence[Backup], dated: Sequence[Backup]) -> dict[str, str]:
    """Return the reason for each backup of one ClusterID that was set aside, by path.

    `dated` are those with a plausible time, oldest first.
    """
    existing = [backup for backup in backups if not backup.gone]
    uses_of_name = Counter(backup.name for backup in existing)
    marks = {backup.path: _marks(backup, uses_of_name) for backup in backups}
    usual = _usual_marks(dated, marks)
    reasons = {}
    for backup in existing:
        if _is_in_keep(backup.path):
            reasons[backup.path] = IN_KEEP
        elif dated and marks[backup.path] - usual:  # Without dated backups, nothing shows what is usual.
            reasons[backup.path] = LOOKS_SET_ASIDE
    return reasons


def _is_in_keep(path: str) -> bool:
    directories = path.lower().split("/")[:-1]
    return KEEP in directories


def _marks(backup: Backup, uses_of_name: Counter[str]) -> set[_Mark]:
    """Return what suggests that a person has set a file aside."""
    words = Counter(_WORD.findall(backup.path.lower()))
    marks = set(words.items())
    if uses_of_name[backup.name] == 1 and not _DATE_OR_ID.search(backup.name):
        marks.add(_ONE_OFF_NAME)
    return marks


def _usual_marks(dated: Sequence[Backup], marks: dict[str, set[_Mark]]) -> set[_Mark]:
    """Return the marks that occur on most recent days with backups, such as a volume that is named `archive`."""
    marks_of_day: dict[date, set[_Mark]] = defaultdict(set)
    for backup in dated:
        if created_at(dated[-1]) - created_at(backup) <= RECENT:
            marks_of_day[created_at(backup).date()] |= marks[backup.path]
    days_with_mark: Counter[_Mark] = Counter()
    for of_one_day in marks_of_day.values():
        days_with_mark.update(of_one_day)
    return {mark for mark, days in days_with_mark.items() if 2 * days > len(marks_of_day)}


def kept_by_links(backups: Sequence[Location], others: Sequence[Location]) -> dict[str, str]:
    """Return the reason for each local backup that stays because of a symlink, by path."""
    local = [file for file in backups if not file.remote]
    listed = [Path(file.address) for file in (*local, *others) if not file.remote]
    folders = {Path(file.address).absolute().parent for file in local}
    targets: set[Path] = set()
    for link in {*listed, *_files_beside(folders)}:
        targets.update(_chain(link))
    keep_folders = _linked_keep_folders(folders)
    reasons = {}
    for file in local:
        entry = _entry(Path(file.address))
        if entry in targets:
            reasons[file.path] = LINK_TARGET
        elif _is_in_keep(str(entry)) or not keep_folders.isdisjoint(entry.parents):
            reasons[file.path] = IN_KEEP
    return reasons


def _files_beside(folders: Iterable[Path]) -> Iterator[Path]:
    """Yield the files in some directories, and in their `keep`. A pattern for the backups need not match a link."""
    for folder in folders:
        for directory in (folder, folder / KEEP):
            with suppress(OSError):
                yield from list(directory.iterdir())


def _linked_keep_folders(folders: Iterable[Path]) -> set[Path]:
    """Return the directories to which a symlink named `keep` leads. A listing has them under their own names."""
    parents: set[Path] = set()
    for folder in folders:
        parents.update([folder, *folder.parents])
    links = [parent / KEEP for parent in parents]
    return {Path(os.path.realpath(link)) for link in links if os.path.islink(link)}  # noqa: PTH114 - never raises


def _chain(link: Path) -> Iterator[Path]:
    """Yield what a symlink points to, then what that points to, and so on. Any other file yields nothing."""
    for _ in range(MAX_LINKS):
        try:
            target = link.readlink()
        except OSError:
            return
        link = _entry(link.parent / target)
        yield link


def _entry(path: Path) -> Path:
    """Return the one spelling of a directory entry: the directory is resolved, and the entry is not."""
    return Path(os.path.realpath(path.parent), path.name)
