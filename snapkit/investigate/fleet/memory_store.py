"""The store of a catalog that shows metadata or secrets. It is in memory, and DuckDB may not spill it to disk."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from snapkit.errors import requires
from snapkit.investigate.fleet.schema import StoreMetadata, connect, create, create_computed, load, run_with
from snapkit.investigate.fleet.store import TIMEOUT, Store, reraise_interrupts
from snapkit.investigate.fleet.store_writer import Writer
from snapkit.snapshot.fleet_store_tables import Masking, Shown

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

_TABLES = "SELECT schema_name, table_name FROM duckdb_tables() WHERE table_name != 'snapkit' AND estimated_size > 0"


class MemoryStore(Store):
    """The only store whose records can have real values. It writes nothing into its directory."""

    def __init__(self, directory: Path, key: bytes | None, shown: Shown) -> None:
        super().__init__(directory, secrets.token_bytes(32) if key is None else key)
        self.masking = Masking(self.key, shown)
        self.mask = self.masking.mask()
        self._database = self._create_database()

    def _create_database(self) -> Connection:
        with requires("A fleet command", "duckdb"):
            connection = connect()
        connection.execute("SET temp_directory = ''; ATTACH ':memory:' AS store; USE store")
        create(connection, self._key_check)
        return connection

    def load(self) -> StoreMetadata:
        return load(self._database)

    @contextmanager
    def reader(self) -> Iterator[Connection]:
        """Connect to a copy, because a query adds functions and types to its database, and locks its settings."""
        with self._read_errors(), reraise_interrupts(), self._create_database() as copy:
            create_computed(copy, set().union(*self.load().extracted.values()))
            for schema, name in self._database.execute(_TABLES).fetchall():
                rows = self._database.sql(f'FROM {schema}."{name}"').to_arrow_table()
                run_with(copy, rows, f'INSERT INTO {schema}."{name}" FROM new')
            yield copy

    @contextmanager
    def writer(self, timeout: float = TIMEOUT) -> Iterator[Writer]:
        with reraise_interrupts(), self._write_errors():
            writer = _MemoryWriter(self._database, self.path, self._key_check)
            try:
                yield writer
            except BaseException:
                writer.roll_back()
                raise
            finally:
                writer.publish()


class _MemoryWriter(Writer):
    """Changes the database itself, instead of a copy of a file."""

    def __init__(self, database: Connection, path: Path, key_check: str) -> None:
        self.connection = database
        super().__init__(path, path, key_check)

    def open(self) -> None:
        self._begin()

    def publish(self) -> None:
        self._commit_metadata()
