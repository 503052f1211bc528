"""Writes to the embedded server have the same effects as writes to a real one.

Run with `SNAPKIT_VERDICTS=record` to record the results of the server that NOMAD_BIN names (2.0.5: others differ). Both
servers start with Friday's state and a paused scheduler, because the embedded server has none.
"""

from __future__ import annotations

import base64
import json
import os
import re
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
import requests

import snapkit
from snapkit._internal.schema.codec import decompress_payload, pack, unpack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.emulator.api import ApiError
from snapkit.emulator.server import serve
from snapkit.restore.objects.api_objects import api_objects
from tests.conftest import DATA, ORACLES, path_of
from tests.emulator.response_comparison import differences_from_recording, meaning
from tests.support.agents import RECORDED_RELEASE, bootstrap, early_in_a_minute, recorded_release, release, servers
from tests.support.damage import FRIDAY, Record, stream, valid_archive
from tests.support.tokens import token_of

ORACLE = ORACLES / "writes.json"
TIMEOUT = 30.0  # until a restored server must know its tokens

#: Tables that these writes change. A live server changes other tables by itself.
TABLES = (
    "jobs", "job_versions", "job_summaries", "job_submissions", "evals", "scaling_policies", "scaling_events",
    "periodic_launches",
    "variables", "variables_quotas", "namespaces", "node_pools", "acl_policies", "acl_roles", "acl_auth_methods",
    "acl_binding_rules", "acl_tokens", "scheduler_config", "indexes",
)  # fmt: skip
#: Rows of the Index table that a live server changes by itself.
OWN_ROWS = {"nodes", "allocs", "service_registrations", "root_keys", "deployment"}
INDEXES = {"CreateIndex", "ModifyIndex", "JobModifyIndex", "JobCreateIndex", "EvalCreateIndex", "Index", "Value"}
TIMES = {"CreateTime", "ModifyTime", "SubmitTime", "ExpirationTime", "Launch", "TaggedTime", "Time"}
UUID = re.compile(r"(?<=/dispatch-)\d{10}-[0-9a-f]{8}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True)
class Step:
    """A request.

    Attributes:
        who: `root` (a management token), `nobody` (no token), or the name of a token in the archive.
    """

    method: str
    path: str
    body: Any = None
    who: str = "root"

    @property
    def name(self) -> str:
        return f"{self.method} {self.path} by {self.who}"


@cache
def thursday(table: str, *key: str) -> Any:
    with snapkit.open(path_of("v2.0.5/thursday")) as snap:
        return snap._stored(table, *key)


def changed(job: Any, **values: Any) -> Any:
    again = json.loads(json.dumps(job))
    again["TaskGroups"][0]["Count"] = values.pop("count", again["TaskGroups"][0]["Count"])
    return again | values


PAYMENTS = thursday("jobs", "payments", "payments")
WEB = thursday("jobs", "shop", "web")
REPORT = thursday("jobs", "batch", "nightly-report")
ENCODE = thursday("jobs", "batch", "encode")
EXPORTER = thursday("jobs", "default", "node-exporter")
SOURCE = {name: thursday("job_submissions", "payments", "payments", "1")[name] for name in ("Source", "Format")}
SMALL = {"ID": "small", "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "raw_exec"}]}]}
SMALL_BATCH = {
    "ID": "small/batch", "Type": "batch", "Priority": 70, "Meta": {"a": "b"},
    "TaskGroups": [{
        "Name": "g", "Count": 2, "Scaling": {"Max": 5, "Enabled": False},
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Services": [{"Name": "s", "Provider": "nomad", "PortLabel": "http"}],
        "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Resources": {"CPU": 50}}],
    }],
}  # fmt: skip
SERVICES = {
    "ID": "services", "Datacenters": ["dc1"],
    "TaskGroups": [
        {"Name": "a", "Networks": [{"DynamicPorts": [{"Label": "http"}]}], "Services": [
            {"Name": "n", "Provider": "nomad", "PortLabel": "http",
             "Checks": [{"Type": "tcp", "Interval": 10**10, "Timeout": 10**9}]},
        ], "Tasks": [{"Name": "t", "Driver": "raw_exec"}]},
        {"Name": "b", "Services": [{}], "Count": 0, "Tasks": [
            {"Name": "t", "Driver": "raw_exec", "Services": [{"Name": "c"}], "Templates": [
                {"EmbeddedTmpl": "x", "DestPath": "local/x"}]}]},
    ],
}  # fmt: skip
JWT = {
    "Name": "jwt", "Type": "JWT", "MaxTokenTTL": "1h0m0s", "TokenLocality": "local",
    "Config": {"JWKSURL": "https://idp.example.invalid/keys", "BoundAudiences": ["nomad"],
               "ClaimMappings": {"team": "team"}},
}  # fmt: skip
BACK, GONE = "b4bb83a0-0000-4000-8000-000000000001", "b4bb83a0-0000-4000-8000-000000000002"
NODE = "4e5dbdec-e743-3537-2339-6d675833c741"
RULES = 'namespace "shop" { policy = "read" }'

