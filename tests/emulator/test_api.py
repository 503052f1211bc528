"""Lists of the embedded server equal those of the live cluster, recorded just before each snapshot (`api.json`)."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache
from typing import Any

import pytest
import requests

import snapkit
from snapkit.emulator.api import ApiError
from snapkit.emulator.cluster import parse_body
from snapkit.emulator.server import ServedCluster
from tests.conftest import oracle, path_of, with_oracle

#: Endpoints of `api.json`, with the recorded request (older releases have no `meta` or `resources`) and the fields
#: that identify an item.
LISTS: dict[str, tuple[str, tuple[str, ...]]] = {
    "allocations": ("/v1/allocations?namespace=*&resources=true", ("ID",)),
    "auth_methods": ("/v1/acl/auth-methods", ("Name",)),
    "binding_rules": ("/v1/acl/binding-rules", ("ID",)),
    "deployments": ("/v1/deployments?namespace=*", ("ID",)),
    "evaluations": ("/v1/evaluations?namespace=*", ("ID",)),
    "jobs": ("/v1/jobs?namespace=*&meta=true", ("Namespace", "ID")),
    "keys": ("/v1/operator/keyring/keys", ("KeyID",)),
    "namespaces": ("/v1/namespaces", ("Name",)),
    "node_pools": ("/v1/node/pools", ("Name",)),
    "nodes": ("/v1/nodes?resources=true", ("ID",)),
    "policies": ("/v1/acl/policies", ("Name",)),
    "roles": ("/v1/acl/roles", ("ID",)),
    "scaling_policies": ("/v1/scaling/policies?namespace=*", ("ID",)),
    "services": ("/v1/services?namespace=*", ("Namespace",)),
    "tokens": ("/v1/acl/tokens", ("AccessorID",)),
    "variables": ("/v1/vars?namespace=*", ("Namespace", "Path")),
    "volumes_host": ("/v1/volumes?type=host&namespace=*", ("ID",)),
}
#: Fields that may differ, with the reason. Item order is compared only for releases that sort as 2.0.5 does.
EXCEPTIONS = {
    ("allocations", "DesiredTransition"): "a stub of 2.0.5 has all transitions, an older release's those that it knew",
    ("services", "Services"): "Go walks its maps in a random order: compared as a set",
}
#: Lists that are sorted only by ID, and one in the random order of Go's maps.
OTHER_ORDER = {"v0.12.12": ("allocations", "evaluations", "tokens")}
NO_ORDER = ("services",)


@pytest.fixture(scope="module")
def served() -> Iterator[Callable[[str], ServedCluster]]:
    with ExitStack() as stack:
        yield cache(lambda archive: stack.enter_context(snapkit.serve(path_of(archive))))


def agree(ours: Any, theirs: Any) -> bool:
    """Whether two values are equal. Older releases omit empty fields, such as the `Hostname` of a network in 1.4."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() >= theirs.keys() and all(
            agree(value, theirs[name]) if name in theirs else value in ("", None) for name, value in ours.items()
        )
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(agree, ours, theirs))
    return bool(ours == theirs)


def ask(cluster: ServedCluster, path: str) -> Any:
    answer = requests.get(cluster.address + path, headers={"X-Nomad-Token": cluster.token}, timeout=10)
    assert answer.status_code == 200, answer.text
    return answer.json()


@pytest.mark.parametrize("archive", with_oracle("api"))
@pytest.mark.parametrize("endpoint", LISTS)
def test_lists_equal_those_of_the_live_cluster(
    archive: str, endpoint: str, served: Callable[[str], ServedCluster]
) -> None:
    theirs = oracle(archive, "api").get(endpoint)
    if not isinstance(theirs, list):
        pytest.skip("this release has no such endpoint")
    path, key = LISTS[endpoint]
    if archive.startswith("v2.1.1"):  # These answers were recorded without the resources.
        path = path.replace("resources=true", "resources=false")
    ours = ask(served(archive), path)

    def keys(items: list[dict[str, Any]]) -> list[tuple[str, ...]]:
        return [tuple(item.get(field, "default") for field in key) for item in items]  # 0.12 has only one namespace.

    if endpoint in NO_ORDER or endpoint in OTHER_ORDER.get(archive.partition("/")[0], ()):
        assert sorted(keys(ours)) == sorted(keys(theirs))
    else:
        assert keys(ours) == keys(theirs)
    by_key = dict(zip(keys(ours), ours, strict=True))
    wrong = []
    for item in theirs:
        same = by_key[keys([item])[0]]
        for field in item.keys() & same.keys():
            if (endpoint, field) not in EXCEPTIONS and not agree(same[field], item[field]):
                wrong.append((item[key[-1]], field, same[field], item[field]))
    assert wrong == []


@pytest.mark.parametrize("archive", with_oracle("api"))
def test_fields_with_their_own_comparison_agree_too(archive: str, served: Callable[[str], ServedCluster]) -> None:
    answers = oracle(archive, "api")
    stubs = {alloc["ID"]: alloc for alloc in ask(served(archive), LISTS["allocations"][0])}
    for alloc in answers["allocations"]:
        transition = alloc["DesiredTransition"]
        assert {name: stubs[alloc["ID"]]["DesiredTransition"][name] for name in transition} == transition
    if isinstance(answers.get("services"), list):

        def as_sets(namespaces: list[dict[str, Any]]) -> dict[str, dict[str, set[str]]]:
            return {n["Namespace"]: {s["ServiceName"]: set(s["Tags"]) for s in n["Services"]} for n in namespaces}

        assert as_sets(ask(served(archive), LISTS["services"][0])) == as_sets(answers["services"])
    scheduler = ask(served(archive), "/v1/operator/scheduler/configuration")
    shared = answers["scheduler"]["SchedulerConfig"].keys() & scheduler["SchedulerConfig"].keys()
    assert {f: scheduler["SchedulerConfig"][f] for f in shared} == {
        f: answers["scheduler"]["SchedulerConfig"][f] for f in shared
    }


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize(
    ("body", "character"), [(b"{}}", "}"), (b"{}xy", "x"), (b"nulx", "x"), (b'{"Job": -', "-"), (b"garbage", "g")]
)
def test_a_malformed_body_is_refused(body: bytes, character: str) -> None:
    with pytest.raises(ApiError, match=re.escape(f"invalid character {character!r} looking for")) as caught:
        parse_body(body, required=True)
    assert caught.value.status == 400
