"""Somebody uses a running cluster's real token with a served snapshot: nothing may reach the cluster's clients."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import snapkit
from tests.conftest import path_of
from tests.support.agents import binary, bootstrap, real_client, servers, until

JOB = """
job "talk" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "while true; do echo from production; sleep 1; done"]
      }
    }
  }
}
"""


def nomad(address: str, token: str, folder: Path, *args: str) -> subprocess.CompletedProcess[str]:
    environment = {"NOMAD_ADDR": address, "NOMAD_TOKEN": token, "HOME": str(folder), "PATH": os.environ["PATH"]}
    command = [binary(), *args]
    return subprocess.run(command, env=environment, cwd=folder, capture_output=True, text=True, timeout=60, check=False)


def test_the_nomad_command_does_not_reach_a_real_client(tmp_path: Path) -> None:
    (tmp_path / "talk.hcl").write_text(JOB)
    with servers(tmp_path, 1) as (server,):
        token = bootstrap(server.address)
        production = snapkit.Client(server.address, token=token)
        with real_client(tmp_path, production.leader()):
            until(lambda: any(node["Status"] == "ready" for node in production.nodes()))
            ran = nomad(server.address, token, tmp_path, "job", "run", "talk.hcl")
            assert ran.returncode == 0, ran.stdout + ran.stderr
            (alloc,) = production.get("/v1/allocations").value
            (node,) = production.nodes()
            written = tmp_path / "written"
            commands = {
                "exec": ["alloc", "exec", alloc["ID"], "/bin/sh", "-c", f"echo reached; touch {written}"],
                "logs": ["alloc", "logs", alloc["ID"]],
                "fs": ["alloc", "fs", alloc["ID"], "alloc/"],
                "stats": ["alloc", "status", "-stats", alloc["ID"]],
                "node": ["node", "status", "-stats", node["ID"]],
            }
            try:
                until(lambda: "from production" in nomad(server.address, token, tmp_path, *commands["logs"]).stdout)
                with snapkit.serve(production.save(tmp_path / "backup.snap").path) as backup:
                    data = {name: nomad(backup.address, token, tmp_path, *args) for name, args in commands.items()}
                assert not written.exists()
                for done in data.values():
                    assert "from production" not in done.stdout
                    assert "this is a backup" in done.stdout + done.stderr
                assert {name: done.returncode for name, done in data.items()} == {
                    "exec": 1, "logs": 1, "fs": 1, "stats": 0, "node": 0,
                }  # fmt: skip
                # The same commands reach the client through the real server.
                assert "from production" in nomad(server.address, token, tmp_path, *commands["logs"]).stdout
                assert nomad(server.address, token, tmp_path, *commands["exec"]).returncode == 0
                assert written.exists()
            finally:
                nomad(server.address, token, tmp_path, "job", "stop", "-purge", "talk")


def test_commands_that_wait_for_an_evaluation_end(tmp_path: Path) -> None:
    (tmp_path / "talk.hcl").write_text(JOB)
    with snapkit.serve(path_of("v2.0.5/friday")) as backup:
        for args in (
            ["job", "run", "talk.hcl"],
            ["job", "eval", "talk"],
            ["job", "revert", "-namespace", "shop", "web", "1"],
            ["job", "stop", "talk"],
        ):
            done = nomad(backup.address, backup.token, tmp_path, *args)
            assert done.returncode == 2, "which is the command's way to say that nothing was placed"
            assert "snapkit simulates this cluster from a snapshot, so no task will run" in done.stdout
