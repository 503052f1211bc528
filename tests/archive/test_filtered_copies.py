"""The output of `nomad operator snapshot filter` beside its original, and two real saves of one state."""

import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit.archive.discovery.listing import list_backups
from tests.cli import run
from tests.support.rewritten import rewritten, setting
from tests.support.series_2_1 import of_2_1

LARGER = setting({}, StatusDescription="x" * 4000)


@pytest.fixture
def folder(tmp_path):
    folder = tmp_path / "prod"
    folder.mkdir()
    shutil.copy(of_2_1(4), folder / "2027-01-08-1611.snap")
    shutil.copy(of_2_1(5), folder / "2027-01-08-1612.snap")
    return folder


def copies(folder):
    """Return the kind of each copy by its name. The listing and the fleet must agree."""
    listed = {Path(name).name: kind for name, kind in list_backups([str(folder)]).copies.items()}
    assert listed == {each.name: each.copy for each in snapkit.Catalog(folder).mine if each.copy}
    return listed


@pytest.mark.parametrize("name", ["filtered-job", "filtered-evals"])
def test_a_filtered_file_is_a_copy(folder, name):
    shutil.copy(of_2_1(name), folder / "new.snap")
    assert copies(folder) == {"new.snap": "filtered copy"}


def test_a_copy_can_be_made_at_once_and_be_larger(folder):
    rewritten(of_2_1(5), folder / "new.snap", seconds_later=1, nodes=LARGER, acl_policies=lambda _: False)
    assert copies(folder) == {"new.snap": "filtered copy"}


@pytest.mark.parametrize("seconds", [1, 600])
def test_a_smaller_save_of_another_server_is_a_backup(tmp_path, seconds):
    rewritten(of_2_1(5), tmp_path / "a.snap", nodes=LARGER)
    rewritten(of_2_1(5), tmp_path / "b.snap", seconds_later=seconds)
    assert copies(tmp_path) == {}


@pytest.mark.parametrize("damaged", ["2027-01-08-1612.snap", "new.snap"])
def test_a_damaged_file_is_neither_an_original_nor_a_copy(folder, damaged):
    shutil.copy(of_2_1("filtered-job"), folder / "new.snap")
    (folder / damaged).write_bytes((folder / damaged).read_bytes()[:-3000])
    assert copies(folder) == {}


def test_a_named_copy_is_no_purge(folder):
    copy = shutil.copy(of_2_1("filtered-job"), folder / "new.snap")
    with pytest.warns(UserWarning, match="new.snap.*filtered copy"):
        assert snapkit.why("shop", *folder.iterdir()).works
    assert snapkit.health(copy).loc[("default", "shop"), "State"] == "waiting"  # alone, it is read as it is


@pytest.mark.runs("always")
def test_pruning_keeps_the_original_and_names_the_copy(folder):
    shutil.copy(of_2_1("filtered-job"), folder / "2027-01-08-1614.snap")
    rewritten(of_2_1(6), folder / "2027-01-09-1612.snap", seconds_later=86_400)
    rewritten(of_2_1(7), folder / "2027-01-10-1612.snap", seconds_later=2 * 86_400)
    ran = run("fleet", "check", folder, "--now", "2027-01-10T17:00:00Z", "--keep", "daily=3", "--prune")
    assert sorted(path.name[8:-5] for path in folder.iterdir()) == ["08-1612", "08-1614", "09-1612", "10-1612"]
    assert "1614.snap (filtered copy)" in " ".join(ran.out.split())


def test_a_file_with_a_wrong_checksum_is_no_original(folder):
    shutil.copy(of_2_1("filtered-job"), folder / "new.snap")
    content = bytearray(of_2_1(5).read_bytes())
    content[-8] ^= 1  # the checksum of gzip
    (folder / "2027-01-08-1612.snap").write_bytes(content)
    assert copies(folder) == {}


def test_a_copy_is_no_side_of_the_diff_of_a_series():
    ran = run("diff", of_2_1(4), of_2_1(5), of_2_1("filtered-job"))
    assert ("filtered copy" in ran.err, "5-queue-stuck" in ran.out, "default/shop" in ran.out) == (True, True, False)
