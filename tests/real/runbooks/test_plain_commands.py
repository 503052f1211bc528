"""The commands under each step work on real Nomad without snapkit."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from pathlib import Path
from uuid import uuid4

import pytest

from snapkit import Client, PracticeCluster
from tests.runbooks.running import plain_commands, shell
from tests.support.agents import bootstrap, installed, servers, until, wait_for_key
from tests.support.ports import closed_address, free_port
from tests.support.shells import pause


def blocks_of(name: str) -> list[str]:
    return [block for blocks in plain_commands(name).values() for block in blocks]


def test_the_drill_and_the_recovery_of_objects(tmp_path: Path) -> None:
    nomad = installed("1.7.7")  # Its backups need the keystore.
    with servers(tmp_path, 1, nomad=nomad) as (server,):
        token = bootstrap(server.address)
        wait_for_key(server.address, token)
        client = Client(server.address, token=token)
        client.put("/v1/namespace/marina", {"Name": "marina"})
        client.put("/v1/var/anchor", {"Path": "anchor", "Items": {"depth": "7"}}, namespace="marina")
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}}
        job = {"ID": "tides", "Namespace": "marina", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
        client.put("/v1/jobs", {"Job": job})
        client.save(tmp_path / "night.snap")
        client.delete("/v1/job/tides", namespace="marina", purge="true")
        client.delete("/v1/var/anchor", namespace="marina")
        client.delete("/v1/namespace/marina")

        ports = {printed: str(free_port()) for printed in ("14646", "14647", "14648")}
        inspect, start, restore, read, stop = blocks_of("restore-drill")
        wait = "for _ in $(seq 100); do nomad job status -address=http://127.0.0.1:14646 && break; sleep 0.5; done"
        blocks = [inspect, start, wait, restore, read, *blocks_of("recover-objects"), stop]
        # The runbook says why `nomad job plan` and `diff` fail.
        checks = [": " if re.search(r"job plan|\| diff", block) else "[ $? = 0 ]" for block in blocks]
        script = "".join(f"{block}\n{check} || exit 1\n" for block, check in zip(blocks, checks, strict=True))
        for printed, port in ports.items():
            script = script.replace(printed, port)
        variables = {"ADDRESS": server.address, "NOMAD_TOKEN": token, "TEMPORARY": f"http://127.0.0.1:{ports['14646']}"}
        variables |= {"BACKUP": "night.snap", "NAMESPACE": "marina", "VARIABLE": "anchor", "JOB": "tides"}
        variables["KEYSTORE"] = str(server.data / "server" / "keystore")
        variables["CONSUL_HTTP_ADDR"] = closed_address()  # An agent asks Consul for its version.
        script = f"set +e; trap {shlex.quote('kill $! 2>/dev/null || true')} EXIT\n{script}"
        shell(script, tmp_path, nomad, **variables)

        assert client.get("/v1/var/anchor", namespace="marina").value["Items"] == {"depth": "7"}
        assert [job["ID"] for job in client.jobs()] == ["tides"]
        assert not (tmp_path / "temporary").exists()


@pytest.mark.skipif(not shutil.which("jq"), reason="the commands need jq")
@pytest.mark.parametrize("release", ["1.4.9", "1.11.3"])
def test_the_bootstrap_of_the_introduction_gives_a_token_that_outlives_the_restore(
    release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    nomad = installed(release)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    (tmp_path / "old").mkdir(), (tmp_path / "new").mkdir()
    with servers(tmp_path / "old", 1, nomad=nomad) as (old,):
        token = bootstrap(old.address)
        Client(old.address, token=token).save(tmp_path / "night.snap")
    (block,) = plain_commands("restore-cluster")[""]
    with servers(tmp_path / "new", 1, nomad=nomad) as (new,):
        until(Client(new.address).leader)
        commands = f"{block.strip()} && nomad operator snapshot restore night.snap && nomad acl token self"
        output = shell(commands, tmp_path, nomad, ADDRESS=new.address, BACKUP="night.snap", NOMAD_TOKEN=str(uuid4()))
    assert output.count(token) == 2


def test_a_total_loss_is_restored_with_the_printed_commands_alone(tmp_path: Path) -> None:
    nomad = installed("1.11.3")
    steps = plain_commands("restore-cluster")
    del steps[""]  # The practice cluster bootstraps itself.
    with PracticeCluster(nomad, servers=1) as cluster:
        variables = {"ADDRESS": cluster.address, "BACKUP": cluster.backups / "last-night.snap"}
        variables["TOKEN_AFTER"] = cluster.token
        survivors = {process.pid for process in cluster.processes() if process.job == "logs"}
        cluster.cause("total-loss")
        cluster.start_new_servers()
        variables["NOMAD_TOKEN"] = cluster.token

        def paste(block: str) -> str:
            """Run commands as in one shell, at a person's pace."""
            pause()
            output = shell(f'{block.strip()} &&\nprintf %s "$NOMAD_TOKEN" > token', tmp_path, nomad, **variables)
            variables["NOMAD_TOKEN"] = (tmp_path / "token").read_text()
            return output

        for title in ("Connect", "Choose the backup", "Plan", "Replace the state"):
            paste(*steps.pop(title))
        (respond,) = steps.pop("Wait for the clients")
        list_dead_allocations, _, stop_dead_allocations, *_ = steps["Restart jobs"]
        until(lambda: "no response" not in paste(respond))
        paste(list_dead_allocations)
        dead_allocs = [line.split() for line in (tmp_path / "no-processes.txt").read_text().splitlines()]
        assert "service" in {job_type for _, _, job_type, _, _ in dead_allocs}
        system = [" ".join(dead) + "\n" for dead in dead_allocs if dead[2] == "system"]
        (tmp_path / "no-processes.txt").write_text("".join(system))
        paste(stop_dead_allocations)
        pause()
        cluster.restart_clients()
        until(lambda: "no response" not in paste(respond))
        *replace, evaluate = steps.pop("Restart jobs")
        for block in replace:
            paste(block)
        pause()
        cluster.restart_clients()
        paste(evaluate)
        situation = cluster.check(timeout=120)
        assert situation, situation.problems
        assert survivors == {process.pid for process in cluster.processes() if process.job == "logs"}
        for blocks in steps.values():
            paste(*blocks)
        assert (tmp_path / "after-restore.snap").exists()
