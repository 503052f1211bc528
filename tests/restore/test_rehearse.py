"""`rehearse()` compares the result with the snapshot, and keeps decrypted content off the disk."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from snapkit.client.cluster_errors import RestoreUnclearError, ServerError
from snapkit.errors import SourceError
from snapkit.restore.rehearse import rehearse, run_rehearsal
from tests.conftest import path_of
from tests.support import samples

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
