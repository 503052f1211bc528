"""The state of a served cluster: a snapshot, which is copied and replaced for each change, and its archive.

The state of an encrypted source is never written to disk: its temporary files are in memory.
"""

from __future__ import annotations

import hashlib
import io
import os
import shutil
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import datetime
from typing import IO, Any, cast

from snapkit import archive
from snapkit._internal.files import WINDOWS, closed_on_error, path_is_dir, pread, read_errors
from snapkit._internal.schema.types import BY_TABLE
from snapkit._internal.time_units import MILLISECOND
from snapkit.analysis.access.token_resolution import Authority
from snapkit.archive import Source
from snapkit.archive.archive_notes import note_other_saves
from snapkit.archive.io import age_encryption
from snapkit.archive.wrappers.kinds_and_size_limit import SeveralSaves
from snapkit.checks import verify
from snapkit.emulator.api import ApiError
from snapkit.emulator.api.table import Cache
from snapkit.errors import ArchiveError, SnapshotError
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.snapshot.edit import Edits, edited
from snapkit.snapshot.opening import StateWriter

CHUNK = 1 << 18  # bytes that are read at once
#: The checks for errors that crash a real leader during a restore.
_CRASHING_CHECKS = {"state.field-type", "state.not-a-map", "state.depth", "state.event-sink"}


