"""Finds the safety snapshots among backups. Each is the file that a server sent, so only its journal identifies it."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from snapkit._internal.formats import JOURNAL
from snapkit.archive.io.file_listing import Location, shown
from snapkit.errors import SourceError

MAX_JOURNAL_BYTES = 64 << 20
_JOURNAL_START = b'{"about":{'  # the keys of a line are sorted
_HEAD = 16  # bytes: the start, and a BOM
#: The steps of a restore that name a safety snapshot -> the detail with its path.
_SAVES = {"begin": "safety", "safety-save": "path", "rollback-save": "path", "raise-index": "saved"}


def is_journal(head: bytes) -> bool:
    """Whether a file begins like the journal of a restore."""
    return _JOURNAL_START in head[:_HEAD]


def safety_snapshots(backups: Iterable[Location], journals: Iterable[Location]) -> frozenset[str]:
    """Return the paths of those backups that a journal names as a safety snapshot.

    A pattern such as `*.snap` matches no journal, so the files `*.jsonl` beside such backups are read too.
    """
    backups = list(backups)
    named: set[str] = set()
    for journal in [*journals, *_journals_beside(backups)]:
        folder = journal.path.rpartition("/")[0]
        for path in _saved_paths(journal):
            moved_with_journal = f"{folder}/{shown(path).rpartition('/')[2]}"
            named |= {_resolve_path(shown(path)), _resolve_path(moved_with_journal)}
    if not named:
        return frozenset()
    return frozenset(file.path for file in backups if _resolve_path(file.path) in named)


def _resolve_path(path: str) -> str:
    if "://" in path:
        return path
    return os.path.realpath(path)


def _journals_beside(backups: Iterable[Location]) -> Iterator[Location]:
    by_folder = {Path(file.path).parent: file for file in backups if file.found_by == "name" and not file.remote}
    for folder, backup in by_folder.items():
        with suppress(OSError):
            for path in map(str, folder.glob("*.jsonl")):
                yield replace(backup, file=shown(path), path=shown(path), address=path, size=None)


def _saved_paths(journal: Location) -> Iterator[str]:
    """Yield the paths of the safety snapshots in a journal. Those in a damaged journal count too."""
    try:
        if not is_journal(journal.head(_HEAD)):
            return
        content = journal.head(MAX_JOURNAL_BYTES)
    except SourceError:
        return
    for text in content.splitlines():
        with suppress(ValueError, RecursionError, KeyError, TypeError):
            line = json.loads(text)
            path = line["about"][_SAVES[line["step"]]]
            if JOURNAL.number_of(line["schema"]) and isinstance(path, str) and path.isprintable() and path:
                yield path
