"""Finds the parts of a directory that a call may leave out, and the advice that reads them."""

from __future__ import annotations

import fnmatch
import glob
import os
import re
import shlex
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from snapkit._internal.files import with_slashes
from snapkit._internal.remedies import remedy
from snapkit._internal.source_notes import not_read, source_notes
from snapkit.archive.data_directory import DataDirectory, find_data_directory
from snapkit.archive.discovery.backups_beside_state import has_state, neighbours, own_state, unsearched_neighbours
from snapkit.archive.discovery.backups_in_subdirectories import Contents, search_below
from snapkit.archive.discovery.other_clusters import OTHER_SERVERS
from snapkit.archive.io.object_storage import describe
from snapkit.errors import SourceError

MAX_UNPACKED = 7  # directories that the advice names one by one


def snapshots_beside(directory: str) -> Contents:
    """Return a local directory's snapshots apart from the backups at its top. Note its servers, and the limits."""
    contents = search_below(directory)
    with_state = list(contents.servers)  # The search has not entered these.
    if own_state(Path(directory)):
        with_state.append(Path(directory))
    for folder in dict.fromkeys(with_state):
        contents.snapshots += [str(path) for path in unsearched_neighbours(folder) if _is_snapshot(path)]
    if _is_snapshot(Path(directory)):
        contents.snapshots.append(directory)
    note_limits(contents)
    return contents


def _is_snapshot(path: Path) -> bool:
    return not os.path.isdir(path) or has_state(path)  # noqa: PTH112 - never raises


def note_limits(contents: Contents) -> None:
    """Note the servers and the directories that a search has not entered."""
    with source_notes() as notes:
        for raft in contents.servers.values():
            _note_log(raft)
            notes.add_part(raft, "To read this server's state, specify its path.")
        for folder in contents.unsearched:
            reason = "The search for snapshots ends if there are many files, and at a directory that it can't list."
            notes.add_part(folder, f"{reason} To read the backups in a directory, specify its path.")


def note_beside_state(folder: Path, others: Sequence[Path] | None = None) -> None:
    """Note what a directory has apart from the one state that is read. `others`: its neighbours, if they are known."""
    state = own_state(folder) or folder
    with source_notes() as notes:
        notes.mark_read([state])
        for path in neighbours(folder) if others is None else others:
            notes.add_part(path, f"The directory stands for {state}. To read another, specify its path.")
        if server := find_data_directory(folder):
            _note_log(server.raft)


def _note_log(raft: Path) -> None:
    """Note a server's Raft log, if it has one, and the call can use it."""
    with source_notes() as notes, suppress(SourceError):
        if notes.takes_log and DataDirectory(raft).logs:
            advice = remedy("read_log", word=shlex.quote(str(raft)), path=str(raft))
            reason = "It can have objects and changes that no snapshot has."
            notes.add_part(raft, f"{reason} {advice}", f"the Raft log in {raft}")


def note_snapshots(snapshots: Sequence[str], remedy_name: str, preface: str = "", apart: Sequence[str] = ()) -> None:
    """Note those of an argument's snapshots that don't get read. The remedy gets the patterns that match them all.

    `apart`: those that are from unrelated servers. They get their own advice, and the patterns spare their folders.
    """
    others = set(map(describe, apart))
    names = [name for name in dict.fromkeys(map(describe, snapshots)) if name not in others]
    patterns = _patterns_of(names)
    if any(fnmatch.filter(map(with_slashes, others), pattern) for pattern in patterns):
        patterns = _patterns_of(names, by_folder=True)
    advice = preface + _pattern_advice(remedy_name, patterns)
    with source_notes() as notes:
        for name in names:
            notes.add_part(name, advice)
        for name in map(describe, apart):
            notes.add_part(name, OTHER_SERVERS)


def note_prefixes(prefixes: Sequence[str], backups: Sequence[str], remedy_name: str, apart: Sequence[str]) -> None:
    """Note the subdirectories of a URL. The remedy gets patterns for names like those of its backups, at any depth."""
    own = [prefix for prefix in prefixes if not any(name.startswith(prefix) for name in apart)]
    patterns = _patterns_of(map(describe, backups))
    if len(own) == len(prefixes):
        patterns = ["/**/".join(pattern.rsplit("/", 1)) for pattern in patterns]
    else:
        patterns += [f"{prefix}**/{pattern.rpartition('/')[2]}" for prefix in own for pattern in patterns]
    for prefix in prefixes:
        if prefix not in own:
            not_read(prefix, OTHER_SERVERS)
            continue
        not_read(
            prefix,
            f"The backups in the subdirectories of a URL are not read. {_pattern_advice(remedy_name, patterns)}",
        )


def _pattern_advice(remedy_name: str, patterns: list[str]) -> str:
    words = " ".join("'" + pattern.replace("'", "'\\''") + "'" for pattern in patterns)
    return remedy(remedy_name, words=words, patterns=patterns)


def _patterns_of(paths: Iterable[str], *, by_folder: bool = False) -> list[str]:
    """Return patterns that match all paths: one for each depth, or each folder, and suffix."""
    groups: dict[tuple[int, str, str], list[str]] = {}
    for path in map(with_slashes, paths):
        folder = path.rpartition("/")[0] if by_folder else ""
        groups.setdefault((path.count("/"), folder, _suffix_of(path)), []).append(path)
    patterns = []
    for (_, _, suffix), group in sorted(groups.items()):
        if suffix == "/" and len(group) <= MAX_UNPACKED:  # A wildcard would match other directories too.
            patterns += group
            continue
        *folders, names = zip(*(path.split("/") for path in group), strict=True)
        parts = [glob.escape(each[0]) if len(set(each)) == 1 else _wildcard_pattern(each) for each in folders]
        patterns.append("/".join([*parts, _wildcard_pattern(names) + suffix]))
    return patterns


def _suffix_of(path: str) -> str:
    """Return a file's suffix, unless that is a date or a number. A directory has the suffix `/`."""
    if os.path.isdir(path):  # noqa: PTH112 - never raises
        return "/"
    suffix = Path(path).suffix
    return suffix if re.fullmatch(r"\.[A-Za-z]\w*", suffix) else ""


def _wildcard_pattern(names: Collection[str]) -> str:
    """Return `*`, after the first word of the names if they share it. `nomad-*` matches no snapshot of Consul."""
    word = re.match(r"[A-Za-z]+[-_]", min(names))
    if word and all(name.startswith(word[0]) for name in names):
        return f"{word[0]}*"
    return "*"
