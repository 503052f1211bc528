"""A prefix in a bucket of moto gives the answers of a local directory."""

import re
from datetime import timedelta

import pytest

import snapkit
from snapkit.archive.discovery import backups_in_subdirectories
from snapkit.errors import SourceError
from tests.cli import run
from tests.investigate.fleet.prefix_contract import *  # noqa: F403
from tests.investigate.fleet.prefix_contract import COMMANDS, DAYS, add_object, assert_like_local

from .series import START, made

pytestmark = pytest.mark.filterwarnings("ignore::snapkit.snapshot.series_arguments.SeriesWarning")


@pytest.mark.runs("ci", cases=4)
@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_ignores_an_object_with_the_name_of_the_prefix(command, storage, bucket, cluster):
    add_object(storage, bucket)
    assert_like_local(command, f"s3://{bucket}/prod/")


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


@pytest.mark.parametrize("command", ["verify", "inspect", "fleet check"])
def test_reading_the_object_names_the_directory(command, storage, bucket):
    add_object(storage, bucket)
    ran = run(*command.split(), f"s3://{bucket}/prod")
    assert f"specify s3://{bucket}/prod/." in ran.out + ran.err


def test_the_search_for_a_newer_backup_does_not_list_all_logs(storage, monkeypatch, caplog):
    storage.put("prod/1.snap", made(created=START, index=100))
    for number in range(120):
        storage.put(f"prod/{'logs' if number % 2 else 'trace'}/{number % 3}/{number}.log", b"text")
    monkeypatch.setattr(backups_in_subdirectories, "MAX_ENTRIES", 75)
    caplog.set_level("INFO", "werkzeug")  # moto logs each request
    ran = run("inspect", "s3://backups/prod/")
    assert (ran.status, "s3://backups/prod/logs/" in ran.err) == (0, True)
    assert re.findall(r"prefix=prod/(\w+)/(?:&max-keys=(\d+))?", caplog.text) == [("trace", "37"), ("logs", "37")]
    for hour in range(-40, 2):  # More than one page, and the logs come first.
        storage.put(f"prod/new/{100 + hour:03}.snap", made(created=START + timedelta(hours=hour), index=100 + hour))
    ran = run("inspect", "s3://backups/prod/")
    assert (ran.status, "prod/new/101.snap" in ran.err) == (2, True)
