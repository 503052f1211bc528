"""lost-quorum and server-will-not-start on three real servers, after a crash and after a power failure."""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.runbooks.verdict import Code, StepFailedError
from tests._internal.raftlog.disks import DAMAGES
from tests.runbooks.running import run_cells
from tests.support.agents import bootstrap, installed, servers, until, wait_for_key
from tests.support.shells import paste

pytestmark = pytest.mark.usefixtures("operator")


def test_a_dead_server_is_not_ok_and_restarted_survivors_get_a_quorum(tmp_path: Path, monkeypatch) -> None:
    nomad = installed("1.11.3")
    with servers(tmp_path, 3, nomad=nomad) as running:
        token = bootstrap(running[0].address)
        wait_for_key(running[0].address, token)
        monkeypatch.setenv("NOMAD_TOKEN", token)
        client = Client(running[0].address, token=token)
        client.put("/v1/var/anchor", {"Path": "anchor", "Items": {"depth": "7"}})
        cluster_id = until(lambda: snapkit.verify(running[0].data).server.cluster_id)
        leader_port = int(client.leader().rpartition(":")[2])
        crashed, without_snapshot, with_snapshot = sorted(running, key=lambda each: each.ports["rpc"] == leader_port)
        client = client.at(with_snapshot.address)
        client.save("night.snap", stale=True)  # The server keeps it as a Raft snapshot.
        until(lambda: client.at(without_snapshot.address).find("/v1/var/anchor", stale=True))

        # Gossip and Autopilot have not noticed the crash yet. The directory names no other server.
        crashed.stop()
        DAMAGES["both-metas"](crashed.data)
        (crashed.data / "server" / "serf.keyring").write_text('["rotated"]')
        run = snapkit.ServerWillNotStart(data_dir=crashed.data, address=client.address, timeout=0)
        run.check_directory()
        stop, code, _ = run.check_others().details  # It is no client, and expects three servers.
        assert (stop.startswith("1. Stop Nomad"), type(code)) == (True, Code)
        commands = code.text
        run.rescue(), run.prepare_directory()
        with pytest.raises(StepFailedError, match="has not joined"):
            run.check()
        damaged = shutil.copytree(crashed.data, tmp_path / "damaged")
        paste(commands, check=True)
        assert sorted(path.name for path in (crashed.data / "server").iterdir()) == ["serf", "serf.keyring"]

        for server in running:
            server.stop()
        for survivor in (with_snapshot, without_snapshot):
            survivor.start()
            until(lambda server=survivor: has_started(server.address))
            with pytest.raises(StepFailedError, match=r"has no leader.*lost-quorum"):
                run_cells("server-will-not-start", data_dir=damaged, address=survivor.address)
            work = tmp_path / f"work-{survivor.data.name}"
            given = {"address": survivor.address, "work": work, "timeout": 0}
            if survivor is without_snapshot:
                with pytest.raises(StepFailedError, match="`data_dirs`"):
                    run_cells("lost-quorum", **given)
                given["data_dirs"] = survivor.data
            with pytest.raises(StepFailedError, match="does not match"):
                run_cells("lost-quorum", **given, confirm="01234567")
            with pytest.raises(StepFailedError, match="There is no leader"):
                run_cells("lost-quorum", **given, confirm=cluster_id)
            run = snapkit.LostQuorum(address=survivor.address, work=work, confirm=cluster_id)
            run.find_survivors(data_dirs=given.get("data_dirs"))
            assert run.save_state().status == "warning"
            _, commands = (each.text for each in run.write_peers().details if isinstance(each, Code))
            survivor.stop()
            paste(commands, cwd=work, env=os.environ | {"DATA_DIR": str(survivor.data)}, check=True)
            survivor.start()
            assert re.match("The cluster has a leader and 1 server", run.check().text)
            until(lambda server=survivor: depth(client.at(server.address)) == "7")
            survivor.stop()


def has_started(address: str) -> bool:
    try:
        Client(address).get("/v1/status/leader", stale=True)
    except snapkit.SnapshotError:
        return False
    return True


def depth(client: Client) -> str:
    try:
        return client.get("/v1/var/anchor").value["Items"]["depth"]
    except snapkit.SnapshotError:  # The root key is not loaded yet.
        return ""
