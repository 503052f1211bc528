"""A backup that was not checked, or is not there, is a failure."""

import json
from datetime import timedelta
from pathlib import Path

import pyrage
import pytest

from snapkit import Catalog, check_backups
from snapkit.errors import SourceError
from snapkit.investigate.fleet.store import StoreError
from tests.cli import run
from tests.investigate.fleet.series import START, THERE, made, written

DAY = timedelta(days=1)
IDENTITY = pyrage.x25519.Identity.generate()
SEALED = pyrage.encrypt(made(created=START + DAY, index=200), [IDENTITY.to_public()])


@pytest.fixture(autouse=True)
def _in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def build(*names):
    """Create directories, backups of one cluster, and empty other files below `b`."""
    for number, name in enumerate(names):
        path = Path("b", name)
        if name.endswith("/"):
            path.mkdir(parents=True)
        else:
            is_backup = name.endswith(".snap")
            written(path.parent, path.name, made(created=START + number * DAY, index=100 + number) * is_backup)


def without_backup(sources, **options):
    result = check_backups(Catalog(sources, **options), now=START + 3 * DAY, max_age="9d")
    assert (result.errors, result.ok) == ([], not result.problems)
    return [problem.cluster for problem in result.problems]


# -- not checked


@pytest.mark.parametrize("name", ["n-1102.snap.age", "n-1102.snap", "n-1102.age", "nomad-1102.tgz.age"])
def test_a_backup_without_its_key_fails_the_checks(name):
    build("prod/n-1101.snap")
    written(Path("b/prod"), name, SEALED)
    ran = run("verify", "b")
    assert (ran.status, "--identity" in ran.err) == (2, True)
    assert check_backups("b", now=START + DAY).status == 2
    assert check_backups(Catalog("b", identity=str(IDENTITY)), now=START + DAY).ok


@pytest.mark.parametrize(
    "words", ["sql b FROM(snapshots)", "list b", "growth b", "history b jobs a", "when b jobs a Stop=true"]
)
@pytest.mark.parametrize("identity", ["", str(pyrage.x25519.Identity.generate())], ids=["no key", "wrong key"])
def test_a_backup_without_its_key_fails_the_queries(words, identity):
    build("prod/n-1101.snap")
    written(Path("b/prod"), "n-1102.snap.age", SEALED)
    ran = run("fleet", *(word.replace("(snapshots)", " snapshots") for word in words.split()), "--identity", identity)
    assert (ran.status, "could not be read" in ran.err, "n-1102.snap.age" in ran.err) == (2, True, True)


@pytest.mark.runs("always")
def test_the_findings_of_a_catalog_need_all_backups():
    build("prod/n-1101.snap")
    written(Path("b/prod"), "n-1102.snap.age", SEALED)
    assert list(Catalog("b").backups.Verdict) == ["ok", "unread"]
    with pytest.raises(SourceError, match="1 backup could not be read"):
        Catalog("b").findings  # noqa: B018


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("name", "data"), [("nomad-keystore.tar.age", SEALED), ("n-1102.snap.enc", b"Salted__" * 9)], ids=["age", "openssl"]
)
def test_other_encrypted_files_only_get_a_note(name, data):
    build("prod/n-1101.snap")
    written(Path("b/prod"), name, data)
    for words in (["verify", "b"], ["fleet", "check", "b", "--now", "2026-11-02"], ["fleet", "growth", "b"]):
        ran = run(*words)
        assert (ran.status, name in ran.out + ran.err) == (0, True)


def test_a_query_fails_after_its_answer_if_the_store_lacks_a_backup(monkeypatch):
    build("prod/1.snap")
    query = "fleet", "sql", "b", "SELECT File FROM snapshots", "--store", "store"
    assert run(*query).status == 0
    written(Path("b/prod"), "2.snap", made(created=START + DAY, index=101))

    def locked(*_):
        raise StoreError("Another process is writing to the store")

    monkeypatch.setattr("snapkit.investigate.fleet.store.Store.writer", locked)
    ran = run(*query)
    assert (ran.status, "The result is incomplete" in ran.err) == (2, True)


# -- not there


