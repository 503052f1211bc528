"""Exports, read again with pandas, pyarrow, sqlite3 and duckdb."""

from __future__ import annotations

import base64
import json
import sqlite3
import stat
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import duckdb
import pandas as pd
import pyarrow.parquet
import pytest

import snapkit
from snapkit.errors import NotInSnapshotError, SnapshotError, SourceError, TargetExistsError
from snapkit.snapshot import export as export_module
from snapkit.snapshot.export import export
from snapkit.snapshot.masked_jobs import REFUSED_FIELD
from snapkit.snapshot.snapshot import DEFAULT_LISTS
from tests.support import samples

pytestmark = pytest.mark.runs("always")

Open = Callable[[str], snapkit.Snapshot]

each_archive = pytest.mark.parametrize("archive", ["v2.0.5/friday", "every-table/every-table"])
each_format = pytest.mark.parametrize("form", ["csv", "jsonl", "parquet", "sqlite", "duckdb"])


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def read_back(path: Path, table: str) -> list[dict[str, Any]]:
    """Return the rows of an exported table, as the format stores them."""
    match path.suffix:
        case ".csv":
            frame = pd.read_csv(path, dtype="str", keep_default_na=False)
            return frame.to_dict("records")  # type: ignore[return-value]
        case ".jsonl":
            return [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines()]
        case ".parquet":
            return pyarrow.parquet.read_table(path).to_pylist()
        case ".sqlite":
            with closing(sqlite3.connect(path)) as connection:
                connection.row_factory = sqlite3.Row
                return [dict(row) for row in connection.execute(f'SELECT * FROM "{table}"')]
    with duckdb.connect(str(path), read_only=True) as connection:
        cursor = connection.execute(f'SELECT * FROM "{table}"')
        names = [column[0] for column in cursor.description]
        return [dict(zip(names, row, strict=True)) for row in cursor.fetchall()]


def as_text(value: Any) -> Any:
    """Return a value as comparable text: nested values as JSON, times in seconds, bytes as base64."""
    if value is None or value is pd.NaT or value == "" or value != value:
        return ""
    if isinstance(value, dict | list):
        return json.dumps(value, sort_keys=True)
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, pd.Timedelta):
        return str(value.value)
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, str):
        if value[:1] in "[{" and value[-1:] in "]}":
            return json.dumps(json.loads(value), sort_keys=True)
        if len(value) > 18 and value[:2] in ("20", "19") and value[4] == "-" and value[10] in "T ":
            return value[:10] + "T" + value[11:19]
    if hasattr(value, "strftime"):
        return f"{value:%Y-%m-%dT%H:%M:%S}"
    return str(value)


def expected(snap: snapkit.Snapshot, table: str) -> list[dict[str, str]]:
    frame = snap._frame(table, snap.columns(table), snap.mask)  # masks as text
    if snap.columns(table)[:1] and not isinstance(frame.index, pd.RangeIndex):
        frame = frame.reset_index()
    return [
        {str(name): "" if value is pd.NA else as_text(value) for name, value in row.items()}
        for row in frame.astype(object).to_dict("records")
    ]


@pytest.mark.runs("ci", cases=1)
@each_archive
@each_format
def test_every_table_is_exported_as_it_is_shown(archive: str, form: str, opened: Open, tmp_path: Path) -> None:
    snap = opened(archive)
    single = form in ("sqlite", "duckdb")
    target = tmp_path / (f"out.{form}" if single else "out")
    exported = export(snap, target, format=form)
    assert [e.table for e in exported] == list(snap.tables.index)
    if single:
        assert {e.path for e in exported} == {target}
        assert mode(target) == 0o600
    else:
        assert sorted(target.iterdir()) == sorted(target / f"{table}.{form}" for table in snap.tables.index)
        assert {mode(path) for path in target.iterdir()} == {0o600}
    assert [p.name for p in tmp_path.iterdir()] == [target.name], "nothing is left beside it"

    for table, rows, path in exported:
        found = read_back(path, table)
        assert len(found) == rows == len(snap[table])
        if (form, table) == ("jsonl", "allocs"):  # test_masked_jobs.py tests this field
            for row in found:
                row["Job"].pop(REFUSED_FIELD, None)
        ours = expected(snap, table)
        theirs = [{name: as_text(value) for name, value in row.items()} for row in found]
        if form == "sqlite":  # SQLite has no bool.
            flags = {name for row in ours for name in row if row[name] in ("true", "false")}
            words = {"1": "true", "0": "false"}
            theirs = [{n: words.get(v, v) if n in flags else v for n, v in row.items()} for row in theirs]
        for name in DEFAULT_LISTS.get(table, ()):  # An export keeps Nomad's null, where a frame has an empty list.
            theirs = [row | {name: row[name] or "[]"} for row in theirs]
        assert theirs == ours


