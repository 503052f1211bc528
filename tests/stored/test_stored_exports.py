"""Today's exports contain those that releases stored."""

import json
import lzma
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pandas as pd
import pytest
from pyarrow.parquet import read_schema

from tests.cli import output_of

from .stored_files import FRIDAY, entries_of, written_by

pytestmark = pytest.mark.usefixtures("stored")


@pytest.fixture
def stored_values(monkeypatch):
    """The fields that Nomad's API computes were empty in earlier exports. Other tests compare them with that API."""
    monkeypatch.setattr("snapkit.snapshot.computed_fields._COMPUTED", {})


@pytest.mark.usefixtures("stored_values")
@pytest.mark.parametrize("name", ["acl_policies.csv", "acl_policies.jsonl", "acl_policies.parquet"])
@written_by("0.1.0-2")
def test_an_exported_table_is_the_same_today(name):
    output_of("export", "backups/friday.snap", f"new-{name}", "--table", "acl_policies")
    read: dict[str, Callable[[str], pd.DataFrame]] = {
        ".csv": pd.read_csv,
        ".jsonl": lambda path: pd.DataFrame(entries_of(path)),
        ".parquet": pd.read_parquet,
    }
    old, new = (read[Path(name).suffix](path) for path in (name, f"new-{name}"))
    assert len(old) == 2
    pd.testing.assert_frame_equal(new[old.columns], old)
    if not name.endswith(".parquet"):  # in which the version of the library stands
        assert Path(f"new-{name}").read_bytes() == Path(name).read_bytes()


@pytest.mark.usefixtures("stored_values")
@written_by("0.1.0-2")
def test_an_exported_database_is_the_same_today(stored):
    def with_sorted_keys(cell: object) -> object:
        is_json = isinstance(cell, str) and cell.startswith(("{", "[{"))
        return json.dumps(json.loads(str(cell)), ensure_ascii=False, sort_keys=True) if is_json else cell

    def content(table: str, file: sqlite3.Connection) -> pd.DataFrame:
        rows = pd.read_sql(f'SELECT * FROM "{table}"', file).replace(r"masked:\w+", "masked", regex=True)
        rows = rows.map(with_sorted_keys)  # That release kept the order of the backup.
        # That release also masked images, commands and the paths in templates.
        return rows.replace(r'"(image|command|EmbeddedTmpl)": "(?:[^"\\]|\\.)*"', r"\1", regex=True)

    (stored / "old.sqlite").write_bytes(lzma.decompress((stored / "export.sqlite.xz").read_bytes()))
    output_of("export", "backups/friday.snap", "new.sqlite")
    with closing(sqlite3.connect("old.sqlite")) as old, closing(sqlite3.connect("new.sqlite")) as new:
        tables = pd.read_sql("SELECT name FROM sqlite_master WHERE type = 'table'", old)["name"]
        assert len(tables) > 10
        for table in tables:
            before, now = (content(table, file) for file in (old, new))
            if "Version" in before:  # the stored file has it as text in some tables, where SQL has 10 before 9
                before["Version"] = before["Version"].astype("int64")
            pd.testing.assert_frame_equal(now[before.columns], before)


@pytest.mark.parametrize(
    ("release", "name", "fields"),
    [("0.1.0-3", "export.sqlite", "c.name, c.type"), ("0.4.0", "export.sqlite.xz", "c.cid, c.name, c.type")],
    ids=["0.1.0-3", "0.4.0"],
)
def test_an_export_has_the_same_tables_and_columns(name, fields):
    def columns(path):
        with closing(sqlite3.connect(path)) as connection:
            return set(connection.execute(f"SELECT m.name, {fields} FROM sqlite_master m, pragma_table_info(m.name) c"))

    if name.endswith(".xz"):
        Path("export.sqlite").write_bytes(lzma.decompress(Path(name).read_bytes()))
    output_of("export", FRIDAY, "new.sqlite")
    assert len(columns("export.sqlite")) > 100
    assert columns("export.sqlite") - columns("new.sqlite") == set()


@written_by("0.4.0")
def test_parquet_columns_keep_their_positions():
    output_of("export", "original.snap", "new.parquet", "--table", "allocs")
    old = read_schema("allocs.parquet").names
    assert read_schema("new.parquet").names[: len(old)] == old


@written_by("0.1.0-2")
def test_an_exported_timeline_is_the_same_today():
    output_of("timeline", "backups/monday.snap", "backups/friday.snap", "-o", "new.jsonl")
    old, new = entries_of("timeline.jsonl"), entries_of("new.jsonl")
    assert [event | line for event, line in zip(new, old, strict=True)] == new