def test_without_a_schedule_a_backup_is_too_old_after_ten_and_a_half_days():
    build("prod/latest.snap")
    assert [check_backups("b", now=START + days * DAY).status for days in (0, 10, 11)] == [0, 0, 1]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "names",
    [
        "prod/a.snap stage/",
        "prod/a.snap 2nd/",
        "prod/a.snap 42/",
        "prod/a.snap 2024-eu/",
        "1st/a.snap 2nd/",
        "dc1/a.snap dc2/",
        "eu/prod/a.snap eu/stage/",
        "prod/a.snap stage/keep/",
        "prod/2026/11/a.snap stage/2026/11/",
        "prod/a.snap stage/.snapkit-0123.part",
        "prod/a.snap stage/a.snap.tmp",
        "prod/a.snap prod/fetch.log stage/fetch.log",
    ],
)
def test_the_directory_of_a_cluster_needs_a_backup(names):
    build(*names.split())
    assert without_backup("b") == [names.split()[-1].removeprefix("eu/").partition("/")[0]]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "names",
    [
        "prod/a.snap keep/ lost+found/ .cache/ logs/cron.log tmp/README",
        "prod/a.snap 2026-10/ oct-2026/ prod/tmp/",
        "2026/11/a.snap 2026/10/ 2025/12/",
        "11/a.snap 10/",
        "nov-2026/a.snap okt-2026/",
        "week-45/a.snap week-44/",
        "prod/2026/11/a.snap prod/2026/10/ prod/oct-2026/",
        "prod/nomad-2026-11/a.snap prod/nomad-2026-10/",
        "2026-11-01/prod/a.snap 2026-11-01/old/ 2026-10-31/prod/",
        "daily/a.snap weekly/",
        "prod/s1/a.snap prod/s2/",
    ],
)
def test_other_directories_may_be_empty(names):
    build(*names.split())
    assert without_backup("b") == []


@pytest.mark.runs("always")
def test_a_failed_save_of_a_script_is_no_backup():
    written(Path("b/prod"), "1101.tgz", made())
    written(Path("b/stage"), "1101.tgz", b"Permission denied\n")
    assert without_backup("b") == ["stage"]


def test_a_pattern_or_a_list_decides_which_directories_need_a_backup():
    build("prod-eu/a.snap", "prod-us/", "stage/")
    assert without_backup("b/*/*.snap") == ["prod-us", "stage"]
    assert without_backup("b/prod-*/*.snap") == ["prod-us"]
    assert without_backup(["b/prod-eu", "b/stage"]) == ["stage"]
    assert without_backup(["b/prod-eu/*.snap", "b/prod-eu/*.snap.age"]) == []


def test_a_cluster_without_a_backup_is_in_each_output():
    build("prod/a.snap", "stage/")
    outputs = "--metrics", "m.prom", "--junit", "j.xml", "--overwrite", "--json"
    for _ in range(2):
        ran = run("fleet", "check", "b", "--now", "2026-11-02", "--store", "store", "--only-new", *outputs)
        assert ran.status == 1
    assert [(row["name"], row["backups"]) for row in json.loads(ran.out)["clusters"]] == [("prod", 1), ("stage", 0)]
    assert "There is no backup in" in Path("j.xml").read_text()
    assert "snapkit_fleet_check_status 1.0" in Path("m.prom").read_text()
    assert 'snapkit_fleet_backups{cluster="stage",verdict="ok"} 0.0' in Path("m.prom").read_text()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("sources", ["b", "b/**/*.snap", ["b/prod", "b/eu"]], ids=str)
def test_a_retired_cluster_may_leave_its_directory(sources):
    build("prod/a.snap")
    last = written(Path("b/eu/2026/11"), "a.snap", made(THERE, servers="b"))
    name = next(name for name in Catalog(sources, store="store").backups.Cluster if name != "prod")
    last.unlink()
    assert without_backup(sources, store="store") == [name]
    Catalog(sources, store="store").forget(name)
    assert without_backup(sources, store="store") == []


@pytest.mark.runs("always")
def test_the_retired_clusters_of_a_newer_snapkit_are_refused():
    build("prod/a.snap")
    written(Path("store"), "forgotten.json", b'{"schema": "snapkit.forgotten/2", "backups": []}')
    assert "A newer snapkit wrote this" in run("fleet", "check", "b", "--store", "store").err


def test_a_bucket_has_empty_directories_too(s3):
    for name in ("stage/", "2026-10/", "test/a.snap.part", "logs/cron.log"):
        s3.put(name, b"")
    s3.put("prod/a.snap", made())
    options = {"storage_options": s3.options}
    assert without_backup("s3://backups", **options) == ["stage", "test"]
    assert without_backup("s3://backups/*/*.snap", **options) == ["stage", "test"]
    assert without_backup(["s3://backups/prod/", "s3://backups/eu/"], **options) == ["eu"]


# -- not encrypted


@pytest.mark.runs("always")
def test_the_plaintext_of_a_failed_encryption_is_reported_once_and_pruned_as_usual():
    def check(night):
        options = "--store", "store", "--only-new", "--keep", "daily=2", "--prune", "--now", f"2026-11-0{night}"
        return run("fleet", "check", "b", "--identity", str(IDENTITY), *options)

    statuses = []
    for night in range(1, 6):
        data, name = made(created=START + (night - 1) * DAY, index=100 + night), f"nomad-2026110{night}T000000Z"
        if night == 2:
            written(Path("b/prod"), f"{name}.unencrypted.snap", data)
        else:
            written(Path("b/prod"), f"{name}.snap.age", pyrage.encrypt(data, [IDENTITY.to_public()]))
        statuses.append(check(night).status)
    assert statuses == [0, 1, 0, 0, 0]
    assert [path.suffix for path in Path("b/prod").iterdir()] == [".age"] * 2
