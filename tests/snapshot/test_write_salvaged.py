"""A salvaged snapshot works like any other, and its exports say that it was salvaged."""

from __future__ import annotations

import io
import json
import random
import sqlite3
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import duckdb
import pyarrow.parquet
import pytest

import snapkit
from snapkit.archive.copy_marks import is_redacted, kind_of_copy, lacks_records
from snapkit.archive.salvage import Salvage
from snapkit.errors import ArchiveError, RecordError, SnapshotError, TargetExistsError
from snapkit.snapshot.export import export
from snapkit.snapshot.from_raft_directory import write_raft_snapshot
from snapkit.snapshot.salvage import write_salvaged
from tests.conftest import ARCHIVES, RAFT_DIRECTORIES, path_of
from tests.conftest import DATA as ROOT
from tests.support import forge

pytestmark = pytest.mark.runs("always")

Open = Callable[..., snapkit.Snapshot]

PATH = path_of("v1.4.14/tuesday")
DATA = PATH.read_bytes()
CUT = DATA[: len(DATA) // 2]


def account_of(snap: snapkit.Snapshot) -> Salvage:
    assert snap.salvage is not None
    return snap.salvage


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", ARCHIVES)
def test_an_intact_archive_opens_as_usual(name: str, opened: Open, open_: Open) -> None:
    whole, snap = opened(name), open_(path_of(name), salvage=True, key=b"k")
    assert snap.salvage is None
    assert (snap.archive, snap.meta) == (whole.archive, whole.meta)
    assert repr(snap) == repr(whole)
    assert list(snap.raw()) == list(whole.raw())


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", RAFT_DIRECTORIES)
def test_an_intact_raft_directory_opens_as_usual(name: str, open_: Open) -> None:
    assert open_(ROOT / name, salvage=True).salvage is None


def test_a_damaged_archive_is_an_error_without_salvage() -> None:
    with pytest.raises(ArchiveError):
        snapkit.open(CUT)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("source", ["bytes", "path", "stream", "url"])
def test_a_truncated_archive_gives_the_records_before_the_cut(
    source: str, open_: Open, opened: Open, tmp_path: Path
) -> None:
    path = tmp_path / "cut.snap"
    path.write_bytes(CUT)
    sources: dict[str, Any] = {"bytes": CUT, "path": path, "stream": io.BytesIO(CUT), "url": f"file://{path}"}
    whole, snap = opened("v1.4.14/tuesday"), open_(sources[source], salvage=True)
    account = account_of(snap)
    raw = list(snap.raw())
    assert raw == list(whole.raw())[: len(raw)]
    assert account.records == len(raw) == snap.tables["Count"].sum()
    assert (account.reason, account.evidence) == ("The gzip stream ends unexpectedly", "cut")
    assert (snap.meta.id, snap.meta.index) == (whole.meta.id, whole.meta.index)
    assert snap.meta.size == account.bytes_kept < account.bytes_total == whole.meta.size  # type: ignore[operator]
    assert snap.jobs.equals(whole.jobs)
    assert len(snap.acl_tokens) == 0


@pytest.mark.runs("ci")
def test_its_representation_says_that_it_was_salvaged(open_: Open) -> None:
    snap = open_(CUT, salvage=True)
    assert f": SALVAGED: {snap.salvage}; " in repr(snap)
    assert "SALVAGED:" in snap._repr_html_()
    assert "bytes lost; affected tables: " in snap._repr_html_()


def test_a_change_at_an_unknown_place_gives_no_records_but_counts_them(open_: Open) -> None:
    meta, (name, state), sums = forge.members(
        forge.state(*(forge.record(2, {"Key": f"t{i}", "Value": i}) for i in range(9)))
    )
    data = forge.gzipped(forge.tar([meta, (name, state.replace(b"t5", b"T5")), sums]))
    snap = open_(data, salvage=True)
    assert (len(list(snap.raw())), account_of(snap).suspect, len(snap.tables)) == (0, 9, 0)
    assert "9 more can be read but may be altered" in repr(snap)
    assert snap.indexes.empty
    snap = open_(data, salvage="suspect")
    assert (len(snap.indexes), account_of(snap).intact) == (9, False)
    assert "9 of the records MAY BE ALTERED" in repr(snap)


@pytest.mark.runs("ci")
def test_random_damage_gives_unaltered_records_or_an_error() -> None:
    dice = random.Random(3)
    with snapkit.open(PATH) as whole:
        true = {(byte, bytes(packed)) for byte, packed in whole.raw()}
        size = whole.meta.size
    for _ in range(100):
        data = bytearray(DATA)
        place = dice.randrange(len(data))
        data[place : place + dice.choice([1, 8, 512])] = dice.randbytes(dice.choice([0, 1, 8, 512]))
        with suppress(RecordError, ArchiveError), snapkit.open(bytes(data), salvage=True) as snap:
            assert true.issuperset((byte, bytes(packed)) for byte, packed in snap.raw())
            if snap.salvage is not None and snap.salvage.records:
                assert snap.salvage.bytes_kept + snap.salvage.bytes_lost == size


# -- exports


@pytest.fixture
def cut(open_: Open) -> snapkit.Snapshot:
    return open_(CUT, salvage=True)


@pytest.mark.runs("ci")
def test_an_exported_folder_has_a_note(cut: snapkit.Snapshot, tmp_path: Path) -> None:
    export(cut, tmp_path / "out", tables=["jobs", "nodes"])
    note = tmp_path / "out" / "SALVAGED.txt"
    assert sorted(p.name for p in note.parent.iterdir()) == ["SALVAGED.txt", "jobs.parquet", "nodes.parquet"]
    assert stat.S_IMODE(note.stat().st_mode) == 0o600
    lines = dict(line.split(": ", 1) for line in note.read_text().splitlines())
    assert lines["salvaged"] == str(cut.salvage)
    assert int(lines["bytes_kept"]) + int(lines["bytes_lost"]) == int(lines["bytes_total"])
    assert lines["intact"] == "yes"
    metadata = pyarrow.parquet.read_schema(note.parent / "jobs.parquet").metadata
    assert json.loads(metadata[b"snapkit.salvage"]) == lines


@pytest.mark.runs("ci")
def test_an_exported_database_has_a_table_about_the_salvage(cut: snapkit.Snapshot, tmp_path: Path) -> None:
    for form in ("sqlite", "duckdb"):
        export(cut, tmp_path / f"out.{form}")
        connect: Any = sqlite3.connect if form == "sqlite" else duckdb.connect
        connection = connect(str(tmp_path / f"out.{form}"))
        try:
            rows = dict(connection.execute("SELECT name, value FROM _snapkit_salvage").fetchall())
            count = connection.execute("SELECT count(*) FROM jobs").fetchone()
        finally:
            connection.close()
        assert rows["reason"] == "The gzip stream ends unexpectedly"
        assert count == (len(cut.jobs),)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("suffix", [".csv", ".jsonl", ".parquet"])
def test_an_exported_file_must_have_salvaged_in_its_name(suffix: str, cut: snapkit.Snapshot, tmp_path: Path) -> None:
    with pytest.raises(SnapshotError, match=rf"Name it jobs\.salvaged\{suffix}"):
        export(cut, tmp_path / f"jobs{suffix}", tables=["jobs"])
    assert list(tmp_path.iterdir()) == []
    export(cut, tmp_path / f"jobs.salvaged{suffix}", tables=["jobs"])


@pytest.mark.runs("ci")
def test_an_intact_snapshot_gets_no_note(opened: Open, tmp_path: Path) -> None:
    snap = opened("v1.4.14/tuesday")
    export(snap, tmp_path / "out", tables=["jobs"])
    export(snap, tmp_path / "out.sqlite", tables=["jobs"])
    assert [p.name for p in (tmp_path / "out").iterdir()] == ["jobs.parquet"]
    assert b"snapkit.salvage" not in (pyarrow.parquet.read_schema(tmp_path / "out/jobs.parquet").metadata or {})
    connection = sqlite3.connect(tmp_path / "out.sqlite")
    try:
        assert connection.execute("SELECT name FROM sqlite_master").fetchall() == [("jobs",)]
    finally:
        connection.close()


# -- as a valid archive


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("share", [0.3, 0.6, 0.9, 1.0])
def test_salvaged_records_are_written_as_a_valid_archive(share: float, open_: Open, tmp_path: Path) -> None:
    snap = open_(DATA[: int(len(DATA) * share)], salvage=True)
    write_salvaged(snap, tmp_path / "new.snap")
    again = open_(tmp_path / "new.snap")
    assert list(again.raw()) == list(snap.raw())
    assert again.meta.size == snap.meta.size
    assert (again.meta.id, again.meta.index, again.meta.term) == (snap.meta.id, snap.meta.index, snap.meta.term)
    assert (again.archive.warnings, again.salvage) == ((), None)
    with pytest.raises(TargetExistsError):
        write_salvaged(snap, tmp_path / "new.snap")
    write_salvaged(snap, tmp_path / "new.snap", overwrite=True)


def test_a_lost_meta_json_is_replaced_by_a_plausible_one(open_: Open, tmp_path: Path) -> None:
    with snapkit.open(PATH) as whole:
        state = b"".join(whole.chunks())
        highest = int(whole.indexes["Value"].max())
    snap = open_(state[:-10], salvage=True)
    assert snap.meta.id == ""
    write_salvaged(snap, tmp_path / "new.snap")
    again = open_(tmp_path / "new.snap")
    assert (again.meta.id, again.meta.index, again.meta.term) == (f"1-{highest}-0", highest, 1)
    assert (again.meta.created, again.archive.meta["Version"]) == (None, 1)
    assert list(again.raw()) == list(snap.raw())


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("form", ["sqlite", "duckdb"])
def test_a_database_with_one_table_tells_of_the_salvage_too(form: str, open_: Open, tmp_path: Path) -> None:
    export(open_(forge.LITTLE[:-1], salvage=True), tmp_path / f"out.{form}", tables=["indexes"])
    assert b"_snapkit_salvage" in (tmp_path / f"out.{form}").read_bytes()


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    "source",
    [CUT, forge.gzipped(forge.tar([("meta.json", b"{"), *forge.members(forge.LITTLE)[1:]]))],
    ids=["records", "meta.json"],
)
def test_the_archive_is_marked_as_a_copy_that_lacks_records(source: bytes, open_: Open, tmp_path: Path) -> None:
    write_salvaged(open_(source, salvage=True), tmp_path / "once.snap")
    write_salvaged(open_(tmp_path / "once.snap"), tmp_path / "twice.snap")
    for name in ("once.snap", "twice.snap"):
        meta = open_(tmp_path / name).archive.meta
        assert (kind_of_copy(meta), lacks_records(meta)) == ("salvaged copy", True)


