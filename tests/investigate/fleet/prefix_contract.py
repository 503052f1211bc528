"""The tests of prefixes that each S3 server passes. A module imports them, and has the fixture `storage`."""

import json
import re
import shutil
import warnings
from pathlib import Path

import pytest

import snapkit
from tests.cli import run
from tests.cli.conftest import named
from tests.conftest import path_of

from .conftest import new_bucket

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
