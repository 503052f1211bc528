"""One server shows the moments of a Raft log, which real Nomad replays."""

from __future__ import annotations

from typing import Any

import requests

import snapkit
from snapkit.emulator.server import ServedCluster
from tests._internal.raftlog.servers import data_directory, snapshot_path
from tests.conftest import DATA
from tests.support.agents import recorded_release

SERVER = DATA / "who-did-it" / "server"


def ask(cluster: ServedCluster, path: str, method: str = "GET", **options: Any) -> requests.Response:
    headers = {"X-Nomad-Token": cluster.token}
    return requests.request(method, cluster.address + path, **{"headers": headers, "timeout": 60} | options)


def test_any_moment_of_a_raft_log_can_be_asked() -> None:
    recorded_release(exactly=True)
    with snapkit.serve(SERVER) as cluster:
        writes = ask(cluster, "/v1/at/writes").json()
        registered = next(write["Entry"] for write in writes if "registered default/metrics-agent" in write["What"])
        assert ask(cluster, "/v1/job/metrics-agent").status_code == 404
        assert ask(cluster, f"/v1/at/entry-{registered - 1}/job/metrics-agent").status_code == 404
        assert ask(cluster, f"/v1/at/entry-{registered}/job/metrics-agent").ok
        assert ask(cluster, "/v1/at/2026-12-17T09:35:07.9Z/job/metrics-agent").ok
        time_in_address = cluster.address.replace("//", "//2026-12-17T09:35:07.9Z@")
        assert snapkit.Client(time_in_address, token=cluster.token).get("/v1/job/metrics-agent").value
        names = [state["Name"] for state in ask(cluster, "/v1/at/").json()]
        assert (names[:2], names[-1]) == ([f"entry-{registered - 1}", f"entry-{registered}"], "server")
        assert "It has the entries 1 to 48" in ask(cluster, "/v1/at/entry-99", "PUT").text


def test_a_short_raft_log_begins_with_a_backup() -> None:
    recorded_release(exactly=True)
    monday = snapshot_path("v2.0.5-wal-short", "monday")
    with snapkit.serve([monday, data_directory("v2.0.5-wal-short")]) as cluster:
        assert ask(cluster, "/v1/at/entry-150/jobs").ok
