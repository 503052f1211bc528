"""Fixtures for the tests of restores."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from snapkit.server.server import ServedCluster
from tests.restore.restoring import FRIDAY, Runs, close_shared, serving


@pytest.fixture(autouse=True, scope="module")
def _closing() -> Iterator[None]:
    yield
    close_shared()


@pytest.fixture
def friday() -> Iterator[ServedCluster]:
    with serving(FRIDAY) as cluster:
        yield cluster


@pytest.fixture
def runs(friday: ServedCluster, tmp_path: Path) -> Runs:
    return Runs(friday, tmp_path)