@pytest.mark.runs("ci")
@each_format
def test_large_numbers_and_times_keep_their_precision(
    form: str, open_: Callable[..., snapkit.Snapshot], tmp_path: Path
) -> None:
    token = samples.struct("ACLToken", CreateTime=samples.GO_TIME, ModifyIndex=2**64 - 1, CreateIndex=7)
    nothing = {"AccessorID": "empty", **{name: None for name in token if name != "AccessorID"}}
    snap = open_(samples.archive({"acl_tokens": [token, nothing]}))
    path = tmp_path / f"tokens.{form}"
    assert export(snap, path, tables=["acl_tokens"]) == [("acl_tokens", 2, path)]
    assert mode(path) == 0o600
    row, empty = read_back(path, "acl_tokens")
    assert str(row["ModifyIndex"]) == str(2**64 - 1)
    assert str(row["CreateIndex"]) == "7"
    assert row["Name"] == "text-x"
    assert row["SecretID"].startswith("masked:")
    assert str(row["Global"]).lower() in ("true", "1")
    policies = row["Policies"] if form == "jsonl" else json.loads(row["Policies"])
    assert policies == ["text-x"]
    hash_ = base64.b64encode(b"\xff\xfex").decode()
    match form:
        case "csv":
            assert row["CreateTime"] == "2026-11-23 22:08:21.682512345"
            assert (row["ExpirationTTL"], row["Hash"]) == ("90000000000", hash_)
        case "jsonl":
            assert row["CreateTime"] == samples.MOMENT
            assert (row["ExpirationTTL"], row["Hash"]) == (90_000_000_000, hash_)
        case "parquet":
            assert row["CreateTime"] == pd.Timestamp(samples.MOMENT)
            assert (row["ExpirationTTL"], row["Hash"]) == (pd.Timedelta("90s"), b"\xff\xfex")
        case "sqlite":
            assert row["CreateTime"] == samples.MOMENT
            assert (row["ExpirationTTL"], row["Hash"]) == (90_000_000_000, hash_)
        case "duckdb":
            assert str(row["CreateTime"]).startswith("2026-11-23 22:08:21.682512")
            assert (row["ExpirationTTL"], row["Hash"]) == (90_000_000_000, hash_)
    assert {value for name, value in empty.items() if name != "AccessorID"} <= {None, "", pd.NaT}
    assert empty.keys() == row.keys()


@pytest.mark.runs("ci")
def test_sql_sorts_versions_as_numbers(open_: Callable[[Any], snapkit.Snapshot], tmp_path: Path) -> None:
    rows = [samples.struct("Job", Namespace="shop", ID="web", Version=version) for version in (9, 10)]
    export(open_(samples.archive({"job_versions": rows})), tmp_path / "out.sqlite")
    with closing(sqlite3.connect(tmp_path / "out.sqlite")) as connection:
        assert connection.execute("SELECT max(Version), count(*) FROM job_versions WHERE Version > 8").fetchone() == (
            10,
            2,
        )


def test_an_unknown_suffix_is_an_error_and_not_a_folder(opened: Open, tmp_path: Path) -> None:
    with pytest.raises(SnapshotError, match="has no known extension"):
        export(opened("v2.0.5/monday"), tmp_path / "out.xlsx")
    assert list(tmp_path.iterdir()) == []
    export(opened("v2.0.5/monday"), tmp_path / "2026.11", tables=["jobs"])
    assert (tmp_path / "2026.11").is_dir()


