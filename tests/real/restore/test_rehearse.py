"""`rehearse()` restores a snapshot into a temporary real server and compares the result."""

from __future__ import annotations

import io
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import archive as container
from snapkit._internal.files import memory_folder
from snapkit.restore.rehearse import rehearse, run_rehearsal
from snapkit.snapshot.edit import edited
from tests.conftest import DATA, path_of
from tests.reported_jobs import MILL
from tests.support import forge
from tests.support.agents import binary, bootstrap, installed, release, servers, wait_for_key


def test_an_archive_of_the_same_release_is_restored_unchanged() -> None:
    done = run_rehearsal(path_of("v2.0.5/friday"), binary=binary())
    assert (done.findings, done.release) == ((), ".".join(map(str, release())))
    assert len(done.variables_read) == done.keys > 0
    assert done.records > done.tables > 10
    assert f"restored the snapshot in {done.restore_seconds:.1f} s" in str(done)


@pytest.mark.parametrize("name", ["1.11.3", "1.7.7"])
def test_a_backup_without_its_keys_fails_until_the_keystore_is_given(name: str, tmp_path: Path) -> None:
    with servers(tmp_path, 1, nomad=installed("1.7.7")) as (old,):
        token = bootstrap(old.address)
        client = snapkit.Client(old.address, token=token)
        wait_for_key(old.address, token)
        client.put("/v1/var/first", {"Items": {"password": "CANARY"}})
        client.put("/v1/operator/keyring/rotate", {})
        client.put("/v1/var/second", {"Items": {"password": "CANARY"}})
        backup = client.save(tmp_path / "old.snap").path
    without = run_rehearsal(backup, binary=installed(name))
    errors = [finding.check for finding in without.findings if finding.severity == "error"]
    assert (errors, without.ok, without.variables_read) == (["rehearse.key-missing"] * 2, False, ())
    done = run_rehearsal(backup, binary=installed(name), keystore=old.data / "server" / "keystore")
    assert (done.ok, sorted(done.variables_read)) == (True, ["default/first", "default/second"])
    assert "CANARY" not in repr(done)


def test_an_encrypted_backup_never_reaches_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pyrage = pytest.importorskip("pyrage")
    memory = memory_folder(40 << 20)
    if memory is None:
        pytest.skip("no tmpfs")
    identity = pyrage.x25519.Identity.generate()
    sealed = pyrage.encrypt(path_of("v2.0.5/friday").read_bytes(), [identity.to_public()])
    nomad = binary()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))  # every use of TMPDIR fails
    done = run_rehearsal(sealed, binary=nomad, identity=str(identity))
    assert (done.findings, len(done.variables_read) > 0) == ((), True)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("snapkit.restore.rehearse.memory_folder", lambda room: None)
    assert rehearse(sealed, binary=nomad, identity=str(identity), allow_plaintext=True) == []
    assert list(tmp_path.iterdir()) == []


def test_a_raft_directory_can_be_rehearsed() -> None:
    folder = next((DATA / "v2.0.5" / "raft-snapshots").iterdir())
    assert rehearse(folder, binary=binary()) == []


@pytest.mark.parametrize("archive", ["v1.8.4/tuesday", "v1.4.14/tuesday", "v0.12.12/tuesday"])
def test_a_newer_release_drops_only_unused_fields_and_accepts_the_jobs(archive: str) -> None:
    assert [f for f in rehearse(path_of(archive), binary=binary()) if f.check != "rehearse.key-missing"] == []


def test_the_jobs_that_the_server_rejects_are_warnings() -> None:
    done = run_rehearsal(MILL, binary=installed("1.11.3"))
    found = {f.place: f for f in done.findings if f.check != "rehearse.key-missing"}
    assert set(found) == {"job default/avoid", "job default/named", "job default/native"}
    assert {(f.check, f.severity) for f in found.values()} == {("rehearse.job-rejected", "warning")}
    assert "${node.name}" in found["job default/avoid"].message
    assert done.jobs_validated == 13


def with_records(*records: bytes) -> bytes:
    with snapkit.open(path_of("v2.0.5/friday")) as snap:
        state = b"".join(snap.chunks()) + b"".join(records)
        out = io.BytesIO()
        container.write_to(out, snap.archive.meta, [state], len(state))
    return out.getvalue()


@pytest.mark.parametrize("records", [forge.record(200, {"ID": "x"}), forge.record(0, {"ID": 5})], ids=["type", "field"])
def test_a_record_that_crashes_the_server_is_found(records: bytes) -> None:
    (finding,) = rehearse(with_records(records), binary=binary())
    assert (finding.check, finding.severity) == ("rehearse.died", "error")
    assert finding.place == f"a server of {'.'.join(map(str, release()))}", "another release may take it"


def test_lost_records_are_found() -> None:
    def twice(node: dict[bytes, Any]) -> bool:
        node[b"ID"] = b"00000000-0000-0000-0000-000000000000"  # Three records have the same key, so two are lost.
        return True

    with snapkit.open(path_of("v2.0.5/friday")) as snap:
        state = b"".join(edited(snap, {"nodes": twice}))
        out = io.BytesIO()
        container.write_to(out, snap.archive.meta, [state], len(state))
    found = rehearse(out.getvalue(), binary=binary())
    assert {f.check for f in found} == {"rehearse.changed"}
    assert {f.place for f in found} == {"table nodes, 00000000-0000-0000-0000-000000000000"}
