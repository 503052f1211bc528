"""A result that rests on an older backup says so, with the file and the reason."""

import os
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from unittest import mock

import pyrage
import pytest

import snapkit
from snapkit.archive.discovery.unreadable_files import BackupNames
from snapkit.runbooks.steps.servers.backup_comparison import compare_with_backups
from snapkit.runbooks.verdict import StepFailedError
from tests.cli import run
from tests.investigate.fleet.series import made, written
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY
from tests.support import forge, samples
from tests.support.backup_keys import ssh_pair

pytestmark = pytest.mark.usefixtures("operator")

OLD, NEW = (pyrage.x25519.Identity.generate() for _ in range(2))
FOR_NEW_KEY = pyrage.encrypt(FRIDAY.read_bytes(), [NEW.to_public()])
GNUPG = b"-----BEGIN PGP MESSAGE-----\n\nhQEMA\n"
LATER = 4_000_000_000  # a modification time after all samples
RUNBOOKS = [snapkit.RestoreCluster, snapkit.RecoverObjects]


@pytest.fixture
def cluster(monkeypatch):
    """Serve Friday's state to an operator who has only the old key."""
    with snapkit.serve(FRIDAY) as served:
        monkeypatch.setenv("NOMAD_TOKEN", served.token)
        monkeypatch.setenv("SNAPKIT_IDENTITY", str(OLD))
        yield served


def backups(newer, content=FOR_NEW_KEY, older="nomad-1.snap.age"):
    Path("prod").mkdir()
    Path("prod", older).write_bytes(pyrage.encrypt(THURSDAY.read_bytes(), [OLD.to_public()]))
    Path("prod", newer).write_bytes(content)
    os.utime(Path("prod", newer), (LATER, LATER))


def connected(kind, cluster, backup="prod", **options):
    runbook = kind(address=cluster.address, backup=backup, timeout=0, **options)
    runbook.connect()
    return runbook


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("kind", RUNBOOKS)
@pytest.mark.parametrize(
    ("older", "newer", "content", "reason"),
    [
        ("nomad-1.snap.age", "nomad-2.snap.age", FOR_NEW_KEY, "does not decrypt"),
        ("prod-2026-11-01.age", "prod-2026-11-02.age", FOR_NEW_KEY, "does not decrypt"),
        ("eu_20261101.tgz", "eu_20261102.tgz.age", FOR_NEW_KEY, "does not decrypt"),
        ("nomad-1.snap.age", "nomad-2.snap.gpg", GNUPG, "gpg"),
    ],
    ids=["key", "own names", "newly encrypted", "GnuPG"],
)
def test_a_newer_backup_that_may_be_intact_stops_the_runbook(kind, older, newer, content, reason, cluster):
    backups(newer, content, older)
    with pytest.raises(StepFailedError) as failure:
        connected(kind, cluster, confirm=CONFIRM).choose_backup()
    shown = repr(failure.value.verdict)
    assert [text for text in (newer, reason, "To use it", f"set `backup` to `prod/{older}`") if text not in shown] == []
    assert connected(kind, cluster, f"prod/{older}").choose_backup().status == "ok"


@pytest.fixture
def no_permission():
    """Refuse each file with a later modification time. Its mode would not stop root."""

    def refusing(real, path, *arguments, **options):
        if os.path.isfile(path) and os.path.getmtime(path) == LATER:  # noqa: PTH113, PTH204
            raise PermissionError(13, "Permission denied", path)
        return real(path, *arguments, **options)

    with mock.patch("os.open", partial(refusing, os.open)), mock.patch("builtins.open", partial(refusing, open)):
        yield


