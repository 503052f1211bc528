"""Stores backups and their records in one DuckDB file, each distinct record once.

    $ duckdb -readonly store/fleet.duckdb "SELECT File, count(*) FROM jobs GROUP BY ALL"

A writer changes a copy of the file, which then replaces it. So queries can run while another process writes, and
a killed process loses only its work since the last replacement.
"""

from __future__ import annotations

import errno
import hashlib
import hmac
import os
import re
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
from snapkit.snapshot.fleet_store_tables import Masking

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

FILE, KEY, LOCK = "fleet.duckdb", "key", "lock"  # the files in the directory
TIMEOUT = 600.0  # seconds that a writer waits for the lock
#: DuckDB, Arrow and zstd pass on each other's errors as text, so the type of an error does not tell the cause.
_NO_MEMORY = re.compile(r"Out of Memory Error|Allocation (?:error|fail)|bad_alloc|[mr]e?alloc of size")
_MORE_MEMORY = "Raise the memory limit of this process, or use a machine with more memory"


class StoreError(SourceError):
    """The store can't be written now: the disk or the memory is full, or another process is writing to it."""


@contextmanager
def reraise_interrupts() -> Iterator[None]:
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
        self.masking = Masking(self.key)
        self.mask = self.masking.mask()
        # The store saves this key check value, so that it can reject a different key.
        self._key_check = hmac.new(self.key, STORE_KEY_CHECK, hashlib.sha256).hexdigest()

    # -- reading

    @contextmanager
    def reader(self) -> Iterator[Connection]:
        """Connect to the current version of the store. An empty store also has all tables."""
        with self._connect_any_format() as connection:
            if format_of(connection) == STORE.number:
                yield connection
                return
        with ExitStack() as cleanup:
            path = self.path
            if not self._try_upgrade():  # As it is, the store would show secrets, and give wrong answers.
                with reraise_interrupts(), self._write_errors():
                    path = self._write_masked_copy(cleanup.enter_context(temporary_folder()))
            yield cleanup.enter_context(self._connect_any_format(path))

    @contextmanager
    def _connect_any_format(self, path: Path | None = None) -> Iterator[Connection]:
        """Connect to the store or to a copy of it, whatever its format."""
        with requires("A fleet command", "duckdb"):
            from duckdb import IOException
        path = path or self.path
        with self._read_errors(), reraise_interrupts(), connect() as connection, ExitStack() as cleanup:
            if not path_exists(path):
                create(connection, self._key_check)
                yield connection
                return
            try:
                attach(connection, path)
            except IOException as error:
                if "lock" not in str(error):  # `Could not set lock on file …`
                    raise
                copy = cleanup.enter_context(temporary_folder(self.folder)) / FILE
                shutil.copyfile(path, copy)  # the store is open in a DuckDB shell
                attach(connection, copy)
            require_compatible(connection, self.path, self._key_check)
            yield connection

    @contextmanager
    def _read_errors(self) -> Iterator[None]:
        """Raise a SourceError for the errors of DuckDB. Only one about damage advises deleting the store."""
        with requires("A fleet command", "duckdb"):
            import duckdb
        damage = duckdb.CatalogException, duckdb.FatalException, duckdb.IOException, duckdb.SerializationException
        try:
            yield
        except (duckdb.Error, OSError) as error:
            if _lacks_memory(error):
                raise SourceError("The store can't be read (out of memory)", str(self.path), _MORE_MEMORY) from error
            if isinstance(error, damage):
                raise damaged(self.path, error) from error
            raise SourceError(f"The store can't be read ({_reason(error)})", str(self.path)) from error

    def load(self) -> StoreMetadata:
        """Return the backup metadata in the store. All formats have the same, so an old store need not be writable."""
        if not path_exists(self.path):
            return StoreMetadata({}, {}, {})
        with self._connect_any_format() as connection:
            if format_of(connection) == STORE.number:
                return load(connection)
        self._try_upgrade()
        with self._connect_any_format() as connection:
            return load(connection)

    # -- migration

    def _try_upgrade(self) -> bool:
        """Migrate the store, unless it is read-only or busy, or its disk is full. Return whether it is current."""
        with suppress(StoreError), self._write_access(0) as directory:
            self._upgrade(directory)
            return True
        return False

    def _upgrade(self, directory: Path) -> None:
        """Replace a store of an earlier format. Until the copy in a work directory is complete, it stays as it is."""
        with self._connect_any_format() as connection:
            if format_of(connection) == STORE.number:
                return
        self._write_masked_copy(directory).replace(self.path)
        self.path.with_name(f"{FILE}.wal").unlink(missing_ok=True)  # from a DuckDB shell. It belongs to the old file
        store_migration.remove(self.folder)

    def _write_masked_copy(self, directory: Path) -> Path:
        """Write a copy of the store in the current format into a directory. Return its path."""
        copy = directory / "upgraded.duckdb"
        with (
            self._connect_any_format() as old,
            self._write_errors(),  # or a full disk would count as damage to the old store
            closing(Writer(copy, directory / FILE, self._key_check)) as writer,
        ):
            store_migration.copy_masked(old, writer, self.mask)
            writer.publish()
        return copy

    # -- writing

    @contextmanager
    def writer(self, timeout: float = TIMEOUT) -> Iterator[Writer]:
        """Open the store for writing. If the block raises an exception, its committed changes are still saved."""
        with self._write_access(timeout) as directory:
            if path_exists(self.path):
                self._upgrade(directory)
            with closing(Writer(self.path, directory / FILE, self._key_check)) as writer:
                was_converted = not path_exists(self.path) and store_migration.convert(self.folder, writer, self.mask)
                try:
                    if was_converted:
                        writer.save_progress()  # or a rollback would undo it
                    yield writer
                except BaseException:
                    writer.roll_back()
                    raise
                finally:
                    writer.publish()
                    if was_converted:
                        store_migration.remove(self.folder)

    @contextmanager
    def _write_access(self, timeout: float) -> Iterator[Path]:
        """Hold the lock, and yield a work directory."""
        with reraise_interrupts(), self._write_errors(), self._hold_lock(timeout), self._work_directory() as directory:
            yield directory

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
            if _lacks_memory(error):
                raise StoreError("The store can't be written (out of memory)", str(self.path), _MORE_MEMORY) from error
            advice = "Free up disk space, or use another store, on a local disk"
            if isinstance(error, OSError) and error.errno not in DISK_FULL:
                advice = "Use a directory in which you can write, lock and chmod files"
            raise StoreError(f"The store can't be written ({_reason(error)})", str(self.path), advice) from error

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


def _lacks_memory(error: Exception) -> bool:
    return getattr(error, "errno", None) == errno.ENOMEM or _NO_MEMORY.search(str(error)) is not None


def _reason(error: Exception) -> str:
    return " ".join(str(getattr(error, "strerror", None) or error).split())[:200]


def _load_key(path: Path) -> bytes:
    """Return the key of a store. Create it on first use."""
    with suppress(TargetExistsError), atomic(path) as file:
        file.write(secrets.token_bytes(32))
    try:
        return path.read_bytes()
    except OSError as error:
        raise SourceError(f"The key can't be read ({error.strerror})", str(path), "Check its permissions") from error
