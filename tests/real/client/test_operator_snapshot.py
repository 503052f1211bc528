"""/v1/operator/snapshot of a real server behaves as docs/reference/format.md says."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from tests.client.snapshot_endpoint import *  # noqa: F403
from tests.client.snapshot_endpoint import FRIDAY, ROOT, Target
from tests.support.agents import RealServer, bootstrap, servers, wait_for_leader


@pytest.fixture(scope="module")
def target(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """Start a cluster with Friday's state, and return it with its bootstrap token."""
    with servers(tmp_path_factory.mktemp("nomad"), 1) as (server,):
        first = Target(server.address, bootstrap(server.address))
        assert first.restore(FRIDAY).status_code == 200
        yield Target(server.address, ROOT)


@pytest.fixture(scope="module")
def leaderless(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """Return one of three servers. The other two are dead."""
    with servers(tmp_path_factory.mktemp("nomad"), 3) as three:
        first = Target(three[0].address, bootstrap(three[0].address))
        alone = Target(three[0].address, ROOT)
        deadline = time.monotonic() + 60
        while (answer := first.restore(FRIDAY)).status_code != 200:  # A new leader may lose its role again.
            assert time.monotonic() < deadline, answer.text
            if alone.ask("GET", "/v1/jobs").status_code == 200:
                break  # The state was replaced anyway.
            time.sleep(1)
        wait_until_all_have(three)
        for dead in three[1:]:
            dead.process.kill()
            dead.process.wait()
        deadline = time.monotonic() + 60
        # For some seconds it still has the dead server as leader.
        while alone.ask("GET").text.strip() != "No cluster leader" and time.monotonic() < deadline:
            time.sleep(0.5)
        yield alone


def wait_until_all_have(three: list[RealServer]) -> None:
    for server in three:
        wait_for_leader(server.address)
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            if Target(server.address, ROOT).ask("GET", "/v1/jobs?stale").status_code == 200:
                break
            time.sleep(0.2)
