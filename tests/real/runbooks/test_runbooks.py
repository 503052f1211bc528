"""The drill and a restore, with a backup of an older release. tests/training/ has the disasters."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pyrage
import pytest

import snapkit
from snapkit import Client
from snapkit.restore.restore import apply_restore, plan_restore
from tests.runbooks.running import papermill
from tests.support.agents import binary, bootstrap, installed, servers, until, wait_for_key

PASSWORD = "kelp-7f3a-forest"


@pytest.fixture(scope="module")
def old_backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a backup of Nomad 1.7.7, and the keystore that its variable needs."""
    folder = tmp_path_factory.mktemp("old")
    with servers(folder, 1, nomad=installed("1.7.7")) as (server,):
        token = bootstrap(server.address)
        wait_for_key(server.address, token)
        client = Client(server.address, token=token)
        client.put("/v1/var/anchor", {"Path": "anchor", "Items": {"password": PASSWORD}})
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Identity": {"Env": True}}
        client.put("/v1/jobs", {"Job": {"ID": "mooring", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
        client.save(folder / "night.snap")
        shutil.copytree(server.data / "server" / "keystore", folder / "keystore")
    (folder / "token").write_text(token)
    return folder


def test_the_drill_passes_only_with_a_whole_backup_and_its_keys(old_backup: Path, tmp_path: Path) -> None:
    backups, key = tmp_path / "backups", pyrage.x25519.Identity.generate()
    backups.mkdir()
    content = (old_backup / "night.snap").read_bytes()
    (backups / "night.snap.age").write_bytes(pyrage.encrypt(content, [key.to_public()]))
    environment = {"NOMAD_BIN": binary(), "SNAPKIT_IDENTITY": str(key)}
    keystore = old_backup / "keystore"

    done = papermill("restore-drill", tmp_path, environment, backup=backups, keystore=keystore)
    assert done.status == 0, done.text
    assert re.search(r"restored the backup in [\d.]+ s\..* The backup is \d+ min old", done.text)
    assert "decrypted a variable for 1 of 1 root key" in done.text
    assert not [secret for secret in (PASSWORD, str(key)) if secret in done.file]

    done = papermill("restore-drill", tmp_path, environment, backup=backups)
    assert (done.status, "rehearse.key-missing" in done.text) == (1, True), done.text

    (backups / "tonight.snap").write_bytes(content[:200])
    done = papermill("restore-drill", tmp_path, environment, backup=backups, keystore=keystore)
    assert done.status == 1
    assert "tonight.snap: archive." in done.text


def test_a_restore_into_a_newer_release_raises_no_false_alarm(old_backup: Path, tmp_path: Path) -> None:
    """The new servers are bootstrapped with the old secret, which gets another accessor."""
    token, backup = (old_backup / "token").read_text(), old_backup / "night.snap"
    shutil.copytree(old_backup / "keystore", tmp_path / "data0" / "server" / "keystore")
    with servers(tmp_path, 1) as (server,):
        client = Client(server.address, token=token)
        until(lambda: Client(server.address).put("/v1/acl/bootstrap", {"BootstrapSecret": token}))
        wait_for_key(server.address, token)
        planned = plan_restore(client, backup, keystore=old_backup / "keystore")
        assert planned.errors() == []
        outcome = apply_restore(
            client, planned, backup, journal=tmp_path / "j.jsonl", confirm=planned.confirmation, timeout=10
        )
        assert outcome.ok
        assert outcome.report is not None
        assert [str(finding) for finding in outcome.report.finding_list if finding.check == "check.changed"] == []
        client.save(tmp_path / "after.snap")
    findings = snapkit.verify(tmp_path / "after.snap").finding_list
    assert [str(finding) for finding in findings if finding.check.startswith("state.index")] == []
