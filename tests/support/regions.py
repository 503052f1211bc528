"""Two federated regions of real Nomad, with ACL replication."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from snapkit import Client
from tests.support.agents import RealServer, agent, bootstrap, until, wait_for_key, wait_for_leader


class Regions(NamedTuple):
    east: RealServer  # the authoritative one
    west: RealServer
    token: str  # a global management token


@contextmanager
def two_regions(folder: Path) -> Iterator[Regions]:
    server = {"enabled": True, "bootstrap_expect": 1, "authoritative_region": "east"}
    with agent(folder, "east", region="east", server=server) as east:
        wait_for_leader(east.address)
        token = bootstrap(east.address)
        wanted = {"Name": "replication", "Type": "management", "Global": True}
        acl = {"replication_token": Client(east.address, token=token).put("/v1/acl/token", wanted).value["SecretID"]}
        # A leader that finds no path to the other region waits for 30 seconds, so join before the election.
        join = {"server_join": {"start_join": [f"127.0.0.1:{east.ports['serf']}"]}}
        with agent(folder, "west", region="west", server=server | join, acl=acl) as west:
            until(Client(west.address, token=token).self_token)
            for each in (east, west):
                wait_for_key(each.address, token)
            yield Regions(east, west, token)
