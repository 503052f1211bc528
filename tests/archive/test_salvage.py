"""Salvage: a truncated or damaged source gives only unaltered records, and its report adds up."""

from __future__ import annotations

import base64
import gzip
import random
import zlib
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Any

import fastcrc
import pytest

from snapkit import archive as container
from snapkit._internal.schema.types import BY_BYTE, STREAM_ORDER
from snapkit.archive import Archive, Limits
from snapkit.archive.format.records import Framer
from snapkit.archive.salvage import LostRange, Salvage, salvage
from snapkit.archive.salvage.scanner import Scanner
from snapkit.errors import ArchiveError, LimitError, RecordError, SnapshotError, SourceError
from snapkit.snapshot import open_snapshot
from tests.archive.small_state import StateSink
from tests.conftest import ARCHIVES, DATA, RAFT_DIRECTORIES, path_of
from tests.support import capped, forge

pytestmark = pytest.mark.runs("always")

SMALL = [name for name in ARCHIVES if name.startswith(("v0.12.12", "v1.4.14"))]


def salvaged(source: Any, **kwargs: Any) -> tuple[Archive, Salvage, bytes]:
    sink = StateSink()
    with container.RereadableSource(source, kwargs.get("limits", Limits())) as rereadable:
        found, account = salvage(rereadable, sink, "why", **kwargs)
    assert adds_up(account)
    assert account.records == len(records(sink.data))
    assert found.members[0].size == len(sink.data)
    return found, account, sink.data


def records(state: bytes) -> list[bytes]:
    framer = Framer()
    framer.write(state)
    framer.close()
    starts = [*framer.index.starts, framer.index.end]
    return [state[a:b] for a, b in pairwise(starts)]


def adds_up(account: Salvage) -> bool:
    total = account.bytes_read if account.bytes_total is None else account.bytes_total
    gaps = sum(gap.length for gap in account.gaps)
    return (
        account.bytes_kept + account.bytes_lost == total
        and account.bytes_kept + gaps + account.unplaced == total
        and all(gap.length > 0 and gap.records >= 0 for gap in account.gaps)
    )


@cache
def original(name: str) -> tuple[bytes, bytes, list[bytes]]:
    """Return an archive, its state and its records."""
    data = path_of(name).read_bytes()
    state = forge.untar(data)[1][1]
    return data, state, records(state)


@cache
def start_of_state(name: str) -> int:
    """Return where state.bin starts in the tar."""
    data, state, _ = original(name)
    return gzip.decompress(data).index(state)


def records_within(whole: list[bytes], size: int) -> int:
    """Count the records that end within the first bytes of a state."""
    return sum(end <= size for end in accumulate(map(len, whole), initial=1)) - (size >= 1)


# -- truncated sources


@pytest.mark.runs("ci")
def test_a_truncated_archive_gives_every_record_before_the_cut() -> None:
    dice = random.Random(1)
    for _ in range(150):
        name = dice.choice(SMALL)
        data, state, whole = original(name)
        size = dice.randrange(len(data))
        there = len(zlib.decompressobj(31).decompress(data[:size])) - start_of_state(name)
        wanted = records_within(whole, there)
        if not wanted:
            with pytest.raises((ArchiveError, RecordError)):
                salvaged(data[:size])
            continue
        _, account, got = salvaged(data[:size])
        assert records(got) == whole[:wanted]
        assert (account.intact, account.suspect) == (True, 0)
        assert account.bytes_total == len(state)
        assert account.evidence == "cut" or wanted == len(whole)
    for _ in range(150):
        _, state, whole = original(dice.choice(SMALL))
        size = dice.randrange(1, len(state))
        wanted = records_within(whole, size)
        if sum(map(len, whole[:wanted])) + 1 == size or not wanted:
            continue  # Nothing shows that it was cut, or nothing is left.
        _, account, got = salvaged(state[:size])
        assert records(got) == whole[:wanted]
        assert (account.evidence, account.intact, account.bytes_total) == ("cut", True, None)
        assert account.gaps == (
            LostRange(account.bytes_kept, account.bytes_lost, account.gaps[0].records, account.tables),
        )


