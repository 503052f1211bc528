"""A series of writes, and their recorded effects on a real server."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

import requests

import snapkit
from snapkit._internal.schema.codec import decompress_payload, pack, unpack
from snapkit._internal.schema.types import BY_TABLE
from tests.conftest import ORACLES, path_of
from tests.emulator.response_comparison import meaning
from tests.support.damage import FRIDAY, Record, stream, valid_archive

ORACLE = ORACLES / "writes.json"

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


@cache
def recorded() -> Any:
    return json.loads(ORACLE.read_text(encoding="utf-8"))
