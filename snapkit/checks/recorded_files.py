"""Finds the files that an evidence log has recorded, and compares them with their hashes.

A URL is never requested: the log lacks its credentials and version, and may come from a stranger.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeAlias

import msgspec

from snapkit._internal.files import is_file_descriptor, path_is_file
from snapkit._internal.formats import EVIDENCE
from snapkit._internal.source_notes import warn

Problem: TypeAlias = tuple[str, str, str]  # the kind, the place and the message
LAST_FORMAT_WITH_LINKS = 2


@dataclass
class _File:
    """A verified file, as an entry describes it."""

    path: str  # the absolute path when it was recorded
    sha256: str
    relative: str = ""  # relative to the directory of the evidence. Format 1 does not have it


class _Source(msgspec.Struct):
    source: str
    files: list[_File]
    members: Any = None  # the members of the archive, with their hashes
    left_out: list[str] = []  # the files of a Raft log that could not be hashed


def file_problems(lines: Sequence[Mapping[str, Any]], place: str, folder: Path) -> Iterator[Problem]:
    """Yield the files that have changed or can't be checked. `folder` is the directory of the evidence at `place`."""
    sources: list[tuple[int, _Source]] = []  # each with the number of its entry
    for line in lines:
        try:
            sources += [(line["number"], each) for each in msgspec.convert(line.get("sources"), list[_Source])]
        except msgspec.ValidationError:
            yield "entry-altered", place, f"Entry {line['number']} was not written by snapkit."
    for _, source in sources:
        source.files = [file for file in source.files if not is_file_descriptor(file.path)]  # recorded up to 0.17.0
    files = [(number, file) for number, source in sources for file in source.files]
    locations = _locations((file for _, file in files), folder)
    hashes: dict[Path, dict[int, str]] = {}  # the location of a file -> the number of an entry -> its hash there
    for number, file in files:
        hashes.setdefault(locations[file.path, file.relative], {})[number] = file.sha256
    with_links = {
        line["number"] for line in lines if (EVIDENCE.number_of(line["schema"]) or 0) <= LAST_FORMAT_WITH_LINKS
    }
    for location, recorded in hashes.items():
        targets = former_targets(location) if with_links & recorded.keys() else ()
        remaining = {
            number: each for number, each in recorded.items() if not (number in with_links and each in targets)
        }
        if remaining:
            yield from _changes(location, remaining)
    yield from _unchecked(sources)


def _locations(files: Iterable[_File], folder: Path) -> dict[tuple[str, str], Path]:
    """Return where each file is now, by its two recorded paths.

    If some files were moved or copied with the evidence, so was the directory that contains both. All files in that
    directory count at their new place. Otherwise, the original would stand in for a file that a copy lacks.
    """
    paths = {(file.path, file.relative): Path(os.path.normpath(folder / file.relative)) for file in files}
    moved = [key for key, beside in paths.items() if key[1] and not _is_same_place(Path(key[0]), beside)]
    found = (relative for path, relative in moved if _is_there(paths[path, relative], relative))
    levels = max(map(_levels_up, found), default=-1)
    left_behind = [key for key in moved if _levels_up(key[1]) > levels]
    paths |= {key: Path(key[0]) for key in left_behind}
    paths |= {key: _guessed_location(Path(key[0]), folder) for key in paths if not key[1]}
    if example := next((path for path, _ in left_behind if os.path.lexists(path)), None):
        warn(f"Files that are not beside the evidence were checked at their original paths, such as {example}.")
    return paths


def _is_same_place(original: Path, beside: Path) -> bool:
    with suppress(ValueError):  # a null character
        return Path(os.path.realpath(original.parent), original.name) == beside
    return False


def _is_there(location: Path, relative: str) -> bool:
    """Whether a file, or at least its directory, is at its relative path. A parent of the evidence always exists."""
    return os.path.lexists(location) or (
        Path(relative).parent.name not in ("", "..") and os.path.lexists(location.parent)
    )


def _levels_up(relative: str) -> int:
    return Path(relative).parts.count("..")


def _guessed_location(original: Path, folder: Path) -> Path:
    """Return where a file without a relative path is. The original comes first: a namesake may be unrelated."""
    candidates = [original, folder / original.name, folder.parent / original.parent.name / original.name]
    return next((path for path in candidates if os.path.lexists(path)), original)


def former_targets(path: Path) -> set[str]:
    """Return the hashes of the files to which a link such as latest.snap may have led: those beside its target.

    Earlier formats recorded the path of the link. The result is empty for a path that is no link.
    """
    hashes = set()
    with suppress(OSError, ValueError):
        for file in Path(os.path.realpath(path)).parent.iterdir() if path.is_symlink() else ():
            with suppress(OSError):
                if path_is_file(file):
                    hashes.add(_sha256(file))
    return hashes


def _changes(location: Path, recorded: Mapping[int, str]) -> Iterator[Problem]:
    """Compare a file with the newest entry that names it, and the older entries with that one."""
    place, number = str(location), max(recorded)
    expected = recorded[number]
    for older, sha256 in recorded.items():
        if sha256 != expected:
            message = f"The file was replaced and verified again between entry {older} and entry {number}."
            yield "file-replaced", place, message
    try:
        if not path_is_file(location):
            yield "file-missing", place, f"The file is missing. Entry {number} recorded it."
        elif (actual := _sha256(location)) != expected:
            yield "file-altered", place, f"The SHA-256 is {actual}, but entry {number} has {expected}."
    except (OSError, ValueError) as error:
        yield "file-unreadable", place, f"The file can't be read ({error})."


def _sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _unchecked(sources: Sequence[tuple[int, _Source]]) -> Iterator[Problem]:
    """Yield what has no hash of a local file. A recorded copy with the same members stands in for a URL or a stream."""
    local = {repr(source.members) for _, source in sources if source.files and source.members}
    reasons = {}
    for number, source in sources:
        for path in source.left_out:
            reasons[path] = f"entry {number} has no hash of it. Copy the data directory, and record that in a new log."
        if not source.files and not source.left_out and repr(source.members) not in local:
            reasons[source.source] = (
                f"entry {number} has no local file for it. Save it as a file, and record that file."
            )
    for name, reason in reasons.items():
        yield "file-unchecked", name, f"It was not checked for changes, because {reason}"
