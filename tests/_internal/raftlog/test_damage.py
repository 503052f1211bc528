"""A damaged log yields its intact entries, and never an altered or invented one."""

from __future__ import annotations

import os
import random
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from snapkit._internal.raftlog.continuity import continuity, runs_of
from snapkit._internal.raftlog.entries import Entries, Entry, read_entries
from snapkit.errors import SnapshotError
from tests._internal.raftlog.disks import PAGE, Pages, damaged_disk, overwrite, raft_db, unpacked
from tests._internal.raftlog.servers import data_directory

SECTOR = 512


def zero_page(data: bytearray, page: int, _: random.Random) -> None:
    data[page * PAGE : (page + 1) * PAGE] = bytes(PAGE)


def random_page(data: bytearray, page: int, dice: random.Random) -> None:
    data[page * PAGE : (page + 1) * PAGE] = dice.randbytes(PAGE)


def zero_sector(data: bytearray, page: int, dice: random.Random) -> None:
    start = page * PAGE + dice.randrange(0, PAGE, SECTOR)
    data[start : start + SECTOR] = bytes(SECTOR)


def random_sector(data: bytearray, page: int, dice: random.Random) -> None:
    start = page * PAGE + dice.randrange(0, PAGE, SECTOR)
    data[start : start + SECTOR] = dice.randbytes(SECTOR)


def misplaced_page(data: bytearray, page: int, dice: random.Random) -> None:
    other = dice.randrange(page + 1) * PAGE
    data[page * PAGE : (page + 1) * PAGE] = data[other : other + PAGE]


def truncation(data: bytearray, page: int, dice: random.Random) -> None:
    del data[page * PAGE + dice.randrange(PAGE) :]


KINDS = [zero_page, random_page, zero_sector, random_sector, misplaced_page, truncation]


def check(found: Entries, originals: dict[int, Entry], deleted: dict[int, Entry]) -> None:
    """Assert that each entry is an original one, and that a missing one does not go unnoticed."""
    for entry in found.entries:
        known = deleted if entry.recovered and entry.index not in originals else originals
        assert replace(entry, recovered=False) == replace(known[entry.index], recovered=False)
    indexes = {entry.index for entry in found.entries}
    assert found.damage or indexes == set(originals)
    assert found.lost_end is not None or max(originals) in indexes
    assert (found.lost_end or 0) <= max(originals)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("disk", ["1.11.3", "1.3.14-no-state", "1.4.9", "1.9.7-restored"])
def test_damaged_pages_give_original_entries_or_an_error(
    disk: str, kind: Callable[[bytearray, int, random.Random], None], tmp_path: Path
) -> None:
    file = raft_db(unpacked(disk, tmp_path))
    originals = {entry.index: entry for entry in read_entries(file).entries}
    deleted = {entry.index: entry for entry in read_entries(file, recovered=True).entries}
    pages, dice = Pages(file), random.Random(f"{disk} {kind.__name__}")
    rounds, kept = int(os.environ.get("SNAPKIT_ROUNDS", "25")), 0
    for _ in range(rounds):
        data = bytearray(pages.data)
        structure = [0, 1, pages.root, pages.branch, pages.freelist, pages.leaves[-1]]
        for _ in range(dice.choice((1, 1, 2, 4))):
            kind(data, dice.choice(structure) if dice.random() < 0.3 else dice.randrange(pages.count), dice)
        file.write_bytes(data)
        try:
            found = read_entries(file)
        except SnapshotError:
            continue
        check(found, originals, deleted)
        kept += len(found.entries)
    assert kept > (0.1 if kind is truncation else 0.75) * rounds * len(originals)


@pytest.mark.parametrize("kind", KINDS)
def test_a_damaged_wal_gives_original_entries_or_an_error(
    kind: Callable[[bytearray, int, random.Random], None], tmp_path: Path
) -> None:
    source = data_directory("v2.0.5-wal") / "server/raft/wal"
    (segment,) = source.glob("*.wal")
    shutil.copy(source / "wal-meta.db", tmp_path)
    with segment.open("rb") as file:
        content = file.read(4 << 20).rstrip(b"\0")
    (tmp_path / segment.name).write_bytes(content + bytes(2 * PAGE))
    originals = {entry.index: entry for entry in read_entries(tmp_path).entries}
    assert len(originals) == 190
    dice, kept = random.Random(kind.__name__), 0
    for _ in range(20):
        data = bytearray(content + bytes(2 * PAGE))
        kind(data, dice.randrange(len(content) // PAGE - 1), dice)
        (tmp_path / segment.name).write_bytes(data)
        try:
            found = read_entries(tmp_path)
        except SnapshotError:
            continue
        check(found, originals, {})
        kept += len(found.entries)
    assert kept > (0.3 if kind is truncation else 0.9) * 20 * len(originals)


@pytest.mark.parametrize(
    ("disk", "damage", "last", "lost_end"),
    [
        ("1.11.3", "newest-leaf", 184, 187),
        ("1.3.14-no-state", "newest-leaf", 52, 55),
        ("1.11.3", "newer-meta", 186, 187),
        *(("1.11.3", damage, 187, None) for damage in ("freelist", "branch", "root", "free-page")),
        ("1.11.3", "older-meta", 187, 187),
        ("1.11.3", "both-metas", 187, 187),
    ],
)
def test_only_the_entries_of_a_damaged_page_are_lost(
    disk: str, damage: str, last: int, lost_end: int | None, tmp_path: Path
) -> None:
    found = read_entries(damaged_disk(disk, damage, tmp_path))
    first = 161 if disk == "1.11.3" else 1
    assert [entry.index for entry in found.entries if entry.index >= first] == list(range(first, last + 1))
    assert found.lost_end == lost_end
    assert any(entry.recovered for entry in found.entries) == (damage == "both-metas")


@pytest.mark.parametrize("content", [bytes(PAGE), random.Random(1).randbytes(PAGE)], ids=["zeros", "random"])
def test_a_page_inside_a_long_template_is_noticed(content: bytes, tmp_path: Path) -> None:
    """The entry is still valid msgpack."""
    file = raft_db(unpacked("1.4.9", tmp_path))
    pages, text = Pages(file), "line é\n".encode() * 1_500
    page = next(
        at // PAGE + 1 for leaf in pages.leaves if 0 <= (at := pages.data.find(text, leaf * PAGE)) < (leaf + 2) * PAGE
    )
    overwrite(file, page * PAGE, content)
    found = read_entries(file)
    assert len(found.entries) == 69
    assert "overwritten" in found.damage[0]


@pytest.mark.parametrize(
    ("indexes", "start", "lost_end", "reached", "loss"),
    [
        ([1, 2, 3], 0, None, 3, ""),
        ([1, 2, 5, 6], 4, None, 6, ""),
        ([], 7, None, 7, ""),
        ([1, 2, 4], 0, None, 2, "Entry 3 is lost. 1 intact entry after the gap can't be replayed."),
        ([5, 6], 0, None, 0, "Entries 1 to 4 are lost. 2 intact entries after the gap can't be replayed."),
        ([1, 2], 0, 4, 2, "Entries 3 to 4 are lost. If there were entries after 4, they are lost too."),
        ([1, 2], 9, 4, 9, "If there were entries after 9, they are lost."),
    ],
)
def test_continuity_stops_at_the_first_gap(
    indexes: list[int], start: int, lost_end: int | None, reached: int, loss: str
) -> None:
    found = continuity(runs_of(indexes), start, lost_end)
    assert (found.reached, found.loss()) == (reached, loss)