STEPS: Mapping[str, list[Step]] = {
    "jobs": [
        Step("POST", "/v1/job/payments/plan?namespace=payments", {"Job": PAYMENTS, "Diff": True}),
        Step("PUT", "/v1/jobs?namespace=payments", {"Job": changed(PAYMENTS, Version=0), "Submission": SOURCE}),
        Step("PUT", "/v1/jobs?namespace=payments", {"Job": PAYMENTS}),
        Step("POST", "/v1/job/payments/plan?namespace=payments", {"Job": changed(PAYMENTS, count=7), "Diff": True}),
        Step("PUT", "/v1/job/payments?namespace=payments", {"Job": changed(PAYMENTS, count=7)}),
        Step("PUT", "/v1/jobs?namespace=payments",
             {"Job": changed(PAYMENTS, count=8), "EnforceIndex": True, "JobModifyIndex": 3}),
        Step("PUT", "/v1/jobs", {"Job": changed(PAYMENTS, ID="new", Name="new", Namespace="shop", Version=0),
                                 "EnforceIndex": True, "JobModifyIndex": 0}),
        Step("PUT", "/v1/jobs", {"Job": SMALL}),
        Step("PUT", "/v1/jobs", {"Job": SMALL_BATCH}),
        Step("PUT", "/v1/jobs", {"Job": SERVICES}),
        Step("PUT", "/v1/jobs?namespace=shop", {"Job": WEB}),
        Step("PUT", "/v1/jobs?namespace=batch", {"Job": changed(REPORT, Priority=60)}),
        Step("PUT", "/v1/jobs?namespace=batch", {"Job": changed(REPORT, ID="again", Name="again")}),
        Step("PUT", "/v1/jobs?namespace=batch", {"Job": changed(ENCODE, Priority=60)}),
        Step("PUT", "/v1/jobs", {"Job": EXPORTER}),
    ],
    "refused jobs": [
        Step("PUT", "/v1/jobs", {}),
        Step("PUT", "/v1/jobs", {"Job": {"Name": "x"}}),
        Step("PUT", "/v1/job/other", {"Job": SMALL}),
        Step("PUT", "/v1/jobs?namespace=nowhere", {"Job": SMALL}),
        Step("PUT", "/v1/jobs", {"Job": SMALL | {"NodePool": "nowhere"}}),
        Step("PUT", "/v1/jobs", {"Job": SMALL | {"Type": "batch"}}),
        Step("PUT", "/v1/jobs", {"Job": SMALL}, who="nobody"),
        Step("POST", "/v1/job/small/plan", {"Job": SMALL}, who="nobody"),
        Step("DELETE", "/v1/job/small", who="nobody"),
        Step("DELETE", "/v1/job/not-there"),
    ],
    "stops": [
        Step("DELETE", "/v1/job/payments?namespace=payments"),
        Step("DELETE", "/v1/job/small%2Fbatch"),
        Step("DELETE", "/v1/job/again?namespace=batch&purge=true"),
        Step("DELETE", "/v1/job/new?namespace=shop&purge=true"),
    ],
    "variables": [
        Step("PUT", "/v1/var/psp/credentials?namespace=payments&cas=0", {"Items": {"a": "<b>"}}),
        Step("PUT", "/v1/var/psp/credentials?namespace=payments&cas=0", {"Items": {"a": "c"}}),
        Step("PUT", "/v1/var/psp/credentials?namespace=payments", {"Items": {"a": "longer", "é": "ü"}}),
        Step("PUT", "/v1/var/not/there?cas=7", {"Items": {"a": "c"}}),
        Step("PUT", "/v1/var/here", {"Items": {"a": "c"}}),
        Step("PUT", "/v1/var/there", {"Items": {}}),
        Step("PUT", "/v1/var/a.b", {"Items": {"a": "c"}}),
        Step("PUT", "/v1/var/nomad", {"Items": {"a": "c"}}),
        Step("PUT", "/v1/var/nomad/other", {"Items": {"a": "c"}}),
        Step("PUT", "/v1/var/big", {"Items": {"a": "c" * 70_000}}),
        Step("PUT", "/v1/var/here", {"Items": {"a": "c"}}, who="nobody"),
        Step("DELETE", "/v1/var/here", who="nobody"),
        Step("DELETE", "/v1/var/here?cas=3"),
        Step("DELETE", "/v1/var/not/there"),
        Step("DELETE", "/v1/var/nomad/jobs/web?namespace=shop"),
    ],
    "access": [
        Step("PUT", "/v1/namespace/new", {"Name": "new", "Description": "n", "Meta": {"b": "2", "a": "1"},
                                          "Capabilities": {"EnabledTaskDrivers": ["docker"]}}),
        Step("PUT", "/v1/namespace/new", {"Name": "new", "Description": "m"}),
        Step("PUT", "/v1/namespace/new", {"Name": "other"}),
        Step("PUT", "/v1/namespace/new", {"Name": "new"}, who="nobody"),
        Step("PUT", "/v1/node/pool/new", {"Name": "new", "Description": "n", "Meta": {"b": "2", "a": "1"}}),
        Step("PUT", "/v1/node/pools", {"Name": "default"}),
        Step("PUT", "/v1/node/pools", {"Name": "new"}, who="nobody"),
        Step("PUT", "/v1/acl/policy/new", {"Name": "new", "Description": "n", "Rules": RULES}),
        Step("PUT", "/v1/acl/policy/anonymous", {"Name": "anonymous", "Rules": RULES}),
        Step("PUT", "/v1/acl/policy/new", {"Name": "new", "Rules": RULES}, who="nobody"),
        Step("PUT", "/v1/acl/role", {"Name": "new", "Policies": [{"Name": "new"}, {"Name": "new"}]}),
        Step("PUT", "/v1/acl/role", {"Name": "new", "Policies": [{"Name": "new"}]}),
        Step("PUT", "/v1/acl/role", {"Name": "newer", "Policies": [{"Name": "nowhere"}]}),
        Step("PUT", "/v1/acl/role", {"Name": "newer"}),
        Step("PUT", "/v1/acl/role", {"ID": "78c65ed0-c07b-4849-866c-5ec8f3ff43e4", "Name": "on-call",
                                     "Policies": [{"Name": "new"}]}),
        Step("PUT", "/v1/acl/role", {"ID": "00000000-c07b-4849-866c-5ec8f3ff43e4", "Name": "x",
                                     "Policies": [{"Name": "new"}]}),
        Step("PUT", "/v1/acl/auth-method", JWT),
        Step("PUT", "/v1/acl/auth-method/jwt", {"Name": "jwt", "MaxTokenTTL": "2h0m0s"}),
        Step("PUT", "/v1/acl/auth-method", JWT, who="nobody"),
        Step("PUT", "/v1/acl/binding-rule", {"AuthMethod": "jwt", "BindType": "role", "BindName": "new",
                                             "Selector": 'value.team == "a"'}),
        Step("PUT", "/v1/acl/binding-rule", {"AuthMethod": "nowhere", "BindType": "role", "BindName": "new"}),
        Step("PUT", "/v1/acl/binding-rule", {"AuthMethod": "jwt", "BindType": "other"}),
        Step("PUT", "/v1/acl/token", {"Name": "new", "Type": "client", "Policies": ["new"],
                                      "Roles": [{"Name": "on-call"}], "ExpirationTTL": "8h0m0s"}),
        Step("PUT", "/v1/acl/token", {"Name": "back", "Type": "client", "Policies": ["new"], "AccessorID": BACK,
                                      "SecretID": BACK}),
        Step("PUT", "/v1/acl/token", {"Name": "back", "Type": "management", "AccessorID": GONE, "SecretID": BACK}),
        Step("PUT", f"/v1/acl/token/{GONE}", {"Name": "back", "Type": "client", "AccessorID": GONE}),
        Step("PUT", f"/v1/acl/token/{GONE}", {"Name": "back", "Type": "client", "AccessorID": BACK}),
        Step("PUT", "/v1/acl/token", {"Name": "new", "Type": "client"}),
        Step("PUT", "/v1/acl/token", {"Name": "new", "Type": "management", "Global": True}),
        Step("PUT", "/v1/acl/token", {"Name": "new", "Type": "client", "Roles": [{"Name": "nowhere"}]}),
        Step("PUT", "/v1/acl/token", {"Name": "new", "Type": "client", "Policies": ["new"]}, who="nobody"),
    ],
    "operations": [
        Step("PUT", "/v1/job/web/evaluate?namespace=shop"),
        Step("PUT", "/v1/job/nightly-report/evaluate?namespace=batch"),
        Step("PUT", "/v1/job/encode/evaluate?namespace=batch"),
        Step("PUT", "/v1/job/nosuch/evaluate"),
        Step("PUT", "/v1/job/web/evaluate?namespace=shop", who="nobody"),
        Step("PUT", "/v1/job/web/evaluate?namespace=shop", {"JobID": "other"}),
        Step("PUT", "/v1/job/web/revert?namespace=shop", {"JobID": "web", "JobVersion": 1}),
        Step("PUT", "/v1/job/web/revert?namespace=shop", {"JobVersion": 1}),
        Step("PUT", "/v1/job/web/revert?namespace=shop", {"JobID": "web", "JobVersion": 99}),
        Step("PUT", "/v1/job/web/revert?namespace=shop", {"JobID": "web", "JobVersion": 0, "EnforcePriorVersion": 2}),
        Step("PUT", "/v1/job/web/revert?namespace=shop", {"JobID": "other", "JobVersion": 1}),
        Step("PUT", "/v1/job/nosuch/revert", {"JobID": "nosuch", "JobVersion": 1}),
        Step("PUT", "/v1/job/web/revert?namespace=shop", {"JobID": "web", "JobVersion": 1}, who="nobody"),
        Step("PUT", "/v1/job/web/versions/golden/tag?namespace=shop", {"Version": 2, "Description": "d"}),
        Step("PUT", "/v1/job/web/versions/golden/tag?namespace=shop", {"Version": 1}),
        Step("PUT", "/v1/job/web/versions/silver/tag?namespace=shop", {"Version": 99}),
        Step("DELETE", "/v1/job/web/versions/nosuch/tag?namespace=shop"),
        Step("DELETE", "/v1/job/web/versions/golden/tag?namespace=shop", who="nobody"),
        Step("DELETE", "/v1/job/web/versions/golden/tag?namespace=shop"),
        Step("PUT", "/v1/job/encode/dispatch?namespace=batch", {"Payload": "bGF0ZSBzaG93", "Meta": {"title": "1"}}),
        Step("PUT", "/v1/job/encode/dispatch?namespace=batch", {"Payload": "bGF0ZSBzaG93", "Meta": {"x": "1"}}),
        Step("PUT", "/v1/job/encode/dispatch?namespace=batch", {"Payload": "bGF0ZSBzaG93"}),
        Step("PUT", "/v1/job/encode/dispatch?namespace=batch", {"Meta": {"title": "1"}}),
        Step("PUT", "/v1/job/encode/dispatch?namespace=batch", {"JobID": "x"}),
        Step("PUT", "/v1/job/web/dispatch?namespace=shop", {"Payload": "bGF0ZSBzaG93"}),
        Step("PUT", "/v1/job/nosuch/dispatch?namespace=shop", {"Payload": "bGF0ZSBzaG93"}),
        Step("PUT", "/v1/job/encode/dispatch?namespace=batch", {"Payload": "bGF0ZSBzaG93"}, who="nobody"),
        Step("PUT", "/v1/job/train/scale?namespace=batch",
             {"Count": 3, "Target": {"Group": "train"}, "Message": "more", "Meta": {"a": 1}}),
        Step("PUT", "/v1/job/train/scale?namespace=batch",
             {"Target": {"Group": "train"}, "Message": "no", "Error": True}),
        Step("PUT", "/v1/job/train/scale?namespace=batch", {"Count": -1, "Target": {"Group": "train"}}),
        Step("PUT", "/v1/job/train/scale?namespace=batch", {"Count": 1, "Target": {"Group": "x"}}),
        Step("PUT", "/v1/job/train/scale?namespace=batch", {"Count": 1}),
        Step("PUT", "/v1/job/train/scale?namespace=batch", {"Count": 1, "Target": {"Job": "x"}}),
        Step("PUT", "/v1/job/train/scale?namespace=batch", {"Count": 1, "Target": {"Group": "train"}}, who="nobody"),
        Step("PUT", "/v1/job/web/scale?namespace=shop", {"Count": 3, "Target": {"Group": "front"}}),
        Step("PUT", "/v1/job/web/scale?namespace=shop", {"Count": 99, "Target": {"Group": "front"}}),
        Step("PUT", "/v1/job/node-exporter/scale", {"Count": 2, "Target": {"Group": "exporter"}}),
        Step("PUT", "/v1/job/nosuch/scale", {"Count": 1, "Target": {"Group": "x"}}),
        Step("PUT", "/v1/validate/job", {"Job": SMALL}),
        Step("PUT", "/v1/validate/job", {"Job": {"ID": "x y"}}),
        Step("PUT", f"/v1/node/{GONE}/eligibility", {"NodeID": GONE, "Eligibility": "ineligible"}),
        Step("PUT", f"/v1/node/{NODE}/eligibility", {"NodeID": NODE, "Eligibility": "other"}),
        Step("PUT", f"/v1/node/{NODE}/eligibility", {"NodeID": NODE, "Eligibility": "ineligible"}),
        Step("PUT", f"/v1/node/{NODE}/eligibility", {"NodeID": NODE, "Eligibility": "eligible"}, who="nobody"),
    ],
    "deletes": [
        Step("DELETE", "/v1/acl/binding-rule/7aeeec1d-d5ad-1ed9-eade-14393bcba868", who="nobody"),
        Step("DELETE", "/v1/acl/binding-rule/7aeeec1d-d5ad-1ed9-eade-14393bcba868"),
        Step("DELETE", "/v1/acl/binding-rule/nosuch"),
        Step("DELETE", "/v1/acl/auth-method/ci"),
        Step("DELETE", "/v1/acl/auth-method/nosuch"),
        Step("DELETE", "/v1/acl/role/78c65ed0-c07b-4849-866c-5ec8f3ff43e4"),
        Step("DELETE", "/v1/acl/role/nosuch"),
        Step("DELETE", "/v1/acl/token/1ee34c74-5914-e20a-c0ee-3efb0952fa5d"),
        Step("DELETE", "/v1/acl/token/nosuch"),
        Step("DELETE", f"/v1/acl/token/{GONE}"),
        Step("DELETE", "/v1/acl/policy/ops-read"),
        Step("DELETE", "/v1/acl/policy/nosuch"),
        Step("DELETE", "/v1/namespace/new"),
        Step("DELETE", "/v1/namespace/default"),
        Step("DELETE", "/v1/namespace/nosuch"),
        Step("DELETE", "/v1/namespace/shop"),
        Step("DELETE", "/v1/namespace/payments"),
        Step("DELETE", "/v1/namespace/batch", who="nobody"),
        Step("DELETE", "/v1/node/pool/new"),
        Step("DELETE", "/v1/node/pool/gpu"),
        Step("DELETE", "/v1/node/pool/default"),
        Step("DELETE", "/v1/node/pool/nosuch"),
    ],
}  # fmt: skip


