"""Finds the backups in directories and buckets, for all commands, notebooks and runbooks.

A file that the user names, or that a pattern matches, is a backup. In a directory, the content decides:

| content | is a backup |
| --- | --- |
| a Nomad snapshot, also compressed or in an archive | always |
| recognisably another product's | never |
| encrypted, or unreadable | if its name suggests it, or if the directory has no other backup |
| nothing, zeros or text, as after a failed save | if its name ends like `.snap`, `.snapshot` or `.snap.gz` |
| anything else | if its name ends in `.snap` or `.snap.age` |

A failed save can have any suffix. So the last three kinds are also backups if only a date or a number tells their
path from that of a backup.

Beside the backups in a bucket, a checksum or a note that is too small for a snapshot counts as text without a request.

`find_backups()` returns all of these, in no order. `listing.py` sorts them, and leaves out the copies.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from snapkit._internal.remedies import remedy
from snapkit._internal.shortening import listed_names
from snapkit.archive.backup_name_patterns import series_of, shape_of
from snapkit.archive.data_directory import find_data_directory
from snapkit.archive.discovery.backups_deep_in_tar_zip import search_bundle
from snapkit.archive.discovery.unreadable_files import SNAPSHOT_SUFFIX, BackupNames
from snapkit.archive.io import age_encryption
from snapkit.archive.io.file_listing import BackupAccess, Location, list_files
from snapkit.archive.model import BLOCK, STATE
from snapkit.archive.raft_snapshots import newest_copy
from snapkit.archive.safety_snapshots import safety_snapshots
from snapkit.archive.wrappers.not_a_snapshot import foreign_encryption
from snapkit.archive.wrappers.sniffing import Header, sniff
from snapkit.errors import SnapshotError, SourceError, as_sentence

PARALLEL_REQUESTS = 16
MAX_NOTE_SIZE = 255  # bytes. The snapshot of an empty state is larger.
NOTE_SUFFIXES = (".json", ".log", ".md5", ".sha1", ".sha256", ".sha256sum", ".sha512", ".txt")
#: Nomad, browsers and other tools rename such a file when it is complete.
UNFINISHED = (
    *(".tmp", ".temp", ".part", ".partial", ".filepart"),
    *(".crdownload", ".download", ".opdownload", "_.gstmp", ".aria2"),
)


@dataclass(frozen=True, slots=True)
class Found:
    """The backups in some sources, and the other files in their directories."""

    backups: list[Location]
    headers: dict[str, Header]  # by path, of the files that were sniffed
    others: list[Location]

    @property
    def by_content(self) -> frozenset[str]:
        """The paths of the backups that neither a suffix nor a pattern identifies."""
        return frozenset(file.path for file in self.backups if file.found_by == "content")

    @property
    def foreign(self) -> list[Location]:
        """The snapshots of Consul and Vault among the other files."""
        return [file for file in self.others if self.headers[file.path].kind == "foreign"]

    @property
    def note(self) -> str:
        """Sentences about the other files, and about directories with the name of a backup. Empty without any."""
        return f"{self.others_note} {self.directories_note}".strip()

    @property
    def directories_note(self) -> str:
        """A sentence for each URL that was read as an object, although the user may have meant a directory."""
        return " ".join(
            f"{file.file} is an object. To read the directory of the same name, specify {file.file}/."
            for file in self.backups
            if file.is_also_directory
        )

    @property
    def others_note(self) -> str:
        """A sentence about the other files. Empty if there are none."""
        count = len(self.others)
        if not count:
            return ""
        unknown = [file for file in self.others if self.headers[file.path].kind == "opaque"]
        text = f"Passed over {count:,} other file{'s' if count > 1 else ''}: {_list_file_names(self.others)}."
        if unknown:
            text += f" Encrypted or unreadable: {_list_file_names(unknown)}."
        if states := [file for file in self.others if file.path.endswith(f"/{STATE}")]:
            text += f" Unpacked, and not read: {_list_file_names(states)}."
        if partly := [file for file in self.others if self.headers[file.path].is_partly_searched]:
            text += f" Too large to search to the end: {_list_file_names(partly)}. To read such an archive, name it."
        if dumps := [file for file in self.others if self.headers[file.path].kind == "dump"]:
            text += (
                f" Nomad can't restore the JSON dump of `nomad operator snapshot state` in {_list_file_names(dumps)}. "
                "Back up the snapshot itself."
            )
        return text

    def with_all_headers(self) -> Found:
        """Return the result with the headers of the files that the user named too."""
        missing = [file for file in self.backups if file.path not in self.headers]
        return replace(self, headers=self.headers | read_headers(missing))

    def without_server_files(self) -> Found:
        """Return the result without what only looks like a backup in a server's directory, such as a tar of raft/."""
        backups = []
        for file in self.backups:
            header = self.headers[file.path]
            is_only_unreadable = header.kind == "opaque" and not header.is_age and not _is_backup(file, header)
            if file.found_by == "suffix" or not (is_only_unreadable or "CRC" in header.meta):
                backups.append(file)
        return replace(self, backups=backups)

    def safety_snapshots(self) -> frozenset[str]:
        """Return the paths of the backups that a journal names as a safety snapshot."""
        journals = [file for file in self.others if self.headers[file.path].kind == "journal"]
        return safety_snapshots(self.backups, journals)


