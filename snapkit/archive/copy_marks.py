"""Distinguishes the copies that snapkit writes from real backups.

A redacted, salvaged or rebuilt copy has a mark in its meta.json. Nomad ignores fields that it does not know, and does
not save them again. A safety snapshot is the file that the server sent, so only its journal identifies it.
"""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal, Protocol, TypeVar

from snapkit._internal.formats import JOURNAL
from snapkit.archive.locations import Location, shown
from snapkit.errors import SourceError

MARK = "SnapkitCopy"
SAFETY = "safety snapshot"
MAX_JOURNAL_BYTES = 64 << 20
_JOURNAL_START = b'{"about":{'  # the keys of a line are sorted
_HEAD = 16  # bytes: the start, and a BOM
#: The steps of a restore that name a safety snapshot -> the detail with its path.
_SAVES = {"begin": "safety", "safety-save": "path", "rollback-save": "path", "raise-index": "saved"}
#: A kind of copy -> how it differs from the backup.
_DIFFERENCES = {
    "redacted copy": "its secrets, and many other values, are made up",
    "salvaged copy": "it lacks the records that were damaged",
}


class Candidate(Protocol):
    """A file that may count as a backup."""

    @property
    def path(self) -> str: ...

    @property
    def copy(self) -> str | None:
        """Its kind, such as `redacted copy`. Empty for an original."""

    @property
    def cluster_id(self) -> str:
        """Empty if it is unknown, as it is from a header. Such files count as one cluster."""


CandidateT = TypeVar("CandidateT", bound=Candidate)


def without_copies(files: Collection[CandidateT]) -> list[CandidateT]:
    """Return the files that count as backups. A copy does only if its cluster and its directory have no original."""
    originals = [file for file in files if not file.copy]
    cluster_ids = {file.cluster_id for file in originals}
    folders = tuple({file.path.rpartition("/")[0] + "/" for file in originals})

    def has_original(copy: Candidate) -> bool:
        if copy.copy == SAFETY:  # after a total loss, it has the ID of the new, empty cluster
            return bool(originals)
        return copy.cluster_id in cluster_ids or copy.path.startswith(folders)

    return [file for file in files if not file.copy or not has_original(file)]


def marked(meta: Mapping[str, Any], kind: Literal["redacted", "salvaged", "rebuilt"]) -> dict[str, Any]:
    """Return the content of a meta.json with the mark of a copy. A copy of a copy keeps the first mark."""
    return {**meta, MARK: meta.get(MARK) or kind}


def kind_of_copy(meta: Mapping[str, Any]) -> str:
    """Return what a file is according to its meta.json, such as `redacted copy`. Empty if it has no mark."""
    if not meta.get(MARK):
        return ""
    if meta[MARK] in ("redacted", "salvaged", "rebuilt"):
        return f"{meta[MARK]} copy"
    return "copy"


def describe_copy(meta: Mapping[str, Any]) -> str:
    """Return a phrase such as `a redacted copy: its secrets…` if a file differs from a real state. Otherwise ""."""
    kind = kind_of_copy(meta)
    if kind not in _DIFFERENCES:
        return ""
    return f"a {kind}: {_DIFFERENCES[kind]}"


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
            named |= {_resolved(shown(path)), _resolved(moved_with_journal)}
    if not named:
        return frozenset()
    return frozenset(file.path for file in backups if _resolved(file.path) in named)


def _resolved(path: str) -> str:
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