@cache
def before() -> bytes:
    """Return Friday's archive with a paused scheduler."""

    def pause(found: list[Record]) -> list[Record]:
        config = BY_TABLE["scheduler_config"].byte
        return [(b, pack(unpack(p) | {b"PauseEvalBroker": True}) if b == config else p) for b, p in found]

    return stream(pause)(valid_archive(FRIDAY))


# -- values that differ each time


def steady(value: Any, base: int) -> Any:
    """Replace times and new IDs. New indexes become numbers in their order within the record."""
    found = sorted({number for number in _indexes(value) if number > base})
    return _steady(value, {number: f"new {i + 1}" for i, number in enumerate(found)})


def _indexes(value: Any) -> Iterator[int]:
    if isinstance(value, dict):
        for name, item in value.items():
            if name in INDEXES and isinstance(item, int):
                yield item
            else:
                yield from _indexes(item)
    elif isinstance(value, list):
        for item in value:
            yield from _indexes(item)


def _steady(value: Any, names: Mapping[int, str], field: str = "", by_id: bool = False) -> Any:
    if isinstance(value, dict):
        return {name: _steady(item, names, name, "BindType" in value) for name, item in sorted(value.items())}
    if isinstance(value, list):
        return [_steady(item, names) for item in value]
    if field in INDEXES:
        return names.get(value, value)
    if field in TIMES and value:
        return "some time"
    if field == "Hash" and by_id:
        return "of the id too"
    if field == "KeyID":
        return "some key"  # A new leader may still create its own key.
    if field == "Payload" and value:
        payload = base64.b64decode(value)  # A payload rule has the same field name.
        return (decompress_payload(payload) or payload).hex()
    if field == "Data":
        return len(value)
    if isinstance(value, str) and field != "NomadTokenID":
        return UUID.sub("some id", value)
    return value


