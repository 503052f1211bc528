"""A prefix in a bucket of MinIO gives the answers of a local directory."""

import json
from datetime import timedelta

import fsspec
import pytest

import snapkit
from snapkit.errors import SourceError
from tests.cli import run
from tests.investigate.fleet.conftest import KEY_ID, SECRET
from tests.investigate.fleet.prefix_contract import *  # noqa: F403
from tests.investigate.fleet.prefix_contract import COMMANDS, add_object, answer, assert_like_local

pytestmark = pytest.mark.filterwarnings("ignore::snapkit.snapshot.series_arguments.SeriesWarning")


def limit_credentials(minio, bucket, prefix, monkeypatch):
    import boto3

    objects = {"Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]}
    listing = {"Action": ["s3:ListBucket"], "Condition": {"StringLike": {"s3:prefix": [f"{prefix}*"]}}}
    statements = [
        {"Effect": "Allow", "Resource": [f"arn:aws:s3:::{bucket}/{prefix}*"], **objects},
        {"Effect": "Allow", "Resource": [f"arn:aws:s3:::{bucket}"], **listing},
    ]
    keys = {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET, "region_name": "us-east-1"}
    sts = boto3.client("sts", endpoint_url=minio.address, **keys)
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    role = sts.assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="test", Policy=policy)["Credentials"]
    sts.close()
    limited = {"key": role["AccessKeyId"], "secret": role["SecretAccessKey"], "token": role["SessionToken"]}
    monkeypatch.setitem(fsspec.config.conf, "s3", minio.options | limited)


@pytest.mark.parametrize("command", [*COMMANDS, "fleet check DIR"])
def test_backups_that_minio_hides_behind_an_object_are_an_error(command, storage, bucket, cluster):
    add_object(storage, bucket)
    status, words = answer(command, f"s3://{bucket}/prod/")
    assert status == 2
    assert ("directory" if command.startswith("restore") else "MinIO") in words


def test_credentials_for_the_prefix_are_enough(storage, bucket, cluster, monkeypatch):
    limit_credentials(storage, bucket, "prod/", monkeypatch)
    url = f"s3://{bucket}/prod/"
    for command in COMMANDS:
        assert_like_local(command, url)
    assert_like_local("inspect DIR", url.rstrip("/"))
    assert run("save", url).status == 0
    checked = snapkit.check_backups(url, keep={"last": 1}, prune=True, max_age=timedelta(days=99_999))
    left = {each["Key"] for each in storage.client.list_objects_v2(Bucket=bucket)["Contents"]}
    assert (checked.errors, "prod/friday.snap" in left, "prod/tuesday.snap" in left) == ([], True, False)
    with pytest.raises(SourceError, match="can't be listed"):
        snapkit.actions(f"s3://{bucket}/stage/")
    limit_credentials(storage, bucket, "stage/", monkeypatch)
    with pytest.raises(SourceError, match="no backup with this prefix"):
        snapkit.actions(f"s3://{bucket}/stage/")
