"""All front ends find the same backups in the layouts that backup scripts write."""

import gzip
import json
import random
from datetime import timedelta
from types import SimpleNamespace

import pytest

import snapkit
from snapkit.archive.backup_search import find_backups
from snapkit.archive.copy_marks import without_copies
from snapkit.archive.locations import BackupAccess, Location, covers, list_files
from snapkit.archive.sniffing import HEAD, sniff
from snapkit.investigate.fleet.check import check
from snapkit.restore.backup_choice import newest_first
from tests.cli import run
from tests.conftest import path_of
from tests.investigate.fleet.series import HERE, START, written
from tests.support.packed_backups import CONSUL, GNUPG, PACKINGS, day, tar_gz

#: The name of each day's backup, its packing, and the other files of that day.
LAYOUTS = [
    ("nomad/nomad-2026-11-{}-Monday.snapshot", "plain", {"consul/consul-{}.snapshot": CONSUL, "log/{}.log": b"saved"}),
    ("prod/nomad-snapshot-2026110{}.snap.gz", "gzip", {"prod/{}.snap.gz.sha256": b"0" * 64}),
    ("prod/2026110{}/nomad-snapshot.snap", "plain", {"prod/2026110{}/consul.snap": CONSUL}),
    ("raft-backup.2026110{}0300.snap", "plain", {"db-{}.sql.gz": gzip.compress(b"CREATE TABLE"), "{}.snap": b"hsqs"}),
    ("backup-{}", "zstd", {"backup-{}.tmp": day(9)}),
    ("stack-{}.tgz", "tar with Consul's", {"etc-{}.tgz": tar_gz(hosts=b"localhost"), "keys-{}.gpg": GNUPG}),
]


@pytest.mark.parametrize("packing", PACKINGS)
def test_the_beginning_of_a_packed_backup_identifies_it(packing, tmp_path):
    real = path_of("v2.0.5/friday")
    written(tmp_path, "a", PACKINGS[packing](real.read_bytes()))
    written(tmp_path, "b", PACKINGS[packing](CONSUL))
    found = find_backups([str(tmp_path)], BackupAccess(b""))
    [backup] = found.backups
    with snapkit.open(real) as snapshot:
        assert found.headers[backup.path].meta["ID"] == snapshot.meta.id
    assert [file.path for file in found.foreign] == [str(tmp_path / "b")]


def test_no_damage_makes_sniffing_raise():
    chance = random.Random(0)
    for pack in PACKINGS.values():
        data = pack(day(1))
        for _ in range(100):
            changed = bytearray(data[: chance.randint(1, len(data))])
            changed[chance.randrange(len(changed))] ^= 1 << chance.randrange(8)
            assert sniff(bytes(changed)).kind in ("nomad", "foreign", "opaque", "text", "other")


@pytest.mark.parametrize(("name", "packing", "others"), LAYOUTS, ids=[layout[0] for layout in LAYOUTS])
def test_all_front_ends_find_the_same_good_backups(name, packing, others, tmp_path):
    for number in (1, 2):
        for other, data in (others | {name: PACKINGS[packing](day(number))}).items():
            path = tmp_path / other.format(number)
            written(path.parent, path.name, data)
    expected = [str(tmp_path / name.format(number)) for number in (1, 2)]
    verified = run("verify", tmp_path, "--json")
    assert (verified.status, [each["source"] for each in json.loads(verified.out)["reports"]]) == (0, expected)
    assert f"Passed over {2 * len(others)} other files" in verified.err
    assert snapkit.Catalog(str(tmp_path)).backups["Verdict"].to_dict() == dict.fromkeys(expected, "ok")
    assert [backup.name for backup in newest_first(str(tmp_path), None)] == expected[::-1]