@pytest.mark.runs("ci")
@pytest.mark.parametrize("share", [0.25, 0.5, 0.75])
@pytest.mark.parametrize("name", ARCHIVES)
def test_half_an_archive_gives_half_of_the_records_and_names_the_lost_tables(name: str, share: float) -> None:
    data, state, whole = original(name)
    found, account, got = salvaged(data[: int(len(data) * share)])
    given = records(got)
    assert given == whole[: len(given)]
    assert len(given) / len(whole) > share / 2
    assert found.meta == container.read(path_of(name)).meta
    assert account.gaps == (LostRange(len(got), len(state) - len(got), account.records_lost, account.tables),)
    lost = {BY_BYTE[record[0]].table for record in whole[len(given) :]}
    assert lost <= set(account.tables)
    assert account.records_lost > 0


# -- damaged sources


def changed(data: bytearray, dice: random.Random) -> None:
    place = dice.randrange(len(data))
    data[place] ^= dice.randrange(1, 256)


def several_changed(data: bytearray, dice: random.Random) -> None:
    place = dice.randrange(len(data) - 8)
    data[place : place + 8] = dice.randbytes(8)


def sector_zeroed(data: bytearray, dice: random.Random) -> None:
    place = dice.randrange(len(data)) // 512 * 512
    data[place : place + 512] = bytes(len(data[place : place + 512]))


def block_removed(data: bytearray, dice: random.Random) -> None:
    place = dice.randrange(len(data))
    del data[place : place + dice.choice([1, 16, 512])]


def bytes_inserted(data: bytearray, dice: random.Random) -> None:
    place = dice.randrange(len(data))
    data[place:place] = dice.choice([bytes(512), dice.randbytes(dice.choice([1, 16, 512]))])


DAMAGES: list[Callable[[bytearray, random.Random], None]] = [
    changed,
    several_changed,
    sector_zeroed,
    block_removed,
    bytes_inserted,
]


def damaged(data: bytes, damage: Callable[[bytearray, random.Random], None], dice: random.Random) -> bytes:
    spoilt = bytearray(data)
    while spoilt == data:
        damage(spoilt, dice)
    return bytes(spoilt)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_archive_gives_no_altered_record(
    damage: Callable[[bytearray, random.Random], None],
) -> None:
    dice = random.Random(damage.__name__)
    given = 0.0
    for _ in range(50):
        data, state, whole = original(dice.choice(SMALL))
        true = set(whole)
        try:
            _, account, got = salvaged(damaged(data, damage, dice))
        except (ArchiveError, RecordError):
            continue  # No record is left, not even a doubtful one.
        assert true.issuperset(records(got))
        assert account.bytes_total in (len(state), None) or not account.records
        given += account.records / len(whole) if account.intact else 0
    assert given > 5, "more than a tenth of all"


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("damage", DAMAGES)
def test_a_state_with_a_wrong_checksum_gives_no_altered_record(
    damage: Callable[[bytearray, random.Random], None], tmp_path: Path
) -> None:
    """Here the state is damaged before it is compressed, or not compressed at all, so gzip can't detect it."""
    dice = random.Random(damage.__name__)
    recovered = 0
    for i in range(16):
        _, state, whole = original(dice.choice(SMALL))
        spoilt = damaged(state, damage, dice)
        if i % 2:
            source: Any = repacked(state, spoilt)
        else:
            source = raft_directory(tmp_path / str(i), state, spoilt)
        _, account, got = salvaged(source)
        assert set(whole).issuperset(records(got))
        assert account.bytes_total == (len(spoilt) if i % 2 else len(state))
        assert account.evidence in ("", "place", "cut")
        assert (account.records > 0) == (account.evidence != "")
        recovered += account.records > 0.7 * len(whole)
    assert recovered >= 4


def repacked(state: bytes, spoilt: bytes) -> bytes:
    meta, _, sums = forge.members(state)
    return forge.gzipped(forge.tar([meta, ("state.bin", spoilt), sums]))


