"""Reading Raft logs: intact, growing and damaged ones."""

from __future__ import annotations

import bz2
import gzip
import lzma
import os
import shutil
import struct
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog import boltdb, entries
from snapkit._internal.raftlog.boltdb import read_bucket, write_buckets
from snapkit._internal.raftlog.entries import Entry, read_entries, write_entries
from snapkit.errors import ArchiveError, SnapshotError, SourceError
from tests._internal.raftlog.servers import SERVERS, data_directory


@pytest.fixture
def raft(tmp_path: Path) -> Path:
    """Copy a Raft directory with BoltDB, so that the test can change it."""
    return Path(shutil.copytree(data_directory("v2.0.5") / "server" / "raft", tmp_path / "raft"))


@pytest.fixture
def wal(tmp_path: Path) -> Path:
    """Copy the WAL of a server whose log begins at entry 103."""
    return Path(shutil.copytree(data_directory("v2.0.5-wal-short") / "server" / "raft" / "wal", tmp_path / "wal"))


@pytest.mark.parametrize("server", SERVERS)
def test_a_written_log_can_be_read_again(server: str, tmp_path: Path) -> None:
    entries = read_entries(data_directory(server)).entries
    write_entries(tmp_path / "raft.db", entries)
    again = read_entries(tmp_path / "raft.db").entries
    assert [(e.index, e.term, e.type, e.data, e.time) for e in again] == [
        (e.index, e.term, e.type, e.data, e.time) for e in entries
    ]


def test_a_large_bucket_with_several_levels_can_be_read(tmp_path: Path) -> None:
    pairs = [(number.to_bytes(8, "big"), bytes([number % 251]) * (number % 3000)) for number in range(30_000)]
    write_buckets(tmp_path / "large.db", {b"logs": pairs, b"empty": []})
    assert [(key, bytes(value)) for key, value in read_bucket(tmp_path / "large.db", b"logs")] == pairs
    assert read_bucket(tmp_path / "large.db", b"empty") == []


@pytest.mark.parametrize("name", ["", "server", "server/raft", "server/raft/raft.db"])
def test_a_log_is_found_from_any_of_its_parent_folders(name: str) -> None:
    assert len(read_entries(data_directory("v2.0.5") / name).entries) == 207


def test_a_folder_without_a_log_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(SourceError, match=r"There is no Raft log here\. Specify a Nomad server's data directory"):
        read_entries(tmp_path)
    with pytest.raises(SourceError, match="no such file or directory"):
        read_entries(tmp_path / "nothing")
    for name in ("x" * 5_000, "x" * 5_000 + ".snap"):
        with pytest.raises(SourceError, match="can't be read"):
            read_entries(tmp_path / name)


def test_the_older_meta_page_is_used_if_the_newer_one_is_damaged(raft: Path) -> None:
    path = raft / "raft.db"
    data = bytearray(path.read_bytes())
    newest = max((0, 4096), key=lambda offset: data[offset + 16 + 48 : offset + 16 + 56][::-1])
    data[newest + 20] ^= 1
    path.write_bytes(data)
    assert read_entries(path).entries[-1].index in (206, 207)


def test_a_page_that_is_named_twice_is_damage(raft: Path) -> None:
    path = raft / "raft.db"
    data = bytearray(path.read_bytes())
    for start in range(0, len(data), 4096):
        if data[start + 8] == boltdb.BRANCH:
            child = data[start + 16 + 8 : start + 16 + 16]
            data[start + 32 + 8 : start + 32 + 16] = child  # The second child points to the first.
    path.write_bytes(data)
    found = read_entries(path)
    assert found.entries == read_entries(data_directory("v2.0.5")).entries
    assert "is damaged" in found.damage[0]


