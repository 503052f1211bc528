"""Mocks a cluster without a leader, for the runbook lost-quorum."""

import snapkit
from snapkit._internal.model.servers import RaftServer
from snapkit.runbooks.lost_quorum import Survivor
from tests.support.ports import closed_address


def without_leader(monkeypatch, voters, survivors):
    """Return a run on a cluster whose first servers have survived."""
    run = snapkit.LostQuorum(address=closed_address(), timeout=0)
    peers = [RaftServer(ID=f"s{n}", Node=f"s{n}", Address=f"192.0.2.{n}:4647", Voter=True) for n in range(voters)]
    found = [Survivor(None, peer.Node, peer.ID, peer.Address, (1, 1), "") for peer in peers[:survivors]]
    monkeypatch.setattr(run, "_leader", lambda: "")
    monkeypatch.setattr(run, "_query_servers", lambda _: (peers, found))
    monkeypatch.setattr(run, "_unlisted_servers", list)
    monkeypatch.setattr(run, "_peers", lambda: peers[:survivors])
    return run
