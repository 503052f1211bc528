"""The advice in messages and in the docs, followed from start to end on real servers."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client
from snapkit._internal.procedures import BRING_KEYS, INSTALL_PEERS, START_EMPTY_SERVER
from snapkit.client.cluster_errors import ServerError
from snapkit.errors import SnapshotError
from snapkit.restore.restore import apply_restore, plan_restore
from snapkit.runbooks.verdict import Code, StepFailedError, Verdict
from tests._internal.raftlog.disks import DAMAGES
from tests.cli import output_of
from tests.cli import run as run_command
from tests.conftest import DATA, path_of
from tests.support.agents import (
    RealServer,
    binary,
    bootstrap,
    installed,
    joined,
    servers,
    until,
    wait_for_key,
    wait_for_leader,
)
from tests.support.machines import (
    configure,
    has_its_first_process,
    needs_root,
    paste_commands,
    run_sticky_job,
    transit_keyring,
    unprivileged,
)
from tests.support.shells import paste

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


def restore(client: Client, backup: Path, folder: Path, accept: tuple[str, ...] = (), **options: Any) -> Any:
    planned = plan_restore(client, backup, **options)
    assert planned.errors() == []
    options |= {"journal": folder / "journal", "confirm": planned.confirmation, "allow_changes": True, "timeout": 3}
    return apply_restore(client, planned, backup, accept=accept, **options)


def paste_code(verdict: Verdict, server: RealServer, folder: Path) -> None:
    blocks = [each.text for each in verdict.details if isinstance(each, Code)]
    paste(blocks[-1], cwd=folder, env=os.environ | {"DATA_DIR": str(server.data)}, check=True)


@needs_root
def test_a_disk_that_fell_behind_brings_back_machines_that_are_clients_too(tmp_path: Path, monkeypatch) -> None:
    backup = tmp_path / "backup.snap"
    # Since 1.11, such a client registers before there is a root key, and tries again only after 15 to 30 seconds.
    with servers(tmp_path, 3, acls=False, nomad=installed("1.9.7"), client={"enabled": True}) as running:
        leader = until(Client(running[0].address).leader)
        stale, lost, damaged = sorted(running, key=lambda each: leader.endswith(f":{each.ports['rpc']}"))
        client = Client(damaged.address)
        until(lambda: len(client.nodes()) == 3)
        cluster_id = until(lambda: snapkit.verify(stale.data).server.cluster_id)
        stale.stop()
        disk = run_sticky_job(client, "db", damaged)
        client.save(backup)
        damaged.stop(graceful=True)
        lost.stop()
        DAMAGES["both-metas"](damaged.data)
        assert INSTALL_PEERS.reference in snapkit.verify(stale.data, against=backup).to_text(details=False)

        run = snapkit.LostQuorum(address=stale.address, backup=backup, work=tmp_path / "work", confirm=cluster_id)
        run.find_survivors(data_dirs=stale.data)
        run.save_state()
        steps = run.write_peers()
        assert re.search(r"enabled = false.*Start Nomad.*Restore `.*enable the client", repr(steps), re.DOTALL)
        configure(stale, client={"enabled": False})
        paste_code(steps, stale, run.work)
        stale.start()
        with pytest.raises(StepFailedError, match=r"lacks writes.*on EMPTY servers"):
            run.check()
        client = Client(stale.address)
        monkeypatch.setenv("NOMAD_ADDR", stale.address)
        screen = run_command("restore", backup, "--plan").out
        assert "older disks" in screen
        assert "snapkit recover" not in screen
        client.restore(backup)
        until(client.jobs)
        run.timeout = 3  # The client of db is off.
        assert "default/db have not confirmed" in run.check().todo[0]

        rejoin = snapkit.ServerWillNotStart(data_dir=damaged.data, address=stale.address, work=tmp_path / "work")
        rejoin.check_directory()
        instructions = rejoin.check_others()
        assert "drain_on_shutdown" in repr(instructions), "the server is also a client"
        paste_code(instructions, damaged, tmp_path)
        damaged.start()
        until(lambda: Client(damaged.address).find("/v1/job/db", stale=True))
        run_sticky_job(client, "next", damaged)  # The client has then acted on the servers' allocations.
        assert has_its_first_process(disk)


def test_a_server_that_is_not_root_gets_keys_and_peers_json(tmp_path: Path) -> None:
    keystore = shutil.copytree(KEYSTORE, tmp_path / "keystore")
    for file in keystore.iterdir():
        file.chmod(0o600)
    with unprivileged(binary()) as (folder, program), servers(folder, 1, nomad=program) as (server,):
        client, token = begin(server)
        after = management_token(MONDAY_1_8)
        (error,) = plan_restore(client, MONDAY_1_8, token_after=after).errors()
        assert error.check == "preflight.key-missing"
        assert BRING_KEYS.page in error.advice
        server.stop()

        output_of("verify", server.data, "--peers", tmp_path / "peers.json")
        shutil.copy(tmp_path / "peers.json", server.data / "server" / "raft")
        server.start()
        until(lambda: not server.is_running)
        assert "permission denied" in str(server.failure())
        (command,) = re.findall("`(.*)`", snapkit.verify(server.data).server.next_step)
        paste(command, check=True)
        assert snapkit.verify(server.data).server.intact
        (server.data / "server" / "raft" / "peers.json").unlink()

        paste_commands(INSTALL_PEERS.instructions(), server, tmp_path)
        paste_commands(BRING_KEYS.instructions(), server, tmp_path, KEYSTORE=keystore)
        server.start()
        wait_for_leader(server.address)
        wait_for_key(server.address, token)
        assert restore(client, MONDAY_1_8, tmp_path, token_after=after, keystore=keystore).state_ok
        assert motd(Client(server.address, token=after))


@needs_root
def test_one_machine_with_keys_in_vault_keeps_its_task_through_an_empty_server(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("NOMAD_BIN", binary())
    with (
        transit_keyring(tmp_path) as keyring,
        servers(tmp_path, 1, acls=False, client={"enabled": True}, keyring=keyring) as (machine,),
    ):
        client = Client(machine.address)
        disk = run_sticky_job(client, "db", machine)
        client.save(tmp_path / "night.snap")
        put_variable(client, "kept")
        machine.stop(graceful=True)
        assert snapkit.verify(machine.data).server.kms == ("transit",)
        rescued = Path(snapkit.rebuild(machine.data, tmp_path / "rescued.snap").path)

        # The operator forgets the `keyring` block.
        assert re.search("enabled = false.*start Nomad.*enable the client", str(START_EMPTY_SERVER.instructions()))
        configure(machine, client={"enabled": False}, keyring=None)
        paste_commands(START_EMPTY_SERVER.instructions(), machine, tmp_path)
        machine.start()
        wait_for_leader(machine.address)
        wait_for_key(machine.address, "")
        accept = ("preflight.data-lost",)  # The task has to keep its disk without a save.
        findings = restore(client, rescued, tmp_path, accept).report.finding_list
        (unreadable,) = (each for each in findings if each.check == "check.variable")
        assert BRING_KEYS.page in unreadable.advice

        assert "`keyring` block" in BRING_KEYS.instructions()[0].text
        configure(machine, client={"enabled": True}, keyring=keyring)
        machine.stop()
        machine.start()
        until(lambda: "kept" in motd(client))
        run_sticky_job(client, "next", machine)  # The client has then acted on the servers' allocations.
        assert has_its_first_process(disk)


def test_a_lost_management_token_is_replaced(tmp_path: Path) -> None:
    """docs/on-call.md: the reset index."""
    with servers(tmp_path, 1) as (server,):
        bootstrap(server.address)
        (index,) = re.findall(r"reset index: (\d+)", nomad(server, "", "acl bootstrap"))
        (server.data / "server" / "acl-bootstrap-reset").write_text(index)
        (secret,) = re.findall(r"Secret ID\s*= (\S+)", nomad(server, "", "acl bootstrap"))
        assert Client(server.address, token=secret).self_token()["Type"] == "management"


def test_after_a_server_joined_the_advised_command_makes_a_save_possible(tmp_path: Path) -> None:
    # No new server meets this limit, so none becomes a voter. That change of the peers would start another refusal.
    autopilot = {"last_contact_threshold": "1ns"}
    with servers(tmp_path, 1, autopilot=autopilot) as (server,), ExitStack() as stack:
        client, token = begin(server)
        for count in (2, 3, 4):  # Any write ends the refusal, and now and then the leader writes by itself.
            stack.enter_context(joined(server, f"joined{count}"))
            until(lambda count=count: len(client.get("/v1/status/peers").value) == count)
            refusal = refusal_to_save(client, tmp_path / f"{count}.snap")
            if refusal is not None:
                break
        assert "cannot take snapshot now" in str(refusal)
        nomad(server, token, advised(refusal))
        client.save(tmp_path / "a.snap")


def refusal_to_save(client: Client, path: Path) -> ServerError | None:
    try:
        client.save(path)
    except ServerError as error:
        return error
    return None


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
