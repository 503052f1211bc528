"""`save`, `fleet check` and `--prune` on MinIO."""

from __future__ import annotations

import json

import fsspec
import pytest

from snapkit.errors import TargetExistsError
from tests.investigate.fleet.bucket_contract import *  # noqa: F403
from tests.investigate.fleet.bucket_contract import keys, save
from tests.investigate.fleet.conftest import new_bucket
from tests.investigate.fleet.series import made


def test_the_permission_to_put_is_enough_to_save(minio, monkeypatch):
    bucket = new_bucket(minio)
    allowed = {"Action": ["s3:PutObject", "s3:AbortMultipartUpload"], "Resource": [f"arn:aws:s3:::{bucket}/*"]}
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": {"AWS": ["*"]}, **allowed}]}
    minio.client.put_bucket_policy(Bucket=bucket, Policy=json.dumps(policy))
    monkeypatch.setitem(fsspec.config.conf, "s3", {"anon": True, "endpoint_url": minio.address})
    save(f"s3://{bucket}/prod/")
    save(f"s3://{bucket}/a.snap")
    with pytest.raises(TargetExistsError):
        save(f"s3://{bucket}/a.snap", hour=1)
    assert minio.client.get_object(Bucket=bucket, Key="a.snap")["Body"].read() == made()
    save(f"s3://{bucket}/a.snap", hour=1, overwrite=True)
    assert minio.client.get_object(Bucket=bucket, Key="a.snap")["Body"].read() != made()
    assert len(keys(minio, bucket)) == 2
