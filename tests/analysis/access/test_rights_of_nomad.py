"""Compares what policies allow with Nomad 2.0.5.

Each line of `policies.jsonl.gz` has the rules of one to three random policies, and all operations that the code of
Nomad allowed a token with them. The names and paths that were tried are those that occur in the answers.
"""

from __future__ import annotations

import gzip
import json
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from snapkit._internal.model.policy_parser import parse_rules
from snapkit.analysis.access.acl import Acl
from snapkit.analysis.access.who import rights
from tests.analysis.access.acl_records import Open, cluster, policy, token

with gzip.open(Path(__file__).parent / "policies.jsonl.gz") as file:
    SETS: list[dict[str, Any]] = [json.loads(line) for line in file]
#: The operations that were tried, by scope.
TRIED: dict[str, set[tuple[str, ...]]] = defaultdict(set)
for each in SETS:
    for scope, *operation in map(str.split, each["allowed"]):
        TRIED[scope].add(tuple(operation))


def allowed(scope: str, rules: dict[str, Any]) -> set[tuple[str, ...]]:
    return {tuple(words) for kind, *words in map(str.split, rules["allowed"]) if kind == scope}


@pytest.mark.parametrize(("scope", "allows"), [("variable", Acl.allow_variable), ("operator", Acl.allow_operator)])
def test_variables_and_servers_are_as_open_as_in_nomad(scope: str, allows: Any) -> None:
    assert len(TRIED[scope]) >= 5
    for each in SETS:
        acl = Acl(map(parse_rules, each["policies"]))
        assert {operation for operation in TRIED[scope] if allows(acl, *operation)} == allowed(scope, each), each


def test_rights_are_those_that_nomad_grants(open_: Open) -> None:
    names = {scope: sorted({name for name, *_ in TRIED[scope]}) for scope in ("namespace", "node_pool", "host_volume")}
    node = {"HostVolumes": {name: {"Name": name} for name in names["host_volume"]}}
    for each in SETS:
        policies = [policy(f"p{number}", rules) for number, rules in enumerate(each["policies"])]
        holder = token("t", *(rules["Name"] for rules in policies))
        tables = {"namespaces": names["namespace"], "node_pools": names["node_pool"]}
        rows: Any = {table: [{"Name": name} for name in found] for table, found in tables.items()}
        with cluster(open_, policies=policies, acl_tokens=[holder], nodes=[node], **rows) as snap:
            found = rights(snap, "token", holder["AccessorID"])
        for scope, known in names.items():
            ours = set(zip(found["Scope"], found["Name"], found["Capability"], strict=True))
            assert {row[1:] for row in ours if row[0] == scope and row[1] in known} == allowed(scope, each), each
        operator = found[found["Scope"] == "operator"]["Capability"]
        assert {(name,) for name in operator} & TRIED["operator"] == allowed("operator", each)
