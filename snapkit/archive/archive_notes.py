"""The notes on snapshots that were just read: their flaws, whether they are copies, and what else a source has."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from snapkit._internal.parameters import expand_home
from snapkit._internal.shortening import listed_names
from snapkit._internal.source_notes import not_read, source_notes, warn
from snapkit.archive.copy_marks import is_redacted, lacks_records
from snapkit.archive.model import NOT_READ, Archive, ArchiveWarning, Source

_REDACTED = (
    "a redacted copy: its secrets, and many other values, are made up. Answers can miss what was in templates, "
    "commands, variables and metadata, such as a cause or an attack."
)
_SALVAGED = "a salvaged copy: it may lack records. Jobs can look down, and objects can look absent."
#: What only `verify()` looks for. It shows that another tool than Nomad has packed the archive.
_OTHER_TOOL = ("archive.gzip-header", "archive.tar-format", "archive.tar-end", "archive.member-type")
_OF_OTHER_FILE = ("archive.raft-log", "archive.unfinished-copy")  # Their place is a path in the data directory.


def note_on_copies(archives: Sequence[Archive]) -> str:
    """Return the note that each answer on these files shows. Empty if none of them differs from its original."""
    redacted = [archive.source for archive in archives if is_redacted(archive.meta)]
    salvaged = [archive.source for archive in archives if lacks_records(archive.meta)]
    return describe_copies(redacted, salvaged, len(archives))


def describe_copies(redacted: Sequence[str], salvaged: Sequence[str], total: int) -> str:
    """Return that note, given the names of the copies among `total` files."""
    sentences = []
    if redacted:
        sentences.append(f"{_files_phrase(redacted)} is {_REDACTED}")
    if len(redacted) > 1:
        sentences.append("Unless they were redacted with one key, they can show changes and restores that nobody made.")
    if 0 < len(redacted) < total:
        sentences.append("Such a copy differs from the backups in ways that nobody caused.")
    if salvaged:
        sentences.append(f"{_files_phrase(salvaged)} is {_SALVAGED}")
    return " ".join(sentences)


def _files_phrase(files: Sequence[str]) -> str:
    if len(files) == 1:
        return files[0]
    return f"Each of {len(files):,} files, such as {files[0]},"


def note_copies(archives: Sequence[Archive]) -> None:
    """Show the note on copies, once for all these files."""
    if note := note_on_copies(archives):
        with source_notes() as notes:
            notes.show_copies([archive.source for archive in archives], note)


def note_flaws(archives: Sequence[Archive]) -> None:
    """Show what is unusual about files that could be read, such as a missing checksum, once for all that share it.

    Compression is no flaw, and `note_rest()` names what was not read.
    """
    files: dict[str, list[str]] = {}
    for archive in archives:
        for warning in archive.warnings:
            is_harmless = warning.is_packing or (warning.check in _OTHER_TOOL and not warning.refused)
            if not (is_harmless or warning.leaves_out_saves or warning.check == NOT_READ):
                names = files.setdefault(describe_warning(warning), [])
                if warning.check not in _OF_OTHER_FILE:
                    names.append(archive.source)
    for flaw, names in files.items():
        warn(f"{listed_names(names)}: {flaw}" if names else flaw)


def describe_warning(warning: ArchiveWarning) -> str:
    text = f"{warning.place}: {warning.message}" if warning.place else warning.message
    return f"{text.rstrip('.')}; a server rejects this archive" if warning.refused else text


def note_other_saves(file: str, reason: str) -> None:
    advice = "To read all, extract or split the file, and specify its backups."
    not_read(f"the other backups in {file}", f"{reason}. {advice}")


def note_rest(source: Source, archive: Archive) -> None:
    """Note what else a source of one snapshot has: the other saves in a bundle, or the rest of a directory."""
    for warning in archive.warnings:
        if warning.leaves_out_saves:
            note_other_saves(archive.source, warning.message)
    if archive.kind == "raft directory" and isinstance(source, str | os.PathLike):
        # Opening one file needs no search for backups.
        from snapkit.archive.discovery.skipped_backup_notes import note_beside_state

        others = [Path(path) for warning in archive.warnings for path in warning.unread_paths]
        note_beside_state(Path(expand_home(source)), others)
