"""A prefix in a bucket gives the answers of a local directory, on moto and on a real MinIO server."""

import json
import re
import shutil
import warnings
from datetime import timedelta
from pathlib import Path

import fsspec
import pytest

import snapkit
from snapkit.errors import SourceError
from tests.cli import run
from tests.cli.conftest import named
from tests.conftest import path_of

from .conftest import KEY_ID, SECRET, new_bucket
from .series import START, made

pytestmark = pytest.mark.filterwarnings("ignore::snapkit.snapshot.series_arguments.SeriesWarning")

DAYS = ("tuesday", "friday")  # by name, the later one is first
MONDAY = path_of("v2.0.5/monday")
#: The arguments of commands. DIR stands for the directory, and FILE for a local snapshot.
COMMANDS = [
    "verify DIR",
    "inspect DIR",
    "show DIR jobs",
    "search DIR web",
    "sizes DIR",
    "who DIR",
    "diff DIR",
    "diff FILE DIR",
    "why DIR",
    "triage DIR",
    "timeline DIR",
    "history acl_policies/anonymous DIR",
    "report DIR -o report.html --overwrite",
    "recover DIR acl_policies/anonymous --dry-run",
    "restore DIR --plan",
]


@pytest.fixture
def cluster(monkeypatch):
    with named("v2.0.5/monday", monkeypatch) as served:
        yield served


@pytest.fixture
def bucket(storage, tmp_path, monkeypatch):
    """A bucket with two backups in `prod/`. The local directory `prod` has the same files."""
    monkeypatch.chdir(tmp_path)
    Path("prod").mkdir()
    name = new_bucket(storage)
    for day in DAYS:
        file = Path(shutil.copy(path_of(f"v2.0.5/{day}"), "prod"))
        file.chmod(0o600)  # or verify warns about the local files
        storage.client.put_object(Bucket=name, Key=str(file), Body=file.read_bytes())
    return name


def add_object(storage, bucket, key="prod"):
    storage.client.put_object(Bucket=bucket, Key=key, Body=MONDAY.read_bytes())


def test_a_search_covers_a_prefix(bucket):
    url = f"s3://{bucket}/prod/"
    ran = run("search", f"{url}*.snap", "storefront", "--json")
    rows = json.loads(ran.out)
    assert ({row["File"] for row in rows}, ran.err) == ({f"{url}{day}.snap" for day in DAYS}, "")
    assert ran.out.replace(url, "prod/") == run("search", "prod/*.snap", "storefront", "--json").out
    with snapkit.Backups(url) as backups:
        assert len(backups.search(["storefront"])) == len(rows)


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


def answer(command, directory):
    """Return the status and the words of a command's output, without the bucket."""
    names = {"DIR": directory, "FILE": MONDAY}
    ran = run(*(names.get(word, word) for word in command.split()), columns=400)
    text = ran.err if command.startswith("report") else ran.out + ran.err  # a report's size depends on the names
    return ran.status, re.findall(r"\w+", re.sub(r"s3://\w+/", "", text))


def assert_like_local(command, url):
    status, words = answer(command, url)
    assert (status, words) == answer(command, "prod/" if url.endswith("/") else "prod")
    assert (status == 2) == command.startswith("restore")  # it needs a file


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_reads_a_prefix_like_a_directory(command, bucket, cluster):
    assert_like_local(command, f"s3://{bucket}/prod/")


@pytest.mark.parametrize("command", ["inspect DIR", "verify DIR", "timeline DIR"])
def test_hidden_files_are_skipped(command, storage, bucket):
    for key in ("prod/.upload.snap", "prod/.trash/old.snap"):
        add_object(storage, bucket, key)
    assert_like_local(command, f"s3://{bucket}/prod/")


def test_a_pattern_matches_a_hidden_file_only_by_its_dot(storage, bucket):
    add_object(storage, bucket, "prod/.upload.snap")
    assert ".upload" not in run("verify", f"s3://{bucket}/prod/*.snap").out
    assert ".upload" in run("verify", f"s3://{bucket}/prod/.u*.snap").out


def test_a_prefix_can_have_a_bracket_in_its_name(storage, bucket):
    add_object(storage, bucket, "prod[1]/monday.snap")
    ran = run("verify", f"s3://{bucket}/prod[1]/")
    assert (ran.status, "monday.snap" in ran.out) == (0, True), ran


@pytest.mark.runs("ci", cases=4)
@pytest.mark.parametrize("storage", ["s3"], indirect=True)
@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_ignores_an_object_with_the_name_of_the_prefix(command, storage, bucket, cluster):
    add_object(storage, bucket)
    assert_like_local(command, f"s3://{bucket}/prod/")


