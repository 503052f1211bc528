"""Writes to the embedded server have the same effects as writes to a real one.

With `SNAPKIT_VERDICTS=record`, its namesake in `tests/real/` records the results of NOMAD_BIN (2.0.5: others differ).
Both servers start with Friday's state and a paused scheduler, because the embedded server has none.
"""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
import requests

import snapkit
from snapkit.emulator.api import ApiError
from snapkit.emulator.server import serve
from snapkit.restore.objects.api_objects import api_objects
from tests.conftest import DATA
from tests.emulator.write_steps import (
    PAYMENTS,
    SMALL,
    SOURCE,
    STEPS,
    before,
    outcome,
    recorded,
)
from tests.support.damage import FRIDAY
from tests.support.tokens import token_of

# -- compared with the embedded server


@pytest.fixture(scope="module")
def ours() -> dict[str, Any]:
    with serve(before(), allow_anonymous=True) as cluster:
        return dict(outcome(cluster.address, token_of(FRIDAY), cluster._raft_index))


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
