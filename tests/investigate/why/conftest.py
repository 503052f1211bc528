"""Fixtures for the tests of `why`."""

from __future__ import annotations

import pytest

import snapkit
from tests.investigate.why.recorded_outages import RECORDED


@pytest.fixture(scope="module")
def days():
    snapshots = [snapkit.open(path) for path in sorted(RECORDED.glob("day*.snap"))]
    yield snapshots
    for snapshot in snapshots:
        snapshot.close()
