"""A command reports only what the storage has: on mounts, on full disks, and behind links."""

import errno
import io
import os
import resource
import shutil
import subprocess
import sys
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

import snapkit
from snapkit._internal import files, hash_chain
from snapkit._internal.bundled import copy_shared, shared
from tests.cli import command, environment, failed, output_of, run, spawn
from tests.conftest import path_of
from tests.support.agents import until

MONDAY = path_of("v2.0.5/monday")
FULL = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@contextmanager
def rclone_mount(remote):
    if not shutil.which("rclone") or not os.access("/dev/fuse", os.W_OK):
        pytest.skip("an rclone mount needs rclone and FUSE")
    mount = Path("mount").absolute()
    mount.mkdir()
    words = ["rclone", "mount", "--config", os.devnull, remote, mount]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as rclone:
        try:
            until(lambda: mount.is_mount() or rclone.poll() is not None)
            if rclone.poll() is not None:
                pytest.skip(f"rclone can't mount with FUSE here: {rclone.stderr.read()}")
            yield mount
        finally:
            rclone.terminate()


@pytest.mark.usefixtures("friday")
def test_files_arrive_whole_behind_an_rclone_mount():
    Path("remote").mkdir()
    shutil.copy(MONDAY, "remote/old.snap")
    with rclone_mount("remote") as mount:
        output_of("save", mount / "new.snap")
        output_of("save", mount / "old.snap", "--overwrite")
        output_of("unpack", MONDAY, mount / "unpacked")
    stored = sorted(Path("remote").iterdir())
    assert [path.name for path in stored] == ["new.snap", "old.snap", "unpacked"]
    assert all(snapkit.verify(path, level="archive").ok for path in stored)
    assert Path("remote/old.snap").read_bytes() != MONDAY.read_bytes()


@pytest.fixture
def smb(monkeypatch):
    """Imitate SMB, where a locked file can be opened again, but only the handle with the lock can use it."""
    path_open = Path.open

    class Denied(io.BytesIO):
        def read(self, *_):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))

        write = read

    def guarded(opener):
        def open_file(path, *args, **options):
            if path.is_file():
                with path_open(path, "rb") as file:
                    if not files.lock(file.fileno(), shared=True):
                        return Denied()
            return opener(path, *args, **options)

        return open_file

    monkeypatch.setattr(Path, "open", guarded(path_open))
    monkeypatch.setattr(hash_chain, "open_regular", guarded(files.open_regular))


@pytest.mark.usefixtures("friday", "smb")
def test_a_mandatory_lock_stops_neither_a_save_nor_a_log():
    output_of("save", "backups/")
    (backup,) = Path("backups").iterdir()
    assert snapkit.verify(backup, level="archive").ok
    for note in ("first", "second"):
        output_of("case", "case.jsonl", "--note", note)
    assert len(Path("case.jsonl").read_text().splitlines()) == 2


def test_a_mount_that_can_not_hold_a_log_is_named():
    with mock.patch.object(hash_chain, "pread", side_effect=PermissionError(errno.EPERM, "Operation not permitted")):
        assert "case.jsonl: The file can't be locked and read" in failed(run("case", "case.jsonl", "--note", "first"))


def test_a_new_log_is_not_truncated():
    """s3fs rejects that until the file is uploaded."""
    with mock.patch("os.ftruncate", side_effect=FileNotFoundError):
        output_of("case", "case.jsonl", "--note", "first")
    assert "first" in Path("case.jsonl").read_text()


@pytest.mark.runs("always", cases=1)
@pytest.mark.usefixtures("friday")
@pytest.mark.parametrize(
    "words",
    [
        ["save", "stdout"],
        ["save", "alias", "--overwrite"],
        ["verify", MONDAY, "-o", "stdout", "--overwrite"],
        ["verify", MONDAY, "--level", "archive", "--evidence", "stdout"],
    ],
)
def test_a_link_to_a_file_descriptor_is_refused(words):
    with Path("redirected").open("wb") as file:
        Path("stdout").symlink_to(f"/dev/fd/{file.fileno()}")  # A failure would replace the real /dev/stdout.
        Path("alias").symlink_to("stdout")
        ran = run(*words)
    assert (ran.status, "This is a stream" in ran.err) == (2, True)
    assert [path.name for path in Path().iterdir() if not path.is_symlink()] == ["redirected"]


def test_a_link_into_an_ordinary_directory_named_fd_is_replaced():
    Path("link").symlink_to("fd/1")
    with files.atomic("link", overwrite=True) as file:
        file.write(b"new")
    assert Path("link").read_bytes() == b"new"


def file_size_limit(size):
    return partial(resource.setrlimit, resource.RLIMIT_FSIZE, (size, size))


