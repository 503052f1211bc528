"""A file with secrets that other users can read gets a warning."""

import os
import shutil
import sys
from contextlib import chdir
from pathlib import Path

import pytest

import snapkit
from snapkit._internal import file_privacy
from tests.cli import run
from tests.conftest import DATA, path_of
from tests.restore.restoring import CONFIRM

THURSDAY = path_of("v2.0.5/thursday")
WARNING = "is readable by other users"


@pytest.fixture(autouse=True)
def _in_empty_directory(public_path):
    with chdir(public_path):
        yield


@pytest.fixture
def share(monkeypatch):
    """Imitate Samba, which gives each new file the mode 0744, and each new directory 0755."""
    touch, chmod, mkdir = Path.touch, Path.chmod, os.mkdir

    def create(path, *args, **options):
        touch(path, *args, **options)
        chmod(path, 0o744)

    def create_directory(path, *args, **options):
        mkdir(path, *args, **options)
        chmod(Path(path), 0o755)

    monkeypatch.setattr(os, "mkdir", create_directory)
    monkeypatch.setattr(Path, "touch", create)
    monkeypatch.setattr(Path, "chmod", lambda *_: None)


@pytest.mark.runs("always", cases=1)
@pytest.mark.usefixtures("friday", "share")
@pytest.mark.parametrize(
    ("words", "warnings"),
    [
        (["save", "out.snap"], 1),
        (["save", "out.snap", "--mode", "640"], 1),
        (["unpack", THURSDAY, "out"], 1),
        (["export", THURSDAY, "out.snap", "--archive"], 1),
        (["export", THURSDAY, "out.sqlite", "--table", "acl_tokens", "--reveal"], 1),
        (["verify", THURSDAY, "--salvage", "out.snap"], 1),
        (["rebuild", DATA / "who-did-it/server", "out.snap"], 1),
        (["recover", THURSDAY, "jobs/shop/*", "--to", "out"], 1),
        (["save", "out.snap", "--mode", "644"], 0),
        (["export", THURSDAY, "out.sqlite", "--table", "acl_tokens"], 0),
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


@pytest.mark.runs("always")
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")
@pytest.mark.usefixtures("friday", "share")
@pytest.mark.parametrize("journal", [[], ["--journal", "j.jsonl"]])
def test_a_restore_stops_if_the_default_safety_snapshot_would_be_readable(journal):
    client = snapkit.Client.from_env()
    with client.snapshot() as before:
        ran = run("restore", THURSDAY, "--confirm", CONFIRM, "--timeout", 0, *journal)
        assert (ran.status, "the mode 744" in ran.err, "--safety FILE" in ran.err) == (2, True, True)
        with pytest.raises(snapkit.SnapshotError, match="safety="):
            snapkit.apply_restore(
                client, snapkit.plan_restore(client, THURSDAY), THURSDAY, journal="j", confirm=CONFIRM
            )
        with client.snapshot() as after:
            assert (after.meta.index, list(Path().iterdir())) == (before.meta.index, [])


@pytest.mark.runs("always")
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


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("given", ["case/out", "case"])
@pytest.mark.parametrize(
    ("directory", "state", "warns"), [(0o755, 0o644, True), (0o755, 0o640, False), (0o700, 0o644, False)]
)
def test_verify_checks_the_mode_of_an_unpacked_state(given, directory, state, warns):
    Path("case").mkdir()
    Path("case").chmod(0o755)
    folder = snapkit.unpack(THURSDAY, "case/out")
    folder.chmod(directory)
    (folder / "state.bin").chmod(state)
    assert ("archive.mode" in set(snapkit.verify(given).findings.Check)) == warns
    assert ("archive.mode" in run("verify", given).out) == warns


def backup_in(mode):
    """Return a file with the mode 0644, two levels below a directory with the given mode."""
    Path("top/night").mkdir(parents=True)
    Path("top/night").chmod(0o755)
    Path("top").chmod(mode)
    path = Path(shutil.copyfile(THURSDAY, "top/night/a.snap"))
    path.chmod(0o644)
    return path


def has_warning(path):
    return any(finding.check == "archive.mode" for finding in snapkit.verify(path, level="archive").finding_list)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("mode", "warns"), [(0o700, False), (0o750, False), (0o744, False), (0o711, True), (0o755, True)]
)
def test_a_parent_that_keeps_other_users_out_ends_the_warning(mode, warns):
    path = backup_in(mode)
    assert has_warning(path) == warns
    with chdir(path.parent):
        assert has_warning("a.snap") == warns


@pytest.mark.runs("always")
def test_the_parents_of_a_link_s_target_count():
    private = backup_in(0o700)
    Path("link.snap").symlink_to(private)
    assert not has_warning("link.snap")
    public = Path(shutil.copy(private, "public.snap"))
    Path("top/link.snap").symlink_to(public.absolute())
    assert has_warning("top/link.snap")
    assert has_warning("top/../public.snap")


@pytest.mark.runs("always")
def test_a_parent_on_another_file_system_does_not_count(monkeypatch):
    path, stat = backup_in(0o700), Path.stat

    def with_top_elsewhere(path, **options):
        mode, inode, device, *rest = status = stat(path, **options)
        return os.stat_result((mode, inode, device + 1, *rest)) if path.name == "top" else status

    monkeypatch.setattr(Path, "stat", with_top_elsewhere)
    assert file_privacy.mode_if_shared(path) == 0o644


def test_a_parent_that_cannot_be_examined_is_skipped(monkeypatch):
    path, stat = backup_in(0o700), Path.stat

    def with_night_denied(path, **options):
        if path.name == "night":
            raise PermissionError
        return stat(path, **options)

    monkeypatch.setattr(Path, "stat", with_night_denied)
    assert file_privacy.mode_if_shared(path) is None


@pytest.mark.usefixtures("share")
def test_the_advice_on_a_share_ends_the_warning(tmp_path):
    with pytest.warns(UserWarning, match="Mount that file system with .* or write to a private directory"):
        snapkit.unpack(THURSDAY, "out")
    assert run("unpack", THURSDAY, tmp_path / "out").err == ""


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")
@pytest.mark.filterwarnings(f"ignore:.*{WARNING}")
@pytest.mark.usefixtures("friday", "share")
@pytest.mark.parametrize("journal", [None, "j.jsonl"])
def test_the_wizard_saves_on_a_share_only_if_its_journal_is_named(journal):
    wizard = snapkit.RestoreWizard(snapkit.Client.from_env(), THURSDAY, journal=journal, timeout=0)
    wizard.plan_button.click()
    wizard.confirm.value = CONFIRM
    wizard.restore_button.click()
    assert [file.name for file in Path().glob("*.snap")] == (["j-before.snap"] if journal else [])
    assert (wizard.outcome is None) == (journal is None)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")
@pytest.mark.usefixtures("friday", "share")
def test_a_runbook_names_the_parameter_that_chooses_a_place(monkeypatch):
    monkeypatch.setattr("snapkit.runbooks.runbook.INCIDENTS", Path("incidents").absolute())
    book = snapkit.RestoreCluster(address=os.environ["NOMAD_ADDR"], backup=THURSDAY, timeout=0)
    for step in (book.start, book.connect, book.choose_backup):
        step()
    with pytest.raises(snapkit.SnapshotError, match=r"the mode 744.*Set `work`"):
        book.plan()
