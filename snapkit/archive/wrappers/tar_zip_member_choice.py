"""Chooses the backup among the members of a tar or zip file."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field

from isal import isal_zlib

from snapkit.archive.format.records import other_product
from snapkit.archive.format.targz import TarReader, go_header
from snapkit.archive.io import age_encryption
from snapkit.archive.io.spool import Spool
from snapkit.archive.model import (
    BLOCK,
    CHUNK,
    DEFAULT_LIMITS,
    GZIP_MAGIC,
    GZIP_WBITS,
    META,
    STATE,
    SUMS,
)
from snapkit.archive.wrappers.kinds_and_size_limit import Budget, OtherData, SeveralSaves, Unwrapped
from snapkit.archive.wrappers.plain_snapshots import inflated, is_plain, time_taken
from snapkit.archive.wrappers.sniffing import Header, is_doubtful, sniff_stream
from snapkit.archive.wrappers.tar_zip_namesakes import failed_save_error, is_another_run
from snapkit.errors import ArchiveError, SnapshotError

_IN_DATA_DIRECTORY = re.compile(r"(^|/)(raft\.db|wal/wal-meta\.db|raft/(wal|snapshots))(/|$)")


@dataclass(slots=True)
class _Members:
    """The members of an archive, sorted by what their names and first bytes show."""

    files: dict[str, Spool] = field(default_factory=dict)  # those of an unpacked snapshot
    backups: list[Spool] = field(default_factory=list)
    nested: list[Spool] = field(default_factory=list)  # those in a wrapper, which the next round removes
    headers: dict[Spool, Header] = field(default_factory=dict)
    paths: dict[Spool, str] = field(default_factory=dict)  # of the members that may be a backup, or a failed save
    doubtful: list[Spool] = field(default_factory=list)  # the members that can have a state
    failed_save: ArchiveError | None = None
    has_others: bool = False
    has_gzip: bool = False

    def add(self, path: str, file: Spool, identity: age_encryption.Identity | None) -> None:
        base = path.rpartition("/")[2]
        head = file.open().read(BLOCK)  # A large member that is not a snapshot is never mapped into memory.
        if base.startswith("._") or base == ".DS_Store":
            return
        self.paths[file] = path
        header = self.headers[file] = sniff_stream(file.open(), identity)
        if self.failed_save is None and not header.is_packed:  # base64 is text too
            self.failed_save = failed_save_error(base, head)
        if not head:  # directories are empty
            return
        if base in (META, STATE, SUMS) and base not in self.files:
            self.files[base] = file
            return
        if _is_of_other_product(file):
            del self.paths[file]
            self.has_others = True
            file.close()
            return
        if is_doubtful(path, header):
            self.doubtful.append(file)
        if age_encryption.is_encrypted(head) or (head[:2] == GZIP_MAGIC and is_plain(head)):
            self.backups.append(file)
        elif head[:2] == GZIP_MAGIC:  # a dump, or a snapshot that was compressed again
            self.nested.append(file)
            self.has_gzip = True
        elif header.is_packed:
            self.nested.append(file)
        else:
            self.has_others = True
            file.close()


def choose_backup(
    archive: Spool,
    name: str,
    contents: Iterable[tuple[str, Iterable[bytes | memoryview]]],
    budget: Budget,
    *,
    repacks: bool = True,
) -> Unwrapped:
    """Return the backup that an archive contains: the newest one, or one from the unpacked files of a snapshot.

    An archive that mixes a snapshot's files with others is not unpacked, because a server rejects it and the purpose of
    the others is unknown. Only macOS metadata files are ignored. Without `repacks`, no snapshot is built from files.
    """
    members = _Members()
    with ExitStack() as stack:
        for count, (path, content) in enumerate(contents, 1):
            budget.other_data.never_prune |= count > budget.limits.members
            members.add(path, stack.enter_context(archive.derive(content)), budget.identity)
        if STATE in members.files:
            if members.has_others or members.backups or members.nested or not repacks:
                _reject_data_directory(members.paths.values())
                return None
            if members.failed_save:
                name = f"{name}. {members.failed_save.message.rstrip('.')}"
            return name, archive.derive(_as_archive(members.files))
        headers = {file: members.headers[file] for file in (*members.backups, *members.nested)}
        backups = _candidate_members(name, members, headers, budget.other_data)
        if not backups:
            return None
        budget.other_data.doubtful_members += [members.paths[file] for file in members.doubtful if file not in backups]
        left_out = _left_out(backups, members.paths, headers)
        name, newest = _choose_newest(name, backups, left_out, budget.other_data)
        return name, archive.derive(newest.chunks())


def _candidate_members(
    name: str, members: _Members, headers: dict[Spool, Header], other_data: OtherData
) -> list[Spool]:
    """Return the members that may be the backup. Raise an error if the archive shows why it has none."""
    backups, nested = members.backups, members.nested
    kinds = {file: header.kind for file, header in headers.items()}
    if not backups and "nomad" not in kinds.values():
        _reject_data_directory(members.paths.values())
    has_only_dumps = not backups and all(_is_gzipped_dump(file, kinds[file]) for file in nested)
    if members.failed_save and has_only_dumps:
        raise members.failed_save
    if "nomad" in kinds.values():
        snapshots = [file for file in backups if _may_be_a_snapshot(file, kinds[file])]
        packed = [file for file in nested if kinds[file] == "nomad"]
        has_dump = len(snapshots) < len(backups) or len(packed) < len(nested)
        other_data.never_prune |= has_dump or (members.has_gzip and bool(backups))
        backups, nested = snapshots, packed
    if not backups and len(nested) > 1:
        message = f"This is {name} with {len(nested)} other archives in it."
        advice = "Unpack it with tar or unzip, and specify one of them."
        raise ArchiveError(message, "byte 0", advice, check="archive.not-a-snapshot")
    return backups or nested


def _choose_newest(name: str, backups: list[Spool], left_out: list[str], other_data: OtherData) -> tuple[str, Spool]:
    """Return the name of the wrapper, which mentions the saves that are not read, and the newest backup."""
    if len(backups) > 1:  # `latest.snap` is often a copy, and no further backup
        distinct = {hashlib.sha256(backup.bytes).digest(): backup for backup in backups}
        other_data.never_prune |= len(distinct) < len(backups)
        backups = list(distinct.values())
    times = [time_taken(backup.bytes[:CHUNK]) for backup in backups]
    if len(backups) > 1:
        which = "the newest" if all(times) else "only one, because the time of some can't be read"
        name = f"{name} with {len(backups)} backups, of which this is {which}"
    if left_out:
        name = f"{name}, whose member {max(left_out)!r:.100} was not read, and may be a newer or a failed save"
        other_data.never_prune = True
    if len(backups) > 1 or left_out:
        name = SeveralSaves(name)
    return name, backups[times.index(max(times))]


def _reject_data_directory(paths: Iterable[str]) -> None:
    if any(map(_IN_DATA_DIRECTORY.search, paths)):
        message = "This is not a Nomad snapshot, but an archive of a server's data directory. Nomad can't restore it."
        advice = "Unpack it with tar or unzip, and pass the data directory instead, also to `snapkit rebuild`."
        raise ArchiveError(message, "", advice, check="archive.not-a-snapshot")


def _left_out(backups: list[Spool], paths: dict[Spool, str], headers: dict[Spool, Header]) -> list[str]:
    """Return the paths of a bundle's further saves: other snapshots in another wrapper, and failed saves.

    A failed save needs a name like that of a backup, because any other may be that of another program.
    """
    known = [headers[backup].meta for backup in backups]  # not the IDs: a redacted copy has that of its original
    left_out = []
    for file in paths.keys() - set(backups):
        header = headers.get(file)
        if header is not None and header.kind == "nomad":
            # Only a copy of a server's directory has a CRC.
            is_save = header.meta not in known and "CRC" not in header.meta
        else:
            is_save = is_another_run(paths[file], paths[backups[0]])
        if is_save:
            left_out.append(paths[file])
    return left_out


def _may_be_a_snapshot(member: Spool, kind: str) -> bool:
    """Whether a member in gzip or age may be a backup, also a damaged one. An empty gzip file is a failed dump."""
    head = member.open().read(BLOCK)
    if age_encryption.is_encrypted(head):
        return kind in ("nomad", "opaque")
    is_empty = head.endswith(bytes(8)) and not inflated(head)  # its CRC and size are 0
    return not is_empty


def _is_gzipped_dump(member: Spool, kind: str) -> bool:
    return kind in ("text", "other") and member.open().read(len(GZIP_MAGIC)) == GZIP_MAGIC


def _is_of_other_product(member: Spool) -> bool:
    """Whether a member is a snapshot of Consul or Vault, which scripts archive together with Nomad's."""
    with suppress(SnapshotError):
        for name, _, content in TarReader(iter([inflated(member.open().read(8 * BLOCK))]), DEFAULT_LIMITS).members():
            start = bytes(next(content, b""))  # all that there is, because the tar is one chunk
            if name == STATE:
                return other_product(start) is not None
    return False


def _as_archive(files: dict[str, Spool]) -> Iterator[bytes]:
    """Yield an archive with the files of a snapshot, whose content is unchanged."""
    deflate = isal_zlib.compressobj(1, isal_zlib.DEFLATED, GZIP_WBITS)
    for name in (META, STATE, SUMS):
        if name in files:
            size = len(files[name].bytes)
            yield deflate.compress(go_header(name, size, 0))
            yield from map(deflate.compress, files[name].chunks())
            yield deflate.compress(bytes(-size % BLOCK))
    yield deflate.compress(bytes(2 * BLOCK)) + deflate.flush()