def test_a_duckdb_export_without_room_keeps_the_old_file(monkeypatch):
    """The write-ahead log fits, and the first block of the database does not."""
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")  # The limit would truncate a large .pyc file.
    Path("x.duckdb").write_text("old")
    ran = spawn("export", MONDAY, "x.duckdb", "--table", "jobs", "--overwrite", preexec_fn=file_size_limit(200_000))
    assert "checkpoint" in failed(ran)
    assert [path.read_text() for path in Path().iterdir()] == ["old"]


@pytest.mark.usefixtures("friday")
@pytest.mark.parametrize(
    ("arguments", "message"),
    [(("save", "-"), b"there is no backup"), (("show", MONDAY, "jobs", "shop", "web", "--json"), b"File too large")],
    ids=["backup", "text"],
)
def test_a_partial_write_to_unbuffered_standard_output_is_a_failure(arguments, message):
    Path("out").write_bytes(bytes(999_000))
    with Path("out").open("ab") as out:
        options = {
            "env": environment(PYTHONUNBUFFERED=1, PYTHONDONTWRITEBYTECODE=1),
            "preexec_fn": file_size_limit(1_000_000),
        }
        done = subprocess.run(command(*arguments), stdout=out, stderr=subprocess.PIPE, check=False, **options)
    assert (done.returncode, message in done.stderr) == (2, True), done.stderr


def test_a_lab_that_ran_out_of_room_is_completed_by_the_next_run():
    script = "import pathlib, snapkit._internal.bundled as bundled; bundled.copy_shared(pathlib.Path('lab'))"
    options = {"env": environment(), "preexec_fn": file_size_limit(5_000), "capture_output": True}
    assert b"File too large" in subprocess.run([sys.executable, "-Bc", script], check=False, **options).stderr
    copy_shared(Path("lab"))
    sizes = [path.stat().st_size for path in Path("lab").rglob("*.ipynb")]
    assert sizes
    assert 5_000 not in sizes


def test_an_io_error_names_the_output():
    with mock.patch("os.fsync", side_effect=OSError(errno.EIO, "")):
        assert "jobs.csv: The file can't be written" in failed(run("export", MONDAY, "jobs.csv", "--table", "jobs"))


def test_a_full_temporary_directory_is_named():
    with mock.patch("snapkit.archive.io.spool.IN_MEMORY", 0), mock.patch("tempfile.TemporaryFile", side_effect=FULL):
        assert "TMPDIR" in failed(run("show", MONDAY, "jobs"))


@pytest.mark.runs("always", cases=1)
@pytest.mark.usefixtures("friday")
@pytest.mark.parametrize(
    "words", [["save", "a.snap", "--mode", "640"], ["export", MONDAY, "x.duckdb", "--table", "jobs", "--reveal"]]
)
def test_a_rejected_chmod_is_named_and_leaves_no_file(words):
    with mock.patch.object(Path, "chmod", side_effect=PermissionError(errno.EPERM, "Operation not permitted")):
        assert "chmod: Operation not permitted" in failed(run(*words))
    assert list(Path().iterdir()) == []


def test_a_store_on_a_full_disk_hides_neither_the_metrics_nor_the_skipped_pruning():
    shutil.copytree(shared("data") / "nightly/outage", "backups")
    before = set(Path("backups").iterdir())
    with (
        mock.patch("snapkit.investigate.fleet.store_writer.Writer.open", side_effect=FULL),
        mock.patch("snapkit.investigate.fleet.nightly_check_output.FleetCheck.remember", side_effect=FULL),
    ):
        ran = run("fleet", "check", "backups", "--store", "s", "--keep", "last=1", "--prune", "--metrics", "m.prom")
    assert (ran.status, set(Path("backups").iterdir())) == (2, before)
    assert "Nothing was pruned" in ran.out
    assert "without --store" in " ".join(ran.out.split())
    assert "snapkit_fleet_check_status 2" in Path("m.prom").read_text()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("flushes", range(6))
def test_ctrl_c_in_any_flush_of_unpack_leaves_nothing(monkeypatch, flushes):
    monkeypatch.setattr(os, "fsync", mock.Mock(side_effect=[*[None] * flushes, KeyboardInterrupt]))
    with pytest.raises(KeyboardInterrupt):
        snapkit.unpack(MONDAY, "out")
    assert not list(Path().iterdir())


def test_a_file_system_without_the_options_of_buckets_is_read(monkeypatch):
    def open_as_smb(_system, _path, mode, block_size=None):
        return MONDAY.open(mode)

    monkeypatch.setattr("fsspec.implementations.memory.MemoryFileSystem.open", open_as_smb)
    assert snapkit.verify("memory://nas/a.snap").ok