# -- requests


def outcome(address: str, root: str, base: int) -> Iterator[tuple[str, Any]]:
    """Yield the answers to each chapter of steps, with the records that the chapter changed."""
    session = requests.Session()
    first = last = records(archive_of(session, address, root))
    for chapter, steps in STEPS.items():
        answers = {}
        for number, step in enumerate(steps):
            headers = {} if step.who == "nobody" else {"X-Nomad-Token": root}
            url = address + step.path
            answer = session.request(step.method, url, json=step.body, headers=headers, timeout=60)
            answers[f"{number}: {step.name}"] = [answer.status_code, comparable(answer, base)]
        now = records(archive_of(session, address, root))
        differ = [
            {"table": table, "key": "/".join(map(str, key)) if (table, key) in first else steady_key(key), "is": record}
            for table, key in {*last, *now}
            if last.get((table, key)) != now.get((table, key)) and not (table == "indexes" and key[0] in OWN_ROWS)
            for record in [steady(now.get((table, key)), base)]
        ]
        yield chapter, {"answers": answers, "records": sorted(differ, key=json.dumps)}
        last = now


def steady_key(key: tuple[Any, ...]) -> str:
    return UUID.sub("some id", "/".join(map(str, key)))


def comparable(answer: requests.Response, base: int) -> Any:
    try:
        return steady(meaning(answer.json()), base)
    except ValueError:
        return re.sub(r"\b\d+\b", lambda n: "new" if int(n[0]) > base else n[0], UUID.sub("some id", answer.text))


