"""The commands to paste touch only what they name, whatever the names are."""

import shlex
import stat
import sys

import pytest

from snapkit.restore.messages import nomad_command, put_disk_command, save_disk_command
from tests.support.shells import paste

pytestmark = pytest.mark.runs("always")

HOSTILE = "a $(touch injected)"


def test_a_name_is_one_word_and_never_an_option():
    assert shlex.split(nomad_command("job stop", HOSTILE)) == ["nomad", "job", "stop", HOSTILE]
    assert shlex.split(nomad_command("job stop", "-purge")) == ["nomad", "job", "stop", "--", "-purge"]


@pytest.mark.skipif(sys.platform != "linux", reason="the commands are for a node, which has GNU tar")
def test_a_saved_disk_is_private_and_comes_back_without_stale_files(tmp_path):
    disk = tmp_path / "alloc" / HOSTILE
    for part in ("alloc/data", "t/local"):
        (disk / part).mkdir(parents=True)
    (disk / "alloc/data/rows").touch()
    variables = f"umask 022; DATA_DIR=$PWD SAVE_DIR={shlex.quote(str(tmp_path))}"
    paste(f"{variables}\n{save_disk_command(HOSTILE)}", cwd=tmp_path, check=True)
    assert stat.S_IMODE((tmp_path / f"{HOSTILE}.tar").stat().st_mode) == 0o600
    (disk / "alloc/data/rows").rename(disk / "alloc/data/stale")
    paste(f"{variables}\n{put_disk_command(HOSTILE, HOSTILE)}", cwd=tmp_path, check=True)
    assert [path.name for path in (disk / "alloc/data").iterdir()] == ["rows"]
    assert list(tmp_path.rglob("injected")) == []


@pytest.mark.parametrize(("variables", "runs"), [("DATA_DIR=.", False), ("SAVE_DIR=.", False), ("", True)])
def test_tar_does_not_run_without_both_directories(tmp_path, variables, runs):
    stubs = "unset DATA_DIR SAVE_DIR; mkdir() { :; }; tar() { touch ran; }"
    paste(f"{stubs}\n{variables or 'DATA_DIR=. SAVE_DIR=.'}\n{put_disk_command('a', 'b')}", cwd=tmp_path)
    assert (tmp_path / "ran").exists() is runs