@pytest.mark.parametrize("flag", [boltdb.LEAF, boltdb.BRANCH])
def test_keys_that_overlap_are_an_error(tmp_path: Path, flag: int) -> None:
    """Each key would take as much memory as the whole page."""
    write_buckets(tmp_path / "raft.db", {b"logs": [(bytes([number]) * 8, b"x" * 200) for number in range(200)]})
    data = bytearray((tmp_path / "raft.db").read_bytes())
    for page in range(2 * 4096, len(data), 4096):
        count = int.from_bytes(data[page + 10 : page + 12], "little")
        if data[page + 8] == flag and count > 2:
            for number in range(count):
                entry = page + 16 + 16 * number
                position = entry + (4 if flag == boltdb.LEAF else 0)
                data[position : position + 8] = struct.pack("<II", 16 * (count - number), 3_000)
    (tmp_path / "raft.db").write_bytes(data)
    with pytest.raises(ArchiveError, match=r"Page \d+ is damaged"):
        read_bucket(tmp_path / "raft.db", b"logs")


def test_pages_that_overlap_are_an_error(tmp_path: Path) -> None:
    """Each page would take as much memory as the rest of the file."""
    write_buckets(tmp_path / "raft.db", {b"logs": [(number.to_bytes(8, "big"), b"x" * 200) for number in range(2_000)]})
    data = bytearray((tmp_path / "raft.db").read_bytes())
    pages = len(data) // 4096
    for number in range(2, pages):
        data[number * 4096 + 12 : number * 4096 + 16] = (pages - number - 1).to_bytes(4, "little")
    (tmp_path / "raft.db").write_bytes(data)
    with pytest.raises(ArchiveError, match=r"Page \d+ is damaged"):
        read_bucket(tmp_path / "raft.db", b"logs")


def test_another_file_is_not_a_raft_log(wal: Path) -> None:
    with pytest.raises(ArchiveError, match="has no bucket 'logs'"):
        read_bucket(wal / "wal-meta.db", b"logs")
    (wal / "raft.db").write_bytes(b"SQLite format 3\0" * 1000)
    with pytest.raises(ArchiveError, match="not a BoltDB file"):
        read_entries(wal / "raft.db")


def test_a_boltdb_file_that_is_cut_before_its_entries_is_an_error(raft: Path) -> None:
    path = raft / "raft.db"
    data = path.read_bytes()
    for size in (0, 1, 4096, 8192):
        path.write_bytes(data[:size])
        with pytest.raises(SnapshotError):
            read_entries(path)


def test_a_damaged_entry_in_the_wal_is_a_gap_with_a_note(wal: Path) -> None:
    (segment,) = wal.glob("*.wal")
    with segment.open("r+b") as file:
        file.seek(file.read(1_000_000).index(b"svc-backup"))
        file.write(b"S")
    found = read_entries(wal)
    assert (found.entries[0].index, found.entries[-1].index) == (103, 192)
    ((first, last),) = found.gaps
    assert 103 < first <= last < 192
    (note,) = found.damage
    assert "Some entries near byte" in note


def test_a_wrong_length_in_the_wal_is_a_gap_with_a_note(wal: Path) -> None:
    (segment,) = wal.glob("*.wal")
    with segment.open("r+b") as file:
        place = file.read(1_000_000).index(b"svc-backup")
        file.seek(place - place % 8)
        file.write(b"\xff" * 4096)
    found = read_entries(wal)
    assert (found.entries[-1].index, len(found.gaps), found.lost_end) == (192, 1, None)
    assert "Some entries near byte" in found.damage[0]


def test_a_segment_that_is_cut_off_is_noted(wal: Path) -> None:
    (segment,) = wal.glob("*.wal")
    os.truncate(segment, segment.read_bytes().index(b"svc-backup"))
    cut = read_entries(wal)
    assert cut.entries[-1].index < 192
    assert "ends in the middle of an entry" in cut.damage[0]


def test_a_missing_segment_is_a_gap_or_an_error(wal: Path) -> None:
    for segment in wal.glob("*.wal"):
        segment.unlink()
    (wal / "00000000000000000900-0000000000000009.wal").write_bytes(bytes(100))
    with pytest.raises(ArchiveError, match="can't be read"):
        read_entries(wal)