def archive_of(session: requests.Session, address: str, root: str) -> bytes:
    answer = session.get(f"{address}/v1/operator/snapshot", headers={"X-Nomad-Token": root}, timeout=60)
    assert answer.status_code == 200, answer.text
    return answer.content


def records(archive: bytes) -> dict[tuple[str, tuple[Any, ...]], Any]:
    with snapkit.open(archive) as snap:
        return {(t, key): snap._stored(t, *key) for t in TABLES for key in snap.records(t)}


#: What releases after the recorded one do differently, with the reason.
DIFFERENT_IN_LATER_RELEASES = {
    ".stops.records[3].is.Type: 'batch' is 'service'": "the evaluation of a stop has the type of its job",
}


@pytest.mark.nomad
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


# -- compared with the embedded server


@pytest.fixture(scope="module")
def ours() -> dict[str, Any]:
    with serve(before(), allow_anonymous=True) as cluster:
        return dict(outcome(cluster.address, token_of(FRIDAY), cluster._raft_index))


@cache
def recorded() -> Any:
    return json.loads(ORACLE.read_text(encoding="utf-8"))


#: Fields that a served snapshot omits, because it gives no warnings and schedules nothing.
UNSAID = ("Warnings", "Annotations", "Updates", "FailedTGAllocs")


