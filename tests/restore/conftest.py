"""Fixtures for the tests of restores."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from snapkit._internal.remedies import advice_for
from snapkit.emulator.server import ServedCluster
from snapkit.restore.clients import wait_for_removed_tasks
from snapkit.restore.journal import Journal
from tests.restore.mock_cluster import MockCluster, SimulatedDatetime, simulate_clock
from tests.restore.recovery import Recovery
from tests.restore.restoring import FRIDAY, Runs, close_shared, serving
from tests.restore.small_restores import LIVE, SmallRuns, upload_only
from tests.restore.whole_restores import killed  # noqa: F401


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


@pytest.fixture
def small(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SmallRuns]:
    monkeypatch.setattr("snapkit.restore.restore.carry_out", upload_only)
    monkeypatch.setattr("snapkit.client.connection.RETRY_DELAYS", (0.001,))
    with serving(LIVE) as cluster:
        yield SmallRuns(cluster, tmp_path)


@pytest.fixture
def recovery(tmp_path, monkeypatch):
    simulate_clock(monkeypatch)
    monkeypatch.setattr(wait_for_removed_tasks, "goroutine_profile", MockCluster.goroutine_profile)
    monkeypatch.setattr("snapkit.restore.upload.after.removed_allocations.datetime", SimulatedDatetime)
    monkeypatch.setattr("snapkit.restore.journal.datetime", SimulatedDatetime)
    with Journal(tmp_path / "j", new=True) as journal, ExitStack() as stack, advice_for("command"):
        journal.write("begin", "done")
        yield Recovery(journal, stack)
