"""A restore is not finished while jobs are gone, and no client takes work."""

import pytest

from tests.restore.recovery import shown


def drained(recovery, *, ran=True, eligible=(), silent=(), is_first=False):
    """Return the steps on new servers, after the clients have drained themselves."""
    cluster = recovery.cluster
    cluster.add_job("web", ["n0", "n1"])
    if not ran:
        cluster.allocs.clear()
    recovery.upload()
    if not is_first:
        recovery.journal.end("restored", "")
    for stub in cluster.allocs.values():
        stub.update(DesiredStatus="stop", ClientStatus="complete")
    for name in cluster.node_stubs.keys() - set(eligible):
        cluster.node_stubs[name]["SchedulingEligibility"] = "ineligible"
    cluster.silent = set(silent)
    return recovery.check()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("facts", "is_ok"),
    [
        ({}, False),
        ({"is_first": True}, False),
        ({"eligible": ["n1"], "silent": ["n1"]}, False),
        ({"eligible": ["n1"]}, True),
        ({"silent": ["n0", "n1"]}, True),
        ({"ran": False}, True),
    ],
    ids=["drained", "first outcome", "the eligible one is gone", "one is eligible", "drill", "did not run"],
)
def test_a_lost_job_is_an_error_if_no_connected_client_takes_work(recovery, facts, is_ok):
    drained(recovery, **facts)
    assert recovery.checked.report.ok is is_ok


def test_the_restart_that_has_drained_the_clients_is_not_advised_again(recovery):
    recovery.cluster.node_stubs["n1"]["Drain"] = True
    enable, check = drained(recovery)
    assert enable.command == "nomad node eligibility -enable n0 && nomad node drain -disable n1"
    assert check.kind == "repair"
    lines, _ = shown(recovery, [enable, check])
    assert "web down needs the steps below" in lines