def without_scheduler(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: without_scheduler(item) for name, item in value.items() if name not in UNSAID}
    return [without_scheduler(item) for item in value] if isinstance(value, list) else value


def test_the_recorded_steps_are_those_of_this_file() -> None:
    asked = {chapter: [f"{i}: {step.name}" for i, step in enumerate(steps)] for chapter, steps in STEPS.items()}
    assert {chapter: sorted(found["answers"]) for chapter, found in recorded().items()} == {
        chapter: sorted(names) for chapter, names in asked.items()
    }
    statuses = {answer[0] for found in recorded().values() for answer in found["answers"].values()}
    assert statuses == {200, 204, 400, 403, 404, 409, 500}


@pytest.mark.parametrize(
    ("chapter", "name"), [(c, f"{i}: {step.name}") for c, steps in STEPS.items() for i, step in enumerate(steps)]
)
def test_each_write_gets_the_answer_of_a_real_server(ours: dict[str, Any], chapter: str, name: str) -> None:
    text, wanted = ours[chapter]["answers"][name], recorded()[chapter]["answers"][name]
    assert without_scheduler(text) == without_scheduler(wanted)


def as_pending(record: Any) -> Any:
    """Return an evaluation as it was before scheduling. The recorded server had a paused scheduler."""
    if record["table"] != "evals" or record["is"]["Status"] != "complete" or not record["is"]["FailedTGAllocs"]:
        return record
    fields = {name: value for name, value in record["is"].items() if name != "FailedTGAllocs"}
    return record | {"is": fields | {"Status": "pending"}}


@pytest.mark.parametrize("chapter", STEPS)
def test_each_chapter_changes_the_same_records_as_on_a_real_server(ours: dict[str, Any], chapter: str) -> None:
    records = [as_pending(record) for record in ours[chapter]["records"]]
    # A purge completes the job's pending evaluations. Here they are already complete.
    expected = [
        record
        for record in recorded()[chapter]["records"]
        if not (record["table"] == "evals" and record["is"].get("StatusDescription", "").endswith(" deleted"))
    ]
    in_order = partial(sorted, key=partial(json.dumps, sort_keys=True))
    assert in_order(records) == in_order(expected)


def test_evaluations_are_complete_at_once_with_a_reason(ours: dict[str, Any]) -> None:
    """Otherwise `nomad job run`, `stop`, `revert` and `eval` would wait forever, and `plan` would promise success."""
    written = [record["is"] for chapter in ours.values() for record in chapter["records"] if record["table"] == "evals"]
    reason = "snapkit simulates this cluster from a snapshot, so no task will run"
    assert written
    for evaluation in written:
        assert evaluation["Status"] == "complete"
        assert evaluation["FailedTGAllocs"]
        assert all(reason in group["ConstraintFiltered"] for group in evaluation["FailedTGAllocs"].values())
    registered = ours["jobs"]["answers"]["7: PUT /v1/jobs by root"][1]
    assert registered["Warnings"] == f"1 warning:\n\n* {reason}"
    planned = ours["jobs"]["answers"]["0: POST /v1/job/payments/plan?namespace=payments by root"][1]
    assert {name: [*group["ConstraintFiltered"]] for name, group in planned["FailedTGAllocs"].items()} == {
        "api": [reason],
        "ledger": [reason],
    }