@pytest.mark.parametrize("storage", [pytest.param("minio", marks=pytest.mark.nomad)], indirect=True)
@pytest.mark.parametrize("command", [*COMMANDS, "fleet check DIR"])
def test_backups_that_minio_hides_behind_an_object_are_an_error(command, storage, bucket, cluster):
    add_object(storage, bucket)
    status, words = answer(command, f"s3://{bucket}/prod/")
    assert status == 2
    assert ("directory" if command.startswith("restore") else "MinIO") in words


@pytest.mark.parametrize("storage", [pytest.param("minio", marks=pytest.mark.nomad)], indirect=True)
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


@pytest.mark.parametrize("storage", ["s3"], indirect=True)
def test_python_never_opens_the_object_for_the_prefix(storage, bucket, cluster):
    add_object(storage, bucket)
    url = f"s3://{bucket}/prod/"
    client = snapkit.Client.from_env()
    for call in (
        snapkit.open,
        snapkit.verify,
        snapkit.health,
        client.restore,
        lambda src: snapkit.preflight(client, src),
    ):
        for directory in ("prod/", url):
            with pytest.raises(SourceError, match="This is a directory"):
                call(directory)
    with snapkit.Backups(url) as backups:
        assert [snapshot.meta.source for snapshot in backups] == [f"{url}{day}.snap" for day in DAYS]
    assert repr(snapkit.browse(url)).replace(url, "prod/") == repr(snapkit.browse("prod/"))
    with snapkit.open(url.rstrip("/")) as snapshot:
        assert snapshot.meta.index == 96


def test_pruning_leaves_the_object_with_the_name_of_the_prefix(s3):
    for hour, key in enumerate(["prod", "prod/1.snap", "prod/2.snap", "production/3.snap"]):
        s3.put(key, made(created=START + timedelta(hours=hour), index=100 + hour))
    catalog = snapkit.Catalog("s3://backups/prod/", storage_options=s3.options)
    checked = snapkit.check_backups(catalog, keep={"last": 1}, prune=True, now=START + timedelta(hours=3))
    assert (checked.status, s3.names()) == (0, ["prod", "prod/2.snap", "production/3.snap"])
    assert len(snapkit.Catalog("s3://backups", storage_options=s3.options).backups) == 3


def test_an_object_alone_is_no_backup_of_the_prefix(storage, bucket):
    add_object(storage, bucket, "stage")
    for command in ("verify DIR", "inspect DIR", "fleet check DIR"):
        assert answer(command, f"s3://{bucket}/stage/")[0] == 2
    assert run("verify", f"s3://{bucket}/stage").status == 0


def test_the_slash_is_optional_for_a_bucket_and_for_a_prefix_without_an_object(storage, bucket, cluster):
    for command in ("inspect DIR", "diff FILE DIR"):
        assert_like_local(command, f"s3://{bucket}/prod")
    assert "This is a directory" in run("restore", f"s3://{bucket}/prod", "--plan").err
    add_object(storage, bucket, "monday.snap")
    for root in (f"s3://{bucket}", f"s3://{bucket}/"):
        assert json.loads(run("inspect", root, "--json").out)["Meta"]["Index"] == 96
        assert run("verify", root).out.count(": OK") == 3


@pytest.mark.parametrize("storage", ["s3"], indirect=True)
@pytest.mark.parametrize("command", ["verify", "inspect", "fleet check"])
def test_reading_the_object_names_the_directory(command, storage, bucket):
    add_object(storage, bucket)
    ran = run(*command.split(), f"s3://{bucket}/prod")
    assert f"specify s3://{bucket}/prod/." in ran.out + ran.err


def test_save_warns_about_an_object_with_the_name_of_a_directory(storage, bucket, cluster):
    def warns(key, **options):
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", UserWarning)
            snapkit.Client.from_env().save(f"s3://{bucket}{key}", **options)
        return any(warning.category is UserWarning for warning in caught)

    assert [warns(key) for key in ("", "/a.snap", "/a.tgz", "/prod", "/new/")] == [False] * 5
    ran = run("save", f"s3://{bucket}/stage")
    assert (ran.status, f"save to s3://{bucket}/stage/." in ran.err) == (0, True)
    assert snapkit.verify(f"s3://{bucket}/stage").ok
    assert not warns("/stage", overwrite=True)
    assert warns("/stage/")


def test_an_at_sign_in_a_name_is_no_login(storage, bucket):
    keys = ["eu/nomad@1.snap", "us/nomad@1.snap"]
    for key in keys:
        add_object(storage, bucket, key)
    catalog = snapkit.Catalog(f"s3://{bucket}/*/nomad*").refresh()
    assert sorted(backup.file for backup in catalog.mine) == [f"s3://{bucket}/{key}" for key in keys]
