"""The spool that keeps state.bin while a snapshot is open."""

from __future__ import annotations

import mmap
import sys
import tempfile
from pathlib import Path

import pytest

import snapkit
from snapkit.archive.io import spool
from snapkit.archive.io.spool import Spool
from snapkit.errors import LimitError, SnapshotError
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")

DATA = bytes(range(256)) * 4


@pytest.fixture
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the folder of temporary files."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return tmp_path


def filled(in_memory: int, monkeypatch: pytest.MonkeyPatch, step: int = 100) -> Spool:
    monkeypatch.setattr(spool, "IN_MEMORY", in_memory)
    store = Spool()
    for i in range(0, len(DATA), step):
        store.write(memoryview(DATA)[i : i + step] if i % 2 else DATA[i : i + step])
    return store


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("in_memory", [0, 1, 99, 100, 101, len(DATA) - 1, len(DATA), len(DATA) + 1])
def test_data_can_be_read_from_memory_and_from_a_file(
    in_memory: int, temporary: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = filled(in_memory, monkeypatch)
    assert store.bytes[:] == DATA
    assert store.bytes[5:7] == DATA[5:7]
    assert store.bytes.find(b"\x10\x11") == 16
    assert isinstance(store.bytes, mmap.mmap) == (in_memory < len(DATA))
    assert list(temporary.iterdir()) == [], "the file has no name"
    store.close()


@pytest.mark.parametrize("when", ["made", "before it is written to"])
def test_a_store_that_must_stay_in_memory_never_uses_a_file(
    when: str, temporary: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*args: object, **kwargs: object) -> None:
        raise AssertionError("a file was made")

    monkeypatch.setattr(tempfile, "TemporaryFile", refuse)
    monkeypatch.setattr(spool, "IN_MEMORY", 0)
    store = Spool(spills=when != "made")
    store.spills = False
    for i in range(0, len(DATA), 100):
        store.write(DATA[i : i + 100])
    assert store.bytes == DATA
    assert store.bytes is store.bytes, "and is not copied again and again"
    assert not store.spills
    store.close()


def test_an_empty_store_returns_no_bytes() -> None:
    assert Spool().bytes == b""


@pytest.mark.parametrize("in_memory", [0, 10_000])
def test_reading_after_close_is_an_error(in_memory: int, monkeypatch: pytest.MonkeyPatch) -> None:
    store = filled(in_memory, monkeypatch)
    assert store.bytes
    store.close()
    store.close()
    with pytest.raises(SnapshotError, match=r"is closed\. Open it again"):
        _ = store.bytes


@pytest.mark.parametrize("in_memory", [0, 10_000])
def test_a_memoryview_remains_valid_after_close(in_memory: int, monkeypatch: pytest.MonkeyPatch) -> None:
    store = filled(in_memory, monkeypatch)
    view = memoryview(store.bytes)
    store.close()
    assert view == DATA


@pytest.mark.skipif(sys.platform != "linux", reason="/proc tells of open files")
def test_close_releases_the_file(temporary: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def open_files() -> list[Path]:
        """Return those in this test's folder. Threads of earlier tests can close others at any time."""
        return [link for link in Path("/proc/self/fd").iterdir() if link.resolve().is_relative_to(temporary)]

    store = filled(0, monkeypatch)
    assert store.bytes
    assert open_files()
    store.close()
    assert open_files() == []


@pytest.mark.runs("ci")
def test_a_snapshot_is_the_same_in_a_file_and_in_memory(monkeypatch: pytest.MonkeyPatch, temporary: Path) -> None:
    path = path_of("every-table/every-table")
    with snapkit.open(path) as in_memory:
        monkeypatch.setattr(spool, "IN_MEMORY", 1_000)
        with snapkit.open(path) as in_file:
            assert b"".join(in_file.chunks()) == b"".join(in_memory.chunks())
            assert in_file.tables.equals(in_memory.tables)
            for table in in_memory.tables.index:
                assert in_file[table].equals(in_memory[table])
            assert list(temporary.iterdir()) == []
        with pytest.raises(SnapshotError, match="is closed"):
            in_file.get("indexes", "jobs")


def test_a_refused_archive_leaves_no_file(monkeypatch: pytest.MonkeyPatch, temporary: Path) -> None:
    monkeypatch.setattr(spool, "IN_MEMORY", 1_000)
    with pytest.raises(SnapshotError):
        snapkit.open(path_of("every-table/every-table").read_bytes()[:-1])
    assert list(temporary.iterdir()) == []


@pytest.mark.parametrize("content", [b"", b"less than announced"])
@pytest.mark.parametrize("spills", [True, False])
def test_announced_content_goes_to_a_file_at_once_unless_it_must_stay_in_memory(content, spills):
    with spool.Spool(spills=spills) as store:
        store.expect(spool.IN_MEMORY + 1)
        assert (store._file is not None) == spills
        store.write(content)
        assert store.bytes[:] == content


def test_a_derived_store_has_the_same_limit() -> None:
    with pytest.raises(LimitError):
        Spool(4).derive([b"longer"])
