"""`redact --check` never passes what it has not read."""

import shutil
import tarfile
from pathlib import Path

import fsspec
import pytest

import snapkit
from tests.cli import run
from tests.conftest import DATA

MONDAY, FRIDAY = (DATA / "nightly/intrusion" / name for name in ("monday.snap", "friday.snap"))


@pytest.fixture(scope="module")
def clean(tmp_path_factory):
    path = tmp_path_factory.mktemp("clean") / "friday.snap"
    snapkit.redact_snapshot(FRIDAY, path)
    return path


@pytest.fixture(autouse=True)
def _share(clean, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("share/a/b").mkdir(parents=True)
    shutil.copy(clean, "share")


def bundle():
    with tarfile.open("share/all.tar", "w") as tar:
        tar.add(MONDAY, "monday.snap")
        tar.add("share/friday.snap")


#: What lies beside a clean copy -> how to put it there, and the exit status: 1 for secrets, 2 for a refusal.
OTHERS = {
    "an original": (lambda: shutil.copy(MONDAY, "share"), 1),
    "a deep file of any name": (lambda: shutil.copy(MONDAY, "share/a/b/old"), 1),
    "a hidden file": (lambda: shutil.copy(MONDAY, "share/.monday.snap"), 1),
    "an unfinished download": (lambda: shutil.copy(MONDAY, "share/monday.snap.part"), 1),
    "a salvaged copy": (lambda: run("verify", MONDAY, "--salvage", "share/saved.snap"), 1),
    "an unpacked snapshot": (lambda: snapkit.unpack(MONDAY, "share/a/monday"), 1),
    "a bare state": (lambda: shutil.copy(snapkit.unpack(MONDAY, "u") / "state.bin", "share"), 1),
    "a renamed state": (lambda: shutil.copy(snapkit.unpack(MONDAY, "u") / "state.bin", "share/monday.bin"), 2),
    "a snapshot unpacked in place": (lambda: shutil.unpack_archive(MONDAY, "share", "gztar"), 1),
    "a bundle": (bundle, 2),
    "a damaged file": (lambda: Path("share/cut.snap").write_bytes(MONDAY.read_bytes()[:-900]), 2),
    "a data directory": (lambda: shutil.copytree(DATA / "who-did-it/server", "share/a/server"), 2),
    "a Raft log": (lambda: shutil.copy(DATA / "who-did-it/server/raft/raft.db", "share"), 2),
    "a second clean copy": (lambda: shutil.copy("share/friday.snap", "share/a"), 0),
    "a text": (lambda: Path("share/README").write_text("For the vendor", encoding="utf-8"), 0),
}


@pytest.mark.parametrize("other", OTHERS)
def test_a_directory_passes_only_if_all_its_states_are_clean(other):
    write, status = OTHERS[other]
    write()
    ran = run("redact", "--check", "share")
    assert (ran.status, "No secrets found" in ran.out) == (status, status == 0)


def test_the_verdict_names_the_file_with_secrets_and_the_note_the_rest():
    shutil.copy(MONDAY, "share/a")
    shutil.copy(MONDAY, "share/a/b")
    ran = run("redact", "--check", "share")
    assert "snapkit redact share/a/monday.snap shared.snap" in ran.out
    assert "Not read: share/a/b/monday.snap. " in ran.err


@pytest.mark.parametrize("source", ["share", "share.tar", "share/friday.snap"])
def test_a_verdict_on_more_than_a_snapshot_says_what_it_covers(source):
    with tarfile.open("share.tar", "w") as tar:
        tar.add("share")
    assert ("Only Nomad snapshots were checked" in run("redact", "--check", source).out) == (".snap" not in source)


def test_the_older_originals_do_not_fail_a_clean_copy():
    ran = run("redact", "--check", "share", "--original", FRIDAY.parent)
    assert (ran.status, "Using the newest of " in ran.err) == (0, True)


def test_a_bucket_is_checked_with_its_subdirectories(clean):
    memory = fsspec.filesystem("memory")
    memory.pipe({"/share/friday.snap": clean.read_bytes(), "/share/raw/monday.snap": MONDAY.read_bytes()})
    try:
        assert run("redact", "--check", "memory://share/").status == 1
        assert run("redact", "--check", "memory://share/friday.snap").status == 0
    finally:
        memory.rm("/share", recursive=True)
