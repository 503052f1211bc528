"""The embedded server answers the real nomad command as a 2.0.5 server did. Both had Friday's archive.

`requests.jsonl` has the command's requests with their answers, and `commands.json` the command's output. The real
server had restored the archive a second earlier, and had started jobs that were due. So it has some newer objects.
"""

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
import requests

import snapkit
from snapkit.emulator.server import ServedCluster
from tests.conftest import ORACLES, path_of
from tests.emulator.response_comparison import NO_CLIENTS, differences
from tests.support.agents import binary, recorded_release

RECORDED = [json.loads(line) for line in (ORACLES / "recorded" / "requests.jsonl").read_text().splitlines()]
COMMANDS = json.loads((ORACLES / "recorded" / "commands.json").read_text())
TOKEN = json.loads((ORACLES / "v2.0.5" / "bootstrap.json").read_text())["SecretID"]
#: The index of the archive. Objects with a higher index are newer.
INDEX = 200

#: Answers about the server itself, and not about the archive.
OF_THE_SERVER = ("/v1/agent/", "/v1/status/", "/v1/operator/raft/", "/v1/operator/autopilot/")


@pytest.fixture(scope="module")
def friday() -> Iterator[ServedCluster]:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        yield cluster


def of_the_archive(value: Any) -> Any:
    """Remove items that the real server created after the restore."""
    if isinstance(value, list):
        return [
            of_the_archive(item)
            for item in value
            if not (isinstance(item, dict) and item.get("CreateIndex", 0) > INDEX)
        ]
    return value


@pytest.mark.parametrize("recorded", RECORDED, ids=lambda r: f"{r['method']} {r['path']}")
def test_each_request_gets_the_recorded_answer(recorded: dict[str, Any], friday: ServedCluster) -> None:
    # The recording has only the length of this body.
    body = {"Prefix": "web", "Context": "all"} if recorded["request"] else None
    answer = requests.request(
        recorded["method"], friday.address + recorded["path"], json=body, headers={"X-Nomad-Token": TOKEN}, timeout=10
    )
    assert answer.status_code == recorded["status"]
    for name in ("X-Nomad-KnownLeader", "X-Nomad-LastContact"):
        assert answer.headers.get(name) == recorded["headers"].get(name.title().replace("-Last", "-Last"))
    index = recorded["headers"].get("X-Nomad-Index")
    assert ("X-Nomad-Index" in answer.headers) == (index is not None)
    if recorded["path"].startswith("/v1/operator/snapshot"):
        return  # test_operator_snapshot.py compares the archive.
    assert (
        answer.headers["Content-Type"].partition(";")[0]
        == recorded["headers"].get("Content-Type", "").partition(";")[0]
        or recorded["status"] != 200
    )
    if recorded["path"].startswith(OF_THE_SERVER):
        return
    try:
        ours = answer.json()
    except ValueError:
        ours = answer.text.removesuffix(NO_CLIENTS)
    path = recorded["path"].partition("?")[0]
    assert list(differences(of_the_archive(ours), of_the_archive(recorded["body"]), f"{path}:")) == []
    if index is not None and int(index) <= INDEX:
        assert int(answer.headers["X-Nomad-Index"]) <= INDEX


def test_answers_about_the_server_have_the_same_fields(friday: ServedCluster) -> None:
    for recorded in RECORDED:
        path = recorded["path"]
        if path.startswith(OF_THE_SERVER) and not path.startswith("/v1/agent/self"):
            answer = requests.get(friday.address + path, headers={"X-Nomad-Token": TOKEN}, timeout=10).json()
            assert shape(answer) == shape(recorded["body"]), path


def shape(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: shape(item) for name, item in value.items() if name != "revision"}
    if isinstance(value, list):
        return [shape(item) for item in value[:1]]
    return type(value).__name__


# -- the real command with the embedded server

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


@pytest.mark.nomad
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


@pytest.mark.nomad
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
