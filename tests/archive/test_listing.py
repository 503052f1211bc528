"""One listing puts backups in order, and an unreadable file stops the choice of the newest only if it may be newer."""

import gzip
import json
import os
import random
import re
import zlib
from collections import Counter
from datetime import UTC, datetime, timedelta

import fsspec
import pyrage
import pytest

from snapkit._internal.source_notes import SeriesWarning
from snapkit.archive.discovery.listing import Dated, in_order, list_backups, list_named, oldest_first
from snapkit.archive.io.file_listing import Location
from snapkit.archive.path_expansion import backups_of, backups_to_verify, files_of
from snapkit.errors import SnapshotError
from snapkit.restore.newest_backup_of_cluster import ClusterBackups
from snapkit.runbooks.engine.backup_listing import backups_to_try
from tests.cli import run
from tests.investigate.fleet.series import HERE, START, made, written
from tests.support import forge
from tests.support.packed_backups import CONSUL

pytestmark = pytest.mark.runs("always")


def night(number):
    return made(HERE, START + timedelta(days=number), 100 * number)


def for_another_key(data):
    return pyrage.encrypt(data, [pyrage.x25519.Identity.generate().to_public()])


def history(chance):
    """Return backups in their true order. Some share a time, some follow a loss of all servers, and one is misdated."""
    time, index, servers = START - timedelta(days=400), 1000, "a"
    backups = []
    for _ in range(chance.randint(1, 8)):
        event = chance.choice(["night", "night", "same time", "new servers"])
        time += timedelta(days=0 if event == "same time" else 1)
        index += chance.randint(1, 99)
        if event == "new servers":
            index, servers = chance.randint(1, index), chr(ord(servers) + 1)
        backups.append(made(HERE, time, index, servers))
    misdated = made(HERE, datetime.now(UTC) + timedelta(days=30), index + 1, servers)
    return [*backups, misdated, made(HERE, time + timedelta(days=1), index + 2, servers)]


@pytest.mark.runs("ci")
@pytest.mark.parametrize("seed", range(20))
def test_the_order_does_not_depend_on_names_or_modification_times(seed, tmp_path):
    chance = random.Random(seed)
    files = []
    for data in history(chance):
        name = f"nomad-2020{chance.randint(10, 12)}01T000000Z-{chance.getrandbits(32):x}.snap"
        files.append(str(written(tmp_path, name, data)))
        os.utime(files[-1], (0, chance.randrange(2**31)))
    shuffled = chance.sample(files, len(files))
    assert [backup.source for backup in list_backups([str(tmp_path)]).backups] == files
    assert [backup.source for backup in list_backups(shuffled).backups] == files
    assert [backup.source for backup in list_named(shuffled)] == files
    assert files_of(str(tmp_path), None) == files_of(str(tmp_path / "*.snap"), None) == files
    assert [backup.source for backup in backups_to_verify(str(tmp_path), None)] == files
    metas = {backup.source: backup.header.meta for backup in list_named(files)}
    assert oldest_first(shuffled, lambda file: Dated(file, metas[file])) == files


def test_the_name_decides_between_files_of_one_snapshot(tmp_path):
    files = [str(written(tmp_path, name, night(1))) for name in ("a.snap", "b.snap")]
    assert [backup.source for backup in in_order(list_named(files)[::-1])] == files


def test_a_named_repetition_of_a_frozen_state_has_the_place_of_its_state(tmp_path):
    first, newer, repeated = (
        str(written(tmp_path, f"{number}.snap", made(HERE, START + timedelta(days=number), index)))
        for number, index in enumerate((100, 200, 100))
    )
    assert [backup.source for backup in list_named([first, newer, repeated])] == [first, repeated, newer]


def test_the_index_decides_if_a_state_has_no_time():
    metas = {"late": {"ID": "1-30-1000", "Index": 30}, "bare": {"Index": 20}, "early": {"ID": "1-10-2000", "Index": 10}}
    assert oldest_first(metas, lambda name: Dated(name, metas[name])) == ["early", "bare", "late"]


def test_a_file_without_a_header_is_dated_by_its_name_or_else_by_its_modification(tmp_path):
    fetched = f"nomad-{START + timedelta(days=2):%Y%m%dT%H%M%S}Z-1.snap"
    contents = {"z.snap": night(1), fetched: b"", "y.snap": night(3), "x.snap": b"", "a.snap": night(5)}
    files = [str(written(tmp_path, name, data)) for name, data in contents.items()]
    for file in files:
        os.utime(file, (0, (START + timedelta(days=4)).timestamp()))
    assert files_of(str(tmp_path), None) == [backup.source for backup in list_named(sorted(files))] == files


