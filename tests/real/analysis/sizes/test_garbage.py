"""`nomad system gc` removes what snapkit lists as garbage."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.analysis.sizes.garbage import collectable
from tests.support import agents


def keys(snap: snapkit.Snapshot) -> set[tuple[str, Any]]:
    tables = set(snap.tables.index) - {"indexes", "time_table", "scheduler_config", "cluster_metadata"}
    return {(table, key) for table in tables for key in snap.records(table)}


def are_gone(client: snapkit.Client, records: set[tuple[str, Any]]) -> bool:
    with client.snapshot() as snap:
        return records.isdisjoint(keys(snap))


def settled(client: snapkit.Client) -> snapkit.Snapshot:
    """Return the state once it has no pending evaluation, and has had the same records for two seconds."""
    snap = client.snapshot()
    for _ in range(30):
        time.sleep(2)
        with snap as earlier:
            snap = client.snapshot()
            if keys(earlier) == keys(snap) and "pending" not in set(snap.table("evals", ["Status"])["Status"]):
                break
    return snap


def job_file(name: str, kind: str, script: str, more: str = "") -> str:
    return f"""job "{name}" {{
      datacenters = ["dc1"]
      type = "{kind}"
      {more}
      group "g" {{
        restart {{ attempts = 0 }}
        task "t" {{
          driver = "raw_exec"
          config {{
            command = "/bin/sh"
            args = ["-c", "{script}"]
          }}
          resources {{
            cpu = 10
            memory = 16
          }}
        }}
      }}
    }}"""


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("release", ["1.11.3", "1.7.7"])  # without and with a time table
def test_a_real_server_removes_what_was_listed(release: str, tmp_path: Path) -> None:
    binary = agents.installed(release)
    with (
        agents.servers(tmp_path, 1, acls=False, nomad=binary) as [server],
        agents.real_client(
            tmp_path, f"127.0.0.1:{server.ports['rpc']}", nomad=binary, client={"cpu_total_compute": 999}
        ),
    ):
        client = snapkit.Client(server.address)

        def nomad(*words: str, text: str = "") -> None:
            subprocess.run([binary, *words], env={"NOMAD_ADDR": server.address}, input=text, text=True, check=True)

        def statuses() -> list[str]:
            return sorted(each["ClientStatus"] for each in client.get("allocations").value)

        agents.until(lambda: [node for node in client.get("nodes").value if node["Status"] == "ready"])
        quick = 'update { min_healthy_time = "100ms" }'
        for text in (
            job_file("web", "service", "sleep 600", quick),
            job_file("retired", "service", "sleep 600", quick),
            job_file("done", "batch", "true"),
            job_file("parent", "batch", "true", "parameterized {}"),
        ):
            nomad("job", "run", "-detach", "-", text=text)
        nomad("job", "dispatch", "-detach", "parent")
        agents.until(lambda: statuses() == ["complete"] * 2 + ["running"] * 2)
        nomad("job", "run", "-detach", "-", text=job_file("web", "service", "sleep 601", quick))
        nomad("job", "stop", "-detach", "retired")
        agents.until(lambda: statuses() == ["complete"] * 4 + ["running"])
        agents.until(lambda: all(each["Status"] != "running" for each in client.get("deployments").value))
        with settled(client) as before:
            garbage = collectable(before)
            listed, existing = set(zip(garbage["Table"], garbage["Key"], strict=True)), keys(before)
        nomad("system", "gc")
        agents.until(lambda: are_gone(client, listed))
        with settled(client) as after:  # The server may go on to remove more than was listed.
            removed = existing - keys(after)
    assert {table for table, _ in removed} >= {"jobs", "allocs", "evals", "deployments"}
    assert removed == listed
