"""Files in object storage: errors show no credentials, and an upload appears completely or not at all."""

import hashlib
import io
import traceback
from contextlib import nullcontext
from types import SimpleNamespace

import fsspec
import pytest
from fsspec.spec import AbstractBufferedFile

from snapkit.archive import Limits, RereadableSource
from snapkit.archive.io.object_storage import (
    HashingReader,
    StorageStream,
    describe,
    open_remote,
    storage_errors,
    upload,
)
from snapkit.errors import LimitError, SourceError

pytestmark = pytest.mark.runs("always")

SECRET = "hunter2"


class Breaking(io.BytesIO):
    """A stream that fails after its content."""

    def read(self, size=-1):
        if data := super().read(size):
            return data
        raise OSError(f"denied: {SECRET}")


def printed(error):
    return "".join(traceback.format_exception(error))


@pytest.mark.parametrize(
    ("address", "options", "reason"),
    [
        (f"s3://me:{SECRET}@b/a.snap", {}, f"wrong password {SECRET}"),
        (f"s3://{SECRET}@b/a.snap", {}, f"unknown user {SECRET}"),
        ("s3://me:hunter%32@b/a.snap", {}, f"wrong password {SECRET}"),
        (f"s3://me:{SECRET}%21@b/a.snap", {}, f"wrong password {SECRET}%21"),
        (f"s3://me:{SECRET}/x@b/a.snap", {}, f"invalid port {SECRET}"),
        (f"s3://b/a.snap?sig={SECRET}", {}, f"invalid query sig={SECRET}"),
        ("s3://b/a.snap", {"secret": SECRET}, f"invalid key {SECRET}"),
        ("s3://b/a.snap", {"secret": SECRET}, f"InvalidObjectState for {SECRET}"),
        ("s3://b/a.snap", {"client_kwargs": {"keys": [SECRET]}}, f"invalid key {SECRET}"),
        ("s3://b/a.snap", {}, f"no answer from https://me:{SECRET}@proxy/"),
        ("s3://b/a.snap", {}, f"redirected to https://other/a.snap?sig={SECRET}"),
    ],
    ids=range(11),
)
def test_no_traceback_shows_a_credential(address, options, reason):
    with pytest.raises(SourceError) as caught, storage_errors("opened", address, options):
        raise OSError(reason)
    assert SECRET not in printed(caught.value)


def test_a_failed_read_shows_no_secret_from_the_environment(monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    with pytest.raises(SourceError, match="denied") as caught:
        StorageStream(Breaking(), "s3://b/a.snap").read(1)
    assert SECRET not in printed(caught.value)


def test_an_opened_url_shows_no_credential(monkeypatch):
    monkeypatch.setattr("snapkit.archive.io.object_storage._open_object", lambda *_: Breaking())
    with open_remote(f"s3://me:{SECRET}@b/a.snap") as stream, pytest.raises(SourceError) as caught:
        stream.read(1)
    assert SECRET not in stream.name + printed(caught.value)


def test_the_name_of_a_file_in_azure_has_no_signature():
    url = "abfs://backups@account.dfs.core.windows.net/a.snap"
    assert describe(f"{url}?sig={SECRET}") == url


def test_a_hash_covers_the_bytes_that_were_not_read():
    reader = HashingReader(io.BytesIO(b"snapshot"), "a.snap")
    reader.read(4)
    reader.drain()
    assert reader.digest == hashlib.sha256(b"snapshot").digest()


def test_a_failed_upload_keeps_the_previous_content(tmp_path):
    (tmp_path / "a.snap").write_bytes(b"mine")
    with pytest.raises(OSError, match="denied"):
        upload(fsspec.filesystem("file"), str(tmp_path / "a.snap"), Breaking(b"half"))
    assert (tmp_path / "a.snap").read_bytes() == b"mine"


def test_a_failed_upload_is_not_published_by_a_storage_without_transactions():
    published = []

    class Blob(AbstractBufferedFile):
        def _upload_chunk(self, final=False):
            published.append(final)

    blob = Blob(fsspec.filesystem("memory"), "a.snap", "wb")
    with pytest.raises(OSError, match="denied"):
        upload(SimpleNamespace(transaction=nullcontext(), open=lambda *_: blob), "a.snap", Breaking(b"half"))
    blob.close()  # as the garbage collector does
    assert published == []


def test_an_exclusive_upload_replaces_nothing(tmp_path):
    bucket = fsspec.filesystem("memory")
    path = f"{tmp_path}/a.snap"
    upload(bucket, path, io.BytesIO(b"mine"), exclusive=True)
    try:
        with pytest.raises(FileExistsError):
            upload(bucket, path, io.BytesIO(b"other"), exclusive=True)
        assert bucket.cat(path) == b"mine"
    finally:
        bucket.rm(path)


def test_a_url_that_fails_to_open_shows_no_credential(monkeypatch):
    monkeypatch.setattr("snapkit.archive.io.object_storage._open_object", lambda *_: Breaking().read())
    with pytest.raises(SourceError, match="denied") as caught:
        RereadableSource(f"s3://me:{SECRET}@b/a.snap")
    assert SECRET not in printed(caught.value)


def test_a_stream_is_copied_so_that_it_can_be_checked_and_uploaded():
    with RereadableSource(io.BytesIO(b"snapshot")) as source:
        assert source.sha256 == hashlib.sha256(b"snapshot").hexdigest()
        assert source.source.read() == b"snapshot"


def test_the_copy_of_a_source_has_a_limit(tmp_path):
    (tmp_path / "a.snap").write_bytes(b"snapshot")
    with pytest.raises(LimitError):
        RereadableSource(io.BytesIO(b"snapshot"), Limits(total=4))
    with pytest.raises(LimitError), RereadableSource(tmp_path / "a.snap", Limits(total=4)).view():
        pass