@pytest.mark.parametrize("name", ["nomad-backup.log", "snapkit.env", "vault-20270104.snap.age", "nomad-2.snap.age"])
def test_an_unreadable_file_stops_the_runbook_only_if_it_is_named_like_a_backup(name, cluster, no_permission):
    backups(name)
    runbook = connected(snapkit.RestoreCluster, cluster)
    if name == "nomad-2.snap.age":
        with pytest.raises(StepFailedError, match="Permission denied"):
            runbook.choose_backup()
        return
    verdict = runbook.choose_backup()
    assert (verdict.status, name in repr(verdict), runbook.chosen.name) == ("warning", True, "prod/nomad-1.snap.age")
    assert compare_with_backups(runbook, 10**6, frozenset()).is_newer is False


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        *((name, True) for name in ("by-hand.snap", "NOMAD.SNAP.GZ.AGE", "nomad-vault1.snap", "nomad-20270104.age")),
        *((name, True) for name in ("nomad.tar.gz.gpg", "consul-and-more-7.bak")),
        *((name, False) for name in ("nomad-backup.log.1.gz", "nomad-token", "nomad.hcl", "snapkit.env.age")),
        *((name, True) for name in ("nomad-v1.11.3.age", "nomad-2.snap.age.1", "latest.snap.age", "key-change.snap")),
        *((name, False) for name in ("consul-1.snap", "vault/1.snap.age", "nomad-tls.zip.age", "2027.snap.gpg")),
        ("offsite/nomad-20270103.snap.gpg", False),
        *((name, True) for name in ("offsite/nomad-20270104.snap.gpg", "tomorrow/2027.snap.gpg")),
    ],
)
def test_the_names_that_suggest_a_backup(name, expected):
    names = BackupNames(["/b/consul-and-more-6.bak", "/b/latest.snap", "/b/2027.snap", "/b/nomad-20270103.snap"])
    assert names.may_be_backup(f"/b/{name}") is expected


def test_the_encrypted_copy_of_a_backup_is_no_newer_backup(cluster, monkeypatch):
    monkeypatch.delenv("SNAPKIT_IDENTITY")
    Path("prod").mkdir()
    Path("prod/20270102.tgz").write_bytes(THURSDAY.read_bytes())
    Path("prod/20270102.tgz.age").write_bytes(FOR_NEW_KEY)
    assert connected(snapkit.RestoreCluster, cluster).choose_backup().status == "ok"


def test_a_damaged_backup_is_skipped_and_the_confirmation_says_so(cluster):
    backups("nomad-2.snap", FRIDAY.read_bytes()[:3000])
    runbook = connected(snapkit.RestoreCluster, cluster)
    assert runbook.choose_backup().status == "warning"
    runbook.plan(accept="preflight.data-lost")
    with pytest.raises(StepFailedError, match=r"nomad-2.snap` was skipped: .*ends unexpectedly.*not confirmed"):
        runbook.restore()


def test_a_copy_does_not_make_the_backup_for_a_retired_key_the_newest(cluster):
    backups("nomad-global-20250101T020000Z-9.snap.age")
    assert connected(snapkit.RestoreCluster, cluster).choose_backup().status == "ok"
    assert "20250101T020000Z" in run("show", "prod", "jobs").err


@pytest.mark.parametrize("content", [FOR_NEW_KEY, b""], ids=["key", "empty"])
def test_a_disk_is_not_called_newer_than_a_backup_that_was_skipped(content, cluster):
    backups("nomad-2.snap.age", content)
    comparison = compare_with_backups(connected(snapkit.RestoreCluster, cluster), 10**6, frozenset())
    assert (comparison.is_newer, "nomad-2.snap.age` was skipped" in comparison.text) == (None, True)


def test_lost_token_names_the_backup_that_may_have_the_token(cluster, monkeypatch):
    backups("nomad-2.snap.age")
    runbook = snapkit.LostToken(address=cluster.address, backup="prod")
    runbook.regain_access()
    with pytest.raises(StepFailedError, match=r"nomad-2.snap.age.*does not decrypt"):
        runbook.list_secrets("0123abcd")
    monkeypatch.delenv("NOMAD_TOKEN")
    Path("prod/nomad-1.snap.age").unlink()
    with pytest.raises(StepFailedError, match=r"nomad-2.snap.age.*does not decrypt"):
        snapkit.LostToken(address=cluster.address, backup="prod").regain_access()


def test_recover_names_an_unread_backup_with_a_name_of_its_own(cluster):
    backups("prod-2026-11-02.age", older="prod-2026-11-01.age")
    ran = run("recover", "prod", "jobs/shop/web", "--to", "files")
    assert (ran.status, "newer backup in prod/prod-2026-11-02.age" in ran.err) == (2, True)
    assert "The snapshot is encrypted, and the identity does not decrypt it." in ran.err


