"""Writes to a real server still have the recorded effects."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path

import requests

import snapkit
from tests.emulator.response_comparison import differences_from_recording
from tests.emulator.write_steps import (
    ORACLE,
    archive_of,
    before,
    outcome,
    recorded,
)
from tests.support.agents import RECORDED_RELEASE, bootstrap, early_in_a_minute, recorded_release, release, servers
from tests.support.damage import FRIDAY
from tests.support.tokens import token_of

TIMEOUT = 30.0  # until a restored server must know its tokens


#: What releases after the recorded one do differently, with the reason.
DIFFERENT_IN_LATER_RELEASES = {
    ".stops.records[3].is.Type: 'batch' is 'service'": "the evaluation of a stop has the type of its job",
}


def test_a_real_server_still_gives_the_recorded_results(tmp_path: Path) -> None:
    recorded_release()  # skips without one
    with servers(tmp_path, 1) as (server,):
        token = bootstrap(server.address)
        url = f"{server.address}/v1/operator/snapshot"
        answer = requests.put(url, data=before(), headers={"X-Nomad-Token": token}, timeout=60)
        assert answer.status_code == 200, answer.text
        root = token_of(FRIDAY)
        deadline = time.monotonic() + TIMEOUT
        while (
            requests.get(f"{server.address}/v1/nodes", headers={"X-Nomad-Token": root}, timeout=60).status_code != 200
        ):
            assert time.monotonic() < deadline, "the archive's tokens do not work"
            time.sleep(0.2)
        time.sleep(1)  # A new leader writes a few records of its own.
        early_in_a_minute()
        with snapkit.open(archive_of(requests.Session(), server.address, root)) as snap:
            base = snap.meta.index or 0
        found = dict(outcome(server.address, root, base))
    if os.environ.get("SNAPKIT_VERDICTS") == "record":
        text = json.dumps(found, indent=1, ensure_ascii=False, sort_keys=True)
        ORACLE.write_text(f"{text}\n", encoding="utf-8")
    known = DIFFERENT_IN_LATER_RELEASES if release() > RECORDED_RELEASE else {}
    assert [line for line in differences_from_recording(found, recorded(), release()) if line not in known] == []