def test_a_pattern_has_one_order_across_the_directories_that_it_matches(tmp_path):
    files = [str(written(tmp_path / folder, f"{n}.snap", night(n))) for n, folder in enumerate("bab", 1)]
    assert files_of(str(tmp_path / "*"), None) == files


def test_each_header_in_a_bucket_is_requested_once(tmp_path, monkeypatch):
    url = f"memory://{tmp_path}/"
    for number in (1, 2, 3):
        fsspec.filesystem("memory").pipe_file(f"{tmp_path}/{9 - number}.snap", night(number))
    requests, head = Counter(), Location.head
    monkeypatch.setattr(Location, "head", lambda file, size: requests.update([file.path]) or head(file, size))
    with pytest.warns(SeriesWarning, match="newest of 3"):
        assert files_of(url, None, only_newest=True) == [f"{url}6.snap"]
    assert list(requests.values()) == [1, 1, 1]


UNREADABLE = {"a failed save": b"No cluster leader\n", "a retired key": for_another_key(night(1))}


@pytest.mark.parametrize("kind", UNREADABLE)
@pytest.mark.parametrize("name", ["nomad-20200101T020000Z-100.snap", "nomad-2020-01-01.snap"])
def test_an_unreadable_backup_that_is_older_by_its_name_is_only_named(name, kind, tmp_path):
    written(tmp_path, f"nomad-{START:%Y-%m-%d}.snap", night(2))
    old = written(tmp_path, name, UNREADABLE[kind])
    os.utime(old, (0, (START + timedelta(days=9)).timestamp()))
    result = run("inspect", tmp_path, "--json")
    assert json.loads(result.out)["Meta"]["Index"] == 200
    assert f"Not read: {old} (older by its name)." in " ".join(result.err.split())


@pytest.mark.runs("always", cases=2)
@pytest.mark.parametrize("kind", UNREADABLE)
@pytest.mark.parametrize("name", ["old.snap", "nomad-20990101T020000Z-100.snap", "nomad-2099-01-01.snap", "{day}.snap"])
def test_an_unreadable_backup_that_may_be_the_newest_is_refused(name, kind, tmp_path):
    written(tmp_path, f"nomad-{START:%Y-%m-%d}.snap", night(2))
    unreadable = written(tmp_path, name.format(day=f"{START:%Y%m%d}"), UNREADABLE[kind])
    os.utime(unreadable, (0, 0))
    with pytest.raises(SnapshotError, match=re.escape(unreadable.name)):
        files_of(str(tmp_path), None, only_newest=True)
    with pytest.raises(SnapshotError, match=re.escape(unreadable.name)):
        ClusterBackups(backups_of(str(tmp_path), None), None, None)


def test_recover_takes_no_backup_that_is_older_than_an_unreadable_one(tmp_path):
    first, _, last = (
        str(written(tmp_path, f"2020010{number}.snap", data))
        for number, data in enumerate([night(1), b"", night(3)], 1)
    )
    with pytest.warns(SeriesWarning, match=r"20200102\.snap \(older by its name\)"):
        backups = ClusterBackups(backups_of(str(tmp_path), None), None, None)
    assert (backups.files, backups.ignored, backups.doubt_about(last)) == ([last, first], 0, "")
    with pytest.raises(SnapshotError, match=r"20200102\.snap"):
        backups.doubt_about(first)


def test_a_runbook_names_an_unreadable_backup_that_is_older_only_by_its_modification_time(tmp_path):
    good, empty, notes = written(tmp_path, "1.snap", night(1)), written(tmp_path, "2.snap", b""), []
    os.utime(empty, (0, 0))
    assert backups_to_try(str(tmp_path), None, notes.append)[0].source == str(good)
    assert notes == [f"Unreadable, and older only by the modification time: {empty}."]


def test_a_backup_that_is_damaged_just_behind_its_header_keeps_its_time(tmp_path):
    state = random.Random(0).randbytes(4000)
    tar = gzip.decompress(forge.archive(state, forge.meta_json(len(state), ID="2-100-1000", Index=100)))
    packer = zlib.compressobj(wbits=31)
    data = packer.compress(tar[:4096]) + packer.flush(zlib.Z_FULL_FLUSH) + b"\xff" * 100
    files = [str(written(tmp_path, "b.snap", data)), str(written(tmp_path, "a.snap", night(1)))]
    assert [(backup.source, backup.index) for backup in list_named(files)] == [(files[0], 100), (files[1], 100)]


def test_a_snapshot_of_consul_that_a_pattern_matches_does_not_stop_a_recovery(tmp_path):
    nomad, _ = written(tmp_path, "nomad.snap", night(1)), written(tmp_path, "consul.snap", CONSUL)
    assert ClusterBackups(backups_of(str(tmp_path / "*.snap"), None), None, None).files == [str(nomad)]
