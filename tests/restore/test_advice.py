"""The advice in messages and in the docs, followed from start to end on real servers."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.errors import SnapshotError, as_sentence
from snapkit.restore.restore import apply, plan
from snapkit.snapshot.from_raft_directory import write_raft_snapshot
from tests.conftest import DATA, path_of
from tests.support.agents import RealServer, binary, bootstrap, joined, servers, until, wait_for_key, wait_for_leader

pytestmark = pytest.mark.nomad

MONDAY_1_8, KEYSTORE = path_of("v1.8.4/monday"), DATA / "v1.8.4" / "keystore"


def nomad(server: RealServer, token: str, command: str) -> str:
    """Run a `nomad` command, and return all that it prints."""
    environ = os.environ | {"NOMAD_ADDR": server.address, "NOMAD_TOKEN": token}
    words = [binary(), *command.removeprefix("nomad ").split()]
    done = subprocess.run(words, env=environ, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def begin(server: RealServer) -> tuple[Client, str]:
    """Return a client for a new cluster, and its management token."""
    token = bootstrap(server.address)
    wait_for_key(server.address, token)
    return Client(server.address, token=token), token


def management_token(archive: Path) -> str:
    with snapkit.open(archive) as backup:
        tokens = backup.table("acl_tokens", ["SecretID", "Type"], reveal=True)
    return str(tokens["SecretID"][tokens["Type"] == "management"].iloc[0])


def put_variable(client: Client, value: str) -> None:
    client.put("/v1/var/motd", {"Namespace": "default", "Path": "motd", "Items": {"text": value}})


def motd(client: Client) -> str:
    """Return what this server has in the variable; "" while it can't answer."""
    try:
        return json.dumps(client.get("/v1/var/motd", stale=True).value["Items"])
    except ServerError:
        return ""


def test_one_disk_brings_all_servers_back(tmp_path: Path) -> None:
    """docs/broken-server.md, with the peers.json that `snapkit export --archive` prints."""
    with servers(tmp_path, 3) as running:
        left, lost, _ = running
        client, token = begin(left)
        put_variable(client, "before")
        client.save(tmp_path / "backup.snap")
        client.restore(tmp_path / "backup.snap")  # each server now has a copy of its state on the disk
        put_variable(client, "after")
        until(lambda: "after" in motd(client))
        for server in running:
            server.stop()
        raft = left.data / "server" / "raft"
        with snapkit.open(left.data) as copy:
            peers = json.loads(write_raft_snapshot(copy, tmp_path / "last.snap").peers)
        name = (left.data / "server" / "node-id").read_text().strip()
        assert name in [peer["id"] for peer in peers]
        (raft / "peers.json").write_text(json.dumps([peer for peer in peers if peer["id"] == name]))
        left.start()
        wait_for_leader(left.address)
        until(lambda: "after" in motd(client))
        assert not (raft / "peers.json").exists()

        shutil.rmtree(lost.data)
        lost.start()
        until(lambda: len(client.get("/v1/status/peers").value) == 2)
        until(lambda: "after" in motd(Client(lost.address, token=token)))


@pytest.mark.parametrize("before", [True, False], ids=["copied before", "copied as advised"])
def test_the_keystore_of_an_older_backup_is_loaded(before: bool, tmp_path: Path) -> None:
    with servers(tmp_path, 1) as (server,):
        keystore = server.data / "server" / "keystore"
        client, token = begin(server)
        after = management_token(MONDAY_1_8)
        if not before:
            (error,) = plan(client, MONDAY_1_8, token_after=after).errors()
            assert error.check == "preflight.key-missing"
            assert "restart each server. Then create a new plan with keystore=DIR" in as_sentence(error.advice)
        server.stop()
        for file in KEYSTORE.iterdir():
            shutil.copy(file, keystore)
        server.start()
        wait_for_leader(server.address)
        wait_for_key(server.address, token)
        planned = plan(client, MONDAY_1_8, token_after=after, keystore=KEYSTORE)
        assert planned.errors() == []
        options: dict[str, Any] = {
            "journal": tmp_path / "j",
            "confirm": planned.confirmation,
            "token_after": after,
            "timeout": 20.0,
        }
        outcome = apply(client, planned, MONDAY_1_8, keystore=KEYSTORE, **options)
        assert outcome.state_ok, outcome.report and outcome.report.to_text()
        assert motd(Client(server.address, token=after))


def test_a_lost_management_token_is_replaced(tmp_path: Path) -> None:
    """docs/on-call.md: the reset index."""
    with servers(tmp_path, 1) as (server,):
        bootstrap(server.address)
        (index,) = re.findall(r"reset index: (\d+)", nomad(server, "", "acl bootstrap"))
        (server.data / "server" / "acl-bootstrap-reset").write_text(index)
        (secret,) = re.findall(r"Secret ID\s*= (\S+)", nomad(server, "", "acl bootstrap"))
        assert Client(server.address, token=secret).self_token()["Type"] == "management"


def test_after_a_server_joined_the_advised_command_makes_a_save_possible(tmp_path: Path) -> None:
    with servers(tmp_path, 1) as (server,):
        client, token = begin(server)
        with joined(server):
            until(lambda: len(client.get("/v1/status/peers").value) == 2)
            with pytest.raises(ServerError, match="cannot take snapshot now") as caught:
                client.save(tmp_path / "a.snap")
            nomad(server, token, advised(caught.value))
            client.save(tmp_path / "a.snap")


def advised(error: SnapshotError) -> str:
    """Return the command that an error advises."""
    (command,) = re.findall("`(.*?)`", error.advice)
    return str(command)


def test_a_cluster_that_rejects_jobs_accepts_them_again(tmp_path: Path) -> None:
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}}
    job = {"ID": "a", "Type": "batch", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    rules = 'namespace "default" { policy = "write" }'
    with servers(tmp_path, 1) as (server,):
        client, token = begin(server)
        client.put("/v1/acl/policy/jobs", {"Name": "jobs", "Rules": rules})
        made = client.put("/v1/acl/token", {"Type": "client", "Policies": ["jobs"]}).value
        user = Client(server.address, token=made["SecretID"])
        nomad(server, token, "nomad operator scheduler set-config -reject-job-registration=true")
        with pytest.raises(ServerError, match="disabled by the scheduler configuration") as caught:
            user.put("/v1/jobs", {"Job": job})
        nomad(server, token, advised(caught.value))
        assert user.put("/v1/jobs", {"Job": job}).value["EvalID"]
