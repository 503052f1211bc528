"""Keeps backups and their records in one DuckDB file, each distinct record once.

    $ duckdb -readonly store/fleet.duckdb "SELECT File, count(*) FROM jobs GROUP BY ALL"

A writer changes a copy of the file, which then replaces it. So questions are answered while another process writes, and
a process that is killed loses what it did since the last replacement, and nothing else.
"""

from __future__ import annotations

import hashlib
import hmac
import os
import secrets
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from snapkit.errors import SourceError, TargetExistsError, requires
from snapkit.files import atomic, lock, temporary_folder
from snapkit.fleet import upgrade
from snapkit.fleet.schema import Known, attach, connect, create, damaged, load, require_ours
from snapkit.fleet.writer import Writer
from snapkit.formats import STORE
from snapkit.snapshot.secrets import masker

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

FILE, KEY, LOCK = "fleet.duckdb", "key", "lock"  # the files in the folder
TIMEOUT = 600.0  # seconds that a writer waits for another


class StoreError(SourceError):
    """The store can't be written now: the disk is full, or another process writes to it."""


@contextmanager
def _interruptible() -> Iterator[None]:
    """Turn DuckDB's error after Ctrl-C or another signal back into KeyboardInterrupt."""
    try:
        yield
    except RuntimeError as error:
        if str(error) == "Query interrupted":
            raise KeyboardInterrupt from error
        raise


class Store:
    """The DuckDB file in a folder."""

    def __init__(self, folder: Path, key: bytes | None = None) -> None:
        """Open a store, or prepare a new one. `key` is for the fingerprints that stand for secrets."""
        self.folder = folder
        self.path = folder / FILE
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise SourceError(f"The folder can't be created ({error.strerror})", str(folder)) from error
        self.key = key if key is not None else _own_key(folder / KEY)
        self.mask = masker(self.key)
        # A store keeps this of its key, so that it can refuse another one.
        self._key_check = hmac.new(self.key, b"snapkit.fleet", hashlib.sha256).hexdigest()

    # -- reading

    @contextmanager
    def reader(self) -> Iterator[Connection]:
        """Connect to the store as it is now; the tables of an empty one exist, too."""
        with self._connected() as connection:
            if not _is_outdated(connection):
                yield connection
                return
        self._upgrade(TIMEOUT)
        with self._connected() as connection:
            yield connection

    @contextmanager
    def _connected(self) -> Iterator[Connection]:
        """Connect to the store, whatever its format."""
        with requires("A fleet command", "duckdb"):
            from duckdb import CatalogException, FatalException, IOException, SerializationException
        with _interruptible(), connect() as connection, ExitStack() as until_read:
            if not self.path.exists():
                create(connection, self._key_check)
                yield connection
                return
            try:
                try:
                    attach(connection, self.path)
                except IOException as error:
                    if "lock" not in str(error):  # `Could not set lock on file …`
                        raise
                    copy = until_read.enter_context(temporary_folder(self.folder)) / FILE
                    shutil.copyfile(self.path, copy)  # somebody has the store open in a shell
                    attach(connection, copy)
                require_ours(connection, self.path, self._key_check)
                yield connection
            except (CatalogException, FatalException, IOException, SerializationException) as error:
                raise damaged(self.path, error) from error

    def load(self) -> Known:
        """Return what the store knows of backups."""
        if not self.path.exists():
            return Known({}, {}, {})
        with suppress(StoreError), self.reader() as connection:
            return load(connection)
        with self._connected() as connection:  # it can't be upgraded now. A check needs no records
            return load(connection)

    def _upgrade(self, timeout: float) -> None:
        """Replace a store of an earlier format by a copy with today's masks."""
        with _interruptible(), self._write_errors(), self._locked(timeout), self._work_folder() as folder:
            with self._connected() as old:
                if not _is_outdated(old):  # another process was faster
                    return
                with closing(Writer(folder / "upgraded.duckdb", folder / FILE, self._key_check)) as writer:
                    upgrade.copy_masked(old, writer, self.mask)
                    writer.publish()
            (folder / "upgraded.duckdb").replace(self.path)

    # -- writing

    @contextmanager
    def writer(self, timeout: float = TIMEOUT) -> Iterator[Writer]:
        """Change the store. If the block ends by an error, what it had committed is kept."""
        with (
            _interruptible(),
            self._write_errors(),
            self._locked(timeout),
            self._work_folder() as folder,
            closing(Writer(self.path, folder / FILE, self._key_check)) as writer,
        ):
            was_converted = not self.path.exists() and upgrade.convert(self.folder, writer, self.mask)
            try:
                yield writer
            except BaseException:
                writer.roll_back()
                raise
            finally:
                writer.publish()
                if was_converted:
                    upgrade.remove(self.folder)

    @contextmanager
    def _work_folder(self) -> Iterator[Path]:
        """Create the folder for the copy that a writer changes."""
        with ExitStack() as stack:
            try:
                folder = stack.enter_context(temporary_folder(self.folder))
            except SourceError as error:
                raise StoreError(error.message, error.place, "Make room on the disk, or use another store") from error
            yield folder

    @contextmanager
    def _write_errors(self) -> Iterator[None]:
        """Raise a StoreError if the disk is full, say."""
        with requires("A fleet command", "duckdb"):
            import duckdb
        try:
            yield
        except (duckdb.Error, OSError) as error:
            reason = " ".join(str(getattr(error, "strerror", None) or error).split())[:200]
            advice = "Make room on the disk, or use another store"
            raise StoreError(f"The store can't be written ({reason})", str(self.path), advice) from error

    @contextmanager
    def _locked(self, timeout: float) -> Iterator[None]:
        handle = os.open(self.folder / LOCK, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            if not lock(handle, timeout):
                advice = "Wait for it to end, then run this again"
                raise StoreError("Another process writes to the store", str(self.folder), advice)
            yield
        finally:
            os.close(handle)


def _is_outdated(connection: Connection) -> bool:
    """Whether an open store has an earlier format."""
    return bool(connection.execute("FROM snapkit WHERE version < ?", [STORE.number]).fetchall())


def _own_key(path: Path) -> bytes:
    """Return the key of a store, which is created with it."""
    with suppress(TargetExistsError), atomic(path) as file:
        file.write(secrets.token_bytes(32))
    try:
        return path.read_bytes()
    except OSError as error:
        raise SourceError(f"The key can't be read ({error.strerror})", str(path), "Check its mode") from error