@pytest.mark.parametrize("value", [b"1e999", b"[]", b'"x"', b"null"])
def test_a_list_of_segments_with_a_wrong_number_is_ignored_with_a_note(wal: Path, value: bytes) -> None:
    content = b'{"Segments": [{"BaseIndex": 1, "ID": 1, "MinIndex": %s, "MaxIndex": 0}]}' % value
    (wal / "wal-meta.db").unlink()
    write_buckets(wal / "wal-meta.db", {b"wal-meta": [(b"m", content)]})
    found = read_entries(wal)
    assert found.entries[-1].index == 192
    assert "list of segments can't be read" in found.damage[0]


def test_a_later_segment_replaces_entries_of_an_earlier_one(tmp_path: Path) -> None:
    """After a change of leader, a new segment can repeat indexes."""
    import fastcrc

    def segment(base: int, number: int, term: int, indexes: range) -> None:
        content = struct.pack("<I3sBQQQ", 0x58EB6B0D, bytes(3), 0, base, number, 1)
        for index in indexes:
            entry = bytes([index, term, 1, 0, 0]) + b"\1" + bytes(12) + b"\xff\xff"
            content += struct.pack("<B3sI", 1, bytes(3), len(entry)) + entry + bytes(-len(entry) % 8)
        content += struct.pack("<B3sI", 3, bytes(3), fastcrc.crc32.iscsi(content))
        (tmp_path / f"{base:020d}-{number:016x}.wal").write_bytes(content.ljust(4096, b"\0"))

    segment(1, 0, 2, range(1, 9))
    segment(5, 1, 3, range(5, 7))
    assert [(entry.index, entry.term) for entry in read_entries(tmp_path).entries] == [
        *((1, 2), (2, 2), (3, 2), (4, 2), (5, 3), (6, 3)),
    ]
    recovered = read_entries(tmp_path, recovered=True).entries
    assert [(entry.index, entry.recovered) for entry in recovered[-2:]] == [(7, True), (8, True)]


def test_deleted_entries_of_any_length_are_recovered(tmp_path: Path) -> None:
    deleted = [Entry(index, 1, 0, bytes(size), None) for index, size in enumerate((0, 9_000, 70_000, 5_000_000), 1)]
    write_entries(tmp_path / "deleted.db", deleted)
    write_entries(tmp_path / "raft.db", [Entry(9, 1, 0, b"", None)])
    with (tmp_path / "raft.db").open("ab") as file:
        file.write((tmp_path / "deleted.db").read_bytes())
    found = read_entries(tmp_path / "raft.db", recovered=True).entries
    assert [(each.index, len(each.data), each.recovered) for each in found] == [
        *((each.index, len(each.data), True) for each in deleted),
        (9, 0, False),
    ]


def test_many_entries_that_are_cut_off_do_not_take_hours(tmp_path: Path) -> None:
    """Each says that it has 4 GB, so that a reader may look at the rest of the file for each."""
    write_entries(tmp_path / "raft.db", [Entry(9, 1, 0, b"", None)])
    with (tmp_path / "raft.db").open("ab") as file:
        file.write(b"\x86\xaaAppendedAt\xc6\xff\xff\xff\xff" * 100_000)
    assert len(read_entries(tmp_path / "raft.db", recovered=True).entries) == 1


def test_an_incomplete_search_for_deleted_entries_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_entries(tmp_path / "raft.db", [Entry(index, 1, 0, b"", None) for index in (1, 2, 3)])
    assert read_entries(tmp_path / "raft.db", recovered=True).damage == ()
    monkeypatch.setattr(entries, "MAX_RECOVERED", 1)
    with snapkit.open_log(tmp_path / "raft.db", recovered=True) as log:
        assert "Some deleted entries may be missing" in " ".join(log.notes)


def test_gaps_are_listed(tmp_path: Path) -> None:
    write_entries(tmp_path / "raft.db", [Entry(index, 1, 1, b"", None) for index in (3, 4, 7, 9)])
    assert read_entries(tmp_path).gaps == [(5, 6), (8, 8)]


@pytest.mark.parametrize("compress", [gzip.compress, lzma.compress, bz2.compress])
def test_a_compressed_log_is_named(compress, tmp_path):
    (tmp_path / "raft.db.gz").write_bytes(compress(b"\0" * 8192))
    with pytest.raises(ArchiveError, match=r"compressed\. Unpack it first"):
        read_bucket(tmp_path / "raft.db.gz", b"logs")
