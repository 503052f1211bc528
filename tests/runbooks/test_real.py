"""papermill runs each runbook against real Nomad."""

from __future__ import annotations

import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyrage
import pytest

import snapkit
from snapkit import Client
from snapkit.restore.journal import read
from snapkit.restore.restore import apply, plan
from tests.agents import binary, bootstrap, installed, servers, until, wait_for_key
from tests.runbooks.cluster import JOBS, PASSWORD, attempt, harbour
from tests.runbooks.running import papermill

pytestmark = pytest.mark.nomad


@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_total_loss_then_recovery_then_undo(tmp_path: Path) -> None:
    backups, key = tmp_path / "backups", pyrage.x25519.Identity.generate()
    (tmp_path / "key.txt").write_text(str(key))
    with harbour(tmp_path) as cluster:
        old_id, before = cluster.cluster_id(), cluster.processes()
        good = Path(cluster.client().save(f"{backups}/", encrypt_to=str(key.to_public())).path)
        (backups / "truncated.snap.age").write_bytes(good.read_bytes()[:-100])
        cluster.lose_servers()
        until(lambda: cluster.processes().keys() == {"calm"})
        new_token = cluster.start_new_servers()
        new_id = cluster.cluster_id(new_token)
        environment = cluster.environment(new_token) | {"SNAPKIT_IDENTITY": str(tmp_path / "key.txt")}
        common = {"address": cluster.address, "backup": backups}
        addresses = ",".join(server.address for server in cluster.servers)

        done = papermill("restore-cluster", tmp_path, environment, **common, confirm=new_id, servers=addresses)
        assert done.status == 0, done.text
        assert "1 newer backup did not" in done.text
        assert "Jobs: 3 running, 0 not running, 0 unknown." in done.text, done.text
        assert "3 of 3 servers compared" in done.text
        assert not [secret for secret in (new_token, cluster.token, PASSWORD, str(key)) if secret in done.file]
        assert (cluster.cluster_id(), cluster.password()) == (old_id, PASSWORD)
        assert cluster.processes().keys() == JOBS.keys()
        assert cluster.processes()["calm"] == before["calm"], "it survived, so nothing may restart it"
        shutil.copy(tmp_path / "out.ipynb", tmp_path / "restore-record.ipynb")
        (work,) = (tmp_path / "snapkit-incidents").iterdir()
        assert not [path for path in work.glob("after-restore*") if path.suffix != ".age"]
        assert [entry.step for entry in read(work / "restore.jsonl") if "rollback" in entry.step] == []

        cluster.delete("/v1/job/tides", namespace="marina", purge="true")
        until(lambda: "tides" not in cluster.processes())
        cluster.delete("/v1/var/nomad/jobs", namespace="marina")
        with_old_token = environment | cluster.environment()
        done = papermill("recover-objects", tmp_path, with_old_token, **common, confirm=old_id, objects="*/marina/*")
        assert done.status == 0, done.text
        assert "2 objects: 2 written" in done.text
        assert cluster.password() == PASSWORD
        assert PASSWORD not in done.file
        assert "tides" in cluster.processes()
        assert cluster.processes()["calm"] == before["calm"]

        done = papermill("undo-restore", tmp_path, environment, address=cluster.address, confirm=old_id)
        assert done.status == 0, done.text
        assert (cluster.cluster_id(new_token), cluster.client(new_token).jobs()) == (new_id, [])


def test_a_lost_token_and_a_lost_quorum(tmp_path: Path) -> None:
    with harbour(tmp_path, with_client=False) as cluster:
        work, cluster_id = tmp_path / "work", cluster.cluster_id()
        common = {"address": cluster.address, "confirm": cluster_id, "work": work}
        backup = attempt(lambda: cluster.client().save(tmp_path / "night.snap").path)
        done = papermill(
            "lost-token", tmp_path, cluster.environment(""), **common, backup=backup, leaked="Bootstrap Token"
        )
        assert done.status == 0, done.text
        token = (work / "management-token").read_text()
        assert cluster.client(token).self_token()["Name"] == "on-call"
        assert "Rotate 2 tokens, 1 root key, 1 variable" in done.text
        assert not [secret for secret in (token, cluster.token, PASSWORD) if secret in done.file]

        survivor, *lost = cluster.servers
        until(lambda: attempt(lambda: cluster.client(token).self_token(stale=True)))
        for server in lost:
            server.stop()
        until(lambda: not attempt(lambda: cluster.client().get("/v1/status/leader", stale=True).value))
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(papermill, "lost-quorum", tmp_path, cluster.environment(token), **common, timeout=90)
            until(lambda: (work / "peers.json").exists() or running.done(), 200)
            assert not running.done(), running.result().text
            survivor.stop()
            shutil.copy(work / "peers.json", survivor.data / "server" / "raft")
            survivor.start()
            done = running.result()
        assert done.status == 0, done.text
        assert "The cluster has a leader and 1 server. It has the saved state." in done.text
        assert f"cp peers.json {survivor.data}/server/raft/" in done.text
        assert cluster.password(token) == PASSWORD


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
        until(lambda: attempt(lambda: Client(server.address).put("/v1/acl/bootstrap", {"BootstrapSecret": token})))
        wait_for_key(server.address, token)
        planned = plan(client, backup, keystore=old_backup / "keystore")
        assert planned.errors() == []
        outcome = apply(client, planned, backup, journal=tmp_path / "j.jsonl", confirm=planned.confirmation, timeout=10)
        assert outcome.ok
        assert outcome.report is not None
        assert [str(finding) for finding in outcome.report.finding_list if finding.check == "check.changed"] == []
        client.save(tmp_path / "after.snap")
    findings = snapkit.verify(tmp_path / "after.snap").finding_list
    assert [str(finding) for finding in findings if finding.check.startswith("state.index")] == []
