"""The tests of pruning that each S3 server passes. A module imports them, and has the fixture `storage`."""

from __future__ import annotations

from datetime import timedelta

from snapkit import Catalog, Client
from snapkit.client.transfer import Saved
from snapkit.investigate.fleet.nightly_check import check_backups

from .conftest import new_bucket
from .series import HERE, START, THERE, made

OPTIONS = {"now": START + timedelta(days=1), "max_age": timedelta(days=9)}


def keys(storage, bucket):
    return [about["Key"] for about in storage.client.list_objects_v2(Bucket=bucket).get("Contents", ())]


def save(url, cluster=HERE, hour=0, **options):
    """Save a backup as `Client.save()` does, with a download that needs no server."""
    data = made(cluster, START + timedelta(hours=hour), 100 + hour)

    def download(file):
        file.write(data)
        return Saved("", len(data), "", True, {"ID": "2-9-1795471750000", "Index": 100 + hour})

    return Client()._save_to_url(url, options.get("overwrite", False), download, ".snap")


def test_backups_are_read_once_pruned_and_missed_under_any_alias(storage, tmp_path):
    bucket = new_bucket(storage)
    for hour in range(3):
        save(f"s3://{bucket}/prod/{hour}.snap", hour=hour)
    save(f"s3a://{bucket}/stage/0.snap", THERE)
    assert check_backups(Catalog(f"s3a://{bucket}", store=tmp_path), **OPTIONS).read == 4
    pruned = check_backups(Catalog(f"s3://{bucket}", store=tmp_path), keep={"last": 1}, prune=True, **OPTIONS)
    assert (pruned.status, pruned.read, pruned.notes) == (0, 0, [])
    assert keys(storage, bucket) == ["prod/2.snap", "stage/0.snap"]
    storage.client.delete_object(Bucket=bucket, Key="stage/0.snap")
    for source in (f"s3a://{bucket}", f"s3a://{bucket}/*/*.snap", f"s3://{bucket}/stage/"):
        result = check_backups(Catalog(source, store=tmp_path), **OPTIONS)
        assert (result.status, [problem.kind for problem in result.problems]) == (1, ["gone"]), source


def test_pruning_a_versioned_bucket_says_that_the_versions_stay(storage):
    bucket = new_bucket(storage)
    storage.client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for hour in range(3):
        save(f"s3://{bucket}/prod/{hour}.snap", hour=hour)
    result = check_backups(Catalog(f"s3://{bucket}"), keep={"last": 1}, prune=True, **OPTIONS)
    assert "keeps 2 removed backups as noncurrent versions" in result.notes[0]
    assert len(storage.client.list_object_versions(Bucket=bucket)["Versions"]) == 3