def raft_directory(folder: Path, state: bytes, spoilt: bytes) -> Path:
    folder.mkdir()
    crc = base64.b64encode(fastcrc.crc64.xz(state).to_bytes(8, "big")).decode()
    (folder / "meta.json").write_bytes(forge.meta_json(len(state), CRC=crc))
    (folder / "state.bin").write_bytes(spoilt)
    return folder


def test_records_after_a_lost_sector_are_found() -> None:
    _, state, whole = original("v1.4.14/tuesday")
    middle = len(state) // 2 // 512 * 512
    spoilt = state[:middle] + bytes(512) + state[middle + 512 :]
    _, account, got = salvaged(spoilt)
    given = records(got)
    assert len(whole) - 4 <= len(given) < len(whole)
    assert given[0] == whole[0]
    assert given[-1] == whole[-1]
    assert set(whole).issuperset(given)
    (gap,) = account.gaps
    assert gap.offset <= middle
    assert gap.offset + gap.length >= middle + 512
    assert (account.evidence, account.suspect) == ("place", 1)
    assert str(account).startswith(f"{len(given)} records, {account.bytes_kept:,} bytes of an unknown total; ")


def test_unverified_records_are_returned_only_on_request() -> None:
    """A byte of a text is changed: no record boundary moves, and the checksum does not say where the change is."""
    state = forge.state(*(forge.record(2, {"Key": f"table-{i}", "Value": i}) for i in range(99)))
    spoilt = state.replace(b"table-50", b"Table-50")
    _, account, got = salvaged(repacked(state, spoilt))
    assert (got, account.records, account.suspect, account.evidence, account.intact) == (b"\x80", 0, 99, "", True)
    assert "99 more can be read but may be altered" in str(account)
    _, account, got = salvaged(repacked(state, spoilt), suspect=True)
    assert (got, account.records, account.suspect, account.evidence, account.intact) == (spoilt, 99, 99, "", False)
    assert "99 of the records MAY BE ALTERED" in str(account)


def test_metadata_that_the_damage_may_have_altered_is_left_out() -> None:
    """Only gzip's checksum shows the damage. It can be anywhere, also in meta.json."""
    meta, state, _ = forge.members(forge.state(*(forge.record(2, {"Key": f"t-{i}", "Value": i}) for i in range(9))))
    altered = forge.gzipped(forge.tar([(meta[0], meta[1].replace(b'"Index":', b'"index":')), state]))
    damaged_archive = altered[:-8] + forge.gzipped(forge.tar([meta, state]))[-8:]
    found, account, _ = salvaged(damaged_archive)
    assert (found.meta, account.records, account.suspect) == ({}, 0, 9)
    found, account, _ = salvaged(damaged_archive, suspect=True)
    assert (found.meta["index"], account.records, account.intact) == (forge.META["Index"], 9, False)


# -- damage outside the state

STATE = forge.state(*(forge.record(2, {"Key": f"table-{i}", "Value": i}) for i in range(50)))
MEMBERS = forge.members(STATE)
META, _, SUMS = MEMBERS
PAX_STATE = forge.pax(path="state.bin", size=str(len(STATE))) + forge.header("x", 0) + STATE + bytes(-len(STATE) % 512)