def test_failed_saves_are_damaged_and_gnupg_is_not_checked(tmp_path):
    files = {"1.snap": day(1), "2.snap": b"", "3.snap.gz": gzip.compress(b""), "4.snap.gpg": GNUPG}
    for name, data in files.items():
        written(tmp_path, name, data)
    verdicts = snapkit.Catalog(str(tmp_path)).backups["Verdict"].sort_index()
    assert list(verdicts) == ["ok", "damaged", "damaged", "unread"]
    verified = run("verify", tmp_path)
    assert verified.status == 1
    assert "gpg -d FILE | snapkit verify -" in verified.err
    drill = snapkit.RestoreDrill(backup=tmp_path / "4.snap.gpg", practice=True)
    drill.chosen = drill.list_backups()[0]
    with pytest.raises(snapkit.SnapshotError, match="Not checked"):
        drill.newest_good([drill.chosen])


def test_an_encrypted_copy_does_not_fail_the_nightly_check(tmp_path):
    written(tmp_path, "1.snap", day(1))
    written(tmp_path, "1.snap.gpg", GNUPG)
    result = check(snapkit.Catalog(str(tmp_path)), now=START + timedelta(days=1))
    assert result.status == 0
    assert any("GnuPG" in note for note in result.notes)


def test_a_bucket_is_not_read_in_full(tmp_path, monkeypatch):
    import fsspec

    bucket = fsspec.filesystem("memory")
    bucket.pipe(f"{tmp_path}/large", gzip.compress(path_of("v2.0.5/friday").read_bytes()))
    bucket.pipe(f"{tmp_path}/video", bytes(range(256)) * 4000)
    sizes, head = [], Location.head
    monkeypatch.setattr(Location, "stream", None)
    monkeypatch.setattr(Location, "head", lambda file, size: sizes.append(size) or head(file, size))
    try:
        [backup] = newest_first(f"memory://{tmp_path}", None)
    finally:
        bucket.rm(str(tmp_path), recursive=True)
    assert (backup.name.endswith("/large"), len(backup.servers), sizes) == (True, 3, [HEAD, HEAD])


def test_backups_that_only_their_content_identifies_take_no_part_in_retention(tmp_path):
    for number in (1, 2):
        written(tmp_path, f"{number}.snap", day(number))
        written(tmp_path, f"{number + 2}.snap.gz", gzip.compress(day(number + 2)))
    options = {"keep": {"last": 1}, "prune": True, "now": START + timedelta(days=4)}
    check(snapkit.Catalog(str(tmp_path)), **options)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["2.snap", "3.snap.gz", "4.snap.gz"]
    check(snapkit.Catalog(f"{tmp_path}/*.snap*"), **options)
    assert [path.name for path in tmp_path.iterdir()] == ["4.snap.gz"]


@pytest.mark.parametrize(
    ("path", "cluster_id", "counts"),
    [("/prod/z.snap", "other", False), ("/shared/z.snap", HERE, False), ("/shared/z.snap", "other", True)],
)
def test_a_copy_counts_only_if_neither_its_directory_nor_its_cluster_has_an_original(path, cluster_id, counts):
    original = SimpleNamespace(path="/prod/1.snap", cluster_id=HERE, copy="")
    copy = SimpleNamespace(path=path, cluster_id=cluster_id, copy="redacted copy")
    assert without_copies([original, copy]) == ([original, copy] if counts else [original])


@pytest.mark.parametrize("source", ["drive", "drive/*/*/*.snap"])
def test_a_backup_in_the_recycle_bin_is_not_listed(tmp_path, source):
    for directory in ("prod/2026", "$RECYCLE.BIN/S-1-5-21"):
        (tmp_path / "drive" / directory).mkdir(parents=True)
        (tmp_path / "drive" / directory / "a.snap").touch()
    files = list_files([f"{tmp_path}/{source}"], BackupAccess(b""))
    assert [file.path for file in files] == [f"{tmp_path}/drive/prod/2026/a.snap"]


def test_a_directory_with_brackets_covers_its_deleted_files(tmp_path):
    assert covers([f"{tmp_path}/prod [old]"], f"{tmp_path}/prod [old]/eu/a.snap")
    assert not covers([f"{tmp_path}/prod [old]"], f"{tmp_path}/prod/a.snap")
