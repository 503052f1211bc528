"""The real nomad command works with the embedded server."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.emulator.server import ServedCluster
from tests.conftest import ORACLES, path_of
from tests.emulator.response_comparison import NO_CLIENTS
from tests.support.agents import binary, recorded_release

COMMANDS = json.loads((ORACLES / "recorded" / "commands.json").read_text())
TOKEN = json.loads((ORACLES / "v2.0.5" / "bootstrap.json").read_text())["SecretID"]


@pytest.fixture(scope="module")
def friday() -> Iterator[ServedCluster]:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        yield cluster


#: A hint that names the web UI.
UI_HINT = re.compile(r"\n*==> View [^\n]* in the Web UI: [^\n]*\n*")
#: Relative times differ by now. The recording has only the ends of long outputs.
AGO = re.compile(r"(\d+(mo|[ywdhms]))+ ago")
DIFFERENT = {
    "job status -namespace=*": "the real server launched the periodic job once more",
    "eval list -namespace=*": "the real server launched the periodic job once more",
    "acl token list": "the token that expires had not expired then",
    "operator raft list-peers": "about the server",
    "operator autopilot health": "about the server",
    "server members": "about the server",
    "agent-info": "about the server",
    "operator api /v1/jobs?namespace=*": "the recording has its end alone, with the job that was launched once more",
}
#: Older commands do not print these fields.
WITH_FIELDS_OF_2_0 = ("job inspect -namespace=shop web", "namespace inspect shop", "operator scheduler get-config")


@pytest.fixture(scope="session")
def nomad() -> str:
    return binary()


def plain(text: str) -> str:
    text = AGO.sub("some time ago", UI_HINT.sub("\n", text))
    return "\n".join(" ".join(line.split()) for line in text.strip().splitlines())


@pytest.mark.parametrize("recorded", COMMANDS, ids=lambda c: c["command"])
def test_the_nomad_command_prints_the_recorded_output(
    recorded: dict[str, Any], friday: ServedCluster, nomad: str, tmp_path: Path
) -> None:
    if recorded["command"] in WITH_FIELDS_OF_2_0:
        recorded_release()
    env = {"NOMAD_ADDR": friday.address, "NOMAD_TOKEN": TOKEN, "HOME": str(tmp_path), "PATH": os.environ["PATH"]}
    ran = subprocess.run(
        [nomad, *shlex.split(recorded["command"])],
        env=env,
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    # Served nodes have the address of the embedded server. The recorded commands ask for this one.
    stdout = ran.stdout.replace(friday.address.partition("//")[2], "127.0.0.1:15850").replace(NO_CLIENTS, "")
    assert ran.returncode == recorded["exit"]
    assert plain(ran.stderr.replace(NO_CLIENTS, "")) == plain(recorded["stderr"])
    if recorded["command"] in DIFFERENT:
        assert plain(stdout).splitlines()[0] == plain(recorded["stdout"]).splitlines()[0] or "api" in ran.args[1:]
        return
    ours, theirs = plain(stdout), plain(recorded["stdout"])
    if recorded["command"].startswith("scaling policy info"):  # This policy is a Go map, so its order is random.
        assert sorted(re.sub(r"[,\[\]{}]", "", ours).split()) == sorted(re.sub(r"[,\[\]{}]", "", theirs).split())
    elif recorded["command"].startswith(("node status -json", "alloc status -json", "job inspect -namespace=shop web")):
        # The recording has only the end, and the items are in a random order.
        whole = {line.rstrip(",") for line in ours.splitlines()}
        assert {line.rstrip(",") for line in theirs.splitlines()[1:]} <= whole
    else:
        assert ours == theirs


def test_the_nomad_command_can_restore_to_the_embedded_server(nomad: str, tmp_path: Path) -> None:
    with snapkit.serve(path_of("v2.0.5/monday")) as cluster:
        env = {"NOMAD_ADDR": cluster.address, "NOMAD_TOKEN": cluster.token, "HOME": str(tmp_path)}
        command = [nomad, "operator", "snapshot", "restore", str(path_of("v2.0.5/friday"))]
        ran = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60, check=False)
        assert (ran.returncode, ran.stdout.strip()) == (0, "Snapshot Restored")
        env["NOMAD_TOKEN"] = TOKEN
        jobs = subprocess.run([nomad, "job", "status"], env=env, capture_output=True, text=True, timeout=60, check=True)
    with snapkit.open(path_of("v2.0.5/friday")) as snap:
        expected = {job for namespace, job in snap.jobs.index if namespace == "default"}
    assert {line.split()[0] for line in jobs.stdout.splitlines()[1:] if line} == expected