def test_a_backup_for_another_key_blocks_the_directory_but_not_a_file(cluster):
    backups("nomad-2.snap.age")
    assert "specify its file" in run("recover", "prod", "jobs/shop/web", "--to", "files").err
    assert run("recover", "prod/nomad-1.snap.age", "jobs/shop/web", "--to", "files").status == 0


@pytest.mark.parametrize(
    ("first_time", "is_refused"), [(1_695_000_000_000, False), (1_697_000_000_000, True), (8_000_000_000_000, False)]
)
def test_recover_does_not_take_a_backup_that_a_fast_clock_has_dated(first_time, is_refused):
    state = forge.state(samples.records("acl_policies", {"Name": "team", "Rules": ""}))
    servers = {"Servers": [{"ID": "s1", "Address": "10.0.0.1:4647", "Suffrage": 0}]}
    Path("prod").mkdir()
    for index, time in ((10, first_time), (20, 1_696_000_000_000)):
        meta = forge.meta_json(len(state), ID=f"2-{index}-{time}", Index=index, Configuration=servers)
        Path(f"prod/{index}.snap").write_bytes(forge.archive(state, meta))
    ran = run("recover", "prod", "acl_policies/team", "--to", "files")
    assert ran.status == (2 if is_refused else 0)
    assert ("A clock was wrong" if is_refused else "prod/20.snap is the latest") in ran.err


@pytest.mark.parametrize("has_key", [True, False])
def test_the_summary_names_the_plaintext_and_a_recipient_that_was_left_out(has_key, cluster, monkeypatch):
    if not has_key:
        monkeypatch.delenv("SNAPKIT_IDENTITY")
    runbook = connected(snapkit.RestoreCluster, cluster, THURSDAY, confirm=CONFIRM, work="work")
    runbook.choose_backup(), runbook.plan(accept="preflight.data-lost"), runbook.restore()
    assert (f"{Path('work/restore-before.snap').absolute()} is not encrypted" in repr(runbook.finish())) == has_key
    assert runbook.save_backup(encrypt_to=f"{OLD.to_public()}\nnot a key").status == "warning"
    assert "not encrypted for all recipients. Cause: line 2" in repr(runbook.finish())


@pytest.mark.runs("always")
def test_a_restore_finishes_with_a_backup_that_could_not_be_encrypted(cluster):
    runbook = connected(snapkit.RestoreCluster, cluster, THURSDAY, confirm=CONFIRM, work="work")
    runbook.choose_backup(), runbook.plan(accept="preflight.data-lost"), runbook.restore()
    verdict = runbook.save_backup(save_to="prod", encrypt_to="missing.pub")
    [kept] = Path("prod").iterdir()
    assert (verdict.status, kept.suffixes[-2:]) == ("warning", [".unencrypted", ".snap"])
    assert "It is plaintext" in verdict.text
    assert f"NOT encrypted, and was saved only as {kept.absolute()}" in repr(runbook.finish())


def test_a_restore_with_an_ssh_identity_ends_with_a_backup_too(cluster, monkeypatch):
    private, public = ssh_pair()
    Path("a.snap.age").write_bytes(pyrage.encrypt(THURSDAY.read_bytes(), [pyrage.ssh.Recipient.from_str(public)]))
    monkeypatch.setenv("SNAPKIT_IDENTITY", private)
    runbook = connected(snapkit.RestoreCluster, cluster, "a.snap.age", confirm=CONFIRM, work="work")
    runbook.choose_backup(), runbook.plan(accept="preflight.data-lost"), runbook.restore()
    assert runbook.save_backup().status == "warning"
    assert len(list(Path("work").glob("*.unencrypted.snap"))) == 1
    assert "Correct `encrypt_to`" in repr(runbook.finish())


@pytest.mark.runs("always")
@pytest.mark.parametrize(("backup", "is_task"), [("prod", True), ("prod/*.snap", True), ("prod/latest.snap", False)])
def test_a_drill_needs_a_recent_backup_unless_the_file_is_named(backup, is_task):
    written(Path("prod"), "latest.snap", made(created=datetime(2020, 1, 1, tzinfo=UTC)))
    drill = snapkit.RestoreDrill(backup=backup, work="work")
    assert drill.fetch().status == "warning"
    assert ("not last night's" in repr(drill.finish())) == is_task
