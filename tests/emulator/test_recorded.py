"""The embedded server answers the real nomad command as a 2.0.5 server did. Both had Friday's archive.

`requests.jsonl` has the command's requests with their answers, and `commands.json` the command's output. The real
server had restored the archive a second earlier, and had started jobs that were due. So it has some newer objects.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
import requests

import snapkit
from snapkit.emulator.server import ServedCluster
from tests.conftest import ORACLES, path_of
from tests.emulator.response_comparison import NO_CLIENTS, differences

RECORDED = [json.loads(line) for line in (ORACLES / "recorded" / "requests.jsonl").read_text().splitlines()]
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
        return  # snapshot_endpoint.py compares the archive.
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