def test_a_redacted_copy_stays_marked_as_redacted(open_: Open, tmp_path: Path) -> None:
    redacted = forge.archive(forge.LITTLE, forge.meta_json(len(forge.LITTLE), SnapkitCopy="redacted"))
    write_salvaged(open_(redacted), tmp_path / "new.snap")
    assert is_redacted(open_(tmp_path / "new.snap").archive.meta)


@pytest.mark.parametrize("write", [write_salvaged, write_raft_snapshot])
def test_an_archive_that_others_can_read_gets_a_warning(
    write: Callable[..., object], open_: Open, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("snapkit._internal.file_privacy._why_shared", lambda _: "is on a share")
    with pytest.warns(UserWarning, match="is on a share"):
        write(open_(forge.archive(forge.LITTLE)), tmp_path / "new.snap")


@pytest.mark.runs("ci")
@pytest.mark.parametrize("source", [forge.LITTLE[:-1], forge.archive(forge.LITTLE)], ids=["state", "intact archive"])
def test_each_copy_of_a_file_is_marked(source: bytes, open_: Open, tmp_path: Path) -> None:
    write_salvaged(open_(source, salvage=True), tmp_path / "new.snap")
    assert kind_of_copy(open_(tmp_path / "new.snap").archive.meta) == "salvaged copy"


@pytest.mark.parametrize(
    "meta", [{"SnapkitCopy": "salvaged"}, {"SnapkitCopy": "redacted", "SnapkitLacksRecords": True}]
)
def test_an_older_salvage_and_a_redacted_one_lack_records(meta: dict[str, Any]) -> None:
    assert lacks_records(meta)


def test_a_complete_state_with_suspect_records_proves_nothing(open_: Open, tmp_path: Path) -> None:
    meta, (name, state), sums = forge.members(forge.LITTLE)
    altered = forge.gzipped(forge.tar([meta, (name, state.replace(b"client1", b"client2")), sums]))
    write_salvaged(open_(altered, salvage="suspect"), tmp_path / "new.snap")
    assert lacks_records(open_(tmp_path / "new.snap").archive.meta)


def test_an_intact_source_stays_masked_and_in_memory(open_: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snapkit.archive.io.spool.IN_MEMORY", 0)
    monkeypatch.delattr("tempfile.TemporaryFile")
    state = forge.state(forge.record(0, {"ID": "n", "SecretID": "hunter2"}))
    assert "hunter2" not in str(open_(forge.archive(state), salvage=True, spill=False).get("nodes", "n"))