@pytest.mark.parametrize(
    "data",
    [
        b"\0\0\0" + forge.archive(STATE)[3:],
        forge.archive(STATE)[:-8] + bytes(8),
        forge.archive(STATE)[:-3],
        forge.archive(STATE) + b"trailing",
        forge.gzipped(forge.tar(MEMBERS[:2])),
        forge.gzipped(forge.tar([*MEMBERS[:2], ("SHA256SUMS", b"no sums\n")])),
        forge.gzipped(forge.tar([("meta.json", b"{"), *MEMBERS[1:]])),
        forge.gzipped(forge.tar([*MEMBERS, ("other", b"x")])),
        forge.archive(STATE, forge.meta_json(len(STATE) + 7)),
        forge.gzipped(bytes(512) + forge.tar(MEMBERS)[512:]),
        forge.gzipped(forge.tar(MEMBERS).replace(forge.header("state.bin", len(STATE)), bytes(512))),
        forge.gzipped(forge.tar(MEMBERS).replace(forge.header("state.bin", len(STATE)), b"\xff" * 512)),
        forge.gzipped(forge.member(*META) + PAX_STATE + forge.member(*SUMS) + b"?"),
    ],
    ids=[
        "gzip header",
        "gzip trailer",
        "cut in the trailer",
        "bytes after the end",
        "no sums",
        "sums that are none",
        "meta.json",
        "another member",
        "Size",
        "first tar header zeroed",
        "tar header of the state zeroed",
        "tar header of the state overwritten",
        "PAX size, no end",
    ],
)
def test_an_intact_state_is_recovered_completely(data: bytes) -> None:
    _, account, got = salvaged(data)
    assert got == STATE
    assert (account.evidence, account.intact, account.suspect) == ("sum", True, 0)
    assert (account.bytes_total, account.bytes_lost, account.gaps, account.tables) == (len(STATE), 0, (), ())
    assert str(account) == f"50 records, {len(STATE):,} of {len(STATE):,} bytes (why)"


def test_a_tar_that_was_cut_before_it_was_compressed_gives_the_records_before_the_cut() -> None:
    _, account, got = salvaged(forge.gzipped(forge.tar(MEMBERS)[:2000]))
    assert STATE.startswith(got)
    assert (account.evidence, account.suspect, account.bytes_total) == ("cut", 0, len(STATE))
    assert account.records > 10


def test_a_wrong_size_in_meta_json_does_not_make_a_cut_state_complete() -> None:
    members = forge.members(STATE, meta=forge.meta_json(300))
    _, account, _ = salvaged(forge.gzipped(forge.tar(members)[:2000]))
    assert (account.evidence, account.bytes_total) == ("cut", len(STATE))


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", ARCHIVES)
def test_no_real_record_is_judged_implausible(name: str) -> None:
    _, state, whole = original(name)
    (run,) = Scanner(memoryview(state), len(state), Limits(), True).runs()
    assert (run.ending, len(run.types)) == ("end", len(whole))
    assert [byte for byte in dict.fromkeys(run.types) if byte in STREAM_ORDER] == [
        byte for byte in STREAM_ORDER if byte in run.types
    ]


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", ARCHIVES)
def test_each_record_is_found_from_the_one_before(name: str) -> None:
    """A search that starts inside a record finds the start of the next one, and no false start before it."""
    _, state, whole = original(name)
    scanner = Scanner(memoryview(state), len(state), Limits(), True)
    starts = list(accumulate(map(len, whole), initial=1))
    for here, following in pairwise(starts[:60]):
        assert scanner._resynchronize(here + 1) == following


@pytest.mark.parametrize("sums", [[], [("SHA256SUMS", forge.sums(("state.bin", STATE)))]], ids=["CRC", "SHA256SUMS"])
def test_a_wrong_checksum_in_a_directory_proves_no_record(sums: list[tuple[str, bytes]], tmp_path: Path) -> None:
    folder = raft_directory(tmp_path / "copy", STATE, STATE.replace(b"table-20", b"Table-20"))
    for name, content in sums:
        (folder / name).write_bytes(content)
    _, account, _ = salvaged(folder)
    assert (account.records, account.suspect) == (0, 50)


@pytest.mark.parametrize("limits", [Limits(total=1_000), Limits(records=10)], ids=["total", "records"])
def test_limits_apply_to_a_salvage(limits: Limits) -> None:
    with pytest.raises(LimitError):
        salvaged(forge.archive(STATE)[:-9], limits=limits)


LONG = forge.state(*(forge.record(2, {"Key": f"table-{i}", "Value": i}) for i in range(500)))
LONG_TAR = forge.tar(forge.members(LONG[:6_000] + b"\xc1" * 40 + LONG[6_040:]))