@pytest.mark.runs("ci")
@pytest.mark.parametrize("suffix", [".ndjson", ".sqlite3", ".db", ".CSV"])
def test_the_suffix_selects_the_format(suffix: str, opened: Open, tmp_path: Path) -> None:
    path = tmp_path / f"out{suffix}"
    export(opened("v2.0.5/friday"), path, tables=["nodes"])
    head = path.read_bytes()[:8]
    assert head[:1] == b"{" if suffix == ".ndjson" else head == b"SQLite f" if suffix != ".CSV" else b'"ID"' in head


@pytest.mark.runs("ci")
def test_a_folder_gets_parquet_files_by_default(opened: Open, tmp_path: Path) -> None:
    export(opened("v2.0.5/friday"), tmp_path / "out", tables=["nodes", "jobs"])
    assert sorted(path.name for path in (tmp_path / "out").iterdir()) == ["jobs.parquet", "nodes.parquet"]


@pytest.mark.runs("ci")
def test_an_empty_table_is_exported_with_its_columns(opened: Open, tmp_path: Path) -> None:
    snap = opened("v2.0.5/friday")
    export(snap, tmp_path / "out.parquet", tables=["csi_volumes"])
    table = pyarrow.parquet.read_table(tmp_path / "out.parquet")
    assert (table.num_rows, table.column_names) == (0, snap.columns("csi_volumes"))
    export(snap, tmp_path / "out.sqlite", tables=["csi_volumes"])
    assert read_back(tmp_path / "out.sqlite", "csi_volumes") == []


@pytest.mark.runs("always", cases=1)
@each_format
@pytest.mark.parametrize("there", ["file", "link"])
def test_an_existing_file_is_replaced_only_with_overwrite(form: str, there: str, opened: Open, tmp_path: Path) -> None:
    snap = opened("v2.0.5/friday")
    target = tmp_path / f"out.{form}"
    if there == "file":
        target.write_text("mine")
    else:
        target.symlink_to(tmp_path / "nowhere")
    with pytest.raises(TargetExistsError):
        export(snap, target, tables=["nodes"])
    assert target.is_symlink() or target.read_text() == "mine"
    assert [path.name for path in tmp_path.iterdir()] == [target.name]

    export(snap, target, tables=["nodes"], overwrite=True)
    assert not target.is_symlink()
    assert mode(target) == 0o600
    assert len(read_back(target, "nodes")) == len(snap.nodes)


def test_an_existing_folder_is_never_replaced(opened: Open, tmp_path: Path) -> None:
    for overwrite in (False, True):
        with pytest.raises(TargetExistsError):
            export(opened("v2.0.5/friday"), tmp_path, tables=["nodes"], overwrite=overwrite)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.runs("always", cases=4)
@pytest.mark.parametrize(
    ("target", "kwargs", "kind", "message"),
    [
        ("out.xlsx", {"format": "xlsx"}, SnapshotError, "Use one of: csv, jsonl, parquet, sqlite, duckdb"),
        ("out.csv", {}, SnapshotError, "can have one table, and you export 21"),
        ("out.csv", {"tables": ["nodes", "jobs"]}, SnapshotError, "can have one table, and you export 2"),
        ("out.csv", {"tables": []}, SnapshotError, "can have one table, and you export 0"),
        ("out.sqlite", {"tables": ["job"]}, NotInSnapshotError, "Did you mean jobs"),
        ("out", {"tables": ["nodes", "job"]}, NotInSnapshotError, "Did you mean jobs"),
        ("no/such/folder/out.csv", {"tables": ["nodes"]}, SourceError, "can't be written"),
        ("no/such/folder/out.duckdb", {}, SourceError, "can't be written"),
        ("no/such/folder/out", {}, SourceError, "is not writable"),
    ],
)
def test_a_failed_export_is_explained_and_leaves_no_file(
    target: str, kwargs: dict[str, Any], kind: type[SnapshotError], message: str, opened: Open, tmp_path: Path
) -> None:
    snap = opened("v2.0.5/friday")
    with pytest.raises(kind) as caught:
        export(snap, tmp_path / target, **kwargs)
    assert message.replace("21", str(len(snap.tables))) in str(caught.value)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.runs("always", cases=1)
