"""A listed file shows no credentials, and is deleted only if it is still the one that was listed."""

import os

import fsspec
import pytest

from snapkit.archive.io.file_listing import BackupAccess, linked_files, list_files
from snapkit.errors import SnapshotError, SourceError

pytestmark = pytest.mark.runs("always")

ACCESS = BackupAccess(b"")
URL = "s3://me:hunter2@backups/a.snap"


class Bucket:
    """A storage with one object. Like fsspec, it answers from a cache."""

    def __init__(self):
        self.object = {"type": "file", "size": 4, "ETag": "first"}
        self.cached = None

    def info(self, path):
        self.cached = self.cached or self.object
        return self.cached

    def invalidate_cache(self):
        self.cached = None

    def rm_file(self, path):
        self.object = None


@pytest.fixture
def bucket(monkeypatch):
    bucket = Bucket()
    for module in ("object_storage", "file_listing"):
        monkeypatch.setattr(f"snapkit.archive.io.{module}.file_system", lambda *_: (bucket, "backups/a.snap"))
    return bucket


@pytest.mark.parametrize(("content", "later"), [(b"longer", 0), (b"same", 10)], ids=["size", "time"])
def test_a_file_that_changed_is_not_removed(content, later, tmp_path):
    path = tmp_path / "a.snap"
    path.write_bytes(b"mine")
    os.utime(path, (1_000, 1_000))
    [file] = list_files([str(path)], ACCESS)
    path.write_bytes(content)
    os.utime(path, (1_000, 1_000 + later))
    with pytest.raises(SnapshotError, match="was not removed"):
        file.remove()
    assert path.read_bytes() == content
    file.current().remove()
    assert not path.exists()


def test_an_object_that_changed_is_not_removed(bucket):
    [file] = list_files([URL], ACCESS)
    file.current()
    bucket.object = bucket.object | {"ETag": "second"}
    with pytest.raises(SnapshotError, match="was not removed"):
        file.remove()
    assert bucket.object is not None


def test_a_listing_is_never_stale(bucket):
    bucket.cached = bucket.object | {"ETag": "stale"}
    assert [file.etag for file in list_files([URL], ACCESS)] == ["first"]


@pytest.mark.usefixtures("bucket")
def test_a_location_shows_no_secret():
    access = BackupAccess(b"hunter2", "hunter2", {"secret": "hunter2"})
    [file] = list_files([URL], access)
    assert "hunter2" not in f"{file!r} {access!r}"


@pytest.mark.parametrize(
    ("method", "action"),
    [
        ("info", lambda file: list_files([URL], ACCESS)),
        ("info", lambda file: file.current()),
        ("cat_file", lambda file: file.head(4)),
        ("rm_file", lambda file: file.remove()),
    ],
    ids=["list", "current", "head", "remove"],
)
def test_an_error_of_the_storage_shows_no_secret(method, action, bucket):
    def deny(*_, **__):
        raise PermissionError(f"denied: {URL}")

    [file] = list_files([URL], ACCESS)
    setattr(bucket, method, deny)
    with pytest.raises(SourceError, match="denied") as caught:
        action(file)
    assert "hunter2" not in str(caught.value)


@pytest.mark.usefixtures("bucket")
def test_the_files_of_two_accounts_are_not_taken_for_one():
    with pytest.raises(SnapshotError, match="differ only in user"):
        list_files([URL, URL.replace("me:", "you:")], ACCESS)


def test_a_link_to_a_listed_file_is_no_further_backup(tmp_path):
    folder = tmp_path.resolve()
    (folder / "monday.snap").touch()
    (folder / "latest.snap").symlink_to("monday.snap")
    assert linked_files(list_files([str(folder)], ACCESS)) == {str(folder / "latest.snap")}


def test_a_pipe_among_backups_is_not_read(tmp_path):
    os.mkfifo(tmp_path / "a.snap")
    [file] = list_files([str(tmp_path)], ACCESS)
    with (tmp_path / "a.snap").open("r+b", buffering=0) as pipe:  # so that a read would not block
        pipe.write(b"data")
        with pytest.raises(SourceError):
            file.head(4)


def test_a_missing_directory_is_not_taken_for_an_empty_one(tmp_path, monkeypatch):
    def missing(_, path, **__):
        raise FileNotFoundError(path)

    monkeypatch.setattr(fsspec.get_filesystem_class("memory"), "ls", missing)
    for source in (f"{tmp_path}/unmounted/*.snap", "memory://no-bucket/prod/*.snap", "memory://no-bucket/prod/"):
        with pytest.raises(SourceError):
            list_files([source], ACCESS)


@pytest.fixture
def memory(monkeypatch):
    system = fsspec.filesystem("memory")
    monkeypatch.setattr(type(system), "store", {})
    system.pipe({f"/listed/{name}": b"" for name in ("prod/a.snap", "prod/.trash/b.snap", "prod/.c.snap", "prod2/d")})
    return system


@pytest.mark.usefixtures("memory")
@pytest.mark.parametrize(("source", "recursive"), [("", True), ("", False), ("**/*.snap", True)])
def test_hidden_objects_are_not_listed(source, recursive):
    files = list_files([f"memory://listed/prod/{source}"], ACCESS, recursive=recursive)
    assert [file.path for file in files] == ["memory://listed/prod/a.snap"]


def test_a_directory_does_not_have_the_objects_that_only_begin_like_it(memory, monkeypatch):
    listing = [memory.info("/listed/prod/a.snap"), memory.info("/listed/prod2/d")]
    monkeypatch.setattr(type(memory), "ls", lambda *_, **__: listing)
    assert [file.path for file in list_files(["memory://listed/prod/"], ACCESS)] == ["memory://listed/prod/a.snap"]


def test_a_subdirectory_that_can_not_be_listed_is_an_error(memory, monkeypatch):
    ls = type(memory).ls

    def deny(system, path, **options):
        if path.endswith("prod2"):
            raise PermissionError(path)
        return ls(system, path, **options)

    monkeypatch.setattr(type(memory), "ls", deny)
    with pytest.raises(SourceError):
        list_files(["memory://listed/"], ACCESS)


def test_a_broken_link_is_not_taken_for_a_deleted_backup(tmp_path):
    (tmp_path / "a.snap").symlink_to("unmounted/a.snap")
    [file] = list_files([str(tmp_path)], ACCESS)
    with pytest.raises(SourceError):
        file.remove()


@pytest.mark.usefixtures("memory")
@pytest.mark.parametrize("url", ["memory://listed/prod/missing.snap", "memory://listed/prod2/d/"])
def test_a_missing_object_and_an_object_in_place_of_a_directory_are_errors(url):
    with pytest.raises(SourceError):
        list_files([url], ACCESS)


def test_a_storage_that_fails_is_not_taken_for_an_empty_one(memory, monkeypatch):
    def fail(*_, **__):
        raise ConnectionResetError

    monkeypatch.setattr(type(memory), "info", fail)
    with pytest.raises(SourceError):
        list_files(["memory://listed/prod"], ACCESS)
