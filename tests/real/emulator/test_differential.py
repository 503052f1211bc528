"""A real server still gives the recorded lists, objects and errors."""

from __future__ import annotations

import json
import os
import re
import time
from pathlib import Path
from typing import Any

import requests

from tests.emulator.read_requests import (
    ORACLE,
    answers,
    as_recorded,
    frozen,
    recorded,
    served_answers,
)
from tests.emulator.response_comparison import differences_from_recording
from tests.support.agents import RECORDED_RELEASE, bootstrap, recorded_release, release, servers
from tests.support.damage import FRIDAY
from tests.support.tokens import token_of

TIMEOUT = 30.0  # until a restored server must know its tokens


#: The requests that releases after the recorded one answer differently, with the reason.
DIFFERENT_IN_LATER_RELEASES = {
    "GET /v1/jobs/statuses?namespace=*&next_token=zzz by root": "a token that is no number selects the first page",
    "GET /v1/volumes?type=host&namespace=* by nobody": "each volume needs the right to read in its own namespace",
}


def in_any_release(name: str, answer: list[Any]) -> list[Any]:
    """Return an answer without the wording that has changed after the recorded release."""
    status, index, next_token, location, body = answer
    if "/v1/jobs/statuses" in name:
        next_token = next_token.partition(".")[0]  # The namespace and the job's ID follow the index.
    if isinstance(body, str) and body.startswith("context must be one of"):
        body = sorted(re.findall(r"\w+", body))  # The contexts have another order.
    return [status, index, next_token, location, body]


def assert_like_the_recorded_release(found: dict[str, Any]) -> None:
    """Compare a later release with the embedded server, because a hash can't show which fields differ.

    `test_each_answer_equals_that_of_a_real_server` proves that this server gives the recorded answers.
    """
    later, unexpected = release(), {}
    for name, expected in served_answers().items():
        lines = differences_from_recording(in_any_release(name, found[name]), in_any_release(name, expected), later)
        if lines and name not in DIFFERENT_IN_LATER_RELEASES:
            unexpected[name] = lines
    assert unexpected == {}


def test_a_real_server_still_gives_the_recorded_answers(tmp_path: Path) -> None:
    recorded_release()  # skips without one
    with servers(tmp_path, 1) as (server,):
        token = bootstrap(server.address)
        url, root = f"{server.address}/v1/operator/snapshot", {"X-Nomad-Token": token_of(FRIDAY)}
        answer = requests.put(url, data=frozen(), headers={"X-Nomad-Token": token}, timeout=60)
        assert answer.status_code == 200, answer.text
        deadline = time.monotonic() + TIMEOUT
        while requests.get(f"{server.address}/v1/nodes", headers=root, timeout=60).status_code != 200:
            assert time.monotonic() < deadline, "the archive's tokens do not work"
            time.sleep(0.2)
        found = answers(server.address)
    if release() > RECORDED_RELEASE:
        assert_like_the_recorded_release(found)
        return
    found = {name: as_recorded(answer) for name, answer in found.items()}
    if os.environ.get("SNAPKIT_VERDICTS") == "record":
        lines = ",\n".join(f"{json.dumps(name)}: {json.dumps(text)}" for name, text in found.items())
        ORACLE.write_text(f"{{\n{lines}\n}}\n", encoding="utf-8")
    assert found == recorded()
