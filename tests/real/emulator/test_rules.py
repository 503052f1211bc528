"""A real server still gives the recorded answers about ACL rules."""

from __future__ import annotations

import json
import os
import time
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import requests

import snapkit
from snapkit._internal.schema.codec import pack, unpack
from snapkit._internal.schema.types import BY_TABLE
from tests.emulator.acl_questions import (
    ORACLE,
    SETS,
    every_rule,
    questions,
)
from tests.support.agents import RealServer, bootstrap, recorded_release, servers
from tests.support.damage import FRIDAY, Record, stream, valid_archive

TIMEOUT = 30.0  # until a restored server must know its tokens


def secret(number: int) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"set {number}"))


def archive() -> bytes:
    """Return Friday's archive with a policy for each rule and a token for each set, without a server's checks."""
    policies = {rules: f"rule-{number}" for number, rules in enumerate(every_rule())}

    def like(found: Sequence[Record], table: str, values: Mapping[str, Any]) -> Record:
        byte = BY_TABLE[table].byte
        first = unpack(next(packed for kind, packed in found if kind == byte))
        return byte, pack(first | {name.encode(): value for name, value in values.items()})

    def change(found: list[Record]) -> list[Record]:
        added = [
            like(found, "acl_policies", {"Name": name, "Rules": rules.encode()}) for rules, name in policies.items()
        ]
        for number, rules in enumerate(SETS):
            token = {"AccessorID": secret(number)[::-1], "SecretID": secret(number), "Name": f"set {number}"}
            granted = {"Type": "client", "Policies": [policies[one] for one in rules], "Roles": None}
            added.append(like(found, "acl_tokens", token | granted | {"ExpirationTime": None, "Global": False}))
        return [*found, *added]

    return stream(change)(valid_archive(FRIDAY))


class Interview:
    """Sends the questions to a server."""

    def __init__(self, server: RealServer) -> None:
        self._address = server.address
        self._session = requests.Session()

    def ask(self, token: str, method: str, path: str, body: Any = None) -> requests.Response:
        data = body if isinstance(body, bytes) else None if body is None else json.dumps(body).encode()
        headers = {"X-Nomad-Token": token}
        return self._session.request(method, self._address + path, data=data, headers=headers, timeout=60)

    def written(self, token: str) -> dict[str, str]:
        """Return what the server says to each rule in a new policy: "" if it accepts it."""
        said = {}
        for rules in every_rule():
            answer = self.ask(token, "PUT", "/v1/acl/policy/probe", {"Name": "probe", "Rules": rules})
            said[rules] = "" if answer.status_code == 200 else _short(answer.text)
        return said

    def restored(self, token: str) -> str:
        """Restore the archive, and return one of its management tokens."""
        answer = self.ask(token, "PUT", "/v1/operator/snapshot", archive())
        assert answer.status_code == 200, answer.text
        with snapkit.open(valid_archive(FRIDAY)) as snap:
            tokens = snap.table("acl_tokens", reveal=True)
            new = str(tokens[tokens["Type"] == "management"]["SecretID"].iloc[0])
        deadline = time.monotonic() + TIMEOUT
        while self.ask(new, "GET", "/v1/nodes").status_code != 200:
            assert time.monotonic() < deadline, "the archive's tokens do not work"
            time.sleep(0.2)
        return new

    def read(self, token: str) -> dict[str, Any]:
        """Return each rule as the server parses it, without empty parts, or None if it can't."""
        found = {}
        for number, rules in enumerate(every_rule()):
            answer = self.ask(token, "GET", f"/v1/acl/policy/rule-{number}")
            read = answer.json()["RulesJSON"] if answer.status_code == 200 else None
            found[rules] = read and {name: part for name, part in read.items() if part is not None and name != "Raw"}
        return found

    def allowed(self) -> list[list[str] | None]:
        """Return for each set the permitted questions, or None if the server can't parse a policy."""
        return [self._allowed(secret(number)) for number in range(len(SETS))]

    def _allowed(self, token: str) -> list[str] | None:
        answers = [(one, self.ask(token, one.method, one.path, one.body)) for one in questions()]
        if any(_unreadable(answer) for _, answer in answers):
            assert all(_unreadable(answer) or answer.status_code == 403 for _, answer in answers)
            return None
        return [one.name for one, answer in answers if answer.status_code != 403 and (not one.listed or answer.json())]


def _unreadable(answer: requests.Response) -> bool:
    return 'failed to parse "rule-' in answer.text[:1000]


def _short(words: str) -> str:
    """Return the error without the rules, which some errors repeat."""
    wrong = words.partition("failed to parse rules: ")[2]
    return wrong.split("\n")[0].partition(": &acl")[0][:100]


def test_a_real_server_still_gives_the_recorded_answers(tmp_path: Path) -> None:
    recorded_release()  # skips without one
    with servers(tmp_path, 1) as (server,):
        interview = Interview(server)
        token = bootstrap(server.address)
        written = interview.written(token)
        token = interview.restored(token)
        read = interview.read(token)
        found = {
            "rules": [{"rules": rules, "said": written[rules], "read": read[rules]} for rules in every_rule()],
            "sets": [
                {"policies": policies, "allowed": allowed}
                for policies, allowed in zip(SETS, interview.allowed(), strict=True)
            ],
        }
    if os.environ.get("SNAPKIT_VERDICTS") == "record":
        ORACLE.write_text(f"{json.dumps(found, indent=1, ensure_ascii=False)}\n", encoding="utf-8")
    assert found == json.loads(ORACLE.read_text(encoding="utf-8"))