def why_not_checked(file: Location) -> str:
    """Return why snapkit can't check a backup, such as its encryption with GnuPG. Otherwise ""."""
    return foreign_encryption(file.head(BLOCK))


def why_not_read(file: Location, header: Header) -> str:
    """Return why the header of a file shows no snapshot, as a sentence."""
    try:
        reason = age_encryption.why_unread(header.error) if header.error else why_not_checked(file)
    except SourceError as error:
        reason = error.message
    return as_sentence(reason or "It is damaged, or the result of a failed save.")


def why_not_decrypted(file: Location) -> str:
    """Return the same as `why_not_checked()`, but also for a file of age if there is no identity."""
    head = file.head(BLOCK)
    if age_encryption.is_encrypted(head) and file.access.identity is None:
        return f"Not checked, because it is encrypted with age. {as_sentence(remedy('give_identity'))}"
    return foreign_encryption(head)


def _list_file_names(files: Sequence[Location]) -> str:
    return listed_names([file.file for file in files])


def find_backups(
    sources: Sequence[str],
    access: BackupAccess,
    *,
    recursive: bool = True,
    is_known: Callable[[Location], bool] = lambda file: False,
) -> Found:
    """Return the backups in files, directories, patterns and URLs. Except for archives, only a file's start is read.

    `is_known` tells which files are backups already, so that they need no request.
    """
    files = list_files(sources, access, recursive=recursive)
    undecided = [file for file in files if file.found_by != "name" and not is_known(file)]
    notes = [file for file in undecided if _is_remote_note(file)]
    headers = read_headers([file for file in undecided if not _is_remote_note(file)])
    if len(undecided) < len(files) or any(header.kind == "nomad" for header in headers.values()):
        headers |= {file.path: Header("text") for file in notes}
    else:  # They may be all that is left of the backups.
        headers |= read_headers(notes)
    backups = {file.path for file in files if file.path not in headers or _is_backup(file, headers[file.path])}
    usual = set(map(shape_of, backups))
    for file in undecided:
        is_likely = not usual or shape_of(file.path) in usual
        if headers[file.path].is_partly_searched and is_likely:
            headers[file.path] = search_bundle(
                file, replace(headers[file.path], is_partly_searched=False), to_the_end=True
            )
    backups |= {file.path for file in undecided if _is_backup(file, headers[file.path])}
    good = [path for path in backups if path not in headers or headers[path].kind == "nomad"]
    backups.update(_failed_saves(undecided, headers, good))
    if not backups:
        backups = {path for path, header in headers.items() if header.kind == "opaque"}
    return Found(
        [file for file in files if file.path in backups], headers, [file for file in files if file.path not in backups]
    )


def is_server_directory(folder: Path) -> bool:
    """Whether a directory is a server's own, or holds its Raft snapshots. Its files are one state, and not backups."""
    with suppress(OSError, SnapshotError):
        if find_data_directory(folder) is not None:
            return True
        copy, _ = newest_copy(folder)
        return copy is not None
    return False


def _is_remote_note(file: Location) -> bool:
    is_small = file.size is not None and file.size <= MAX_NOTE_SIZE
    return file.remote and is_small and file.path.lower().endswith(NOTE_SUFFIXES)


def _is_backup(file: Location, header: Header) -> bool:
    name = file.path.rpartition("/")[2].lower()
    if header.kind in ("foreign", "unrelated") or name.endswith(UNFINISHED):
        return False
    if header.kind == "nomad" or file.found_by == "suffix":
        return True
    if header.kind == "opaque":
        return "nomad" in name or ("snap" in name and not re.search("consul|vault", name))
    return header.kind in ("text", "dump") and SNAPSHOT_SUFFIX.search(name) is not None


def _failed_saves(files: Sequence[Location], headers: Mapping[str, Header], good: Collection[str]) -> Iterator[str]:
    """Yield the paths of the damaged or unreadable files that the script behind the good ones may have left."""
    shapes = set(map(shape_of, good))
    names = BackupNames(good)
    series = set(map(series_of, good))
    for file in files:
        header = headers[file.path]
        if file.path.lower().endswith(UNFINISHED):
            continue
        if header.is_archive:  # On a client, the same script makes archives that never have a snapshot.
            if series_of(file.path) in series:
                yield file.path
        elif header.kind == "opaque":
            if names.is_of_same_script(file.path):
                yield file.path
        elif header.kind in ("text", "dump", "other") and shape_of(file.path) in shapes:
            yield file.path


def read_headers(files: Sequence[Location]) -> dict[str, Header]:
    """Return the headers of some files, by path."""
    paths = [file.path for file in files]
    if not any(file.remote for file in files):
        return dict(zip(paths, map(_read_header, files), strict=True))
    from concurrent.futures import ThreadPoolExecutor  # slow to import, and local files need no threads

    pool = ThreadPoolExecutor(PARALLEL_REQUESTS)
    try:
        return dict(zip(paths, pool.map(_read_header, files), strict=True))
    finally:
        pool.shutdown(cancel_futures=True)  # after Ctrl-C


def _read_header(file: Location) -> Header:
    if file.archived:
        return Header("opaque")
    try:
        header = sniff(file.head, file.access.identity)
    except SourceError:  # a full read reports the reason
        return Header("opaque")
    if header.is_archive and header.kind != "nomad":
        return search_bundle(file, header)
    return header
