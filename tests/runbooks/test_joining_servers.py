"""Nomad takes no snapshot from when a server joins until the next Raft entry."""

import pytest

import snapkit
from snapkit.client.cluster_errors import response_error
from tests.restore.mock_cluster import simulate_clock

REFUSAL = "Raft error when taking snapshot: cannot take snapshot now, wait until the configuration entry at 9"


class Refusing:
    def __init__(self, times):
        self.times = times

    def snapshot(self):
        self.times -= 1
        if self.times >= 0:
            raise response_error(500, REFUSAL, "", "GET /v1/operator/snapshot", "")
        return "the state"


def test_a_runbook_waits_for_the_next_entry_and_then_gives_up(monkeypatch):
    simulate_clock(monkeypatch)
    run = snapkit.LostQuorum()
    run.client = Refusing(60)
    assert run._state_after_join() == "the state"
    run.client = Refusing(1000)
    with pytest.raises(snapkit.SnapshotError, match="reconcile summaries"):
        run._state_after_join()
