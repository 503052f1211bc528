"""`rehearse()` restores a snapshot into a temporary real server and compares the result."""

from __future__ import annotations

import io
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

import snapkit
from snapkit import archive as container
from snapkit._internal.files import memory_folder
from snapkit.client.cluster_errors import RestoreUnclearError, ServerError
from snapkit.errors import SourceError
from snapkit.restore.rehearse import rehearse, run_rehearsal
from snapkit.snapshot.edit import edited
from tests.conftest import DATA, path_of
from tests.reported_jobs import MILL
from tests.support import forge, samples
from tests.support.agents import binary, bootstrap, installed, release, servers, wait_for_key


@pytest.mark.nomad
def test_an_archive_of_the_same_release_is_restored_unchanged() -> None:
    done = run_rehearsal(path_of("v2.0.5/friday"), binary=binary())
    assert (done.findings, done.release) == ((), ".".join(map(str, release())))
    assert len(done.variables_read) == done.keys > 0
    assert done.records > done.tables > 10
    assert f"restored the snapshot in {done.restore_seconds:.1f} s" in str(done)


@pytest.mark.nomad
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


@pytest.mark.nomad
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


@pytest.mark.nomad
def test_a_raft_directory_can_be_rehearsed() -> None:
    folder = next((DATA / "v2.0.5" / "raft-snapshots").iterdir())
    assert rehearse(folder, binary=binary()) == []


@pytest.mark.nomad
@pytest.mark.parametrize("archive", ["v1.8.4/tuesday", "v1.4.14/tuesday", "v0.12.12/tuesday"])
def test_a_newer_release_drops_only_unused_fields_and_accepts_the_jobs(archive: str) -> None:
    assert [f for f in rehearse(path_of(archive), binary=binary()) if f.check != "rehearse.key-missing"] == []


@pytest.mark.nomad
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


@pytest.mark.nomad
@pytest.mark.parametrize("records", [forge.record(200, {"ID": "x"}), forge.record(0, {"ID": 5})], ids=["type", "field"])
def test_a_record_that_crashes_the_server_is_found(records: bytes) -> None:
    (finding,) = rehearse(with_records(records), binary=binary())
    assert (finding.check, finding.severity) == ("rehearse.died", "error")
    assert finding.place == f"a server of {'.'.join(map(str, release()))}", "another release may take it"


@pytest.mark.nomad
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


# -- without the binary

WEB = {"Namespace": "default", "ID": "web", "Priority": 50, "ModifyIndex": 1}
BACKUP = samples.archive({"jobs": [WEB]})


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> mock.MagicMock:
    """Stand in for the server. Its `state` is what it has after the restore."""
    server = mock.MagicMock(folder=tmp_path, state=BACKUP)
    server.return_value = server
    server.__exit__.return_value = False
    server.wait_for = lambda condition, timeout=0: condition()
    server.client.save = lambda path: path.write_bytes(server.state) and SimpleNamespace(path=path)
    monkeypatch.setattr("snapkit.restore.rehearse.IsolatedServer", server)
    monkeypatch.setattr("snapkit.restore.rehearse.region_servers", lambda _: ("global", []))
    monkeypatch.setattr("snapkit.restore.rehearse.validate_jobs", lambda *_: ([], 0))
    return server


