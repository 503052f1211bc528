"""A file with secrets that other users can read gets a warning."""

import os
import sys
from pathlib import Path

import pytest

import snapkit
from snapkit._internal import file_privacy
from tests.cli import run
from tests.conftest import DATA, path_of
from tests.restore.restoring import CONFIRM

pytestmark = pytest.mark.essential
THURSDAY = path_of("v2.0.5/thursday")
WARNING = "is readable by other users"


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def share(monkeypatch):
    """Imitate Samba, which gives each new file the mode 0744."""
    touch, chmod = Path.touch, Path.chmod

    def create(path, *args, **options):
        touch(path, *args, **options)
        chmod(path, 0o744)

    monkeypatch.setattr(Path, "touch", create)
    monkeypatch.setattr(Path, "chmod", lambda *_: None)


@pytest.mark.usefixtures("friday", "share")
@pytest.mark.parametrize(
    ("words", "warnings"),
    [
        (["save", "out.snap"], 1),
        (["save", "out.snap", "--mode", "640"], 1),
        (["save", "out.snap", "--mode", "644"], 0),
        (["unpack", THURSDAY, "out"], 1),
        (["export", THURSDAY, "out.snap", "--archive"], 1),
        (["export", THURSDAY, "out.sqlite", "--table", "acl_tokens", "--reveal"], 1),
        (["export", THURSDAY, "out.sqlite", "--table", "acl_tokens"], 0),
        (["verify", THURSDAY, "--salvage", "out.snap"], 1),
        (["rebuild", DATA / "who-did-it/server", "out.snap"], 1),
        (["recover", THURSDAY, "jobs/shop/*", "--to", "out"], 1),
        (["redact", THURSDAY, "out.snap"], 0),
    ],
    ids=lambda value: "-".join(word for word in value if isinstance(word, str)) if isinstance(value, list) else None,
)
def test_a_share_that_ignores_modes_gets_one_warning(words, warnings):
    ran = run(*words)
    assert (ran.status, " ".join(ran.err.split()).count(WARNING)) == (0, warnings), ran.err


@pytest.mark.usefixtures("friday", "share")
def test_the_warning_about_a_safety_snapshot_has_its_final_name():
    ran = run("restore", THURSDAY, "--confirm", CONFIRM, "--safety", "safety.snap", "--timeout", 0)
    assert f"safety.snap {WARNING}" in " ".join(ran.err.split())
    assert ".part" not in ran.err


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists the options of its mounts")
@pytest.mark.parametrize(
    ("kind", "options", "expected"),
    [
        ("fuse.rclone", "rw,user_id=1000", None),
        ("fuse.rclone", "rw,user_id=1000,allow_other", 0o644),
        ("fuse.smbnetfs", "rw,user_id=1000", 0o644),
        ("cifs", "rw,file_mode=0644", 0o644),
    ],
)
def test_only_a_private_mount_with_made_up_modes_is_exempt(monkeypatch, kind, options, expected):
    mounts = Path("mountinfo")
    device = Path().stat().st_dev
    own = f"2 1 {os.major(device)}:{os.minor(device)} / /my\\040nas rw shared:7 - {kind} nas: {options}"
    mounts.write_text(f"1 1 999:1 / / rw - fuse.other  rw\n{own}\n")
    mounts.chmod(0o644)
    monkeypatch.setattr(file_privacy, "_MOUNTS", mounts)
    assert file_privacy.mode_if_shared(mounts) == expected


@pytest.mark.parametrize("given", ["case/out", "case"])
@pytest.mark.parametrize(
    ("directory", "state", "warns"), [(0o755, 0o644, True), (0o755, 0o640, False), (0o700, 0o644, False)]
)
def test_verify_checks_the_mode_of_an_unpacked_state(given, directory, state, warns):
    Path("case").mkdir()
    folder = snapkit.unpack(THURSDAY, "case/out")
    folder.chmod(directory)
    (folder / "state.bin").chmod(state)
    assert ("archive.mode" in set(snapkit.verify(given).findings.Check)) == warns
    assert ("archive.mode" in run("verify", given).out) == warns
