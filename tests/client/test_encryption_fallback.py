"""A save that can't encrypt as asked still takes the backup, keeps it private under an honest name, and fails."""

import os
import sys
from pathlib import Path

import fsspec
import pyrage
import pytest

import snapkit
from snapkit.client import encryption_fallback
from tests.cli import failed, run
from tests.client.raw import http
from tests.conftest import error_of, path_of
from tests.support.backup_keys import ssh_pair

pytestmark = pytest.mark.runs("always")

MONDAY = path_of("v2.0.5/monday").read_bytes()
KEPT = "nomad-127.0.0.1-20261123T220836Z-96.unencrypted.snap"
IDENTITY = pyrage.x25519.Identity.generate()
TO_ME = str(IDENTITY.to_public())


@pytest.fixture(autouse=True)
def _cluster(raw, tmp_path, monkeypatch):
    monkeypatch.setenv("NOMAD_ADDR", raw(http(MONDAY)).address)
    for name in ("home", "work/prod"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path / "work")


def assert_kept(message, folder):
    path = Path(folder).absolute() / KEPT
    assert f"NOT encrypted, and was saved only as {path}." in message
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (MONDAY, 0o600)


@pytest.mark.parametrize(
    ("recipient", "content", "cause"),
    [
        ("", None, "The recipient is empty"),
        ("age1nobody", None, "not an age recipient"),
        (str(IDENTITY), None, "a secret identity"),
        ("missing.pub", None, "No such file"),
        ("prod", None, "can't be read"),
        ("team.pub", b"", "contains no recipient"),
        ("team.pub", TO_ME[:-3].encode(), "line 1: This is not an age recipient"),
        ("team.pub", f"revoked: {TO_ME}".encode(), "not an age recipient"),
        ("team.pub", b"ab\0\0cd\0", "not text"),
    ],
    ids=range(9),
)
def test_without_a_usable_recipient_the_plaintext_is_private(recipient, content, cause):
    if content is not None:
        Path(recipient).write_bytes(content)
    line = failed(run("fetch", "--encrypt-to", recipient, "--mode", "644", "-o", "prod/"))
    assert_kept(line, "prod")
    assert (cause in line, str(IDENTITY) in line, os.listdir("prod")) == (True, False, [KEPT])  # noqa: PTH208


def test_without_pyrage_the_backup_is_taken(monkeypatch):
    monkeypatch.setitem(sys.modules, "pyrage", None)
    line = failed(run("save", "new/", "--encrypt-to", TO_ME))
    assert_kept(line, "new")
    assert "`pip install pyrage`" in line


@pytest.mark.parametrize("encrypt_to", [(), ""])
def test_plaintext_never_replaces_an_encrypted_file(encrypt_to):
    latest = Path("prod/latest.snap.AGE")
    latest.write_bytes(b"of yesterday")
    error = error_of(
        encryption_fallback.NotEncryptedAsAskedError,
        lambda: snapkit.fetch(latest, overwrite=True, encrypt_to=encrypt_to),
    )
    assert_kept(str(error), "prod")
    assert latest.read_bytes() == b"of yesterday"


def test_a_directory_may_have_the_suffix_of_age():
    Path("old.age").mkdir()
    assert Path(snapkit.fetch("old.age")).read_bytes() == MONDAY


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "arguments",
    [
        ["-", "--encrypt-to", ""],
        ["/dev/stdout", "--encrypt-to", ""],
        ["memory://offsite/", "--encrypt-to", "missing.pub"],
        ["memory://offsite/a.snap.age"],
        ["memory://offsite/a.snap.age?version=1"],
        ["unmounted/a.snap.age"],
    ],
    ids=" ".join,
)
def test_plaintext_is_neither_uploaded_nor_piped(arguments):
    ran = run("save", *arguments)
    assert (ran.status, ran.out, fsspec.filesystem("memory").find("/offsite")) == (2, "", [])
    assert_kept(ran.err, ".")


def test_plaintext_avoids_a_share_that_ignores_modes(monkeypatch):
    monkeypatch.setattr(encryption_fallback, "mode_if_shared", lambda path: 0o777 if "prod" in path.parts else None)
    assert_kept(failed(run("fetch", "--encrypt-to", "", "-o", "prod/")), ".")
    assert list(Path("prod").iterdir()) == []


def test_plaintext_goes_home_if_the_working_directory_can_not_be_written(tmp_path):
    Path("prod").rmdir()
    (tmp_path / "work").rmdir()  # Permissions would not stop root.
    assert_kept(failed(run("save", "memory://offsite/a.snap.age")), tmp_path / "home")


@pytest.mark.runs("ci")
@pytest.mark.parametrize("is_file", [True, False])
@pytest.mark.parametrize(
    ("text", "readers", "status"),
    [
        ("{ann} ann\n{ben} ben", "ann ben", 0),
        ("# Team\r\n{ann}\r\n\r\n{ben}\r\n", "ann ben", 0),
        ("{ann} Ann Lee, laptop", "ann", 0),
        ("{ann} ann@laptop{ben} ben@desk", "ann ben", 0),
        ("{ann} ann@laptop{age}", "ann age", 0),
        ("{age}{ann}", "ann age", 0),
        ("{age}, {ann}", "ann age", 0),
        ("{age} # replaces {ben}", "age", 0),
        ("# J\udcfcrgen\n{ann} J\udcfcrgen", "ann", 0),  # in Windows-1252
        ("{ann}\necdsa-sha2-nistp256 AAAAE2VjZHNh\n{ben}", "ann ben", 2),
        ("{ann} ann@laptopecdsa-sha2-nistp256 AAAAE2VjZHNh", "ann", 2),
        ("age1truncated\n{ben}", "ben", 2),
    ],
    ids=range(12),
)
def test_each_recipient_opens_the_backup_or_the_save_fails(text, readers, status, is_file):
    (ann, ann_public), (ben, ben_public) = ssh_pair(), ssh_pair()
    value = text.format(ann=ann_public, ben=ben_public, age=TO_ME)
    if is_file:
        Path("team.pub").write_bytes(value.encode(errors="surrogateescape"))
    ran = run("fetch", "--encrypt-to", "team.pub" if is_file else value, "-o", "prod/a.snap.age")
    assert (ran.status, "not encrypted for all recipients" in ran.err) == (status, bool(status))
    keys = {"ann": ann, "ben": ben, "age": str(IDENTITY)}
    opened = [name for name, key in keys.items() if run("inspect", "prod/a.snap.age", "--identity", key).status == 0]
    assert (opened, [path.name for path in Path("prod").iterdir()]) == (readers.split(), ["a.snap.age"])


def test_recipients_are_read_once_so_they_can_come_from_a_pipe():
    reading, writing = os.pipe()
    os.write(writing, TO_ME.encode())
    os.close(writing)
    with os.fdopen(reading):
        path = snapkit.fetch(encrypt_to=f"/dev/fd/{reading}")
    assert pyrage.decrypt(Path(path).read_bytes(), [IDENTITY]) == MONDAY


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("is_file", [True, False])
def test_an_identity_may_have_a_comment_in_a_code_page(is_file):
    text = f"# J\udcfcrgen\n{IDENTITY}\n"
    Path("key").write_bytes(text.encode(errors="surrogateescape"))
    assert snapkit.verify(snapkit.fetch(encrypt_to=TO_ME), identity="key" if is_file else text).ok
