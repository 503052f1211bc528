"""The probe runs nothing, leaves nothing, and claims only what a client has shown. The cluster is a mock."""

import time

import pytest

from snapkit.client.cluster_errors import ClusterError
from snapkit.restore.clients.client_probe import nodes_that_keep_directories, probe_clients, settle_probe

pytestmark = pytest.mark.runs("always")

PROBE = "snapkit-probe-0123abcd"
JOBS = {PROBE: "sysbatch", "snapkit-probe-00000000": "service", f"{PROBE}-of-a-user": "sysbatch"}


def answer(cluster, last_word, value):
    """Replace the response for the paths that end with a word."""
    read = cluster._read
    cluster._read = lambda words, query: value() if words[-1] == last_word else read(words, query)


def test_a_probe_runs_and_preempts_nothing(recovery):
    cluster = recovery.cluster
    write = cluster._write
    jobs = []
    cluster._write = lambda words, body: jobs.append(body["Job"]) or write(words, body)
    probe_clients(cluster, recovery.journal, 0, 0)
    (job,) = jobs
    assert (job["Priority"], job["TaskGroups"][0]["Tasks"][0]["Config"]) == (1, {"snapkit_probe": True})


@pytest.mark.parametrize("was_killed", [False, True])
def test_an_interrupted_probe_is_purged_and_no_other_job(recovery, was_killed):
    def fail():
        raise ClusterError("No cluster leader")

    cluster = recovery.cluster
    answer(cluster, "jobs", lambda: [{"ID": name, "Type": kind} for name, kind in JOBS.items()])
    answer(cluster, "evaluations", fail)
    if was_killed:
        recovery.journal.write("probe", "begun")
        settle_probe(cluster, recovery.journal)
    else:
        with pytest.raises(ClusterError):
            probe_clients(cluster, recovery.journal, 0, 0)
    assert [path for method, path in cluster.writes if method == "DELETE"] == [f"/v1/job/{PROBE}"]


def test_a_probe_that_stays_pending_proves_nothing(recovery):
    cluster = recovery.cluster
    answer(cluster, "allocations", lambda: [{"ID": "probe-n0", "NodeID": "n0", "ClientStatus": "pending"}])
    assert probe_clients(cluster, recovery.journal, 0, 0)[0].result == "ignores"
    assert nodes_that_keep_directories(cluster, recovery.journal, ["n0"]) == set()


def test_a_collector_gets_time_to_delete_the_directory_of_the_probe(recovery, monkeypatch):
    monkeypatch.setattr(time, "sleep", lambda _: recovery.cluster.collecting.add("n0"))
    assert nodes_that_keep_directories(recovery.cluster, recovery.journal, ["n0", "n1"]) == {"n1"}