class ServedState:
    """One immutable state of a served cluster. It can be unloaded from memory, and reloaded from its archive.

    The state after a write has no archive until it is downloaded or unloaded: most are replaced before that.

    Any number of threads can read it, each between `retain()` and `release()`. It stays loaded and open meanwhile.
    """

    # These exist only while the state is loaded.
    snapshot: Snapshot
    authority: Authority
    cache: Cache  # the values that the API has computed

    def __init__(self, source: IO[bytes] | Snapshot, now: datetime | None, in_memory: bool) -> None:
        """Take ownership of an archive and open it, or of an open snapshot."""
        self.in_memory = in_memory
        self.is_loaded = False
        self._now = now
        self._archive: tuple[IO[bytes], bytes] | None = None  # the file, and its SHA-256
        self._readers = 0
        self._is_closing = False
        self._lock = threading.RLock()  # guards the two attributes above, and is held while memory is freed
        self._load_lock = threading.Lock()
        self._archive_lock = threading.Lock()
        with closed_on_error(source):
            if isinstance(source, Snapshot):
                self._use(source)
            else:
                self._archive = source, sha256(source)
                self.load()

    def archive(self) -> tuple[IO[bytes], bytes]:
        """Return the archive and its SHA-256. The caller must have retained the state."""
        with self._archive_lock:
            if self._archive is None:
                with closed_on_error(_to_archive(self.snapshot, self.in_memory)) as file:
                    self._archive = file, sha256(file)
            return self._archive

    def retain(self) -> None:
        with self._lock:
            self._readers += 1

    def release(self) -> None:
        with self._lock:
            self._readers -= 1
            if self._is_closing:
                self.close()

    def load(self) -> None:
        """Open the archive unless it is open. The caller must have retained the state."""
        with self._load_lock:
            if not self.is_loaded:
                file, _ = self.archive()
                file.seek(0)
                self._use(open_snapshot(file, spill=not self.in_memory))

    def _use(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        snapshot.header  # noqa: B018 - the first access maps the state, and is not thread-safe
        self.authority = Authority(snapshot, now=self._now)
        self.cache = Cache()
        self.is_loaded = True

    def unload(self) -> None:
        """Free the memory, unless the state has readers. The archive stays in its file."""
        with self._lock:
            if not self.is_loaded or self._readers:
                return
            try:
                self.archive()
            except (OSError, SnapshotError):  # such as a full disk. The memory has the only copy of the writes
                return
            self._free()

    def _free(self) -> None:
        self.is_loaded = False
        del self.cache, self.authority
        self.snapshot.close()
        del self.snapshot

    def close(self) -> None:
        """Free the memory and delete the file, as soon as the last reader has released the state."""
        with self._lock:
            self._is_closing = True
            if self._readers:
                return
            if self.is_loaded:
                self._free()
            if self._archive is not None:
                file, _ = self._archive
                file.close()

    def changed(self, edits: Edits, index: int) -> ServedState:
        """Return the state after some edits, with the same metadata and a new Raft index."""
        writer = StateWriter(spills=not self.in_memory)
        with closed_on_error(writer.store):
            size = 0
            for piece in edited(self.snapshot, edits=edits):
                writer.write(piece)
                size += len(piece)
            meta = dict(self.snapshot.archive.meta)
            snapshot_id = f"{meta.get('Term', 1)}-{index}-{time.time_ns() // MILLISECOND}"
            meta |= {"Index": index, "ID": snapshot_id, "Size": size}
            container = replace(self.snapshot.archive, meta=meta, members=())
            snapshot = writer.snapshot(container, self.snapshot.mask)
        return ServedState(snapshot, self._now, self.in_memory)


def running_allocations(snapshot: Snapshot) -> frozenset[str]:
    """Return the IDs of the running allocations whose desired status is `run`."""
    allocs = snapshot.table("allocs", ["ClientStatus", "DesiredStatus"])
    return frozenset(allocs.index[(allocs["ClientStatus"] == "running") & (allocs["DesiredStatus"] == "run")])


def open_source(source: Source, identity: age_encryption.Identity | None, now: datetime | None) -> ServedState:
    """Copy a source to a temporary file, and return its state."""
    if isinstance(source, str | os.PathLike) and path_is_dir(source):
        with open_snapshot(source) as snapshot:
            return ServedState(_to_archive(snapshot, in_memory=False), now, in_memory=False)
    file, in_memory = _decrypt(source, identity)
    state = ServedState(file, now, in_memory)
    if state.snapshot.archive.kind == "archive":
        return state
    with closing(state):
        return ServedState(_to_archive(state.snapshot, in_memory), now, in_memory)


def _decrypt(source: Source, identity: age_encryption.Identity | None) -> tuple[IO[bytes], bool]:
    """Copy a source to a temporary file, decrypted. Return the file, and whether the source was encrypted."""
    name, in_memory = archive.describe(source), False

    def note_encrypted() -> None:  # called while the source is opened, which is before the temporary file exists
        nonlocal in_memory
        in_memory = True

    def note_wrapper(wrapper: str) -> None:
        if isinstance(wrapper, SeveralSaves):
            note_other_saves(name, f"The snapshot is wrapped in: {wrapper}")

    try:
        with (
            read_errors(name),
            archive.open_decrypted(source, identity, on_encrypted=note_encrypted, on_wrapped=note_wrapper) as stream,
            closed_on_error(temporary_file(name, in_memory)) as file,
        ):
            shutil.copyfileobj(stream, file, CHUNK)
    except SnapshotError as error:
        raise error.at(name) from error.__cause__
    file.seek(0)
    return file, in_memory


def _to_archive(snapshot: Snapshot, in_memory: bool) -> IO[bytes]:
    """Write the archive of a state that has none: a bare state.bin, a data directory, or the result of a write."""
    with closed_on_error(temporary_file(snapshot.meta.source, in_memory)) as file:
        meta = snapshot.archive.meta or archive.BARE_META
        archive.write_to(file, meta, snapshot.chunks(), snapshot.meta.size)
    return file


def temporary_file(name: str, in_memory: bool) -> IO[bytes]:
    """Open an anonymous file, on disk or in memory. Messages refer to it as `name`."""
    if not in_memory:
        file: IO[bytes] = tempfile.TemporaryFile(prefix="snapkit-serve-")  # noqa: SIM115 - the caller closes it
    elif hasattr(os, "memfd_create"):
        file = os.fdopen(os.memfd_create("snapkit-serve"), "w+b")
    else:
        message = "Serving an encrypted snapshot needs Linux, and a build of Python that has os.memfd_create()"
        raise SnapshotError(message, name, "decrypt it yourself, with age -d")
    named: Any = file if WINDOWS else file.raw  # type: ignore[attr-defined] # On Windows, a wrapper has the name.
    named.name = name
    return file


def open_restored(file: IO[bytes], now: datetime | None, in_memory: bool, served: Snapshot) -> ServedState:
    """Open an archive that was sent to replace a state. Reject it if a real server would reject it or crash."""
    file.seek(0)
    try:
        reason = _nomad_error(archive.read_unwrapped(file))
        if reason is None:
            state = ServedState(file, now, in_memory)
            # The served release knows the record types of its own state, also those that snapkit lacks.
            has_other_types = bool(set(state.snapshot.table_sizes) - {*served.table_sizes, *BY_TABLE})
            reason = _crash_reason(file, has_other_types)
            if reason is None:
                return state
            state.close()
    except ArchiveError as error:
        reason = error.nomad
    except SnapshotError as error:
        reason = f"{error} (a real leader panics here)"
    raise ApiError(500, f"failed to restore from snapshot: {reason}")


def _nomad_error(sent: archive.Archive) -> str | None:
    """Return the error of a real server if it would reject this archive, although snapkit can read it."""
    version = sent.meta.get("Version") or 0
    if version != 1:
        step = ""
        if version == 0:  # it passes Raft's first check, and the next step fails
            step = "failed to create snapshot: "
        return f"Raft error when restoring snapshot: {step}unsupported snapshot version {version}"
    for warning in sent.warnings:
        if warning.refused:
            if warning.check == "archive.gzip-trailing":  # Go parses trailing bytes as another gzip member
                return "gzip: invalid header"
            return warning.message
    return None


def _crash_reason(file: IO[bytes], has_other_types: bool) -> str | None:
    """Return the first finding that would crash a real leader."""
    file.seek(0)
    for finding in verify(file, level="records", most=1).finding_list:
        if finding.check in _CRASHING_CHECKS or (has_other_types and finding.check == "state.unknown-type"):
            return f"{finding.place}: {finding.message} (a real leader panics here)"
    return None


def chunks(file: IO[bytes]) -> Iterator[bytes]:
    """Yield the content of a file in chunks. The file offset is not moved, because other readers share it."""
    offset = 0
    while chunk := pread(file.fileno(), CHUNK, offset):
        offset += len(chunk)
        yield chunk


def flip_a_bit(file: IO[bytes], in_memory: bool) -> tuple[IO[bytes], bytes]:
    """Return a copy of an archive with one flipped bit, for `Faults.corrupt`, and its SHA-256. Close the original."""
    with file:
        content = bytearray(b"".join(chunks(file)))
    content[len(content) // 2] ^= 1
    damaged = temporary_file("a damaged archive", in_memory)
    damaged.write(content)
    return damaged, sha256(damaged)


def sha256(file: IO[bytes]) -> bytes:
    file.seek(0)
    return hashlib.file_digest(cast("io.BufferedIOBase", file), "sha256").digest()
