"""Fixtures for the fleet tests: S3 storage on loopback, and a Dask cluster."""

from __future__ import annotations

import logging
import uuid
from collections.abc import Iterator
from typing import Any, NamedTuple

import fsspec
import pytest

from snapkit.investigate.fleet.inventory import Inventory

KEY_ID, SECRET = "AKIACANARYCANARY", "hunter2/canary+secret"


class Storage(NamedTuple):
    """An S3 server by moto, with a bucket `backups`.

    Attributes:
        address: `http://127.0.0.1:PORT`.
        client: A boto3 client.
    """

    address: str
    client: Any

    @property
    def options(self) -> dict[str, str]:
        """Return the storage options for fsspec."""
        return {"endpoint_url": self.address, "key": KEY_ID, "secret": SECRET}

    @property
    def variables(self) -> dict[str, str]:
        """Return the environment variables for this server."""
        return {
            "FSSPEC_S3_ENDPOINT_URL": self.address,
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_DEFAULT_REGION": "us-east-1",
        }

    def put(self, name: str, data: bytes) -> None:
        """Put an object into the bucket."""
        self.client.put_object(Bucket="backups", Key=name, Body=data)

    def names(self) -> list[str]:
        """Return the names of all objects in the bucket, sorted."""
        return [about["Key"] for about in self.client.list_objects_v2(Bucket="backups").get("Contents", ())]

    def clear(self) -> None:
        """Empty the bucket."""
        for name in self.names():
            self.client.delete_object(Bucket="backups", Key=name)


@pytest.fixture(autouse=True, scope="module")
def _lazy_flat_tables(request: pytest.FixtureRequest) -> Iterator[None]:
    """Compute flat tables only for a query. In advance, they take half of a refresh, which `test_flat.py` covers."""

    def lazy_inventory(*arguments: Any) -> Inventory:
        all_but_extra_tables = arguments[:5]
        return Inventory(*all_but_extra_tables)

    with pytest.MonkeyPatch.context() as patch:
        if request.path.name != "test_flat.py":
            patch.setattr("snapkit.investigate.fleet.catalog.Inventory", lazy_inventory)
        yield


@pytest.fixture
def eager_flat_tables(monkeypatch: pytest.MonkeyPatch) -> None:
    """Compute flat tables in advance, as the product does, for a test that reads the store without snapkit."""
    monkeypatch.setattr("snapkit.investigate.fleet.catalog.Inventory", Inventory)


@pytest.fixture(scope="session")
def _s3() -> Iterator[Storage]:
    pytest.importorskip("s3fs")
    import boto3  # type: ignore[import-untyped]
    from moto.moto_server.threaded_moto_server import ThreadedMotoServer

    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    host, port = server.get_host_and_port()
    address = f"http://{host}:{port}"
    keys = {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET, "region_name": "us-east-1"}
    client = boto3.client("s3", endpoint_url=address, **keys)
    client.create_bucket(Bucket="backups")
    yield Storage(address, client)
    client.close()
    server.stop()


@pytest.fixture
def s3(_s3: Storage, monkeypatch: pytest.MonkeyPatch, tmp_path: object) -> Storage:
    """Return S3 storage with an empty bucket `backups`, and remove all other credentials from the environment."""
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_DEFAULT_REGION", "us-east-1")
    monkeypatch.setenv("HOME", str(tmp_path))
    _s3.clear()
    return _s3


@pytest.fixture
def storage(s3: Storage, monkeypatch: pytest.MonkeyPatch) -> Storage:
    """Make this server the default of fsspec."""
    monkeypatch.setitem(fsspec.config.conf, "s3", s3.options)
    return s3


def new_bucket(storage: Storage) -> str:
    name = f"b{uuid.uuid4().hex}"
    storage.client.create_bucket(Bucket=name)
    return name


@pytest.fixture(scope="module")  # Even an idle cluster uses CPU time.
def dask() -> Iterator[Any]:
    """Start a Dask cluster with two processes on loopback."""
    distributed = pytest.importorskip("distributed")
    addresses = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    options: dict[str, Any] = {"n_workers": 2, "threads_per_worker": 1, "silence_logs": logging.CRITICAL}
    with distributed.LocalCluster(processes=True, **addresses, **options) as cluster:
        yield cluster