def test_the_written_state_is_a_valid_archive(tmp_path: Path) -> None:
    """It passes `verify`, and can be restored."""
    with serve(before()) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        root = {"X-Nomad-Token": cluster.token}
        job = {"Job": PAYMENTS}
        url = f"{cluster.address}/v1/jobs?namespace=payments"
        assert requests.put(url, json=job, headers=root, timeout=10).status_code == 200
        url = f"{cluster.address}/v1/var/a/b?namespace=payments&cas=0"
        assert requests.put(url, json={"Items": {"a": "b"}}, headers=root, timeout=10).status_code == 200
        client.save(tmp_path / "after.snap")
        assert not [f for f in snapkit.verify(tmp_path / "after.snap").finding_list if f.severity == "error"]
        with snapkit.open(tmp_path / "after.snap") as snap:
            assert snap.unlock().loc[("payments", "a/b"), "Items"] == {"a": "b"}
            assert snap.meta.index == int(snap.indexes["Value"].max()) == cluster._raft_index
        client.restore(tmp_path / "after.snap")


def test_a_tag_is_for_version_0_unless_the_request_names_another_one_or_the_latest() -> None:
    with serve(before()) as cluster:
        url, root = f"{cluster.address}/v1/job/web/versions", {"X-Nomad-Token": cluster.token}
        ask = partial(requests.request, headers=root, params={"namespace": "shop"}, timeout=10)
        assert ask("PUT", f"{url}/first/tag", json={"Description": "d"}).ok
        assert ask("PUT", f"{url}/last/tag", json={"Version": 0, "Latest": True}).ok
        assert ask("PUT", f"{url}/last/tag", json={"Version": 1, "Latest": True}).status_code == 500
        assert ask("PUT", f"{url}/none/tag").text == "Request body is empty"
        tags = {v["Version"]: v["VersionTag"]["Name"] for v in ask("GET", url).json()["Versions"] if v["VersionTag"]}
        assert tags == {0: "first", 3: "last"}


def test_the_variables_of_a_job_file_keep_special_characters() -> None:
    flags = {"greeting": "good day, 100% + 1\n"}
    job, submission = PAYMENTS | {"Priority": 51}, SOURCE | {"VariableFlags": flags}
    with serve(before()) as cluster:
        ask = partial(requests.request, headers={"X-Nomad-Token": cluster.token}, timeout=10)
        assert ask("PUT", f"{cluster.address}/v1/jobs", json={"Job": job, "Submission": submission}).ok
        url = f"{cluster.address}/v1/job/payments"
        version = ask("GET", f"{url}?namespace=payments").json()["Version"]
        stored = ask("GET", f"{url}/submission?namespace=payments&version={version}").json()
        assert stored["VariableFlags"] == flags
        with snapkit.Client(cluster.address, token=cluster.token).snapshot() as after:
            record = after._stored("job_submissions", "payments", "payments", version)
            assert record["VariableFlags"] == {"greeting": "good+day%2C+100%25+%2B+1%0A"}  # like Go's url.QueryEscape
            (recovered,) = api_objects(after, [("jobs", "payments", "payments")])
    assert recovered.submission is not None
    assert recovered.submission["VariableFlags"] == flags


def test_a_search_for_scaling_policies_alone_needs_the_right_to_read_jobs() -> None:
    with serve(before()) as cluster:
        url, root = f"{cluster.address}/v1", {"X-Nomad-Token": cluster.token}
        ask = partial(requests.request, params={"namespace": "shop"}, timeout=10)
        rules = 'namespace "shop" { capabilities = ["list-scaling-policies"] }'
        assert ask("PUT", f"{url}/acl/policy/scaler", json={"Name": "scaler", "Rules": rules}, headers=root).ok
        token = ask("PUT", f"{url}/acl/token", json={"Type": "client", "Policies": ["scaler"]}, headers=root).json()
        scaler = {"X-Nomad-Token": token["SecretID"]}
        found = ask("PUT", f"{url}/search", json={"Context": "all", "Prefix": ""}, headers=scaler).json()["Matches"]
        assert found["scaling_policy"]
        refused = ask("PUT", f"{url}/search", json={"Context": "scaling_policy", "Prefix": ""}, headers=scaler)
        assert (refused.status_code, refused.text) == (403, "Permission denied")


@pytest.mark.parametrize(
    ("rules", "query", "context", "found"),
    [
        ('namespace "shop" { capabilities = ["read-job"] }', "shop", "jobs", ["web"]),
        ('namespace "shop" { capabilities = ["list-jobs"] }', "shop", "jobs", None),
        ('namespace "shop" { capabilities = ["list-jobs"] }', "*", "namespaces", ["shop"]),
        ('namespace "shop" { variables { path "x" { capabilities = ["list"] } } }', "*", "vars", ["nomad/jobs/web"]),
        ('node_pool "*" { policy = "deny" }', "shop", "node_pools", None),
        # A real server also returns the jobs of the other namespaces here.
        ('namespace "*" { policy = "read" } namespace "batch" { policy = "deny" }', "*", "jobs",
         ["node-exporter", "web"]),
    ],
)  # fmt: skip
def test_a_search_needs_the_same_rights_as_on_a_real_server(
    rules: str, query: str, context: str, found: list[str] | None
) -> None:
    """None: it is refused."""
    with serve(before()) as cluster:
        url, root = f"{cluster.address}/v1", {"X-Nomad-Token": cluster.token}
        assert requests.put(f"{url}/acl/policy/p", json={"Name": "p", "Rules": rules}, headers=root, timeout=10).ok
        sent = {"Type": "client", "Policies": ["p"]}
        token = requests.put(f"{url}/acl/token", json=sent, headers=root, timeout=10).json()["SecretID"]
        answer = requests.put(
            f"{url}/search?namespace={query}",
            json={"Context": context, "Prefix": ""},
            headers={"X-Nomad-Token": token},
            timeout=10,
        )
        if found is None:
            assert (answer.status_code, answer.text) == (403, "Permission denied")
        else:
            assert answer.json()["Matches"] == {context: found}


