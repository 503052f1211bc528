"""Workload policies that are no certain obstacle."""

from __future__ import annotations

import pytest

import snapkit
from tests.investigate.why.cluster import Cluster

DENIED = "it lacks permission to read the variable shared/db"


def rules(*paths):
    blocks = "\n".join(f'path "{path}" {{ capabilities = ["read"] }}' for path in paths)
    return f'namespace "default" {{ variables {{ {blocks} }} }}'


@pytest.mark.parametrize(
    ("job", "text", "expected"),
    [
        ("web", rules("/shared/*", "shared/*"), []),
        ("web", rules("/shared/*"), [DENIED]),
        ("web", "namespace {{", []),
        ("web-worker", rules("shared/*"), [f"{DENIED} on Nomad 1.10.2 or later"]),
        ("web-worker", rules("other/*"), [DENIED]),
        ("we", rules("shared/*"), [DENIED]),
    ],
)
def test_a_policy_counts_as_older_releases_apply_it(job, text, expected):
    cluster = Cluster(Templates=[{"EmbeddedTmpl": '{{ nomadVarExists "shared/db" }}'}])
    cluster.tables["acl_tokens"] = [{"AccessorID": "a", "Type": "management"}]
    cluster.tables["acl_policies"] = [{"Name": "p", "Rules": text, "JobACL": {"Namespace": "default", "JobID": job}}]
    cluster.save()
    assert list(snapkit.start_obstacles(cluster.archives[-1]).Why) == expected
