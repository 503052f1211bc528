"""A listing has all real backups or fails, and it is the same on a disk and behind a URL."""

import errno
from pathlib import Path

import pytest
import s3fs
from fsspec.implementations.memory import MemoryFileSystem

from snapkit.archive.io.file_listing import BackupAccess, list_files
from snapkit.errors import SourceError
from tests.cli import run
from tests.conftest import path_of

REAL = ["eu/a.snap", "eu/old/a.snap", "us [2]/a.snap"]
BINS = ["#recycle", "#recycle/eu", "eu/@Recycle", "#snapshot/1", "@Recently-Snapshot", "~snapshot", ".zfs", "eu/.old"]
LISTED = {
    "": REAL,
    "**": REAL,
    "**/*.snap": REAL,
    "*/*.snap": ["eu/a.snap", "us [2]/a.snap"],
    "e*/*/a.snap": ["eu/old/a.snap"],
    "*/old/*": ["eu/old/a.snap"],
    "#recycle/": ["#recycle/a.snap", "#recycle/eu/a.snap"],
    "#recycle/**/*.snap": ["#recycle/a.snap", "#recycle/eu/a.snap"],
    "*/@Recycle/*": ["eu/@Recycle/a.snap"],
    "**/@Recycle/*": ["eu/@Recycle/a.snap"],
    "*/.o*/*": ["eu/.old/a.snap"],
}


@pytest.fixture
def share(request, tmp_path, monkeypatch):
    """Return a function that lists a source in a share with real and deleted backups."""
    names = [*REAL, *(f"{folder}/a.snap" for folder in BINS)]
    options = {}
    if request.param == "s3":
        s3 = request.getfixturevalue("s3")
        top, options = "s3://backups/share", s3.options
        for name in names:
            s3.put(f"share/{name}", b"")
    elif request.param == "memory":  # It is walked as SFTP is.
        top = "memory://share"
        monkeypatch.setattr(MemoryFileSystem, "store", {})
        MemoryFileSystem().pipe({f"/share/{name}": b"" for name in names})
    else:
        top = tmp_path / "share"
        for name in names:
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).touch()

    def listed(source):
        files = list_files([f"{top}/{source}"], BackupAccess(b"", storage_options=options))
        return sorted(file.address.partition("share/")[2] for file in files)

    return listed


@pytest.mark.parametrize("share", ["disk", "memory", "s3"], indirect=True)
def test_recycle_bins_and_snapshots_are_listed_only_by_name(share):
    assert {source: share(source) for source in LISTED} == LISTED


def fail_listing(monkeypatch, folder):
    def failing(original):
        def list_directory(self, path, *args, **options):
            if path.rstrip("/").endswith(f"share/{folder}"):
                raise OSError(errno.EBUSY, "Please reduce your request rate")
            return original(self, path, *args, **options)

        return list_directory

    monkeypatch.setattr(MemoryFileSystem, "ls", failing(MemoryFileSystem.ls))
    monkeypatch.setattr(s3fs.S3FileSystem, "_lsdir", failing(s3fs.S3FileSystem._lsdir))


@pytest.mark.parametrize(
    ("share", "sources"),
    [("memory", ["*/*.snap", "**/*.snap", ""]), ("s3", ["*/*.snap", "e*/*.snap", "*/old/*", "eu/*", "eu/**"])],
    indirect=["share"],
)
def test_a_directory_that_can_not_be_listed_is_an_error_if_the_source_needs_it(share, sources, monkeypatch):
    fail_listing(monkeypatch, "#recycle")
    assert all(map(share, sources))
    fail_listing(monkeypatch, "eu")
    assert share("[u]*/*") == ["us [2]/a.snap"]
    for source in sources:
        with pytest.raises(SourceError, match="reduce your request rate"):
            share(source)


def test_backups_that_moved_to_the_recycle_bin_are_reported_as_deleted(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("share/prod").mkdir(parents=True)
    for day in ("monday", "friday"):
        Path(f"share/prod/{day}.snap").write_bytes(path_of(f"v2.0.5/{day}").read_bytes())
    check = ("fleet", "check", "share", "--store", "store", "--now", "2026-11-24T06:00Z")
    assert run(*check).status == 0
    Path("share/prod").rename("share/#recycle")
    assert run(*check, "--keep", "last=1", "--prune").status != 0
    assert run("verify", "share/*").status == 2
    assert len(list(Path("share/#recycle").iterdir())) == 2


@pytest.mark.parametrize("folder", ["#recycle", ".Trash"])
def test_a_deleted_unpacked_snapshot_does_not_stand_for_its_share(tmp_path, folder):
    assert run("unpack", path_of("v2.0.5/monday"), tmp_path / folder).status == 0
    assert [run("verify", path).status for path in (tmp_path, tmp_path / folder)] == [2, 0]
