"""`recover` accounts for each object that it was asked for."""

import json

import pytest

import snapkit
from snapkit._internal.model.policy_parser import extra_keys
from snapkit.restore.objects.selection import matching, omitted_by
from snapkit.restore.recover import recover
from tests.cli import run
from tests.restore.restoring import FRIDAY, build_archive, client_of
from tests.support import samples
from tests.support.damage import put


def job(name, kind, **more):
    return {"Namespace": "default", "ID": name, "Type": kind, "Status": "dead", "Stop": False, "ParentID": "", **more}


@pytest.fixture(scope="module")
def namespace():
    jobs = [job("scaled", "service"), job("agent", "system"), job("done", "batch"), job("a/1", "batch", ParentID="a")]
    tables = {
        "jobs": jobs,
        "host_volumes": [{"Namespace": "default", "ID": "1", "Name": "uploads", "NodeID": "here"}],
        "csi_volumes": [{"Namespace": "default", "ID": "disk"}],
    }
    with snapkit.open(samples.archive(tables)) as snapshot:
        yield snapshot


@pytest.mark.runs("always")
def test_a_pattern_selects_dead_services_and_names_what_it_omits(namespace):
    assert matching(namespace, "*/default/*") == [("jobs", "default", "scaled"), ("jobs", "default", "agent")]
    omitted = [each.key[::2] for each in omitted_by(namespace, ["*/default/*"])]
    assert omitted == [("jobs", "done"), ("jobs", "a/1"), ("csi_volumes", "disk"), ("host_volumes", "1")]
    assert omitted_by(namespace, ["*/default/d*e", "jobs/default/done"]) == []


def test_the_last_line_counts_every_object(friday, monkeypatch, tmp_path):
    monkeypatch.setenv("NOMAD_ADDR", friday.address)
    monkeypatch.setenv("NOMAD_TOKEN", friday.token)
    steps = json.loads(run("recover", FRIDAY, "jobs/*/*", "--dry-run", "--json").out)["Steps"]
    with snapkit.open(FRIDAY) as snapshot:
        assert sorted(tuple(step["Key"]) for step in steps) == sorted(snapshot.records("jobs"))
    omitted = sum(step["Action"] == "omit" for step in steps)
    ran = run("recover", FRIDAY, "jobs/*/*", "--confirm", friday.address)
    counts = f"{len(steps)} objects: {len(steps) - omitted} unchanged, {omitted} skipped"
    assert (ran.status, ran.out.splitlines()[-1]) == (0, counts)


def test_the_word_redacted_in_a_live_job_is_a_difference(friday):
    client = client_of(friday)
    key = ("jobs", "shop", "web")
    live = client.get("/v1/job/web", namespace="shop").value
    client.put("/v1/jobs", {"Job": live | {"Meta": {"owner": "redacted"}}}, namespace="shop")
    backup = build_archive(put("jobs", {"Meta": {"owner": "finance"}}, ID="web"))
    assert list(recover(client, backup, [key], dry_run=True).steps["Action"]) == ["keep"]


@pytest.mark.parametrize(
    ("rules", "keys"),
    [
        ('namespace "a" {}\nnamespace "b" {}\nnode { policy = "read" }', []),
        ('node { policy = "read" }\nnode { policy = "write" }', ["node"]),
        ('{"namespace": {"a": {}}, "nodes": {"policy": "read"}}', ["nodes"]),
    ],
)
def test_unknown_and_repeated_blocks_of_a_policy_are_found(rules, keys):
    assert extra_keys(rules) == keys


def test_a_host_volume_is_shown_with_the_allocations_that_use_it(tmp_path):
    def alloc(name, source, status="running"):
        group = {"Name": "g", "Volumes": {"data": {"Type": "host", "Source": source}}}
        return {"ID": name, "NodeID": "here", "TaskGroup": "g", "ClientStatus": status, "Job": {"TaskGroups": [group]}}

    allocs = [alloc("user", "uploads"), alloc("other", "logs"), alloc("ended", "uploads", "complete")]
    volume = {"Namespace": "default", "ID": "1", "Name": "uploads", "NodeID": "here"}
    (tmp_path / "a.snap").write_bytes(samples.archive({"host_volumes": [volume], "allocs": allocs}))
    shown = json.loads(run("show", tmp_path / "a.snap", "host_volumes", "uploads").out)
    assert [each["ID"] for each in shown["Allocations"]] == ["user"]
