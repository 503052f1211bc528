"""Stores backups and their records in one DuckDB file, each distinct record once.

    $ duckdb -readonly store/fleet.duckdb "SELECT File, count(*) FROM jobs GROUP BY ALL"

A writer changes a copy of the file, which then replaces it. So queries can run while another process writes, and
a killed process loses only its work since the last replacement.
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

from snapkit._internal.files import DISK_FULL, atomic, lock, path_exists, temporary_folder
from snapkit._internal.formats import STORE, STORE_KEY_CHECK
from snapkit.errors import SourceError, TargetExistsError, requires
from snapkit.investigate.fleet import store_migration
from snapkit.investigate.fleet.schema import (
    OLD_MASKS,
    StoreMetadata,
    attach,
    connect,
    create,
    damaged,
    format_of,
    load,
    require_compatible,
)
from snapkit.investigate.fleet.store_writer import Writer
from snapkit.snapshot.secrets import masker

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

FILE, KEY, LOCK = "fleet.duckdb", "key", "lock"  # the files in the directory
TIMEOUT = 600.0  # seconds that a writer waits for the lock


class StoreError(SourceError):
    """The store can't be written now: the disk is full, or another process is writing to it."""


@contextmanager
def _reraise_interrupts() -> Iterator[None]:
    """Turn DuckDB's error after Ctrl-C or another signal back into KeyboardInterrupt."""
    try:
        yield
    except RuntimeError as error:
        if str(error) == "Query interrupted":
            raise KeyboardInterrupt from error
        raise


class Store:
    """The DuckDB file in a directory."""

    def __init__(self, directory: Path, key: bytes | None = None) -> None:
        """Open a store, or prepare a new one. `key` is for the fingerprints of masked secrets."""
        self.folder = directory
        self.path = directory / FILE
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise SourceError(
                f"The directory can't be created ({error.strerror})", str(directory)
            ).with_directory() from error
        self.key = key if key is not None else _load_key(directory / KEY)
        self.mask = masker(self.key)
        # The store saves this key check value, so that it can reject a different key.
        self._key_check = hmac.new(self.key, STORE_KEY_CHECK, hashlib.sha256).hexdigest()

    # -- reading

    @contextmanager
    def reader(self) -> Iterator[Connection]:
        """Connect to the current version of the store. An empty store also has all tables."""
        with self._connect_any_format() as connection:
            version = format_of(connection)
            if version == STORE.number:
                yield connection
                return
        if version == OLD_MASKS:
            self._upgrade(TIMEOUT)
        else:
            with suppress(StoreError), self.writer(0):  # a read-only or busy store can be read as it is
                pass
        with self._connect_any_format() as connection:
            yield connection

    @contextmanager
    def _connect_any_format(self) -> Iterator[Connection]:
        """Connect to the store, whatever its format."""
        with requires("A fleet command", "duckdb"):
            from duckdb import CatalogException, FatalException, IOException, SerializationException
        with _reraise_interrupts(), connect() as connection, ExitStack() as cleanup:
            if not path_exists(self.path):
                create(connection, self._key_check)
                yield connection
                return
            try:
                try:
                    attach(connection, self.path)
                except IOException as error:
                    if "lock" not in str(error):  # `Could not set lock on file …`
                        raise
                    copy = cleanup.enter_context(temporary_folder(self.folder)) / FILE
                    shutil.copyfile(self.path, copy)  # the store is open in a DuckDB shell
                    attach(connection, copy)
                require_compatible(connection, self.path, self._key_check)
                yield connection
            except (CatalogException, FatalException, IOException, SerializationException) as error:
                raise damaged(self.path, error) from error

    def load(self) -> StoreMetadata:
        """Return the backup metadata in the store."""
        if not path_exists(self.path):
            return StoreMetadata({}, {}, {})
        with suppress(StoreError), self.reader() as connection:
            return load(connection)
        with self._connect_any_format() as connection:  # it can't be upgraded now. A check needs no records
            return load(connection)

    def _upgrade(self, timeout: float) -> None:
        """Replace a store of the first format with a copy that has the current masks."""
        with _reraise_interrupts(), self._write_errors(), self._hold_lock(timeout), self._work_directory() as directory:
            with self._connect_any_format() as old:
                if format_of(old) != OLD_MASKS:  # another process was faster
                    return
                with closing(Writer(directory / "upgraded.duckdb", directory / FILE, self._key_check)) as writer:
                    store_migration.copy_masked(old, writer, self.mask)
                    writer.publish()
            (directory / "upgraded.duckdb").replace(self.path)

    # -- writing

    @contextmanager
    def writer(self, timeout: float = TIMEOUT) -> Iterator[Writer]:
        """Open the store for writing. If the block raises an exception, its committed changes are still saved."""
        with (
            _reraise_interrupts(),
            self._write_errors(),
            self._hold_lock(timeout),
            self._work_directory() as directory,
            closing(Writer(self.path, directory / FILE, self._key_check)) as writer,
        ):
            was_converted = not path_exists(self.path) and store_migration.convert(self.folder, writer, self.mask)
            try:
                yield writer
            except BaseException:
                writer.roll_back()
                raise
            finally:
                writer.publish()
                if was_converted:
                    store_migration.remove(self.folder)

    @contextmanager
    def _work_directory(self) -> Iterator[Path]:
        """Create the directory for the copy that a writer changes."""
        with ExitStack() as stack:
            try:
                directory = stack.enter_context(temporary_folder(self.folder))
            except SourceError as error:
                raise StoreError(error.message, error.place, "Free up disk space, or use another store") from error
            with self._write_errors():  # The directory would report a full disk as another kind of error.
                yield directory

    @contextmanager
    def _write_errors(self) -> Iterator[None]:
        """Raise a StoreError for write errors, such as a full disk."""
        with requires("A fleet command", "duckdb"):
            import duckdb
        try:
            yield
        except (duckdb.Error, OSError) as error:
            reason = " ".join(str(getattr(error, "strerror", None) or error).split())[:200]
            advice = "Free up disk space, or use another store, on a local disk"
            if isinstance(error, OSError) and error.errno not in DISK_FULL:
                advice = "Use a directory in which you can write, lock and chmod files"
            raise StoreError(f"The store can't be written ({reason})", str(self.path), advice) from error

    @contextmanager
    def _hold_lock(self, timeout: float) -> Iterator[None]:
        handle = os.open(self.folder / LOCK, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            if not lock(handle, timeout):
                advice = "Wait for it to finish, then retry"
                raise StoreError("Another process is writing to the store", str(self.folder), advice)
            yield
        finally:
            os.close(handle)


def _load_key(path: Path) -> bytes:
    """Return the key of a store. Create it on first use."""
    with suppress(TargetExistsError), atomic(path) as file:
        file.write(secrets.token_bytes(32))
    try:
        return path.read_bytes()
    except OSError as error:
        raise SourceError(f"The key can't be read ({error.strerror})", str(path), "Check its permissions") from error