def test_a_purged_child_is_dead_in_the_summary_of_its_parent() -> None:
    with serve(before()) as cluster:
        url, root = f"{cluster.address}/v1/job/encode", {"X-Nomad-Token": cluster.token}
        ask = partial(requests.request, headers=root, timeout=10)

        def children() -> dict[str, int]:
            found: dict[str, int] = ask("GET", f"{url}/summary?namespace=batch").json()["Children"]
            return found

        earlier = children()
        payload = {"Payload": "bGF0ZSBzaG93", "Meta": {"title": "1"}}
        child = ask("PUT", f"{url}/dispatch?namespace=batch", json=payload).json()["DispatchedJobID"]
        assert children() == earlier | {"Pending": earlier["Pending"] + 1}
        path = quote(child, safe="")
        assert ask("DELETE", f"{cluster.address}/v1/job/{path}?namespace=batch&purge=true").ok
        assert children() == earlier | {"Dead": earlier["Dead"] + 1}


@pytest.mark.parametrize("release", ["v1.8.4", "v1.4.14", "v0.12.12"])
def test_states_of_older_releases_can_be_written_to(release: str) -> None:
    """New records have the current format, as on a current server."""
    path = next(path for path in sorted((DATA / release).glob("*.snap")))
    keystore = DATA / release / "keystore"
    with serve(path, keystore=keystore if keystore.is_dir() else None) as cluster:
        root = {"X-Nomad-Token": cluster.token}
        answer = requests.put(f"{cluster.address}/v1/jobs", json={"Job": SMALL}, headers=root, timeout=10)
        assert answer.status_code == 200, answer.text
        client = snapkit.Client(cluster.address, token=cluster.token)
        with client.snapshot() as after, snapkit.open(path) as before:
            found = snapkit.compare(before, after).objects
            added = {"jobs", "job_versions", "job_summaries", "evals"}
            assert set(found["Table"]) == added
            assert set(found["Change"]) == {"added"}
        url = f"{cluster.address}/v1/var/a"
        answer = requests.put(url, json={"Items": {"a": "b"}}, headers=root, timeout=10)
        if not keystore.is_dir():
            assert (answer.status_code, answer.text.startswith("variable error: encrypt")) == (500, True)
            return
        assert answer.status_code == 200, answer.text
        with client.snapshot() as after:
            assert after.unlock(keystore).loc[("default", "a"), "Items"] == {"a": "b"}


WRONG: tuple[Any, ...] = (3, [None], [{}], {"a": 3})


def test_a_malformed_body_is_refused_with_an_explanation() -> None:
    """If it is accepted, the state must stay readable."""
    bodies = {step.path: (step.method, step.body) for steps in STEPS.values() for step in steps if step.body}
    with serve(before()) as cluster:
        root = {"X-Nomad-Token": cluster.token}
        for path, (method, body) in bodies.items():
            job = body.get("Job")
            wrong = [body | {name: value} for name in body for value in WRONG]
            if job and path == "/v1/jobs?namespace=payments":
                wrong += [{"Job": job | {name: value}} for name in job for value in WRONG]
                group, *_ = job["TaskGroups"]
                wrong += [{"Job": job | {"TaskGroups": [group | {name: v}]}} for name in group for v in WRONG]
            for one in wrong:
                answer = cluster_answer(cluster, method, path, one, root)
                assert answer, (path, one)
        with snapkit.Client(cluster.address, token=cluster.token).snapshot() as after:
            for table in after.tables.index:
                list(after.objects(table, reveal=True))


def cluster_answer(cluster: Any, method: str, path: str, body: Any, headers: dict[str, str]) -> bool:
    """Whether the server answers, or refuses as Nomad does. The test calls it without HTTP, because that is faster."""
    path, _, query = path.partition("?")
    pairs = dict(pair.split("=") for pair in query.split("&") if pair)
    try:
        cluster.answer(method, path, pairs, headers["X-Nomad-Token"], json.dumps(body).encode())
    except ApiError as error:
        return 400 <= error.status < 600 and bool(error.text)
    return True
