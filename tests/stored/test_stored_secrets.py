"""Secrets that a release left in its store are masked, and those in its redacted copies are found."""

import re
from contextlib import suppress
from pathlib import Path

import duckdb
import pyarrow as pa
import pytest

from snapkit import Catalog, leaks
from snapkit.investigate.fleet import store_migration
from snapkit.investigate.fleet.store import FILE, Store
from tests.cli import run
from tests.security.interpolated import PLAIN_TAG, SECRET, TAG_WITH_CREDENTIAL, backup

from .stored_files import unpack, written_by

pytestmark = [pytest.mark.usefixtures("old_store"), written_by("0.18.0")]

STORE = Path("fleet")
TABLES = ("jobs", "allocs", "services", "task_events")


@pytest.fixture
def old_store(stored):
    unpack("interpolated.tar.xz")


def has_secret(directory):
    """Search the bytes of all files, also the zstd frames in blocks that no table uses."""
    for content in (path.read_bytes() for path in directory.rglob("*") if path.is_file()):
        parts = [content]
        for frame in re.finditer(re.escape(b"\x28\xb5\x2f\xfd"), content):
            stream = pa.CompressedInputStream(pa.BufferReader(content[frame.start() :]), "zstd")
            with suppress(OSError):  # at the end of the frame
                while part := stream.read(1):
                    parts.append(part)
        if SECRET.encode() in b"".join(parts):
            return True
    return False


def rows_in(directory):
    with duckdb.connect(directory / FILE, read_only=True) as connection:
        query = "SELECT COLUMNS(* EXCLUDE Cluster)::VARCHAR FROM {} ORDER BY ALL"
        return {table: connection.sql(query.format(table)).fetchall() for table in TABLES}


def new_store(days):
    """Return the rows of a store that has read the same backups with the same key."""
    Path("new/backups").mkdir(parents=True)
    for day, name in enumerate(days):
        Path(f"new/backups/{name}.snap").write_bytes(backup(day))
    with pytest.MonkeyPatch.context() as patch:
        key = Store(STORE).key
        patch.chdir("new")
        Catalog("backups", store="fleet", key=key, workers=1).sql("FROM task_events")
    return rows_in(Path("new/fleet"))


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("version", [3, 2])
def test_the_file_loses_its_secrets_and_keeps_the_rows_of_a_pruned_backup(version):
    with duckdb.connect(STORE / FILE) as connection:
        connection.execute("UPDATE internal.snapkit SET version = ?", [version])
    assert has_secret(STORE)
    Store(STORE).load()
    assert not has_secret(STORE)
    assert rows_in(STORE) == new_store(["monday", "tuesday"])


def test_a_store_of_the_first_format_keeps_its_services():
    with duckdb.connect(STORE / FILE) as connection:
        connection.execute("UPDATE internal.snapkit SET version = 1")
    Store(STORE).load()
    assert not has_secret(STORE)
    assert rows_in(STORE)["services"] == new_store(["monday", "tuesday"])["services"]


def test_a_store_is_continued():
    Path("backups/wednesday.snap").write_bytes(backup(2))
    catalog = Catalog("backups", store=STORE, workers=1)
    for tag in (PLAIN_TAG, TAG_WITH_CREDENTIAL):
        found = catalog.sql(f"SELECT File FROM services WHERE list_contains(Tags::JSON::VARCHAR[], '{tag}') ORDER BY 1")
        assert list(found["File"]) == ["backups/tuesday.snap", "backups/wednesday.snap"]
    assert not has_secret(STORE)


def test_a_writer_migrates_first_and_deletes_what_earlier_writers_left():
    for name in (f"{FILE}.wal", ".snapkit-killed.tmp/fleet.duckdb", "catalog.parquet", "dataset/records/1.parquet"):
        (STORE / name).parent.mkdir(parents=True, exist_ok=True)
        (STORE / name).write_text("" if name.endswith(".wal") else SECRET)
    with Store(STORE).writer():
        pass
    assert sorted(path.name for path in STORE.iterdir()) == [FILE, "key", "lock"]
    assert not has_secret(STORE)


@pytest.mark.runs("always")
def test_an_interrupted_migration_changes_nothing(monkeypatch):
    before, add = (STORE / FILE).read_bytes(), store_migration._add_masked

    def interrupted(writer, table, *arguments):
        if table == "services":
            raise KeyboardInterrupt
        return add(writer, table, *arguments)

    monkeypatch.setattr(store_migration, "_add_masked", interrupted)
    with pytest.raises(KeyboardInterrupt):
        Store(STORE).load()
    assert (STORE / FILE).read_bytes() == before
    assert sorted(path.name for path in STORE.iterdir()) == [FILE, "key", "lock"]


@pytest.mark.runs("always")
def test_a_store_that_cannot_be_written_is_read_through_a_masked_copy():
    store, before = Store(STORE), (STORE / FILE).read_bytes()
    with store._hold_lock(0), store.reader() as connection:
        tags = connection.execute("SELECT Tags FROM main.services").fetchall()
        assert len(store.load().backups) == 2
    assert len(tags) == 4
    assert SECRET not in str(tags)
    assert (STORE / FILE).read_bytes() == before


@pytest.mark.runs("always")
def test_the_check_fails_for_a_copy_that_has_these_secrets():
    assert run("redact", "--check", "shared.snap").status == 1
    paths = {re.sub(r"\[\d\]", "", path) for path in leaks("shared.snap")["Path"]}
    assert paths == {"Tags", "Address", "TaskStates.app.Events.DisplayMessage", "TaskStates.app.Events.Details.reason"}
