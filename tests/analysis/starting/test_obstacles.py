"""The jobs that would not start again.

`before.snap` is from Nomad 2.0.5. Every allocation was then stopped, and `verdicts.json` says which jobs came back.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import snapkit
from snapkit.snapshot.template_references import unconditional_variables
from tests.conftest import path_of
from tests.investigate.why.cluster import EXIT, Cluster

SNAPSHOT = Path(__file__).with_name("before.snap")
READS = [{"EmbeddedTmpl": '{{ with nomadVar "shared/db" }}{{ end }}'}]


@pytest.fixture(scope="module")
def rows():
    return snapkit.start_obstacles(SNAPSHOT).loc["fruit"]


def kinds(cluster):
    cluster.save()
    return list(snapkit.start_obstacles(cluster.archives[-1]).Kind)


def test_every_named_job_stayed_down_on_nomad(rows):
    verdicts = json.loads(SNAPSHOT.with_name("verdicts.json").read_text())
    assert [verdicts[job]["case"] for job in rows.index if verdicts[job]["came_back"]] == []
    counts = {"no-node": 15, "no-variable": 7, "no-permission": 3, "too-large": 2, "too-few-nodes": 2}
    assert rows.Kind.value_counts().to_dict() == counts
    assert rows.index.is_unique


@pytest.mark.parametrize(
    ("job", "fact"),
    [
        ("resizer", "no node has meta.uplink=yes"),
        ("dumper", "1 of 2"),
        ("pager", "no matching node has 2,048 MB"),
        ("crm", "port 9100"),
        ("kiosk", "nomad/jobs/kiosk"),
    ],
)
def test_the_reason_has_the_decisive_fact(rows, job, fact):
    assert fact in rows.Why[job]


def test_the_overview_lists_them_apart_from_its_four_parts(rows):
    overview = snapkit.cluster_overview(SNAPSHOT)
    listed = overview.to_json()["would_not_start_again"]["rows"]
    assert [row["fields"]["Obstacle"] for row in listed] == list(rows.Why)
    assert len(overview.parts) == 4
    for page in (overview.to_text(), overview.to_html(links=True)):
        assert "29 jobs work now, but would not start again" in page
        assert rows.Why["dumper"] in page


def test_without_obstacles_nothing_is_promised():
    assert snapkit.start_obstacles(path_of("v2.0.5/monday")).empty
    assert "start again" not in snapkit.cluster_overview(path_of("v2.0.5/monday")).to_text()


def test_a_job_that_is_down_is_not_listed():
    cluster = Cluster(Templates=READS)
    assert kinds(cluster) == ["no-variable"]
    cluster.run(EXIT)
    assert kinds(cluster) == []


@pytest.mark.parametrize(("kind", "expected"), [("", []), ("connect-proxy:web", ["no-variable"])])
def test_a_prestart_task_may_write_the_variable(kind, expected):
    cluster = Cluster(Templates=READS)
    [group] = cluster.versions[-1]["TaskGroups"]
    group["Tasks"].append({"Name": "first", "Kind": kind, "Lifecycle": {"Hook": "prestart"}})
    assert kinds(cluster) == expected


def test_a_variable_of_another_region_is_not_missing():
    assert kinds(Cluster(Templates=[{"EmbeddedTmpl": '{{ nomadVar "db@default.west" }}'}])) == []


@pytest.mark.parametrize(("network", "expected"), [("default", []), ("public", ["too-large"])])
def test_a_port_is_reserved_only_in_its_host_network(network, expected):
    cluster = Cluster(group={"Networks": [{"ReservedPorts": [{"Value": 22, "HostNetwork": network}]}]})
    addresses = [{"Alias": "default"}, {"Alias": "public", "ReservedPorts": "20-25"}]
    cluster.nodes[0]["NodeResources"] = {"NodeNetworks": [{"Addresses": addresses}]}
    assert kinds(cluster) == expected


def test_ignore_collision_allows_a_reserved_port():
    cluster = Cluster(group={"Networks": [{"ReservedPorts": [{"Value": 22, "IgnoreCollision": True}]}]})
    addresses = [{"Alias": "default", "ReservedPorts": "22"}]
    cluster.nodes[0]["NodeResources"] = {"NodeNetworks": [{"Addresses": addresses}]}
    assert kinds(cluster) == []


def test_a_read_counts_again_after_a_block():
    template = '{{- if false -}}{{ nomadVar "a" }}{{ else if nomadVar "b" }}{{- end }}{{/* if */}}{{ nomadVar "c" }}'
    assert list(unconditional_variables(template, "", "")) == [("nomadVar", "c")]


def test_a_salvaged_snapshot_raises_no_alarm():
    with snapkit.open(SNAPSHOT.read_bytes()[:-3000], salvage="suspect") as salvaged:
        assert snapkit.cluster_overview(salvaged).would_not_start_again is None
        with pytest.raises(snapkit.SnapshotError, match="salvaged"):
            snapkit.start_obstacles(salvaged)
