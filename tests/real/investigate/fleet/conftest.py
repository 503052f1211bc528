"""Starts MinIO on loopback."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator

import fsspec
import pytest
import requests

from tests.investigate.fleet.conftest import KEY_ID, SECRET, Storage, _lazy_flat_tables  # noqa: F401
from tests.support.agents import installed, until
from tests.support.ports import free_port


@pytest.fixture(scope="module")
def minio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Storage]:
    import boto3

    program, folder, address = installed("minio", "minio"), tmp_path_factory.mktemp("minio"), f"127.0.0.1:{free_port()}"
    variables = {
        "MINIO_ROOT_USER": KEY_ID,
        "MINIO_ROOT_PASSWORD": SECRET,
        "MINIO_UPDATE": "off",
        "MINIO_BROWSER": "off",
    }
    variables |= {"HOME": str(folder), "PATH": os.environ["PATH"]}

    def is_ready() -> bool:
        try:
            return requests.get(f"http://{address}/minio/health/cluster", timeout=5).ok
        except requests.RequestException:
            return False

    command = [program, "server", "--quiet", "--address", address, str(folder / "disk")]
    with subprocess.Popen(command, env=variables, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            until(is_ready)
            keys = {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET, "region_name": "us-east-1"}
            client = boto3.client("s3", endpoint_url=f"http://{address}", **keys)
            yield Storage(f"http://{address}", client)
            client.close()
        finally:
            process.kill()


@pytest.fixture
def storage(minio: Storage, monkeypatch: pytest.MonkeyPatch) -> Storage:
    """Make this server the default of fsspec."""
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setitem(fsspec.config.conf, "s3", minio.options)
    return minio
