"""Chooses the case file of a view for which nobody has named one.

A case belongs to one cluster's backups in one directory, as its name says: `case-prod-5bce230d.jsonl`. The directory
alone would not do, because it can have several clusters. Nor would the cluster's ID, which a copy of the cluster
shares. The file is outside that directory, which may be evidence, or read-only.

`case.jsonl`, which `Case()` writes and the viewer wrote up to 0.18.0, has no such name. It belongs to the
investigation of the first snapshot that it cites.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from snapkit._internal.files import path_exists, path_is_dir, path_is_file
from snapkit._internal.formats import CASE
from snapkit._internal.hash_chain import read_chain
from snapkit._internal.source_notes import source_notes
from snapkit.archive.discovery.listing import backups_in
from snapkit.errors import SnapshotError
from snapkit.investigate.case import DEFAULT, Case, _Entry
from snapkit.snapshot import Meta, open_snapshot

MAX_NAME = 50  # characters of a directory's name. Each can take four of the 255 bytes of a file's name


class Subject(NamedTuple):
    """What a view examines."""

    source: str = ""  # one of its snapshots
    cluster_id: str | None = None  # None: unknown, as for a damaged file

    @classmethod
    def of(cls, snapshots: Sequence[Meta]) -> Subject:
        """Return the subject of a view of some snapshots. A local file says more than a URL or a live cluster."""
        if not snapshots:
            return cls()
        meta = next((meta for meta in snapshots if path_exists(meta.source)), snapshots[0])
        return cls(meta.source, meta.cluster_id)

    @property
    def directory(self) -> Path | None:
        return _directory_of(self.source) if self.source and path_exists(self.source) else None


def default_case(subject: Subject) -> Case:
    """Return the case of an investigation. It is in the working directory, or in `case` if the snapshot is there."""
    directory = subject.directory
    folder = Path("case") if directory == Path.cwd().resolve() else Path()
    stem = "case" if directory is None else f"case-{_name_part(directory.name, MAX_NAME)}"
    without_cluster = folder / f"{stem}.jsonl"
    if subject.cluster_id:
        own = folder / f"{stem}-{_name_part(subject.cluster_id, 8)}.jsonl"
    else:  # A damaged file is most likely from the cluster of its neighbours.
        cases = list(folder.glob(f"{stem}-{'[0-9a-f]' * 8}.jsonl")) if directory else []
        own = cases[0] if len(cases) == 1 else without_cluster
    if not os.path.lexists(own):
        for begun in (folder / DEFAULT, without_cluster):
            if os.path.lexists(begun) and _is_about(begun, subject):
                return Case(begun)
    return Case(own)


def _is_about(case: Path, subject: Subject) -> bool:
    """Whether a case file whose name has no cluster belongs to an investigation."""
    cited = _cited_files(case)
    directory = subject.directory
    if not cited:
        return directory is None or case.name != DEFAULT or not _has_sibling_with_backups(directory, case)
    if directory is not None and directory not in map(_directory_of, cited):
        return False
    first_directory = _directory_of(cited[0])
    cluster_id = _cluster_of([file for file in cited if _directory_of(file) == first_directory], subject)
    if cluster_id is None or subject.cluster_id is None:
        return directory in (None, first_directory)
    return cluster_id == subject.cluster_id


def _cited_files(case: Path) -> list[str]:
    """Return the local snapshots of a case's entries. If it is damaged, those before the damage."""
    files = []
    with suppress(SnapshotError, msgspec.ValidationError):
        for entry in msgspec.convert(read_chain(case, CASE).lines, list[_Entry]):
            for file in entry["snapshots"]:
                # The name as it was given still works after a move, and is that of a link, not of its target.
                is_moved = not path_is_dir(Path(file["path"]).parent)
                if file["path"]:
                    files.append(file["source"] if is_moved or path_exists(file["source"]) else file["path"])
    return list(dict.fromkeys(files))


def _cluster_of(files: Sequence[str], subject: Subject) -> str | None:
    """Return the cluster's ID in the first of some files that can be opened. An entry does not record it."""
    if subject.cluster_id is None:
        return None
    for file in filter(path_is_file, files):
        if Path(file).resolve() == Path(subject.source).resolve():
            return subject.cluster_id
        with suppress(SnapshotError), source_notes() as notes, open_snapshot(file) as snapshot:
            notes.mark_read(notes.unread_keys())  # The view does not show this file.
            return snapshot.cluster_id
    return None


def _has_sibling_with_backups(directory: Path, case: Path) -> bool:
    """Whether a case that has only notes could as well have been begun for another directory beside it."""
    if case.parent.resolve() != directory.parent:
        return False
    with suppress(OSError):
        return any(path != directory and path_is_dir(path) and backups_in(path) for path in directory.parent.iterdir())
    return False


def _directory_of(file: str) -> Path:
    return Path(file).absolute().parent.resolve()


def _name_part(text: str, limit: int) -> str:
    """Return a text as a part of a file's name. A cluster's ID comes from a snapshot, and so can be anything."""
    return re.sub(r"[^\w.-]", "_", text[:limit])
