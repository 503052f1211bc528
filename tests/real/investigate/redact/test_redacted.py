"""Real servers restore redacted archives, serve their jobs and variables, and accept the added token."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
import requests

from snapkit.investigate.redact.profiles import Profile
from snapkit.restore.rehearse import rehearse
from tests.conftest import path_of
from tests.investigate.redact.served_copies import ARCHIVE, ORACLE, PROFILES, TOKEN, made, wanted
from tests.support.agents import bootstrap, servers

TIMEOUT = 20.0  # until a restored server must be ready

pytest.importorskip("cryptography")


class Restored:
    """A server that restored an archive."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._token = TOKEN

    def restore(self, archive: bytes, token: str) -> tuple[int, str]:
        answer = requests.put(
            f"{self._address}/v1/operator/snapshot", data=archive, headers={"X-Nomad-Token": token}, timeout=60
        )
        return answer.status_code, answer.text.strip()

    def get(self, path: str) -> Any:
        deadline = time.monotonic() + TIMEOUT
        while True:
            answer = requests.get(self._address + path, headers={"X-Nomad-Token": self._token}, timeout=30)
            if answer.ok:
                return answer.json()
            if time.monotonic() > deadline:
                raise AssertionError(f"{path}: {answer.status_code} {answer.text}")
            time.sleep(0.2)  # The leader is not ready immediately.

    def answers(self) -> dict[str, Any]:
        token = self.get("/v1/acl/token/self")
        variables = []
        for variable in self.get("/v1/vars?namespace=*"):
            namespace = quote(variable["Namespace"], safe="")
            found = self.get(f"/v1/var/{quote(variable['Path'])}?namespace={namespace}")
            variables.append([found["Namespace"], found["Path"], found["Items"]])
        policies = [self.get(f"/v1/acl/policy/{quote(p['Name'], safe='')}") for p in self.get("/v1/acl/policies")]
        return {
            "jobs": sorted([job["Namespace"], job["ID"]] for job in self.get("/v1/jobs?namespace=*&meta=true")),
            "nodes": sorted([node["ID"], node["Name"]] for node in self.get("/v1/nodes")),
            "policies": {policy["Name"]: policy["Rules"] for policy in policies},
            "variables": sorted(variables),
            "token": [token["AccessorID"], token["Type"]],
        }


def test_a_real_server_serves_redacted_archives(tmp_path: Path) -> None:
    found: dict[str, Any] = {}
    for profile in PROFILES:
        archive = made(profile, tmp_path)
        folder = tmp_path / f"server-{profile}"
        folder.mkdir()
        with servers(folder, 1) as (server,):
            restored = Restored(server.address)
            status, words = restored.restore(archive.read_bytes(), bootstrap(server.address))
            answers = restored.answers()
            there = wanted(archive)["jobs"]  # The others are periodic jobs that were due.
            answers["jobs"] = [job for job in answers["jobs"] if job in there or "/periodic-" not in job[1]]
            assert server.process.poll() is None
        found[profile] = {"status": status, "words": words, "answers": answers}
    if os.environ.get("SNAPKIT_VERDICTS") == "record":
        ORACLE.write_text(f"{json.dumps(found, indent=1, ensure_ascii=False, sort_keys=True)}\n", encoding="utf-8")
    assert found == json.loads(ORACLE.read_text(encoding="utf-8"))


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("profile", PROFILES)
def test_a_real_server_restores_every_redacted_record(profile: Profile, tmp_path: Path) -> None:
    changed = {(finding.check, finding.place) for finding in rehearse(made(profile, tmp_path))}
    original = {finding.check for finding in rehearse(path_of(ARCHIVE))}
    assert {check for check, _ in changed} <= original