@pytest.mark.parametrize(
    "data",
    [
        forge.gzipped(forge.tar(MEMBERS[:2], end=b""))[:-8] + bytes(8),
        forge.gzipped(forge.tar([META, ("state.bin", STATE.replace(b"table-2", b"Table-2")), SUMS], end=b""))[:-8],
        forge.gzipped(forge.tar(MEMBERS[:2]))[:-8],
        gzip.compress(LONG_TAR, compresslevel=0)[:10_000],
    ],
    ids=["wrong CRC-32", "wrong hash", "end of the tar", "records after damage"],
)
def test_a_sign_of_other_damage_shows_that_an_archive_is_not_only_truncated(data: bytes) -> None:
    _, account, _ = salvaged(data)
    assert (account.records, account.evidence) == (0, "")


def test_the_records_shortly_before_damaged_compression_are_suspect() -> None:
    damage = gzip.compress(LONG_TAR, compresslevel=0).index(b"\xc1" * 40)
    _, account, _ = salvaged(gzip.compress(LONG_TAR, compresslevel=0)[: damage + 40])
    assert account.evidence == "place"
    assert account.bytes_kept < 6_000 - 1_024


def test_gzip_proves_no_size_if_the_tar_header_is_damaged() -> None:
    tar = forge.member("meta.json", forge.meta_json(300)) + b"\xff" * 512 + STATE
    assert salvaged(forge.gzipped(tar))[1].evidence != "sum"


def test_metadata_after_the_state_is_not_trusted() -> None:
    found, account, _ = salvaged(forge.gzipped(forge.tar([MEMBERS[1], META], end=b""))[:-8])
    assert (found.meta, account.records) == ({}, 50)


@pytest.mark.parametrize(
    "tail",
    [b"\x02\xdc\x01\x00", b"\xc1\xc1" + forge.record(2, {"Key": "a", "Value": 1, "Odd": 1}) * 2],
    ids=["start of no record", "similar records"],
)
def test_garbage_is_taken_neither_for_a_cut_nor_for_records(tail: bytes) -> None:
    assert records(salvaged(STATE + tail)[2]) == records(STATE)[:-1]


@pytest.mark.runs("ci")
def test_a_salvage_stops_at_a_decompression_bomb() -> None:
    with pytest.raises(LimitError, match="decompression bomb"):
        salvaged(forge.gzipped(forge.header("state.bin", 65 << 20)) + forge.gzipped(bytes(1 << 20)) * 65)


def test_a_wrapper_is_removed_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snapkit.archive.io.spool.IN_MEMORY", 0)
    monkeypatch.delattr("tempfile.TemporaryFile")
    assert salvaged(b"\r\n" + STATE[:-1])[1].records == 49


@pytest.mark.parametrize("limits", [Limits(record=1_500), Limits(values=50)], ids=["record", "values"])
def test_a_record_above_a_limit_is_not_salvaged(limits: Limits) -> None:
    large = forge.record(0, {"ID": "n", "Events": [{"Message": "a message of the node"}] * 60})
    assert large not in salvaged(forge.archive(STATE + large)[:-1], limits=limits)[2]


# -- raft directories, streams, and sources without any record


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", RAFT_DIRECTORIES)
def test_a_raft_directory_without_meta_json_is_read_as_a_state_file(name: str, tmp_path: Path) -> None:
    state = (DATA / name / "state.bin").read_bytes()
    (tmp_path / "state.bin").write_bytes(state[:-100])
    found, account, got = salvaged(tmp_path)
    assert records(got) == records(state)[: account.records]
    assert (found.kind, found.meta, account.evidence) == ("raft directory", {}, "cut")


def test_a_stream_can_be_read_twice(tmp_path: Path) -> None:
    data = forge.archive(STATE)[:-3]
    (tmp_path / "a.snap").write_bytes(data)
    for source in (data, tmp_path / "a.snap", (tmp_path / "a.snap").open("rb"), f"file://{tmp_path}/a.snap"):
        with container.RereadableSource(source) as again:
            with pytest.raises(ArchiveError, match="ends unexpectedly"):
                container.read(again.source)
            found, _, got = salvaged(again.source)
        assert got == STATE
        assert found.source == container.describe(source)
        if not isinstance(source, bytes | str | Path):
            source.close()