@each_format
@pytest.mark.parametrize("whole", [True, False], ids=["all tables", "one table"])
def test_an_unreadable_record_leaves_no_file(
    form: str, whole: bool, open_: Callable[..., snapkit.Snapshot], tmp_path: Path
) -> None:
    snap = open_(samples.archive({"jobs": [samples.struct("Job")], "nodes": [{"ID": "a", "CreateIndex": "x"}]}))
    target = tmp_path / ("out" if whole and form in ("csv", "jsonl", "parquet") else f"out.{form}")
    with pytest.raises(SnapshotError):
        export(snap, target, format=form, tables=None if whole else ["nodes"])
    assert list(tmp_path.iterdir()) == []


@pytest.mark.runs("always", cases=1)
@each_format
def test_an_interrupted_export_leaves_no_file(
    form: str, opened: Open, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    snap = opened("v2.0.5/friday")

    def interrupted(*args: Any, **kwargs: Any) -> Any:
        raise KeyboardInterrupt

    monkeypatch.setattr(snap, "arrow_batches", interrupted)
    for target in (tmp_path / f"out.{form}", tmp_path / "folder"):
        with pytest.raises(KeyboardInterrupt):
            export(snap, target, format=form, tables=["nodes"])
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("form", ["sqlite", "duckdb"])
def test_a_missing_library_is_named_and_leaves_no_file(
    form: str, opened: Open, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing(name: str) -> Any:
        raise ImportError(name)

    monkeypatch.setattr(export_module, "import_module", missing)
    with pytest.raises(SnapshotError, match=r"`pip install (sqlite-utils|duckdb)`"):
        export(opened("v2.0.5/friday"), tmp_path / f"out.{form}")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.runs("ci")
@each_format
def test_hostile_names_and_values_are_not_executed(
    form: str, open_: Callable[..., snapkit.Snapshot], tmp_path: Path
) -> None:
    row = {"ID": 'a"; DROP TABLE "nodes"; --', "Name": "line\nbreak, \"quoted\"; 'x'", "x'\"; --": "strange"}
    snap = open_(samples.archive({"nodes": [row]}))
    path = tmp_path / f"out.{form}"
    export(snap, path, tables=["nodes"], reveal=True)
    (found,) = read_back(path, "nodes")
    assert list(found.items())[:3] == list(row.items())


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("form", "tables"),
    [
        ("sqlite", {"nodes": [{"ID": "a", "x\0y": 1}]}),
        ("sqlite", {"nodes": [{"ID": "a", "id": 2}]}),
    ],
)
def test_the_error_names_the_database_that_refuses_a_table(
    form: str, tables: dict[str, Any], open_: Callable[..., snapkit.Snapshot], tmp_path: Path
) -> None:
    """The names of columns come from the archive."""
    target = tmp_path / f"out.{form}"
    with pytest.raises(SnapshotError, match="can't be written") as caught:
        export(open_(samples.archive(tables)), target)
    assert caught.value.place == str(target)
    assert list(tmp_path.iterdir()) == []


def test_nobody_else_can_read_a_duckdb_file_while_it_is_written(
    open_: Callable[..., snapkit.Snapshot], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """DuckDB creates its file with the mode of the umask."""
    connect, modes = duckdb.connect, []

    def noted(path: str) -> Any:
        modes.append(Path(path).parent.stat().st_mode & 0o777)
        return connect(path)

    monkeypatch.setattr(duckdb, "connect", noted)
    export(open_(samples.archive({"nodes": [{"ID": "a"}]})), tmp_path / "out.duckdb", reveal=True)
    assert modes == [0o700]
    assert [path.name for path in tmp_path.iterdir()] == ["out.duckdb"]
    assert (tmp_path / "out.duckdb").stat().st_mode & 0o777 == 0o600


def test_text_in_csv_is_never_a_formula(tmp_path: Path) -> None:
    texts = ["=1+1", "+1", "-1", "@daily", "\t=1", "a=1", "", "a\n=1"]
    source = samples.archive({"acl_policies": [{"Name": str(i), "Description": text} for i, text in enumerate(texts)]})
    with snapkit.open(source) as snap:
        export(snap, tmp_path / "out.csv", tables=["acl_policies"])
        export(snap, tmp_path / "out.parquet", tables=["acl_policies"])
    shown = pd.read_csv(tmp_path / "out.csv", dtype="str", keep_default_na=False)["Description"]
    assert list(shown) == ["'=1+1", "'+1", "'-1", "'@daily", "'\t=1", "a=1", "", "a\n=1"]
    assert list(pd.read_parquet(tmp_path / "out.parquet")["Description"]) == texts, "as it is"


@pytest.mark.runs("ci")
@each_format
def test_the_size_of_the_batches_does_not_change_an_export(form, open_, tmp_path, monkeypatch):
    """Only the last record shows that a column needs text in SQLite, and which type an unknown field has."""
    nodes = [samples.struct("Node", ID=f"node-{number}") for number in range(3)]
    nodes.append({"ID": "last", "CreateIndex": 2**64 - 1, "NewNumber": 1.5, "NewMap": {"a": 1}})
    snap = open_(samples.archive({"nodes": nodes}))
    export(snap, tmp_path / f"whole.{form}", tables=["nodes"])
    monkeypatch.setattr("snapkit.snapshot.tables.BATCH_BYTES", 1)
    assert [len(batch) for batch in snap.arrow_batches("nodes")] == [1, 1, 1, 1]
    [exported] = export(snap, tmp_path / f"batches.{form}", tables=["nodes"])
    rows = read_back(exported.path, "nodes")
    assert exported.rows == 4
    assert rows == read_back(tmp_path / f"whole.{form}", "nodes")
    assert int(rows[-1]["CreateIndex"]) == 2**64 - 1


TOKEN = samples.archive({"acl_tokens": [{"AccessorID": "a", "SecretID": "hunter2"}]})


@pytest.mark.runs("always", cases=1)
@each_format
def test_an_export_is_private_and_masked(form: str, tmp_path: Path) -> None:
    [exported] = export(TOKEN, tmp_path / "out", format=form)
    assert mode(exported.path) == 0o600
    assert mode(tmp_path / "out") & 0o077 == 0
    assert b"hunter2" not in exported.path.read_bytes()


@pytest.mark.parametrize("name", ["out.csv", "out.sqlite"])
def test_a_file_that_appears_during_an_export_is_kept(
    name: str, open_: Callable[..., snapkit.Snapshot], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    snap = open_(TOKEN)
    batches = snap.arrow_batches

    def meddling(*args: Any, **kwargs: Any) -> Any:
        (tmp_path / name).write_text("mine")
        return batches(*args, **kwargs)

    monkeypatch.setattr(snap, "arrow_batches", meddling)
    with pytest.raises(TargetExistsError):
        export(snap, tmp_path / name)
    assert (tmp_path / name).read_text() == "mine"


def test_revealed_secrets_that_others_can_read_get_a_warning(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snapkit._internal.file_privacy._why_shared", lambda _: "is on a share")
    with pytest.warns(UserWarning, match="is on a share"):
        export(TOKEN, tmp_path / "out.csv", reveal=True)


def test_an_export_has_neither_metadata_nor_control_characters(tmp_path: Path) -> None:
    node = {"ID": "n", "Name": "\x9b\u202e", "Meta": {"team": "hunter2"}}
    export(samples.archive({"nodes": [node]}), tmp_path / "out.jsonl")
    text = (tmp_path / "out.jsonl").read_text(encoding="utf-8")
    assert "hunter2" not in text
    assert text.isascii()


@pytest.mark.runs("ci")
def test_a_failed_checkpoint_of_duckdb_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Closing the database would ignore the failure."""
    connect = duckdb.connect

    def failing(path: str) -> Any:
        connection = connect(path)
        connection.execute("SET debug_checkpoint_abort = 'before_header'")
        return connection

    monkeypatch.setattr(duckdb, "connect", failing)
    with pytest.raises(SnapshotError, match="can't be written"):
        export(TOKEN, tmp_path / "out.duckdb")
    assert list(tmp_path.iterdir()) == []
