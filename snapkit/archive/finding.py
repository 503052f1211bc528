"""Finds the backups in directories and buckets, for all commands, notebooks and runbooks.

A file that the user names, or that a pattern matches, is a backup. In a directory, the content decides:

| content | is a backup |
| --- | --- |
| a Nomad snapshot, also compressed or in an archive | always |
| recognisably another product's | never |
| encrypted, or unreadable | if its name suggests it, or if the directory has no other backup |
| nothing, zeros or text, as after a failed save | if its name ends like `.snap`, `.snapshot` or `.snap.gz` |
| anything else | if its name ends in `.snap` or `.snap.age` |
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from snapkit.archive import age
from snapkit.archive.copy_marks import safety_snapshots
from snapkit.archive.data_directory import find_data_directory
from snapkit.archive.locations import BackupAccess, Location, list_files
from snapkit.archive.model import BLOCK, created_time
from snapkit.archive.other_files import foreign_encryption
from snapkit.archive.raft import find_raft_snapshot
from snapkit.archive.sniffing import HEAD, Header, bytes_needed, sniff
from snapkit.errors import SnapshotError, SourceError, as_sentence
from snapkit.remedies import remedy

PARALLEL_REQUESTS = 16
MAX_LISTED = 3  # files in a message
_SNAPSHOT_SUFFIX = re.compile(r"\.snap(shot)?(\.(gz|xz|zst|bz2|age))*$", re.IGNORECASE)
_UNFINISHED = (".tmp", ".part", ".partial")  # Nomad, wget and rclone rename such a file when it is complete


@dataclass(frozen=True, slots=True)
class Found:
    """The backups in some sources, and the other files in their directories."""

    backups: list[Location]
    headers: dict[str, Header]  # by path, of the files that were sniffed
    others: list[Location]

    @property
    def foreign(self) -> list[Location]:
        """The snapshots of Consul and Vault among the other files."""
        return [file for file in self.others if self.headers[file.path].kind == "foreign"]

    @property
    def note(self) -> str:
        """A sentence about the other files. Empty if there are none."""
        count = len(self.others)
        if not count:
            return ""
        unknown = [file for file in self.others if self.headers[file.path].kind == "opaque"]
        text = f"Passed over {count:,} other file{'s' if count > 1 else ''}: {_names(self.others)}."
        if unknown:
            text += f" Encrypted or unreadable: {_names(unknown)}."
        if dumps := [file for file in self.others if self.headers[file.path].kind == "dump"]:
            text += (
                f" Nomad can't restore the JSON dump of `nomad operator snapshot state` in {_names(dumps)}. "
                "Back up the snapshot itself."
            )
        return text

    def with_all_headers(self) -> Found:
        """Return the result with the headers of the files that the user named too."""
        missing = [file for file in self.backups if file.path not in self.headers]
        return replace(self, headers=self.headers | read_headers(missing))

    def safety_snapshots(self) -> frozenset[str]:
        """Return the paths of the backups that a journal names as a safety snapshot."""
        journals = [file for file in self.others if self.headers[file.path].kind == "journal"]
        return safety_snapshots(self.backups, journals)

    def time_of(self, file: Location) -> datetime:
        """Return when a backup was taken. If its header is damaged, when the file was modified."""
        taken = created_time(str(self.headers[file.path].meta.get("ID", "")))
        return taken or datetime.fromtimestamp((file.modified or 0) / 10**9, UTC)


def why_not_checked(file: Location) -> str:
    """Return why snapkit can't check a backup, such as its encryption with GnuPG. Otherwise ""."""
    return foreign_encryption(file.head(BLOCK))


def why_not_decrypted(file: Location) -> str:
    """Return the same as `why_not_checked()`, but also for a file of age if there is no identity."""
    head = file.head(BLOCK)
    if age.is_encrypted(head) and file.access.identity is None:
        return f"Not checked, because it is encrypted with age. {as_sentence(remedy('give_identity'))}"
    return foreign_encryption(head)


def _names(files: Sequence[Location]) -> str:
    names = ", ".join(file.file for file in files[:MAX_LISTED])
    if len(files) > MAX_LISTED:
        names += f" and {len(files) - MAX_LISTED:,} more"
    return names


def find_backups(
    sources: Sequence[str],
    access: BackupAccess,
    *,
    recursive: bool = True,
    is_known: Callable[[Location], bool] = lambda file: False,
) -> Found:
    """Return the backups in files, directories, patterns and URLs. Only the beginning of a file is read.

    `is_known` tells which files are backups already, so that they need no request.
    """
    files = list_files(sources, access, recursive=recursive)
    undecided = [file for file in files if file.found_by != "name" and not is_known(file)]
    headers = read_headers(undecided)
    backups = {file.path for file in files if file.path not in headers or _is_backup(file, headers[file.path])}
    if not backups:
        backups = {path for path, header in headers.items() if header.kind == "opaque"}
    return Found(
        [file for file in files if file.path in backups], headers, [file for file in files if file.path not in backups]
    )


def backups_in(folder: Path) -> list[Path]:
    """Return the backups in a local directory, without those of its subdirectories. None if it can't be listed."""
    try:
        found = find_backups([str(folder)], BackupAccess(b""), recursive=False)
    except SourceError:
        return []
    return sorted(Path(file.address) for file in found.backups)


def is_server_directory(folder: Path) -> bool:
    """Whether a directory is a server's own, or holds its Raft snapshots. Its files are one state, and not backups."""
    with suppress(OSError, SnapshotError):
        return find_data_directory(folder) is not None or bool(find_raft_snapshot(folder))
    return False


def _is_backup(file: Location, header: Header) -> bool:
    name = file.path.rpartition("/")[2].lower()
    if header.kind in ("foreign", "unrelated") or name.endswith(_UNFINISHED):
        return False
    if header.kind == "nomad" or file.found_by == "suffix":
        return True
    if header.kind == "opaque":
        return "nomad" in name or ("snap" in name and not re.search("consul|vault", name))
    return header.kind in ("text", "dump") and _SNAPSHOT_SUFFIX.search(name) is not None


def read_headers(files: Sequence[Location]) -> dict[str, Header]:
    """Return the headers of some files, by path."""
    paths = [file.path for file in files]
    if not any(file.remote for file in files):
        return dict(zip(paths, map(_read_header, files), strict=True))
    pool = ThreadPoolExecutor(PARALLEL_REQUESTS)
    try:
        return dict(zip(paths, pool.map(_read_header, files), strict=True))
    finally:
        pool.shutdown(cancel_futures=True)  # after Ctrl-C


def _read_header(file: Location) -> Header:
    if file.archived:
        return Header("opaque")
    try:
        head = file.head(HEAD)
        if len(head) == HEAD and (needed := bytes_needed(head)) > HEAD:
            head = file.head(needed)
    except SourceError:  # a full read reports the reason
        return Header("opaque")
    return sniff(head, file.access.identity)