@pytest.mark.parametrize("data", [b"", b"\x1f\x8b", b"<html>", b"\x80", b"\x80\x00", forge.archive(STATE)[:200]])
def test_a_source_without_any_record_is_an_error(data: bytes) -> None:
    with pytest.raises((ArchiveError, RecordError)) as caught:
        salvaged(data)
    assert caught.value.advice


def test_a_missing_source_is_an_error(tmp_path: Path) -> None:
    for source in (tmp_path / "none", "file:///none/such", "a\0b", "x" * 5_000):
        with pytest.raises(SourceError), container.RereadableSource(source) as again:
            salvaged(again.source)


def test_a_folder_with_unreadable_files_is_an_error(tmp_path: Path) -> None:
    """Other users can't read a server's data directory. Here the paths are too long, which fails for root too."""
    folder = tmp_path / "d"
    folder.mkdir()
    longest = str(folder) + "/../d" * ((4_090 - len(str(folder))) // 5)
    for salvage_ in (False, True):
        with pytest.raises(SourceError, match="can't be read"):
            open_snapshot(longest, salvage=salvage_)


@pytest.mark.runs("ci")
def test_limits_stop_decompression_bombs() -> None:
    bomb = forge.gzipped(forge.tar([("state.bin", bytes(100 << 20))]))[:-8]
    with pytest.raises(LimitError):
        salvaged(bomb)
    with pytest.raises(LimitError):
        salvaged(forge.archive(STATE)[:-9], limits=Limits(total=1000))
    with pytest.raises(LimitError):
        salvaged(forge.archive(STATE)[:-9], limits=Limits(records=10))
    with pytest.raises(LimitError), container.RereadableSource(Path("/dev/zero"), Limits(total=1 << 20)):
        pass
    huge = b"\x80" + forge.record(2, {"Key": "a", "Value": 1}) * 3 + b"\x02\xdd\xff\xff\xff\xff"
    _, account, _ = salvaged(huge + bytes(10))
    assert account.records == 2, "the last one before the damage is in doubt"


@pytest.mark.runs("ci")
def test_many_false_record_starts_do_not_take_forever() -> None:
    """Each of them looks like the start of a long record."""
    forged = b"\x02\x82\xa3Key\xdb\x00\x20\x00\x00" * 60_000 + bytes(1 << 21)
    _, account, _ = salvaged(STATE + b"\xc1" + forged)
    assert account.records >= 49


def test_random_bytes_raise_only_snapshot_errors() -> None:
    dice = random.Random(7)
    for head in (b"", b"\x1f\x8b\x08", b"\x80", STATE, forge.gzipped(forge.tar(MEMBERS))[:150]):
        for _ in range(60):
            with suppress(SnapshotError):
                salvaged(head + dice.randbytes(dice.randrange(2000)), suspect=True)


CUT_MEANWHILE = """
    import os, pathlib, tempfile
    from snapkit.archive import RereadableSource
    from snapkit.archive.salvage import salvage

    records = [forge.record(0, {"ID": f"{i:010}", "Name": "x" * 1000}) for i in range(8_000)]
    records[4_000] = bytes(len(records[0]))
    hole = forge.state(*records)
    file = pathlib.Path(tempfile.mkdtemp()) / "state.bin"
    file.write_bytes(hole)

    class Sink:
        size = 0

        def write(self, chunk):
            os.truncate(file, 0)
            self.size += len(chunk)

    sink = Sink()
    with RereadableSource(file) as source:
        _, account = salvage(source, sink, "why")
    print(account.bytes_read == len(hole), sink.size == account.bytes_kept > 7_000_000)
    file.unlink()
    file.parent.rmdir()
"""


@pytest.mark.runs("ci")
def test_truncating_a_file_while_it_is_read_does_not_kill_the_process() -> None:
    """A memory-mapped file would raise SIGBUS."""
    assert capped.run(CUT_MEANWHILE) == "True True\n"
