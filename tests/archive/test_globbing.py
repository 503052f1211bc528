"""One walk finds the files of a directory, also with symlink loops and in deep trees."""

import glob
import os
import subprocess

import pytest

import snapkit
from snapkit.analysis.records.one_cluster import list_one_cluster
from snapkit.archive.io.globbing import matching_paths
from tests.cli import run
from tests.investigate.fleet.series import HERE, START, THERE, made, written
from tests.support.packed_backups import GNUPG, day

pytestmark = pytest.mark.runs("always")

AGE = b"age-encryption.org/v1\n-> X25519 " + b"A" * 43 + b"\n"


@pytest.mark.parametrize(
    "pattern",
    [
        "*",
        "*/*",
        "**/*.snap",
        "a/**/b/*",
        "*/",
        "**/b/",
        ".*",
        "[ab]/?.snap",
        "./*/1.snap",
        "a//*",
        "*/none/*",
        "*/../*",
    ],
)
def test_a_pattern_matches_what_glob_matches(pattern, tmp_path, monkeypatch):
    for name in ("0.snap", ".hidden", "a/1.snap", "a/b/2.snap", "a/c/b/3", "a/.git/4.snap", "b/1.snap"):
        written((tmp_path / name).parent, (tmp_path / name).name, b"")
    monkeypatch.chdir(tmp_path)
    for each in (pattern, f"{tmp_path}/{pattern}"):
        expected = sorted(map(os.path.normpath, glob.glob(each, recursive=True)))  # noqa: PTH207
        assert sorted(map(os.path.normpath, matching_paths(each))) == expected


def test_each_directory_is_listed_once_and_by_its_own_name(tmp_path):
    root = tmp_path / "backups"
    backup = written(root / "prod", "1.snap", day(1))
    written(tmp_path / "private", "2.snap", day(2))
    written(tmp_path / "mounted", "3.snap", day(3))
    links = {"a": ".", "b": ".", "current": "prod", "up": "..", "prod/top": "/", "self": "self", "nfs": "../mounted"}
    for name, target in links.items():
        (root / name).symlink_to(target)
    expected = [str(root / "nfs/3.snap"), str(backup)]
    assert matching_paths(f"{root}/**/*.snap") == expected
    assert sorted(snapkit.Catalog(root).backups.index) == expected
    assert run("verify", root).out.endswith("2 files: 2 OK\n")


@pytest.mark.runs("ci")
@pytest.mark.parametrize(("depth", "status"), [(1100, 0), (2100, 2)])
def test_a_deep_tree_ends_in_a_result_or_one_error(depth, status, tmp_path, monkeypatch):
    written(tmp_path / "b", "1.snap", day(1))
    monkeypatch.chdir(tmp_path)
    subprocess.run(["mkdir", "-p", "b/" * depth], check=True)
    try:
        done = run("verify", "b")
    finally:
        subprocess.run(["rm", "-rf", "b"], check=True)  # shutil.rmtree is recursive
    assert (done.status, len(done.err.replace(str(tmp_path), "")) < 300) == (status, True)


@pytest.mark.runs("ci")
@pytest.mark.parametrize(("name", "data"), [("a.snap.gpg", GNUPG), ("a.snap.age", AGE)], ids=["gpg", "age"])
def test_only_a_file_of_another_tool_is_a_note_beside_a_good_backup(name, data, tmp_path):
    encrypted = written(tmp_path / "offsite", name, data)
    assert run("verify", tmp_path).status == 2
    good = written(tmp_path, "a.snap", day(1))
    done = run("verify", tmp_path)
    assert (done.status, name in done.out + done.err) == (0 if data is GNUPG else 2, True)
    assert run("verify", good, encrypted).status != 0
    assert run("verify", good, encrypted.parent).status == 2


@pytest.mark.runs("ci")
def test_a_zero_filled_file_is_a_damaged_backup(tmp_path):
    written(tmp_path, "a.snapshot", day(1))
    written(tmp_path, "b.snapshot", bytes(50_000))
    assert snapkit.Catalog(tmp_path).backups["Verdict"].tolist() == ["ok", "damaged"]


def test_a_dump_is_explained_in_the_result_of_its_directory(tmp_path):
    written(tmp_path / "cluster", "state.json", b'{\n    "ACLPolicies": []}')
    for command in (["fleet", "check"], ["verify"]):
        done = run(*command, tmp_path)
        assert (done.status != 0, "can't restore the JSON dump" in done.err) == (True, True)


@pytest.mark.runs("ci")
def test_an_old_backup_of_another_cluster_is_refused(tmp_path):
    paths = [written(tmp_path, f"prod-{number}.snap", day(number)) for number in (2, 1)]
    paths.append(written(tmp_path, "prod-0.snap", made(HERE, START, servers="b")))
    written(tmp_path, "stage.snap", made(THERE, START, servers="x"))
    with pytest.raises(snapkit.SnapshotError, match="different clusters") as refusal:
        list_one_cluster([str(tmp_path)])
    assert "backups = " in refusal.value.advice
    assert [backup.name for backup in list_one_cluster([f"{tmp_path}/prod-*"]).backups] == list(map(str, paths[::-1]))
