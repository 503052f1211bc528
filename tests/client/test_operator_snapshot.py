"""/v1/operator/snapshot of the embedded server behaves as docs/reference/format.md says."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

import snapkit
from snapkit.emulator.server import Faults
from tests.client.snapshot_endpoint import *  # noqa: F403
from tests.client.snapshot_endpoint import ROOT, Target
from tests.conftest import path_of


@pytest.fixture(scope="module")
def target() -> Iterator[Target]:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        yield Target(cluster.address, ROOT)


@pytest.fixture(scope="module")
def leaderless() -> Iterator[Target]:
    with snapkit.serve(path_of("v2.0.5/friday"), faults=Faults(no_leader=True)) as cluster:
        yield Target(cluster.address, ROOT)
