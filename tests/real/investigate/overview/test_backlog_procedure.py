"""The steps of docs/on-call.md for a backlog of evaluations, followed on real Nomad."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import dedent
from typing import Any

import pytest

import snapkit
from tests.cli import output_of
from tests.conftest import ROOT
from tests.support.agents import RELEASES, binary, bootstrap, installed, real_client, servers, until
from tests.support.snippets import Block, commands, is_shown

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
BACKLOG = 2_000


def steps() -> list[tuple[str, str]]:
    """Return each command of the procedure, with the output that the page shows."""
    page = (ROOT / "docs/on-call.md").read_text(encoding="utf-8")
    section = page.partition("### Delete a backlog of evaluations")[2]
    texts = re.findall(r"```text\n(.*?\n) *```", section, re.S)
    return list(commands([Block("", dedent(text)) for text in texts]))


def follow(command: str, shown: str = "") -> str:
    program, *words = shlex.split(command)
    if program == "snapkit":
        printed = output_of(*words)
    else:
        printed = subprocess.run([binary(), *words], input="y\n", capture_output=True, text=True, check=True).stdout
    any_counts = re.sub(r"\d[\d,]*", "…", shown)  # Nomad adds evaluations of its own, such as for a deployment.
    assert not shown or is_shown(any_counts, printed), printed
    return printed


def job(name: str, type_: str) -> dict[str, Any]:
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["600"]}}
    group = {"Name": "main", "Tasks": [task | {"Resources": {"CPU": 20, "MemoryMB": 16}}]}
    return {"Job": {"ID": name, "Type": type_, "Datacenters": ["dc1"], "TaskGroups": [group]}}


def is_running(client: snapkit.Client, name: str) -> bool:
    return any(alloc["ClientStatus"] == "running" for alloc in client.get(f"job/{name}/allocations").value)


@pytest.mark.parametrize("release", [RELEASES[0], RELEASES[-1]])
def test_the_steps_remove_a_backlog(release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOMAD_BIN", installed(release))
    monkeypatch.chdir(tmp_path)
    save, overview, pause, delete, *rest = steps()
    # A short path, because the path of a Unix socket can have 107 characters.
    with TemporaryDirectory() as folder, servers(tmp_path, 1) as (server,):
        token = bootstrap(server.address)
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        monkeypatch.setenv("NOMAD_TOKEN", token)
        client = snapkit.Client(server.address, token=token)
        with real_client(Path(folder), client.leader()):
            [node] = until(lambda: [node for node in client.nodes() if node["Status"] == "ready"])
            client.put("jobs", job("node-exporter", "system"))
            until(lambda: is_running(client, "node-exporter"))
            schedulers = client.get("agent/schedulers/config").value
            del schedulers["server_id"]
            client.put("agent/schedulers/config", schedulers | {"num_schedulers": 0})
            # A worker that is still waiting can take one more evaluation. The pause and its end interrupt it.
            follow(*pause)
            follow(*rest[0])
            with ThreadPoolExecutor(4) as pool:
                list(pool.map(lambda _: client.put(f"node/{node['ID']}/evaluate", {}), range(BACKLOG)))
            client.put("jobs", job("web", "service"))
            follow(*save)
            follow(*overview)
            follow(*pause)
            client.put("agent/schedulers/config", schedulers)
            follow(*delete)
            until(lambda: "No evaluations were deleted" in follow(delete[0]))
            assert not is_running(client, "web")
            for step in rest:
                follow(*step)
            until(lambda: is_running(client, "web"))
    with snapkit.open("before.snap") as before, snapkit.open("after.snap") as after:
        assert snapkit.cluster_overview(before).is_bloated
        assert not snapkit.cluster_overview(after).is_bloated
        assert after.meta.size < before.meta.size / 5