@pytest.mark.runs("always")
def test_decrypted_content_goes_only_to_the_directory_in_memory(
    server: mock.MagicMock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pyrage = pytest.importorskip("pyrage")
    identity = pyrage.x25519.Identity.generate()
    sealed = pyrage.encrypt(BACKUP, [identity.to_public()])
    monkeypatch.setattr("snapkit.restore.rehearse.memory_folder", lambda room: None)
    for function in rehearse, run_rehearsal:
        with pytest.raises(SourceError, match="tmpfs"):
            function(sealed, identity=str(identity))
    server.assert_not_called()

    monkeypatch.setattr("snapkit.restore.rehearse.memory_folder", lambda room: tmp_path)
    monkeypatch.setattr("snapkit.archive.io.spool.IN_MEMORY", 0)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))  # every use of TMPDIR fails
    assert rehearse(sealed, identity=str(identity)) == []
    assert (server.call_args.kwargs["parent"], server.__exit__.call_count) == (tmp_path, 1)


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("error", "has_leader", "jobs", "check"),
    [
        (ServerError("No.", status=500), True, [WEB], "refused"),
        (RestoreUnclearError("No response."), False, [WEB], "died"),
        (None, False, [WEB], "died"),
        (None, True, [], "missing"),
        (None, True, [WEB | {"Priority": 1}], "changed"),
    ],
    ids=["refused", "crash", "later crash", "missing", "changed"],
)
def test_a_state_that_the_server_lacks_is_found(
    server: mock.MagicMock, error: Exception | None, has_leader: bool, jobs: list, check: str
) -> None:
    server.client.restore.side_effect = error
    server.has_leader.return_value = has_leader
    server.state = samples.archive({"jobs": jobs})
    done = run_rehearsal(BACKUP)
    assert ([finding.check for finding in done.findings], done.ok) == ([f"rehearse.{check}"], check == "changed")


def group_with_vault(**vault: Any) -> list[dict[str, Any]]:
    return [{"Name": "g", "Tasks": [{"Name": "t", "Vault": vault}]}]


@pytest.mark.parametrize(
    ("release", "table", "saved", "restored", "expected"),
    [
        ("2.1.1", "allocs", {"Resources": {"CPU": 1}, "TaskResources": {"t": {"CPU": 1}}}, {}, []),
        ("2.0.5", "allocs", {"Resources": {"CPU": 1}}, {"Resources": {"CPU": 2}}, ["different Resources.CPU"] * 2),
        ("1.11.3", "nodes", {"Reserved": {"CPU": 1}}, {}, []),
        ("1.11.3", "jobs", {"Placed": True, "TaskGroups": [{"HasPerAllocVolumes": True}]}, {"TaskGroups": [{}]}, []),
        (
            "1.11.3", "jobs", {"TaskGroups": group_with_vault(Policies=["db"])}, {"TaskGroups": group_with_vault()},
            ["Vault.Policies"] * 2,
        ),
        ("2.1.1", "jobs", {"AllAtOnce": True}, {}, ["different AllAtOnce"] * 2),
        ("9.1.0", "jobs", {"AllAtOnce": True}, {}, ["newer than snapkit, and does not store AllAtOnce"]),
        ("9.1.0", "jobs", {"Meta": {"a": "1", "b": "2"}}, {"Meta": {"b": "2"}}, ["different Meta.a"] * 2),
    ],
    ids=["obsolete", "not yet obsolete", "node", "downgrade", "setting", "lost", "unknown release", "key of a map"],
)  # fmt: skip
def test_a_field_that_the_release_of_the_server_lacks_is_told_from_a_changed_record(
    server: mock.MagicMock, monkeypatch: pytest.MonkeyPatch, release, table, saved, restored, expected
) -> None:
    members = [SimpleNamespace(build=release)]
    monkeypatch.setattr("snapkit.restore.rehearse.region_servers", lambda _: ("global", members))
    backup, server.state = (
        samples.archive({table: [{"Namespace": "default", "ID": name, "ModifyIndex": 1} | fields for name in "ab"]})
        for fields in (saved, restored)
    )
    messages = [finding.message for finding in run_rehearsal(backup).findings]
    assert len(messages) == len(expected)
    assert all(part in message for part, message in zip(expected, messages, strict=True))


@pytest.mark.runs("always")
@pytest.mark.parametrize("has_variables", [True, False])
def test_a_root_key_that_the_server_lacks_fails_the_rehearsal(
    server: mock.MagicMock, monkeypatch: pytest.MonkeyPatch, has_variables: bool
) -> None:
    backup = path_of("v1.8.4/tuesday")
    monkeypatch.setattr("snapkit.restore.rehearse._compare", lambda *_: ())
    if not has_variables:
        monkeypatch.setattr("snapkit.restore.rehearse._variable_per_key", lambda _: {})
    server.client.get.side_effect = ServerError("No.", status=500, body="no such key")
    found = [finding for finding in rehearse(backup) if ("can't read" in finding.message) == has_variables]
    assert {finding.check for finding in found} == {"rehearse.key-missing"}
